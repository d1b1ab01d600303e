"""Of two agents with one key, only one signs, and a restarted agent is not mistaken for a second one.

The tests run in virtual time, against a model of what a NATS cluster reports about a consumer.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

import pytest
from structlog.testing import capture_logs

from agent.self_check.other_agents import DuplicateAgentDetector
from hourglass.bus.nats_consumer import PULL_S
from hourglass.bus.port import Listeners
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated

Consumer = Callable[[float], Listeners]
"""Returns a consumer's state, given the seconds since the new agent started."""

RELEASED_PULL_S = 30.0
"""The lifetime of a pull request in release 0.6.0."""
EARLIER = 1_000
"""The number of requests that were delivered and acknowledged before the new agent started."""


def stopped_agent(expires_at: float, per_s: int = 3) -> Consumer:
    """A pull request that outlives its connection. It receives requests, but acknowledges none."""
    return lambda now: Listeners(int(now < expires_at), EARLIER + int(per_s * min(now, expires_at)), EARLIER)


def running_agent(
    until: float, per_s: int = 3, is_counted: Callable[[float], bool] = lambda _: True
) -> Consumer:
    def state(now: float) -> Listeners:
        position = EARLIER + int(per_s * min(now, until))
        return Listeners(int(now < until and is_counted(now)), position, position)

    return state


@dataclass(frozen=True)
class Start:
    waited_s: float
    distrusts_journal: bool
    errors: list[str]


def start(consumer: Consumer) -> Start:
    async def wait() -> tuple[float, bool]:
        clock, detector = asyncio.get_running_loop().time, DuplicateAgentDetector()

        async def count() -> Listeners:
            await asyncio.sleep(0.001)
            return consumer(clock())

        found_duplicate = await detector.wait_until_sole_subscriber(count)
        await detector.check_ready()
        return clock(), found_duplicate

    with capture_logs() as logs:
        outcome = run_simulated(wait, 0)
    return Start(*outcome, [entry["reason"] for entry in logs if entry["log_level"] == "error"])


@pytest.mark.parametrize("per_s", [0, 3, 100])
@pytest.mark.parametrize("left_s", [0, 0.1, PULL_S / 2, PULL_S])
def test_restarted_agent_trusts_its_journal_and_starts_within_six_seconds(left_s: float, per_s: int) -> None:
    started = start(stopped_agent(left_s, per_s))
    assert left_s < started.waited_s < 6
    assert (started.distrusts_journal, started.errors) == (False, [])


def test_upgraded_agent_waits_for_the_longer_pull_request_of_the_previous_release() -> None:
    started = start(stopped_agent(RELEASED_PULL_S))
    assert started.waited_s > RELEASED_PULL_S
    assert (started.distrusts_journal, started.errors) == (False, [])


def test_expiry_of_unacknowledged_requests_is_no_second_agent() -> None:
    started = start(lambda now: Listeners(0, EARLIER + 12, EARLIER + min(12, int(3 * now))))
    assert (started.distrusts_journal, started.errors) == (False, [])


def test_consumer_that_the_bus_loses_during_the_wait_is_no_second_agent() -> None:
    started = start(lambda now: stopped_agent(PULL_S)(now) if now < 2 else Listeners(0, 0, 0))
    assert (started.distrusts_journal, started.errors) == (False, [])


DUPLICATES = {
    "leaves after a second": (1, running_agent(1)),
    "stays": (300, running_agent(300)),
    "idle": (300, running_agent(300, per_s=0)),
    "idle, far away and between two pull requests": (
        300,
        running_agent(300, per_s=0, is_counted=lambda now: now % PULL_S > 0.4),
    ),
    "never counted because of its backlog": (20, running_agent(20, 500, is_counted=lambda _: False)),
}


@pytest.mark.parametrize("kind", DUPLICATES)
def test_second_agent_waits_for_the_first_to_stop_and_then_distrusts_its_journal(kind: str) -> None:
    """In an overlapping deployment, the old agent signs while the new one waits with a copy of the journal."""
    stops_at, consumer = DUPLICATES[kind]
    started = start(consumer)
    assert started.waited_s > stops_at
    assert (started.distrusts_journal, started.errors) == (True, ["bus_key_shared"])


def test_counts_on_either_side_of_a_bus_outage_do_not_show_that_the_first_agent_has_stopped() -> None:
    first = running_agent(300, per_s=0, is_counted=lambda now: now > 2.2)

    def consumer(now: float) -> Listeners:
        if 0.2 < now < 2:
            raise BusError(Reason.BUS_UNREACHABLE)
        return first(now)

    assert start(consumer).waited_s > 300


def test_waiting_second_agent_is_not_ready() -> None:
    async def check() -> None:
        clock, second = asyncio.get_running_loop().time, DuplicateAgentDetector()

        async def count() -> Listeners:
            return running_agent(inf)(clock())

        waiting = asyncio.create_task(second.wait_until_sole_subscriber(count))
        await asyncio.sleep(2)
        assert not waiting.done()
        await second.check_ready()

    with pytest.raises(HourglassError) as caught:
        run_simulated(check, 0)
    assert caught.value.reason is Reason.BUS_KEY_SHARED


async def test_running_agent_reports_a_duplicate_only_after_two_consecutive_polls() -> None:
    first, counts = DuplicateAgentDetector(), iter([1, 2, 1, 2, 2])

    async def count() -> Listeners:
        return Listeners(next(counts), 0, 0)

    for _ in range(4):
        await first.poll(count)
        await first.check_ready()
    await first.poll(count)
    with pytest.raises(HourglassError):
        await first.check_ready()


async def test_agent_that_the_bus_denies_does_not_wait() -> None:
    async def count() -> Listeners:
        raise BusError(Reason.BUS_DENIED)

    assert not await DuplicateAgentDetector().wait_until_sole_subscriber(count)


def test_agent_starts_at_once_on_a_bus_that_counts_exactly() -> None:
    """Tests on an in-memory network move the chain's clock as soon as the network is up."""
    assert start(lambda now: Listeners(0, 0, 0, is_exact=True)).waited_s < 0.01
