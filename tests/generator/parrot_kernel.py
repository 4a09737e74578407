"""A kernel that prints each cell in capitals. Its arguments are the connection file, and the parts of its greeting as JSON."""

import json
import sys
from pathlib import Path

import zmq
from jupyter_client.session import Session

SOCKET_TYPES = {"shell": zmq.ROUTER, "control": zmq.ROUTER, "iopub": zmq.XPUB}
REPLY = {"status": "ok", "execution_count": 1, "protocol_version": "5.3", "language_info": {"name": "lua"}}


def serve(connection: dict, greeting_parts: dict) -> None:
    session = Session(key=connection["key"].encode())
    sockets = {name: zmq.Context.instance().socket(socket_type) for name, socket_type in SOCKET_TYPES.items()}
    for name, socket in sockets.items():
        socket.bind(f"{connection['transport']}://{connection['ip']}:{connection[name + '_port']}")
    output = sockets.pop("iopub")
    output.recv()  # the reader's subscription
    greeting = session.msg("iopub_welcome") | {"content": b"{}"} | greeting_parts
    output.send_multipart(session.serialize(greeting))
    while True:
        [socket, *_], _, _ = zmq.select(list(sockets.values()), [], [])
        sender, request = session.recv(socket, 0)
        kind = request["msg_type"].removesuffix("_request")
        session.send(output, "status", {"execution_state": "busy"}, request)
        if kind == "execute":
            session.send(output, "stream", {"name": "stdout", "text": request["content"]["code"].upper()}, request)
        session.send(socket, f"{kind}_reply", REPLY, request, sender)
        session.send(output, "status", {"execution_state": "idle"}, request)
        if kind == "shutdown":
            return


if __name__ == "__main__":
    print("Run with PARROT 1.0", flush=True)
    serve(json.loads(Path(sys.argv[1]).read_text("utf8")), json.loads(sys.argv[2]))
