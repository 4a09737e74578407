"""Stage 8 done differently, to keep the checker honest: binary records, random keys, late syncs, a stored result."""

import hashlib
import pickle
import struct
import uuid
from dataclasses import dataclass


@dataclass
class Pause:
    ready: object

    def __await__(self):
        yield self


def run(world, name, workflow):
    data = world.read()
    log = []
    at = 0
    while at + 20 <= len(data):
        size, digest = struct.unpack_from("<I16s", data, at)
        body = data[at + 20 : at + 20 + size]
        if len(body) != size or hashlib.md5(body).digest() != digest:
            break
        log.append(pickle.loads(body))
        at += 20 + size
    world.truncate(at)

    def put(*record):
        body = pickle.dumps(record)
        world.append(struct.pack("<I16s", len(body), hashlib.md5(body).digest()) + body)
        log.append(record)

    def rows(tag):
        return [record[1:] for record in log if record[0] == tag]

    def collect():
        for id, topic, body in world.inbox():
            if id not in [mail[0] for mail in rows("mail")]:
                put("mail", id, topic, body)
            world.sync()
            world.ack(id)

    if rows("result"):
        collect()
        world.sync()
        return rows("result")[0][0]
    tasks = {}
    todo = {}
    answers = {}
    changed = []
    asked = []

    async def operation(*what):
        n = len(asked)
        asked.append(what)
        if n == len(rows("asked")):
            put("asked", what, uuid.uuid4().hex, world.now())
        if rows("asked")[n][0] != what:
            changed.append(what)
        todo[n] = rows("asked")[n]
        await Pause(lambda: n in answers)
        if isinstance(answers[n], Exception):
            raise answers[n]
        return answers[n]

    def spawn(coroutine):
        box = []
        tasks[coroutine] = Pause(lambda: True), box
        return box

    class Context:
        async def call(self, name, *args):
            return await operation("call", name, args)

        async def sleep(self, seconds):
            await operation("sleep", seconds)

        async def receive(self, topic):
            return await operation("receive", topic)

        async def gather(self, *branches):
            boxes = [spawn(each) for each in branches]
            await Pause(lambda: all(boxes))
            return [box[0] for box in boxes]

    def attempt():
        collect()
        alarms = []
        for n, (what, key, began) in reversed(todo.items()):
            if what[0] == "call":
                world.sync()
                try:
                    return put("answer", n, world.call(*what[1:], key=key))
                except (ValueError, ConnectionError) as error:
                    last = isinstance(error, ValueError) or rows("failed").count((n,)) == 2
                    return put("answer", n, error) if last else put("failed", n)
            if what[0] == "sleep":
                if world.now() >= began + what[1]:
                    return put("answer", n, None)
                alarms.append(began + what[1])
            else:
                bodies = [body for _, topic, body in rows("mail") if topic == what[1]]
                nth = asked[:n].count(what)
                if nth < len(bodies):
                    return put("answer", n, bodies[nth])
        world.sync()
        return world.wait(min(alarms, default=None))

    result = spawn(workflow(Context()))
    while not result:
        if task := next((task for task, (pause, _) in tasks.items() if pause.ready()), None):
            _, box = tasks.pop(task)
            try:
                tasks[task] = task.send(None), box
            except StopIteration as stop:
                box.append(stop.value)
        elif len(answers) < len(rows("answer")):
            n, answers[n] = rows("answer")[len(answers)]
            del todo[n]
        else:
            attempt()
        if changed or (result and len(asked) < len(rows("asked"))):
            raise RuntimeError("the code has changed")
    collect()
    put("result", result[0])
    world.sync()
    return result[0]
