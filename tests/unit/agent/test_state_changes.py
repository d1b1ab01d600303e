"""Streams share one scan of new blocks, and are read again whenever the scan cannot rule out a change."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support import samples

from agent.reading.slot_reader import SlotReader
from agent.reading.state_changes import MACHINE, TIMEOUT_S
from hourglass.chain.port import Block, ChainLog, PhaseView
from hourglass.chain.quorum_limits import DAY_S
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId
from hourglass.workflow.phases import PhaseType

BLOCK_S, FIRST_BLOCK, STREAMS = 12, 100, 5
VIEW = samples.view(PhaseType.CONTINUOUS)
STREAM = samples.streaming()
SLOTS = [samples.OBSERVATION_SLOT._replace(execution_id=ExecutionId(bytes([n]) * 32)) for n in range(50)]


@dataclass
class Endpoint:
    """Serves running streams on a chain that the test extends."""

    number: int = FIRST_BLOCK
    fork: int = 0
    logs: list[ChainLog] = field(default_factory=list)
    started_block: int = 1
    deadline: int = VIEW.started_at + 7 * DAY_S
    before_logs: Callable[[], Awaitable[None]] = field(default_factory=AsyncMock)
    requests: Counter[str] = field(default_factory=Counter)
    state_machine = samples.MACHINE

    def header(self, number: int) -> Block:
        own, parent = (b"%d/%d" % (self.fork, each) for each in (number, number - 1))
        return Block(
            BlockNumber(number), own, parent, ChainTime(VIEW.as_of + BLOCK_S * (number - FIRST_BLOCK))
        )

    def emit(self, name: str, *topics: bytes) -> None:
        topics = MACHINE.event_topic(name), *topics
        self.logs.append(ChainLog(BlockNumber(self.number + 1), samples.MACHINE, topics, b""))

    def clock(self) -> float:
        return self.header(self.number).timestamp

    async def head(self) -> Block:
        return await self.block(self.number)

    async def block(self, number: int) -> Block:
        self.requests["block"] += 1
        return self.header(number)

    async def logs_matching(self, _: object, __: object, first: int, last: int) -> list[ChainLog]:
        self.requests["logs"] += 1
        await self.before_logs()
        return [log for log in self.logs if first <= log.block <= last]

    async def phase(self, *_: object) -> PhaseView:
        self.requests["phase"] += 1
        head, started = self.header(self.number), BlockNumber(self.started_block)
        return replace(
            VIEW,
            block=head.number,
            as_of=head.timestamp,
            started_block=started,
            deadline=ChainTime(self.deadline),
        )

    async def operator_table(self, *_: object) -> Any:
        return samples.TABLE

    async def workflow(self, *_: object) -> Any:
        definition = SimpleNamespace(phases=(STREAM,))
        return SimpleNamespace(definition_hash=VIEW.definition_hash, definition=definition, creator=None)


async def refresh(chain: Endpoint, reader: SlotReader, streams: int = STREAMS) -> int:
    """Let two blocks pass, refresh each stream, and return the number of streams that were read."""
    await asyncio.sleep(2 * BLOCK_S)
    chain.number, before = chain.number + 2, chain.requests["phase"]
    await asyncio.gather(*(reader.refresh_stream(slot, do_nothing) for slot in SLOTS[:streams]))
    return chain.requests["phase"] - before


async def do_nothing(_: object) -> None:
    pass


async def start(streams: int = STREAMS) -> tuple[Endpoint, SlotReader]:
    reader = SlotReader(cast("Any", chain := Endpoint()), None)
    for slot in SLOTS[:streams]:
        await reader.read(slot)
    assert await refresh(chain, reader, streams) == streams
    return chain, reader


@pytest.mark.parametrize(("streams", "daily_limit"), [(1, 3_600), (50, 300)])
def test_daily_requests_per_stream_stay_within_the_budget(streams: int, daily_limit: int) -> None:
    async def main() -> None:
        chain, reader = await start(streams)
        chain.requests.clear()
        for _ in range(1_800 // (2 * BLOCK_S)):
            await refresh(chain, reader, streams)
        assert chain.requests["phase"] >= streams, "each state is read in case the endpoint omitted an event"
        assert chain.requests.total() * DAY_S / 1_800 / streams <= daily_limit

    run_simulated(main, 0)


def fail_logs(chain: Endpoint) -> None:
    chain.before_logs = AsyncMock(side_effect=ChainError(Reason.ENDPOINT_REFUSED))


def delay_logs(chain: Endpoint) -> None:
    chain.before_logs = lambda: asyncio.sleep(TIMEOUT_S + 1)


CHANGES: dict[str, tuple[Callable[[Endpoint], None], int]] = {
    "nothing": (lambda _: None, 0),
    "registration": (lambda chain: chain.emit("WorkflowRegistered", bytes(32)), 0),
    "another execution": (lambda chain: chain.emit("PhaseCompleted", b"\xff" * 32), 0),
    "cancellation": (lambda chain: chain.emit("WorkflowCancelled", SLOTS[1].execution_id), 1),
    "new attempt": (lambda chain: chain.emit("PhaseStarted", SLOTS[2].execution_id), 1),
    "aggregators": (lambda chain: chain.emit("AggregatorsSet"), STREAMS),
    "reorg": (lambda chain: setattr(chain, "fork", 1), STREAMS),
    "shorter chain": (lambda chain: setattr(chain, "number", chain.number - 4), STREAMS),
    "failed logs": (fail_logs, STREAMS),
    "slow logs": (delay_logs, STREAMS),
}


@pytest.mark.parametrize("name", CHANGES)
def test_only_the_streams_that_may_have_changed_are_read(name: str) -> None:
    async def main() -> None:
        (chain, reader), (change, expected) = await start(), CHANGES[name]
        change(chain)
        assert await refresh(chain, reader) == expected
        known = reader.streams.get(SLOTS[0])
        assert known is not None
        assert (known.snapshot.view.block, known.snapshot.view.as_of) == (chain.number, chain.clock())

    run_simulated(main, 0)


@pytest.mark.parametrize(("is_late", "expected"), [(False, [1, 0, 0]), (True, [0, 1, 0])])
def test_an_event_causes_one_read_even_if_the_endpoint_indexes_it_late(
    is_late: bool, expected: list[int]
) -> None:
    async def main() -> None:
        chain, reader = await start()
        chain.emit("WorkflowCancelled", SLOTS[0].execution_id)
        unindexed = [chain.logs.pop()] if is_late else []
        first = await refresh(chain, reader)
        chain.logs += unindexed
        assert [first, await refresh(chain, reader), await refresh(chain, reader)] == expected

    run_simulated(main, 0)


def test_a_stream_that_started_after_the_last_scan_is_read_again() -> None:
    """A reorg that removes its start would leave the scanned head in place, and emit no event."""

    async def main() -> None:
        chain, reader = await start()
        chain.started_block = chain.number = chain.number + 1
        await reader.read(SLOTS[STREAMS])
        assert [await refresh(chain, reader, STREAMS + 1) for _ in range(2)] == [1, 0]

    run_simulated(main, 0)


def test_a_stream_is_read_once_its_deadline_has_passed() -> None:
    async def main() -> None:
        chain, reader = await start()
        chain.deadline = int(chain.clock()) + 3 * BLOCK_S
        await reader.read(SLOTS[0])
        assert [await refresh(chain, reader) for _ in range(2)] == [0, 1]

    run_simulated(main, 0)
