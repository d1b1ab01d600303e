"""What the chain and the bus tell about participation."""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any, cast

import pytest
from support.cases.participation import attempt, classify, signed_attestation

from hourglass.chain.port import Block
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus import read_participation
from hourglass.records.chain import EndedAttemptReader
from hourglass.records.standings import ParticipationOutcome
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from messages.subjects import STREAMS, subject_of
from messages.wire import Message, encode

WEEK = 50_400
"""Blocks of Ethereum."""
AT_ONCE = 2_000


@dataclass(slots=True)
class Sparing:
    """The mailbox behind an endpoint that gives the events of few blocks at once, as most do without a paid plan."""

    read: list[range] = field(default_factory=list)

    async def head(self) -> Block:
        return Block(BlockNumber(WEEK), b"\x01" * 32, b"\x00" * 32, ChainTime(1_800_000_000))

    async def start_block(self) -> BlockNumber:
        return BlockNumber(1)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[()]:
        if last - first >= AT_ONCE:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"up to {AT_ONCE} blocks")
        self.read.append(range(first, last + 1))
        return ()


async def test_tasks_are_counted_however_few_blocks_an_endpoint_gives_at_once() -> None:
    mailbox, nobody = Sparing(), cast(Any, None)
    reader = EndedAttemptReader(nobody, nobody, ChainTime(0))
    assert await reader.read_task_attempts(cast(EvmTaskMailbox, mailbox)) == []
    assert [block for part in mailbox.read for block in part] == list(range(1, WEEK + 1))


TIMED_OUT, CERTIFIED = attempt(None), attempt()
assert CERTIFIED.certified is not None
UNREADABLE = replace(CERTIFIED, certified=replace(CERTIFIED.certified, signers=None))


@pytest.mark.parametrize("lost", [False, True])
@pytest.mark.parametrize(
    ("ended", "answered"),
    [(TIMED_OUT, ParticipationOutcome.UNDECIDED), (UNREADABLE, ParticipationOutcome.IN_TIME)],
    ids=["no result", "an unreadable certificate"],
)
def test_who_answered_before_the_bus_lost_its_store_is_not_silent(
    ended: PhaseAttempt, answered: ParticipationOutcome, lost: bool
) -> None:
    """It is not asked again: the aggregators have its answer."""

    async def hear() -> dict[Message, int]:
        hub = MemoryHub()
        bus = MemoryBus(hub)
        await asyncio.sleep(ended.started_at - 1)
        await bus.ensure_streams(STREAMS)
        await asyncio.sleep(2)
        for number in (1, 0):
            if lost and number == 0:
                hub.wipe()
            message = signed_attestation(number)
            await bus.publish(str(subject_of(message)), encode(message))
        return await read_participation(bus, [ended], ended.deadline)

    parts = classify(ended, run_simulated(hear, 0)).participations
    assert parts[1].standing is (ParticipationOutcome.UNKNOWN if lost else answered)
