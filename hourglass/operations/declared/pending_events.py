"""Starts the events that precede a schedule's successor, and that no aggregator has started."""

from collections.abc import AsyncIterator

from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.calls import encode_start
from hourglass.extensions.schedules.contracts.port import EventSchedule, Occurrence
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    is_phase_result_log,
    max_start_delay_s,
)

MAX_STARTS = 32
"""The most events that are started for one schedule. Anyone may emit them, and the creator pays the gas."""


async def start_pending_events(account: ScheduleAccount, old: EventSchedule, new: EventSchedule) -> None:
    """Start the old schedule's events from before the block in which the new one was created. Raises ChainError."""
    started, left, cause = 0, 0, f"Only {MAX_STARTS} are started."
    # The new code could misread an event with other arguments, or the result of another phase.
    is_readable = old.workflow != new.workflow or _shape(old) == _shape(new)
    async for occurrence in _find_pending(account, old, new.since):
        if not is_readable:
            left, cause = left + 1, "The new code expects another kind of event."
        elif started == MAX_STARTS:
            left += 1
        else:
            try:
                await account.send(CallContract(old.address, encode_start(occurrence)), "Starting an event")
                started += 1
            except RevertedError as error:
                if not await _has_started(account, occurrence):
                    left, cause = left + 1, error.detail
    if left:
        account.progress.note(
            f"! {left:,} of the events before block {new.since} got no execution of {old.workflow}. {cause}"
        )


async def _find_pending(
    account: ScheduleAccount, schedule: EventSchedule, before: BlockNumber
) -> AsyncIterator[Occurrence]:
    """Yield the events that an aggregator would still start, and that operators would accept."""
    chain, since = account.chain, None
    oldest = (await chain.head()).timestamp - max_start_delay_s(schedule.topics)
    while since is None or since < before:
        scan = await account.schedules.scan_events((schedule,), since)
        for occurrence in scan.occurrences:
            if occurrence.at < before and not await _has_started(account, occurrence):
                block = await chain.block(BlockNumber(occurrence.at))
                if block is not None and block.timestamp > oldest:
                    yield occurrence
        since = BlockNumber(scan.through + 1)


async def _has_started(account: ScheduleAccount, occurrence: Occurrence) -> bool:
    event = occurrence.event
    assert event is not None
    log = event.transaction_hash, event.index, event.topics, event.data
    starter, _ = await account.chain.view(load_contract("EventSchedule"), occurrence.schedule, "begun", log)
    return any(starter)


def _shape(schedule: EventSchedule) -> tuple[bytes | None, ...]:
    topics = schedule.topics
    return topics[LOGGED_TOPIC_COUNT:EXTENDED_TOPIC_COUNT] if is_phase_result_log(topics) else topics[:1]
