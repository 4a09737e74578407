import sys

import durable


@durable.function(on="gpu", timeout=600)
def transcribe(recording: str) -> str:
    return f"the words of {recording}"


@durable.workflow
async def subtitle(ctx: durable.Context, recording: str) -> str:
    return await ctx.call(transcribe, recording)


if __name__ == "__main__":
    config = durable.NodeConfig(serves=sys.argv[1:])
    with durable.open("talks.db", config) as runtime:
        print(runtime.submit(subtitle, "talk.wav", "talk-1").result())
