"""A local server is waited for until it greets, whatever its port says before."""

import sys
from pathlib import Path

import pytest

from hourglass.localnet.nats_server import NatsServer

MOODY = """#!{python}
import re, socket, struct, sys, time

port = int(re.search(r"listen: \\S*?:(\\d+)", open(sys.argv[2]).read())[1])
with socket.create_server(("127.0.0.1", port)) as server:
    first, _ = server.accept()
    time.sleep(0.2)  # by then somebody waits for a greeting
    first.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    first.close()  # a reset
    second, _ = server.accept()
    second.sendall(b"INFO {{}}\\r\\n")
    second.recv(1)
"""


@pytest.mark.processes
async def test_a_connection_that_is_reset_is_tried_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "nats-server"
    program.write_text(MOODY.format(python=sys.executable))
    program.chmod(0o755)
    monkeypatch.setenv("HOURGLASS_NATS_SERVER", str(program))
    async with NatsServer.start(tmp_path) as server:
        assert server.process is not None
