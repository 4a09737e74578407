import asyncio
import logging

import durable

logging.disable()  # a failed attempt logs a warning


@durable.function(retry=durable.RetryPolicy(max_attempts=3))
async def write(words: list[str]) -> str:
    call = durable.current_call()
    for number, word in enumerate(words):
        if call.attempt == 1 and number == 2:
            raise ConnectionError("the model has hung up")
        await call.emit(word)
        await asyncio.sleep(0.05)
    return "".join(words)


@durable.workflow
async def story(ctx: durable.Context) -> str:
    return await ctx.call(write, ["Once ", "upon ", "a ", "time"])


with durable.open("stories.db") as runtime:
    text = ""
    for item in runtime.submit(story, workflow_id="story-1").stream():
        text = item.value if item.is_restart else text + item.value
        print(item.position, f"attempt {item.attempt}:", text)
