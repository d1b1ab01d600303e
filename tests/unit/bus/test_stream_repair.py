"""When an aggregator replaces the answers' stream. The states have the form that NATS 2.15 reports."""

from collections.abc import Callable
from typing import Any

import nats.js.errors
import pytest

from hourglass.bus.nats_client import reason_for_error
from hourglass.bus.stream_repair import MAJORITY_GRACE_S, STUCK_S, RepairPolicy
from hourglass.reasons import Reason

State = dict[str, Any]
JUST_HEARD, LONG_AGO, NEVER = 300_000_000, 20_000_000_000, 0


def state(leader: str | None, created: str = "first", **followers: int) -> State:
    replicas = [{"name": name, "active": active} for name, active in followers.items()]
    return {"created": created, "cluster": {"replicas": replicas} | ({"leader": leader} if leader else {})}


LEADERLESS = state(None, a=JUST_HEARD, b=JUST_HEARD, c=NEVER)
TWO_UP, ALL_UP = state("a", b=JUST_HEARD, c=NEVER), state("a", b=JUST_HEARD, c=JUST_HEARD)


def replacements(observe: Callable[[int], tuple[State | None, State]], seconds: int = 120) -> list[int]:
    policy, observations = RepairPolicy(), map(observe, range(seconds))
    return [
        now for now, (stream, disk) in enumerate(observations) if policy.should_replace(now, stream, [disk])
    ]


def test_replaces_after_the_wait_and_backs_off() -> None:
    assert replacements(lambda _: (LEADERLESS, TWO_UP)) == [15, 46, 107]


def test_waits_for_an_election_after_the_majority_returns() -> None:
    times = replacements(lambda now: (LEADERLESS, TWO_UP if now >= 100 else LEADERLESS))
    assert times == [100 + MAJORITY_GRACE_S]


def test_replaces_a_stream_whose_consumer_is_stuck() -> None:
    assert replacements(lambda _: (TWO_UP, TWO_UP), 20) == [STUCK_S]


@pytest.mark.parametrize(
    ("stream", "on_disk"),
    [
        pytest.param(LEADERLESS, ALL_UP, id="all servers are up"),
        pytest.param(LEADERLESS, LEADERLESS, id="no majority"),
        pytest.param(LEADERLESS, state("a", b=LONG_AGO, c=NEVER), id="leader without followers"),
        pytest.param(None, TWO_UP, id="state unknown"),
    ],
)
def test_keeps_the_stream(stream: State | None, on_disk: State) -> None:
    assert replacements(lambda _: (stream, on_disk)) == []


def test_keeps_the_stream_that_another_aggregator_has_just_created() -> None:
    replaced = LEADERLESS | {"created": "second"}
    assert replacements(lambda now: (replaced if now >= 14 else LEADERLESS, TWO_UP), 40) == [14 + STUCK_S]


@pytest.mark.parametrize(
    ("code", "description", "reason"),
    [
        (10023, "insufficient resources", Reason.BUS_UNREACHABLE),  # a consumer, while servers are down
        (10077, "store is closed", Reason.BUS_UNREACHABLE),
        (10077, "write 1.blk: no space left on device", Reason.BUS_FULL),
    ],
)
def test_only_storage_exhaustion_is_reported_as_bus_full(code: int, description: str, reason: Reason) -> None:
    error = nats.js.errors.ServiceUnavailableError(code=503, err_code=code, description=description)
    assert reason_for_error(error) is reason
