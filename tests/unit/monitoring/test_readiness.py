"""What a node says about what it needs."""

import asyncio
import time
from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block
from hourglass.chain.reading.event_reader import EventReader
from hourglass.errors import BusError, ChainError
from hourglass.monitoring import readiness
from hourglass.monitoring.alerts.watch import readiness_cache_factor
from hourglass.monitoring.config import AlertsConfig
from hourglass.monitoring.readiness import NodeDependencies, Readiness, ReadinessCheck, readiness_report
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated


async def well() -> None:
    """Nothing to complain about."""


async def cut_off() -> None:
    raise BusError(Reason.BUS_UNREACHABLE, "nats://bus.example:4222.")


def checked(*checks: ReadinessCheck, obstacle: Reason | None = None) -> Readiness:
    return Readiness(lambda: obstacle, checks)


async def test_a_check_that_fails_is_named_with_its_reason_and_what_to_do() -> None:
    chain = ReadinessCheck("chain", well, Reason.CHAIN_UNREACHABLE)
    told = readiness_report(
        await checked(chain, ReadinessCheck("bus", cut_off, Reason.BUS_UNREACHABLE)).run_checks()
    )
    assert not told["ready"]
    assert told["checks"]["chain"] == {"passes": True}
    assert told["checks"]["bus"]["reason"] == "bus_unreachable"
    assert "nats://bus.example:4222" in told["checks"]["bus"]["says"]
    assert Reason.BUS_UNREACHABLE.advice in told["checks"]["bus"]["says"]


async def test_silence_is_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness, "CHECK_TIMEOUT_S", 0.01)
    found = await checked(
        ReadinessCheck("chain", asyncio.Event().wait, Reason.CHAIN_UNREACHABLE)
    ).run_checks()
    failure = found["chain"]
    assert failure is not None
    assert failure.reason is Reason.CHAIN_UNREACHABLE


async def test_a_node_that_has_what_it_needs_is_not_ready_while_it_stops() -> None:
    chain = ReadinessCheck("chain", well, Reason.CHAIN_UNREACHABLE)
    assert readiness_report(await checked(chain).run_checks())["ready"]
    told = readiness_report(await checked(chain, obstacle=Reason.STOPPING).run_checks())
    assert not told["ready"]
    assert told["checks"]["work"]["reason"] == "stopping"


async def test_many_who_ask_at_once_burden_the_chain_once() -> None:
    asked: list[None] = []

    async def count() -> None:
        asked.append(None)

    made = checked(ReadinessCheck("chain", count, Reason.CHAIN_UNREACHABLE))
    await asyncio.gather(*(made.run_checks() for _ in range(50)))
    assert len(asked) == 1


async def test_alerts_reuse_a_pass_until_its_value_changes_and_never_a_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(readiness, "CACHE_TTL_S", 0.0)
    runs, spent, is_down = 0, 0, False

    async def ask() -> None:
        nonlocal runs
        runs += 1
        await (cut_off() if is_down else well())

    made = checked(ReadinessCheck("account", ask, Reason.CHAIN_UNREACHABLE, 300, lambda: spent))
    for _ in range(3):
        await made.run_checks(reuse=1)
    assert runs == 1
    spent = 1
    await made.run_checks(reuse=1)
    assert runs == 2
    is_down = True
    assert (await made.run_checks())["account"], "a probe gets the present state"
    assert (await made.run_checks(reuse=1))["account"]
    is_down = False
    assert not (await made.run_checks(reuse=1))["account"]


def test_alerts_take_the_blocks_that_work_has_read_and_notice_when_those_stop(monkeypatch) -> None:
    monkeypatch.setattr(time, "time", loop_time)
    requests, is_down = [], False

    async def request(method, number, _):
        requests.append(number)
        if is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        # A tick reads a block two behind the head.
        return Block(1, b"", b"", int(loop_time()) - (0 if number == "latest" else 24))

    async def request_decoded(_, *arguments):
        return await request(*arguments)

    calls = Mock(request=request, request_decoded=request_decoded, decode=lambda _, block: block)
    calls.followed.head = None

    async def main() -> float:
        nonlocal is_down
        events = EventReader(calls)
        chain = AsyncMock(head=events.head, recent_block=events.recent_block)
        dependencies = NodeDependencies(chain, Mock(clock_ahead_s=0.0))
        made = checked(dependencies.checks[0])
        for second in range(0, 3_600, 5):
            if second % 60 == 30:
                await events.block(1)
            assert not (await made.run_checks(reuse=1))["chain"]
            assert loop_time() - dependencies.head.timestamp < 120, "an alert fires at that age"
            await asyncio.sleep(5)
        assert (requests.count("latest"), chain.check_chain_id.await_count) == (1, 1)
        is_down, began = True, loop_time()
        while not (await made.run_checks(reuse=1))["chain"]:
            await asyncio.sleep(5)
        return loop_time() - began

    assert run_simulated(main, 0) <= 60


@pytest.mark.parametrize(
    ("after_s", "reuse"),
    [
        ({}, 1),
        ({"HourglassNodeNotReady": 12}, 0.1),
        ({"HourglassBalanceLow": 0}, 0),
        ({"HourglassBusFull": 1}, 1),
    ],
)
def test_alert_that_fires_sooner_gets_fresher_values(after_s: dict[str, float], reuse: float) -> None:
    assert (
        readiness_cache_factor(
            AlertsConfig.model_validate({"url": "http://127.0.0.1:9093", "after_s": after_s})
        )
        == reuse
    )
