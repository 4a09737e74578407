"""Wrong solutions that readers are likely to write, each a small edit of a right one."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

SOLUTIONS = Path(__file__).parents[2] / "book" / "solutions"


def solution(stage: int) -> str:
    return (SOLUTIONS / f"stage_{stage:02}.py").read_text("utf8")


def edited(source: str, edits: dict[str, str]) -> str:
    for old, new in edits.items():
        assert old in source, f"the solution has no {old!r}"
        source = source.replace(old, new)
    return source


class Mistake(NamedTuple):
    stage: int  # the one that must catch it
    words: str  # that its story must have
    edits: dict[str, str]  # of that stage's solution


READ = "self.records = [json.loads(line) for line in world.read().splitlines()]"
APPEND = 'self.world.append(text + b"\\n")'
RUN = "    return Engine(world, name).run(workflow)"
KEY = 'f"{self.name}/{step}"'
RETRY = 'while len(failures := self.journal.find(kind="failure", step=step)) < ATTEMPTS:'
FAILURE = 'self.journal.write(kind="failure", step=step, text=str(error))'
INTENT = 'self.journal.write(kind="intent", step=step, request=request)'
DUE = 'self.journal.find(kind="intent", step=step)[0]["time"] + seconds'
WAIT = "self.world.wait(due)"
KNOWN = 'if not self.journal.find(kind="mail", id=id):'
SYNC = "self.world.sync()"
FRAMED = "line != frame(line[9:-1])"
COMPARE = 'recorded[0]["request"] != json.loads(json.dumps(request))'
MAIL = 'self.journal.find(kind="mail", topic=topic)'
DUMPS = "json.dumps(record)"
LINES = "world.read().splitlines(keepends=True)"
BEHIND = "self.stored_lengths.get(peer, -1) < len(self.log)"
OWNERS = "start = bisect"
START = "bisect.bisect(self.points, (place(key),))"
BEST = "max(self.copies.values())"
REFUSE = 'if message["epoch"] < self.promised:'

FLUSH_AT_THE_END = """\
    engine = Engine(world, name)
    try:
        return engine.run(workflow)
    finally:
        world.truncate(0)
        world.append(b"".join(json.dumps(each).encode() + b"\\n" for each in engine.journal.records))"""
CATCH_ALL = """\
    while True:
        try:
            return Engine(world).run(workflow)
        except BaseException:
            pass"""
MODULO = """nodes = sorted({node for _, node in self.points})
        return [nodes[(place(key) + at) % len(nodes)] for at in range(n)]
        """
PING_ALL = """        self.ticks += 1
        for peer in self.probe_order:
            self.send(peer, "ping", peer, self.net.me)"""
SKIP_CHANGED_BRANCH = """if answer["step"] not in self.waiting:
                continue
            if False:"""
SEND_ONCE = """self.stored_lengths.get(peer, -1) < len(self.log) and vars(self).get(peer) != len(self.log):
                vars(self)[peer] = len(self.log)"""
REMEMBERS = """def owners(self, key, n):
        return vars(self).setdefault(key, self.walk(key, n))

    def walk(self, key, n):"""
THREE_STRIKES = """self.misses[self.target] = self.misses.get(self.target, 0) + 1
                self.learn(self.target, [incarnation, DEAD if self.misses[self.target] > 2 else SUSPECT])"""

# fmt: off
MISTAKES = {
    "the journal is a global": Mistake(1, "again", {READ: "self.records = KEPT", "class Journal": "KEPT = []\nclass Journal"}),
    "the journal hides in a module": Mistake(1, "again", {READ: "self.records = vars(json).setdefault('kept', [])"}),
    "the journal hides on the world": Mistake(1, "again", {READ: "self.records = vars(world).setdefault('kept', [])"}),
    "writes only in `finally`": Mistake(1, "again", {APPEND: "pass", RUN: FLUSH_AT_THE_END}),
    "None is taken for no answer": Mistake(1, "email", {"if recorded:": 'if recorded and recorded[0]["value"]:'}),
    "answers are found by their arguments": Mistake(1, "never said", {'kind="answer", step=step': "request=request"}),
    "a loop that catches everything": Mistake(1, "never leaves the loop", {RUN: CATCH_ALL}),
    "an endless comprehension": Mistake(1, "never leaves the loop", {READ: "[0 for _ in iter(int, 1)]"}),
    "a string goes to the disk": Mistake(1, "bytes", {APPEND: "self.world.append(text.decode())"}),
    "no newline between records": Mistake(1, "JSONDecodeError", {APPEND: "self.world.append(text)"}),
    "a real file": Mistake(1, "real file", {"world.read()": "open('journal', 'rb').read()"}),
    "the arguments are spread": Mistake(1, "one list or tuple", {"call(name, args)": "call(name, *args)"}),
    "the result is dropped": Mistake(1, "returns `None` from `run`", {RUN: RUN.replace("return ", "")}),
    "an empty answer is taken for none": Mistake(1, "echo(0", {
        "if recorded:": 'if recorded and (recorded[0]["value"] or recorded[0]["value"] is None):'}),
    "records are split at every kind of newline": Mistake(1, "JSONDecodeError", {
        DUMPS: "json.dumps(record, ensure_ascii=False)", "world.read()": "world.read().decode()"}),
    "a step is known by its last digit": Mistake(1, "echo", {
        "find(kind=\"answer\", step=step)": 'find(kind="answer", step=step % 10)'}),
    "a random key": Mistake(2, "different key: paid twice", {KEY: "str(uuid.uuid4())", "import json": "import json, uuid"}),
    "the key comes from `hash`": Mistake(2, "different key: paid twice", {KEY: "str(hash((self.name, step)))"}),
    "the key is only the step": Mistake(2, "order-6", {KEY: "str(step)"}),
    "the parts of a key run together": Mistake(2, "order-71", {KEY: "self.name + str(step)"}),
    "the key is the arguments": Mistake(2, "never done", {KEY: 'f"{self.name}/{name}/{args}"'}),
    "the key holds the time": Mistake(2, "paid twice", {KEY: 'f"{self.name}/{step}/{self.world.now()}"'}),
    "each attempt has its own key": Mistake(3, "paid twice", {"args, key)": "args, key + str(len(failures)))"}),
    "attempts are counted in memory": Mistake(3, "attempt no. 5", {
        RETRY: "for _ in range(ATTEMPTS):", 'failures[-1]["text"]': 'self.journal.records[-1]["text"]'}),
    "a refusal is retried": Mistake(3, "refusal", {"except ConnectionError as": "except Exception as"}),
    "nothing is retried": Mistake(3, "after 1 of 3", {"ATTEMPTS = 3": "ATTEMPTS = 1"}),
    "an error gets another text": Mistake(3, "this type and text", {'failures[-1]["text"]': '"gave up"'}),
    "failures are not recorded": Mistake(3, "again", {APPEND: f'"error" in record or {APPEND}'}),
    "retries for ever": Mistake(3, "attempt no. 4", {RETRY: "while True:", FAILURE: "pass"}),
    "all calls share the attempts": Mistake(3, "charges three times", {
        'find(kind="failure", step=step)': 'find(kind="failure", name=name)',
        'kind="failure", step=step,': 'kind="failure", name=name,'}),
    "an error's text ends at a colon": Mistake(3, "this type and text", {'(record["text"])': '(record["text"].split(":")[0])'}),
    "waits between two attempts": Mistake(3, "made at once", {FAILURE: f"{FAILURE}; self.world.wait(self.world.now() + 1)"}),
    "an added argument is not noticed": Mistake(4, "names no currency", {
        COMPARE: 'any(old != new for old, new in zip(recorded[0]["request"], request))'}),
    "only the first argument is compared": Mistake(4, "dollars", {COMPARE: 'recorded[0]["request"][:3] != request[:3]'}),
    "arguments are compared as a set": Mistake(4, "swaps", {COMPARE: 'set(recorded[0]["request"]) != set(request)'}),
    "arguments are compared as text": Mistake(4, "as a string", {
        COMPARE: '[*map(str, recorded[0]["request"])] != [*map(str, request)]'}),
    "step 0 is not compared": Mistake(4, "dollars", {COMPARE: f"step and {COMPARE}"}),
    "the first request is recorded late": Mistake(4, "dollars", {
        INTENT: f"step and {INTENT}",
        '        if "error" in record:': f'        step or recorded or {INTENT}\n        if "error" in record:'}),
    "a refused call may change": Mistake(4, "declined", {
        COMPARE: f'{COMPARE} and not self.journal.find(step=step, error="ValueError")'}),
    "only the name is compared": Mistake(4, "charge(45)", {
        '["request"] != json.loads(json.dumps(request))': '["request"][1] != request[1]'}),
    "the intent is written with the answer": Mistake(4, "charge(45)", {
        INTENT: "pass", '        if "error" in record:': f'        recorded or {INTENT}\n        if "error" in record:'}),
    "shorter code is not noticed": Mistake(4, "as if nothing", {"self.end(stop.value)": "stop.value"}),
    "the workflow can catch the complaint": Mistake(4, "lets the workflow catch", {
        "(ValueError, ConnectionError) as error:\n                resume": "Exception as error:\n                resume"}),
    "the sleep starts again": Mistake(5, "late", {DUE: "self.world.now() + seconds"}),
    "a duration is used as a time": Mistake(5, "early", {DUE: "seconds"}),
    "waits for a duration": Mistake(5, "not a duration", {WAIT: "self.world.wait(seconds)"}),
    "the real clock": Mistake(5, "uses `time`", {WAIT: "import time; time.sleep(seconds)"}),
    "a busy wait": Mistake(5, "clock", {WAIT: "pass"}),
    "any wake-up ends a sleep": Mistake(5, "early", {"while self.world.now() < due": "if self.world.now() < due"}),
    "the start is cut to whole seconds": Mistake(5, "0.5 s early", {"time=self.world.now()": "time=int(self.world.now())"}),
    "a sleep is known by its length": Mistake(5, "the second `sleep(60)`", {
        'find(kind="intent", step=step)[0]["time"]': 'find(kind="intent", request=["sleep", seconds])[0]["time"]'}),
    "only calls are compared": Mistake(5, "sleeps for 5 s", {COMPARE: f'request[0] == "call" and {COMPARE}'}),
    "a changed topic is not noticed": Mistake(6, "waits for a refund", {COMPARE: f'request[0] != "receive" and {COMPARE}'}),
    "messages come newest first": Mistake(6, "the body of `m9`", {"in self.world.inbox()": "in reversed(self.world.inbox())"}),
    "messages are sorted by their ids": Mistake(6, "wrong `receive`", {MAIL: f'sorted({MAIL}, key=lambda each: each["id"])'}),
    "an empty body is taken for no message": Mistake(6, "waiting for `m1", {MAIL: f'[each for each in {MAIL} if each["body"]]'}),
    "only the last id is remembered": Mistake(6, "delivered twice", {
        KNOWN: 'if id not in [each["id"] for each in self.journal.find(kind="mail")[-1:]]:'}),
    "acknowledges before it writes": Mistake(6, "lost", {KNOWN: f"self.world.ack(id)\n            {KNOWN}"}),
    "never acknowledges": Mistake(6, "never been acknowledged", {"self.world.ack(id)": "pass"}),
    "a repeat is not acknowledged": Mistake(6, "never been acknowledged", {"self.world.ack(id)": "    self.world.ack(id)"}),
    "only a repeat is not acknowledged": Mistake(6, "the repeat of `m1`", {
        "self.world.ack(id)": 'self.world.now() - self.journal.records[0]["time"] >= 20 and id == "m1" or self.world.ack(id)'}),
    "a pure replay leaves a repeat in the inbox": Mistake(6, "the repeat of `m1`", {
        "self.collect()  # a repeat": "self.has_worked and self.collect()  # a repeat",
        "self.steps = 0": "self.steps = self.has_worked = 0", "outcome = self": "self.has_worked = outcome = self"}),
    "a repeat is taken for news": Mistake(6, "delivered twice", {KNOWN: "if True:"}),
    "repeats are known by their body": Mistake(6, "lost", {KNOWN: 'if not self.journal.find(kind="mail", body=body):'}),
    "the topic is ignored": Mistake(6, "wrong `receive`", {'find(kind="mail", topic=topic)': 'find(kind="mail")'}),
    "never syncs": Mistake(7, "loses power", {SYNC: "pass"}),
    "a message is acknowledged before the sync": Mistake(7, "lost", {SYNC: f'record["kind"] == "mail" or {SYNC}'}),
    "the torn record is left in place": Mistake(7, "without cutting all of it off", {"world.truncate(intact_bytes)": "pass"}),
    "what was read is taken to be synced": Mistake(7, "Process 3", {"        world.sync()": "        pass"}),
    "a newline is taken for a whole record": Mistake(7, "zeros", {FRAMED: 'not line.endswith(b"\\n")'}),
    "no checksum": Mistake(7, "One byte", {FRAMED: 'not line.endswith(b"\\n") or 0 in line'}),
    "the checksum is a sum of one byte": Mistake(7, "turned into zeros", {"zlib.crc32(text)": "sum(text) % 256"}),
    "a record without its newline counts": Mistake(7, "last byte", {FRAMED: "line.rstrip() != frame(line[9:].rstrip()).rstrip()"}),
    "a failed attempt is not synced": Mistake(7, "attempt no. 5", {SYNC: f'record["kind"] == "failure" or {SYNC}'}),
    "the journal is decoded before it is checked": Mistake(7, "not even text", {
        LINES: "map(str.encode, world.read().decode().splitlines(keepends=True))"}),
    "characters are counted for bytes": Mistake(7, "not ASCII", {
        DUMPS: "json.dumps(record, ensure_ascii=False)", "+= len(line)": "+= len(line.decode())"}),
    "zeros pass for an empty record": Mistake(7, "all zeros", {FRAMED: f"any(line) and {FRAMED}"}),
    "replay answers the first branch first": Mistake(8, "opposite order", {
        "recorded.pop(0) if recorded else":
        'next((each for step in self.waiting for each in recorded if each["step"] == step), None) or'}),
    "results come in the order of arrival": Mistake(8, "order of the branches", {"sorted(results)": "results"}),
    "branches are sorted as text": Mistake(8, "Twelve branches", {"sorted(results)": "sorted(results, key=str)"}),
    "waits for the latest sleep": Mistake(8, "590 s late", {"min(self.alarms": "max(self.alarms"}),
    "a gather of nothing hangs": Mistake(8, "no branches", {"if not branches:": "if False:"}),
    "gather is not awaited": Mistake(8, "drop the `async`", {"    def gather": "    async def gather"}),
    "only one branch is tried": Mistake(8, "hand it over", {"self.waiting.items():": "[*self.waiting.items()][:1]:"}),
    "an answer that nobody waits for is skipped": Mistake(8, "lacks the second branch", {
        'if answer["step"] not in self.waiting:': SKIP_CHANGED_BRANCH}),
    "two branches get the same message": Mistake(8, "each wait for a deposit", {
        '[intent["step"] for intent in receives].index(step)':
        'sum(each["time"] < self.journal.find(kind="intent", step=step)[0]["time"] for each in receives)'}),
    "each gather counts its keys afresh": Mistake(8, "never done", {
        KEY: 'f"{self.name}/{step - self.first_step}"', "results = {}": "results = {}; self.first_step = self.steps",
        "self.steps = 0": "self.steps = self.first_step = 0"}),
    "hash modulo the number of nodes": Mistake(9, "from one old node to another", {OWNERS: MODULO + OWNERS}),
    "the ring uses `hash`": Mistake(9, "Another process", {"int.from_bytes(hashlib.sha256(text.encode()).digest())": "hash(text)"}),
    "one point for each node": Mistake(9, "100 to 300", {"POINTS = 100": "POINTS = 1"}),
    "two copies on one node": Mistake(9, "different nodes", {"if node not in owners:": "if True:"}),
    "the ring does not wrap round": Mistake(9, "IndexError", {"index % len(self.points)": "index"}),
    "the walk starts at the last point at most": Mistake(9, "wrap round", {START: f"min({START}, len(self.points) - 1)"}),
    "the walk looks for more nodes than there are": Mistake(9, "`owners('order-0', 3)` on a ring of 2 never leaves", {
        "for index in range(start, start + len(self.points)):": "for index, _ in enumerate(iter(int, 1), start):"}),
    "a few points for each node": Mistake(9, "100 to 300", {"POINTS = 100": "POINTS = 12"}),
    "the points of node-1 and node-11 collide": Mistake(9, "another order", {
        'sorted((place(f"{node}#{n}"), node) for node in nodes for n in range(POINTS))':
        'sorted({place(f"{node}{n}"): node for node in nodes for n in range(POINTS)}.items())'}),
    "all rings share their points": Mistake(9, "node-8", {
        "self.points = sorted(": "self.points += sorted(", "range(POINTS))": "range(POINTS)); self.points.sort()",
        'virtual nodes."""': 'virtual nodes."""; points = []'}),
    "all rings share what they remember": Mistake(9, "node-", {
        "def owners(self, key, n):": REMEMBERS, "vars(self).setdefault(key,": "self.known.setdefault((key, n),",
        'virtual nodes."""': 'virtual nodes."""; known = {}'}),
    "owners are remembered without their number": Mistake(9, "3 different nodes", {"def owners(self, key, n):": REMEMBERS}),
    "no answer means dead": Mistake(10, "is alive", {"[incarnation, SUSPECT]": "[incarnation, DEAD]"}),
    "no incarnation numbers": Mistake(10, "as dead", {"[news[0] + 1, ALIVE]": "[0, ALIVE]"}),
    "dead is for ever": Mistake(10, "woke up", {"<= self.view[node]:": "<= self.view[node] or self.view[node][1] == DEAD:"}),
    "a rumour resets the suspicion": Mistake(10, "still counts c as alive", {
        "news <= self.view[node]": "news < self.view[node] or node == self.net.me and not news[1]"}),
    "pings everybody at every tick": Mistake(10, "packets a tick", {"        self.ticks += 1": PING_ALL}),
    "sends a set": Mistake(10, "not JSON serializable", {'"view": self.view': '"view": self.alive()'}),
    "missed pings are never forgiven": Mistake(10, "is alive", {
        "self.learn(self.target, [incarnation, SUSPECT])": THREE_STRIKES,
        "self.target = None  #": "self.misses = {}\n        self.target = None  #"}),
    "only one node judges": Mistake(10, "still counts a as alive", {
        "if state == SUSPECT and": 'if self.net.me == "a" and state == SUSPECT and'}),
    "a node that has come back cannot die": Mistake(10, "still counts b as alive", {
        "if state == SUSPECT and": "if node not in self.buried and state == SUSPECT and",
        "self.view[node] = news": "self.view[node] = news; news[1] == DEAD and self.buried.add(node)",
        "self.target = None  #": "self.buried = set()\n        self.target = None  #"}),
    "done as soon as the owner has it": Mistake(11, "lacks", {"log.append(value)": "log.append(value); self.net.done(value)"}),
    "waits for all three": Mistake(11, "majority has been up", {"committed) >= self.majority": "committed) >= 3"}),
    "the heir trusts its own copy": Mistake(11, "lacks", {BEST: "self.copy()"}),
    "copies are kept in memory": Mistake(11, "restarts", {"self.net.save(self.log)": "pass"}),
    "the owner does not save": Mistake(11, "a restarts", {"append(value)\n            self.save()": "append(value)"}),
    "a late packet shortens a copy that is sent at every tick": Mistake(11, "held up", {
        'max(self.copy(), message["copy"])': 'message["copy"]', " and self.stored_lengths.get(peer, -1) < len(self.log)": ""}),
    "a late packet shortens a copy": Mistake(11, "held up", {'max(self.copy(), message["copy"])': 'message["copy"]'}),
    "a lost packet is never sent again": Mistake(11, "has not called", {f"{BEHIND}:": SEND_ONCE}),
    "any answer covers the whole log": Mistake(11, "lacks", {'message["length"])': "len(self.log))"}),
    "an old epoch is obeyed": Mistake(12, "lacks", {
        REFUSE: "if False:", '"stored", length=': '"stored", epoch=message["epoch"], length='}),
    "learns of later epochs, but never refuses an old one": Mistake(12, "held up", {REFUSE: "if False:"}),
    "refuses old questions, but believes old answers": Mistake(12, "held up", {
        REFUSE: 'if message["epoch"] < self.promised and kind in ("ask", "store"):'}),
    "the longest log wins": Mistake(12, "lacks", {BEST: "max(self.copies.values(), key=lambda copy: copy[1])"}),
    "the promise is saved late": Mistake(12, "restarts", {'"follower"\n            self.save()': '"follower"'}),
    "a candidate forgets its own epoch": Mistake(12, "a restarts", {"the same epoch\n        self.save()": "the same epoch"}),
    "the promise is not saved": Mistake(12, "restarts", {"self.promised, self.written])": "self.written, self.written])"}),
    "the best log is the greatest list": Mistake(12, "lacks", {BEST: "max(self.copies.values(), key=lambda copy: copy[2])"}),
    "a restart gives the log the promised epoch": Mistake(12, "restarts", {
        "self.promised, self.written])": "self.promised, self.promised])"}),
    "a refusal is not sent": Mistake(12, "has not", {'self.send(sender, "stale")': "pass"}),
    "a restarted owner believes a late answer": Mistake(12, "AttributeError", {'"stored" and self.role == "owner"': '"stored"'}),
}
# fmt: on
