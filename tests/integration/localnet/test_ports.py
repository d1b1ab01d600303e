"""Test processes that run side by side never choose the same port."""

import asyncio
import sys

import pytest

from hourglass.localnet.nats_server import LOWEST_PORT, free_port

CHOOSE_FROM = """
import asyncio, itertools, sys
from hourglass.localnet import nats_server
nats_server._ports = itertools.count(int(sys.argv[1]))
print(asyncio.run(nats_server.free_port()))
"""


@pytest.mark.processes
async def test_another_process_skips_a_port_whose_server_has_yet_to_start() -> None:
    port = await free_port()
    other = await asyncio.create_subprocess_exec(
        sys.executable, "-c", CHOOSE_FROM, str(port - LOWEST_PORT), stdout=asyncio.subprocess.PIPE
    )
    printed, _ = await other.communicate()
    assert int(printed) != port
