from dataclasses import dataclass

import durable


@dataclass
class Member:
    name: str


@dataclass
class StoredMember(Member):
    password_hash: str


@durable.function
def look_up(name: str) -> Member:
    return StoredMember(name, "5f4dcc")


@durable.workflow
async def describe(ctx: durable.Context, name: str) -> str:
    return repr(await ctx.call(look_up, name))


if __name__ == "__main__":
    for keep in (True, False):
        config = durable.NodeConfig(keep_subclasses=keep)
        with durable.open("members.db", config) as runtime:
            print(runtime.submit(describe, "Ada").result())
