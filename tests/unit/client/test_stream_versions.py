"""A reader that follows a stream from one workflow version to the next neither repeats nor skips a second."""

import asyncio

import pytest

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.operations import streaming
from hourglass.operations.streaming import _LatestValue
from hourglass.workflow.identifiers import ZERO_ADDRESS, Attempt, ChainTime, Round, Tick
from hourglass.workflow.streams.latest import StreamValue


async def accepted(*arrivals: tuple[int, int]) -> list[tuple[int, int]]:
    """Deliver (version, time) pairs in this order, each from its own reader task, and return those that are yielded."""
    latest, seen = _LatestValue(1), []

    async def deliver(version: int, time: int) -> None:
        signed = StreamValue(ChainTime(time), 1, b"")
        proof = StreamProof(version, 1, ZERO_ADDRESS, Attempt(1), Tick(1), Round(0), signed, b"")
        if latest.wants(version, time):
            await latest.add(version, proof, 1)
        if latest.proof is proof:
            seen.append((version, time))

    await asyncio.gather(*(deliver(*arrival) for arrival in arrivals))
    return seen


async def test_overlapping_versions_give_each_second_once_and_never_switch_back() -> None:
    assert await accepted((1, 10), (2, 10), (1, 11), (2, 11), (1, 12)) == [(1, 10), (2, 11)]


async def test_new_version_waits_for_the_old_ones_late_tick() -> None:
    assert await accepted((1, 10), (2, 12), (1, 11)) == [(1, 10), (1, 11), (2, 12)]


async def test_replayed_value_of_a_newer_version_does_not_stop_the_running_one() -> None:
    assert await accepted((1, 10), (2, 3), (1, 11)) == [(1, 10), (1, 11)]


async def test_new_version_takes_over_from_a_stream_that_has_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streaming, "SWITCH_GRACE_S", 0.01)
    assert await accepted((1, 10), (2, 500)) == [(1, 10), (2, 500)]
