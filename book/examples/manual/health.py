import asyncio

import durable
from durable.cluster import LocalCluster, MemberStatus


@durable.workflow
async def order(ctx: durable.Context) -> None:
    pass


async def main() -> None:
    async with LocalCluster(3, app=[order], suspect_timeout=1.0) as cluster:
        await cluster.wait_balanced()
        await cluster.kill("node-3")
        await cluster.wait_believed("node-3", MemberStatus.DEAD)
        await cluster.wait_balanced()
        async with await cluster.client("node-1") as client:
            health = await client.health()
    print(health.status)
    for problem in health.problems:
        print(f"- {problem.text}.\n  {problem.advice}")


if __name__ == "__main__":
    asyncio.run(main())
