"""Processes of a local network: none outlives whoever started it."""

import asyncio
import os
import signal
from pathlib import Path

import pytest
from support.leftover_processes import is_running
from support.waiting import eventually_blocking

from hourglass.errors import ConfigError
from hourglass.localnet import forked_nodes
from hourglass.localnet.fork_server import NodeLaunch
from hourglass.localnet.node_processes import NodeProcess

pytestmark = pytest.mark.processes


WORKFLOW = f"{Path(__file__).parents[3]}/examples/price_agreement/workflow.py:oracle"
FOR_EVER = ("performer", "serve", "examples/price_agreement/workflow.py:oracle", "--listen", "127.0.0.1:0")


async def test_a_node_is_killed_if_nobody_can_wait_for_it(tmp_path: Path) -> None:
    node = NodeProcess("deaf", FOR_EVER, tmp_path / "log")
    await node.start()
    assert node.pid is not None
    assert is_running(node.pid)
    os.kill(node.pid, signal.SIGSTOP)
    stopping = asyncio.create_task(node.stop())
    await asyncio.sleep(0)
    stopping.cancel()
    await asyncio.wait([stopping])
    assert not node.is_running
    assert not is_running(node.pid)


async def test_node_can_be_stopped_after_its_start_is_abandoned(tmp_path: Path) -> None:
    node = NodeProcess("unwanted", FOR_EVER, tmp_path / "log")
    starting = asyncio.create_task(node.start())
    await asyncio.sleep(0)
    starting.cancel()
    await asyncio.wait([starting])
    assert node.is_running
    await node.kill()
    assert not node.is_running


def test_the_fork_server_outlives_a_client_that_stopped_waiting(tmp_path: Path) -> None:
    launch = NodeLaunch(("--version",), dict(os.environ), str(tmp_path))
    server = forked_nodes.ForkServerClient.start()
    read_end, write_end = os.pipe()
    os.close(read_end)
    with open(os.devnull, "wb") as output, open(write_end, "wb") as exit_code:
        descriptors = [output.fileno(), output.fileno(), exit_code.fileno()]
        abandoned = server.fork(launch, descriptors)
        eventually_blocking(lambda: not is_running(abandoned))
        assert server.fork(launch, descriptors) != abandoned
    server.stop()
    assert server.process.returncode == 0


async def test_a_node_that_dies_at_its_start_has_the_last_word(tmp_path: Path) -> None:
    node = NodeProcess("hopeless", ("agent", "run", "--config", "nowhere.yaml"), tmp_path / "log")
    with pytest.raises(ConfigError, match=r"nowhere\.yaml"):
        await node.start()
    assert not node.is_running


async def test_files_of_the_folder_that_it_is_started_in_take_no_modules_place(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An author has his own `messages.py`, and starts `hourglass dev` beside it."""
    (tmp_path / "messages.py").write_text("WHOSE = 'the author'")
    (tmp_path / "queue.py").write_text("WHOSE = 'the author'")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(forked_nodes, "_FORK_SERVERS", [])
    node = NodeProcess(
        "version", ("performer", "serve", WORKFLOW, "--listen", "127.0.0.1:0"), tmp_path / "log"
    )
    await node.start()
    await node.stop()
    forked_nodes._ensure_fork_server().stop()
