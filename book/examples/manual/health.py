import asyncio

import durable
from durable.cluster import LocalCluster, MemberStatus


@durable.workflow
async def order(ctx: durable.Context) -> None:
    pass


async def main() -> None:
    async with LocalCluster(3, app=[order], gossip_interval=0.4, suspect_timeout=2) as cluster:
        await cluster.kill("node-3")
        await cluster.wait_believed("node-3", MemberStatus.DEAD)
        async with await cluster.client("node-1") as client:
            health = await client.health(timeout_s=3)
    for problem in health.problems:
        if problem.kind == "down":
            print(f"{problem.text}.\n{problem.advice}")


if __name__ == "__main__":
    asyncio.run(main())
