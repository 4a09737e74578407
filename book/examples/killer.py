"""One upload kills the process each time that it is resized."""

import os

import durable


@durable.function
def resize(picture: str) -> None:
    print("resizing", picture, flush=True)
    os._exit(1)  # as a crash in a C library would


@durable.workflow
async def upload(ctx: durable.Context, picture: str) -> str:
    try:
        await ctx.call(resize, picture)
    except durable.FunctionFailed as error:
        return f"rejected: {error.error_type}"
    return "published"


with durable.open("uploads.db", durable.NodeConfig(max_crashes=3)) as runtime:
    print(runtime.submit(upload, "broken.png", "upload-7").result())
