import subprocess
import sys

import durable


@durable.workflow
async def order(ctx: durable.Context) -> str:
    return f"shipped to {await ctx.receive('address', str)}"


if __name__ == "__main__":
    serve = [sys.executable, "-m", "durable", "serve", "orders.db", "--app", "takeover"]
    with subprocess.Popen(serve, stdout=subprocess.PIPE) as server:
        server.stdout.readline()  # its first line says that it is ready
        with durable.open("orders.db") as runtime:
            handle = runtime.submit(order, workflow_id="order-7")
            print("the server is the host:", runtime.host.pid == server.pid)
            server.kill()
            server.wait()
            handle.send("address", "12 Mill Lane")
            print("the server is the host:", runtime.host.pid == server.pid)
            print(handle.result())
