"""A performer that the agent starts itself: it comes up, dies, hangs, and goes with the agent."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from support.cases.performer_work import phase, task
from support.servers.foreign_performer import command
from support.waiting import TIMEOUT_S, eventually

from agent.performers.command import WRAPPER_SCRIPT
from agent.performers.config import PerformerConfig
from agent.performers.grpc import GrpcPerformer
from agent.performers.restarts import open_launcher, supervise_performer
from hourglass.errors import HandlerError
from hourglass.localnet.nats_server import free_port
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes


OPERATOR = Address(b"\x0a" * 20)
Start = Callable[..., Any]


@pytest.fixture
async def start(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Start]:
    monkeypatch.setattr("agent.performers.restarts.FIRST_DELAY_S", 0.2)
    async with AsyncExitStack() as stack:

        async def started(**settings: Any) -> GrpcPerformer:
            address = f"127.0.0.1:{await free_port()}"
            config = PerformerConfig(
                **{
                    "address": address,
                    "command": command(address),
                    "health_interval_s": 0.1,
                    "patience_s": TIMEOUT_S,
                    **settings,
                }
            )
            return await stack.enter_async_context(running(config))

        yield started


@asynccontextmanager
async def running(config: PerformerConfig) -> AsyncIterator[GrpcPerformer]:
    async with (
        GrpcPerformer.open(config) as performer,
        open_launcher(config, OPERATOR) as launch,
        supervise_performer(launch, performer, config),
    ):
        yield performer


async def listens(address: str) -> bool:
    host, _, port = address.rpartition(":")
    try:
        _, writer = await asyncio.open_connection(host, int(port))
    except OSError:
        return False
    writer.close()
    await writer.wait_closed()
    return True


async def said(words: str, capsys: pytest.CaptureFixture[str]) -> str:
    """All that is logged until these words are."""
    heard = ""

    async def is_there() -> bool:
        nonlocal heard
        heard += capsys.readouterr().out
        return words in heard

    await eventually(is_there)
    return heard


async def test_performer_serves_tasks_and_phases_once_started(start: Start) -> None:
    performer = await start()
    results = (
        await performer.perform(task(b"abc"), TIMEOUT_S),
        await performer.perform(phase(), TIMEOUT_S),
    )
    assert results == (b"cba", b"payload by phase")


async def test_performer_killed_mid_call_restarts_and_the_crash_is_reported(start: Start) -> None:
    performer = await start()
    with pytest.raises(HandlerError) as caught:
        await performer.perform(task(b"crash"), TIMEOUT_S)
    assert caught.value.reason is Reason.PERFORMER_CRASHED
    assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"


async def test_performer_killed_mid_call_is_retried_if_allowed(start: Start, tmp_path: Path) -> None:
    performer = await start(idempotent=True)
    dying = task(b"crash-once " + str(tmp_path / "mark").encode())
    assert await performer.perform(dying, TIMEOUT_S) == dying.payload[::-1]


async def test_performer_that_never_serves_is_restarted_and_calls_get_the_reason(
    start: Start, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    starts = tmp_path / "starts"
    # A shell, because on a busy machine Python takes longer than the timeout to start.
    hangs = ("sh", "-c", 'printf x >> "$0"; exec sleep 60', str(starts))
    performer = await start(command=hangs, start_timeout_s=0.5)
    with pytest.raises(HandlerError) as caught:
        await performer.perform(task(b"abc"), 1.0)
    assert caught.value.reason is Reason.PERFORMER_UNREACHABLE

    async def twice() -> bool:
        return starts.exists() and len(starts.read_text()) >= 2

    await eventually(twice)
    assert "did not serve within" in capsys.readouterr().out


async def test_a_command_that_does_not_exist_is_named(
    start: Start, capsys: pytest.CaptureFixture[str]
) -> None:
    await start(command=("/no/such/performer",))
    assert "/no/such/performer: No such file or directory" in await said(
        "The command could not be started.", capsys
    )


async def test_the_end_of_one_is_noticed_at_once_whatever_it_leaves_behind(
    start: Start, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    (hold := tmp_path / "hold").touch()
    leftover = f"while [ -e {hold} ]; do sleep 1; done"
    try:
        await start(command=("sh", "-c", 'echo it goes; setsid sh -c "$0" & exit 3', leftover))
        assert "it goes" in await said("The process ended with exit code 3.", capsys)
    finally:
        hold.unlink()


async def test_where_no_process_can_be_started_it_is_tried_again(
    start: Start, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    performer = await start()
    assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"
    with monkeypatch.context() as without_python:
        without_python.setattr(sys, "executable", "/nowhere/python")
        with pytest.raises(HandlerError):
            await performer.perform(task(b"crash"), TIMEOUT_S)
        await said("No such file", capsys)
    assert await performer.perform(task(b"abc"), TIMEOUT_S) == b"cba"


async def test_one_that_stops_to_answer_is_killed_and_started_again(start: Start) -> None:
    performer = await start(unhealthy_after=2)
    pid = int(await performer.perform(task(b"pid"), TIMEOUT_S))
    os.kill(pid, signal.SIGSTOP)

    async def another() -> bool:
        try:
            return int(await performer.perform(task(b"pid"), 1.0)) != pid
        except HandlerError:
            return False

    await eventually(another)
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


@pytest.mark.parametrize("health", ["7", "255"])
async def test_one_that_talks_nonsense_about_its_health_is_started_again_and_ends_no_agent(
    start: Start, capsys: pytest.CaptureFixture[str], health: str
) -> None:
    """7 is no state of health, and 255 is no message."""
    performer = await start(environment={"HEALTH": health}, start_timeout_s=1.0)
    with pytest.raises(HandlerError):
        await performer.perform(task(b"x"), 1.0)
    await said("did not serve within", capsys)


async def test_busy_performer_that_misses_health_checks_is_not_restarted(start: Start) -> None:
    performer = await start(unhealthy_after=1, environment={"WORKERS": "1"})
    pid = await performer.perform(task(b"pid"), TIMEOUT_S)
    # Longer than a health check may take, which has to wait for the only thread.
    assert await performer.perform(task(b"sleep 2.6"), TIMEOUT_S) == b"6.2 peels"
    assert await performer.perform(task(b"pid"), TIMEOUT_S) == pid


async def test_it_ends_with_the_agent() -> None:
    address = f"127.0.0.1:{await free_port()}"
    config = PerformerConfig(address=address, command=command(address), patience_s=TIMEOUT_S)
    async with running(config) as performer:
        await performer.perform(task(b"abc"), TIMEOUT_S)
    assert not await listens(address)


async def test_it_ends_even_if_the_agent_is_killed() -> None:
    address = f"127.0.0.1:{await free_port()}"
    # All that a killed agent leaves is the closed end of a pipe.
    leash = await asyncio.create_subprocess_exec(
        sys.executable, str(WRAPPER_SCRIPT), *command(address), stdin=asyncio.subprocess.PIPE
    )
    await eventually(lambda: listens(address))
    assert leash.stdin is not None
    leash.stdin.close()
    async with asyncio.timeout(TIMEOUT_S):
        assert await leash.wait() == 128 + signal.SIGTERM
    assert not await listens(address)


async def test_it_sees_none_of_the_agents_own_environment(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OPERATOR_SECRET", "0x1234")
    performer = await start(environment={"L1_RPC_URL": "http://127.0.0.1:8545"})
    seen = (await performer.perform(task(b"environment"), TIMEOUT_S)).decode().split(",")
    assert "L1_RPC_URL" in seen
    assert "OPERATOR_SECRET" not in seen
