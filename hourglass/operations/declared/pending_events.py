"""Starts the events that precede a schedule's successor, and that no aggregator has started."""

from collections.abc import AsyncIterator
from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.calls import encode_start
from hourglass.extensions.schedules.contracts.port import EventSchedule, Occurrence
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import (
    max_start_delay_s,
)

MAX_STARTS = 32
"""The most events that are started for one schedule. Anyone may emit them, and the creator pays the gas."""


async def start_pending_events(account: ScheduleAccount, old: EventSchedule, new: EventSchedule) -> None:
    """Start the old schedule's events that match the new one, and precede its block. Raises ChainError."""
    started, left, excluded, cause = 0, 0, 0, f"Only {MAX_STARTS} are started."
    # The old schedule starts the new code, which must get only what its own trigger lets through.
    matching = {_identity(each) async for each in _scan(account, replace(new, since=old.since), new.since)}
    async for occurrence in _find_pending(account, old, new.since):
        if _identity(occurrence) not in matching:
            excluded += 1
        elif started == MAX_STARTS:
            left += 1
        else:
            try:
                await account.send(CallContract(old.address, encode_start(occurrence)), "Starting an event")
                started += 1
            except RevertedError as error:
                if not await _has_started(account, occurrence):
                    left, cause = left + 1, error.detail
    for count, reason in ((excluded, "They do not match the new trigger."), (left, cause)):
        if count:
            account.progress.note(
                f"! {count:,} of the events before block {new.since} got no execution of {old.workflow}. {reason}"
            )


async def _scan(
    account: ScheduleAccount, schedule: EventSchedule, before: BlockNumber
) -> AsyncIterator[Occurrence]:
    """Yield the events that an aggregator would find."""
    since = None
    while since is None or since < before:
        scan = await account.schedules.scan_events((schedule,), since)
        for occurrence in scan.occurrences:
            if occurrence.at < before:
                yield occurrence
        since = BlockNumber(scan.through + 1)


async def _find_pending(
    account: ScheduleAccount, schedule: EventSchedule, before: BlockNumber
) -> AsyncIterator[Occurrence]:
    """Yield the events that an aggregator would still start, and that operators would accept."""
    oldest = (await account.chain.head()).timestamp - max_start_delay_s(schedule.topics)
    async for occurrence in _scan(account, schedule, before):
        if not await _has_started(account, occurrence):
            block = await account.chain.block(BlockNumber(occurrence.at))
            if block is not None and block.timestamp > oldest:
                yield occurrence


async def _has_started(account: ScheduleAccount, occurrence: Occurrence) -> bool:
    event = occurrence.event
    assert event is not None
    log = event.transaction_hash, event.index, event.topics, event.data
    starter, _ = await account.chain.view(load_contract("EventSchedule"), occurrence.schedule, "begun", log)
    return any(starter)


def _identity(occurrence: Occurrence) -> tuple[bytes, int]:
    assert occurrence.event is not None
    return occurrence.event.transaction_hash, occurrence.event.index
