"""What a node says about what it needs."""

import asyncio

import pytest

from hourglass.errors import BusError
from hourglass.monitoring import readiness
from hourglass.monitoring.alerts.watch import readiness_cache_factor
from hourglass.monitoring.config import AlertsConfig
from hourglass.monitoring.readiness import Readiness, ReadinessCheck, readiness_report
from hourglass.reasons import Reason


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
