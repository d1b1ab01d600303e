"""Reads the latest values of a benchmark's streams from the aggregator, and counts their missed ticks."""

import time
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import aiohttp

from hourglass.workflow.identifiers import WorkflowId


@dataclass(frozen=True, slots=True)
class Sample:
    """One read of a stream's latest value."""

    latest: dict[str, Any] | None
    """None if the stream has no value yet."""
    read_at: float
    """Each sample has its own time, because an overloaded aggregator takes minutes to answer for all streams."""

    @property
    def certified(self) -> int:
        """The number of values since the stream began."""
        return int(self.latest["count"]) if self.latest else 0

    @property
    def decided_until(self) -> int:
        """The timestamp of the last one-second tick that is either certified or missed."""
        return max(int(self.latest["time"]) if self.latest else 0, int(self.read_at) - 1)


def stream_payload(stream: int) -> bytes:
    """Return the payload that distinguishes the stream with this index."""
    return b"%d" % stream


async def fetch_samples(api_url: str, workflow: WorkflowId, streams: int) -> list[Sample]:
    """Read the streams one at a time, so that the reads add little load."""
    url, samples = f"{api_url}/streams/0x{workflow.hex()}/latest", []
    async with aiohttp.ClientSession() as session:
        for stream in range(streams):
            async with session.get(url, params={"payload": "0x" + stream_payload(stream).hex()}) as response:
                if response.status != HTTPStatus.NOT_FOUND:
                    response.raise_for_status()
                samples.append(Sample(await response.json() if response.ok else None, time.time()))
    return samples


def count_due_ticks(started_at: int, now: float, interval_s: int) -> int:
    """Return the number of ticks so far, including the one whose window is open."""
    return int(now - started_at) // interval_s + 1


def count_missed_ticks(latest: dict[str, Any] | None, due: int, now: float, interval_s: int) -> int:
    """Return how many of a stream's `due` ticks have no value. The tick whose window is open at `now` is not missed."""
    if latest is None:
        return max(0, due - 1)
    overdue = max(0, int(now - latest["time"]) // interval_s - 1)
    return int(latest["tick"] - latest["count"]) + overdue


def describe_missed_ticks(samples: list[Sample], started_at: list[int], interval_s: int) -> str:
    """Return the missed and the due ticks since each stream's start, as in "3 of 200"."""
    missed = total = 0
    for sample, start in zip(samples, started_at, strict=True):
        due = count_due_ticks(start, sample.read_at, interval_s)
        missed += count_missed_ticks(sample.latest, due, sample.read_at, interval_s)
        total += due
    return f"{missed:,} of {total:,}"


def count_ticks_between(before: list[Sample], after: list[Sample]) -> tuple[int, int]:
    """Return the certified and the due ticks of one-second streams. A stalled stream's ticks are due too."""
    pairs = list(zip(before, after, strict=True))
    certified = sum(later.certified - earlier.certified for earlier, later in pairs)
    due = sum(later.decided_until - earlier.decided_until for earlier, later in pairs)
    # A tick that was overdue in the first sample can still be certified.
    return certified, max(certified, due)
