"""A run of the tests that is interrupted leaves nothing behind: no chain, no bus, no node."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.leftover_processes import wait_for_exit

from hourglass.runtime.process_group import child_process_group

ROOT = Path(__file__).parents[2]
ENDLESS = r"""
import asyncio
import sys
from pathlib import Path

from hourglass.localnet.anvil import Anvil
from hourglass.localnet.nats_server import NatsServer
from hourglass.localnet.node_processes import NodeProcess

WORKFLOW = "examples/price_agreement/workflow.py:oracle"
HERE = Path(__file__).parent


async def endless():
    node = NodeProcess("node", ("performer", "serve", WORKFLOW, "--listen", "127.0.0.1:0"), HERE / "log")
    async with Anvil.start() as anvil, NatsServer.start(HERE) as nats:
        await node.start()
        try:
            # A worker of xdist has no standard output.
            print("\npids", anvil.pid, nats.process.pid, node.pid, file=sys.stderr, flush=True)
            await asyncio.Event().wait()
        finally:
            await node.stop()


def test_endless():
    asyncio.run(endless())
"""
UNHANDLED = [pytest.param(how, marks=pytest.mark.soak) for how in (signal.SIGTERM, signal.SIGHUP)]
"""pytest handles neither signal, so each ends it as SIGKILL does."""


@pytest.mark.processes
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGINT, *UNHANDLED])
def test_all_that_a_run_has_started_ends_with_it(tmp_path: Path, how: signal.Signals) -> None:
    file = tmp_path / "test_endless.py"
    file.write_text(ENDLESS)
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", "-s", "-n", "1", "-p", "no:cacheprovider", "-c", os.devnull, file],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        process_group=child_process_group(),
    ) as run:
        try:
            assert run.stdout is not None
            said = ""
            while not (line := run.stdout.readline()).startswith("pids"):
                said += line
                assert line, said
            run.send_signal(how)
            wait_for_exit(*map(int, line.split()[1:]))
        finally:
            run.kill()
