"""How a node ends."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from support.waiting import TIMEOUT_S

from hourglass.cli.common import signals
from hourglass.cli.common.signals import ShutdownRequest, run_until_signal


@pytest.fixture(autouse=True)
def terminal() -> Iterator[None]:
    """What it says is heard, also where the tests themselves run under nohup or in the background."""
    before = {
        signal.SIGHUP: signal.signal(signal.SIGHUP, signal.SIG_DFL),
        signal.SIGINT: signal.signal(signal.SIGINT, signal.default_int_handler),
    }
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


async def told_to_stop() -> None:
    os.kill(os.getpid(), signal.SIGTERM)
    await asyncio.Event().wait()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
async def test_a_node_that_is_told_to_stop_or_loses_its_terminal_cleans_up_and_ends(number: int) -> None:
    cleaned: list[str] = []

    async def node() -> None:
        try:
            os.kill(os.getpid(), number)
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            cleaned.append("socket")

    await run_until_signal(node())
    assert cleaned == ["socket"]


async def test_a_node_under_nohup_outlives_its_terminal() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)

    async def node() -> None:
        os.kill(os.getpid(), signal.SIGHUP)
        await asyncio.sleep(0)
        ended.append("by itself")

    ended: list[str] = []
    try:
        await run_until_signal(node())
    finally:
        signal.signal(signal.SIGHUP, before)
    assert ended == ["by itself"]


async def test_a_task_that_swallows_a_cancellation_does_not_keep_its_node_alive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(signals, "RECANCEL_INTERVAL_S", 0.02)
    swallowed: list[int] = []

    async def stubborn() -> None:
        for number in range(3):
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                swallowed.append(number)
        await asyncio.Event().wait()

    async def node() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(stubborn())
            await asyncio.sleep(0)
            await told_to_stop()

    async with asyncio.timeout(TIMEOUT_S):
        await run_until_signal(node())
    assert swallowed == [0, 1, 2]


async def test_a_node_that_swallows_its_own_cancellation_ends_all_the_same(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(signals, "RECANCEL_INTERVAL_S", 0.02)
    monkeypatch.setattr(signals, "CLEANUP_TIMEOUT_S", 0.05)

    async def node() -> None:
        with suppress(asyncio.CancelledError):
            await told_to_stop()
        await asyncio.Event().wait()

    async with asyncio.timeout(TIMEOUT_S):
        await run_until_signal(node())


async def test_a_nodes_own_error_is_nobodys_to_hide() -> None:
    async def node() -> None:
        raise ValueError("mine")

    with pytest.raises(ValueError, match="mine"):
        await run_until_signal(node())


async def test_signal_makes_a_node_drain_and_exit() -> None:
    stop = ShutdownRequest(grace_s=2 * TIMEOUT_S)
    ended: list[str] = []

    async def node() -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        await stop.requested.wait()
        await asyncio.sleep(0)
        ended.append("by itself")

    async with asyncio.timeout(TIMEOUT_S):
        await run_until_signal(node(), stop=stop)
    assert ended == ["by itself"]


@pytest.mark.parametrize("told", [1, 2])
async def test_a_node_that_finishes_is_cancelled_when_its_time_is_up_or_when_told_twice(told: int) -> None:
    stop = ShutdownRequest(grace_s=0.01 if told == 1 else 2 * TIMEOUT_S)
    cancelled: list[bool] = []

    async def node() -> None:
        for _ in range(told):
            os.kill(os.getpid(), signal.SIGTERM)
            await stop.requested.wait()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            cancelled.append(True)
            raise

    async with asyncio.timeout(TIMEOUT_S):
        await run_until_signal(node(), stop=stop)
    assert cancelled == [True]


@pytest.mark.processes
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="this system has no disk that is always full")
def test_a_node_works_also_if_it_cannot_say_that_it_is_ready() -> None:
    script = "import sys; from hourglass.cli.common.signals import print_ready; print_ready(9000); "
    script += "sys.stderr.write('at work')"
    with Path("/dev/full").open("w") as disk:
        ended = subprocess.run(
            [sys.executable, "-c", script], stdout=disk, stderr=subprocess.PIPE, check=True
        )
    assert ended.stderr == b"at work"
