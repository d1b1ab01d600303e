"""Starts the events that an old schedule has not started yet, and that precede its successor's first block."""

from collections.abc import AsyncIterator
from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.objections import NextExecution, Objections
from hourglass.chain.executions.resume_plan import RetryStart
from hourglass.chain.executions.starting_event import locate_starting_event
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.calls import encode_start
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    Occurrence,
)
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.workflow.identifiers import BlockNumber

MAX_STARTS = 32
"""The most events that are started for one schedule. Anyone may emit them, and the creator pays the gas."""


async def start_pending_events(account: ScheduleAccount, old: EventSchedule, new: EventSchedule) -> None:
    """Start the old schedule's events that match the new one, and precede its block. Raises ChainError."""
    started = 0
    left = 0
    excluded = 0
    cause = f"Only {MAX_STARTS} are started."
    # The old schedule starts the new code, which must get only what its own trigger lets through.
    narrowed = replace(new, address=old.address, since=old.since)
    matching = {_identity(event) async for event in _scan(account, narrowed, new.since)}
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
                    left += 1
                    cause = error.detail
    for count, reason in ((excluded, "They do not match the new trigger."), (left, cause)):
        if count:
            account.progress.warn(
                f"{count:,} of the events before block {new.since} got no execution of {old.workflow}. {reason}"
            )


async def _scan(
    account: ScheduleAccount, schedule: EventSchedule, before: BlockNumber
) -> AsyncIterator[Occurrence]:
    """Yield the events that an aggregator would find."""
    since = None
    while since is None or since < before:
        scan = await account.schedules.scan_events((schedule,), since)
        if since is None:
            async for occurrence in account.schedules.scan_past_events(schedule, min(scan.first, before)):
                yield occurrence
        for occurrence in scan.occurrences:
            if occurrence.at < before:
                yield occurrence
        since = BlockNumber(scan.through + 1)


async def _find_pending(
    account: ScheduleAccount, schedule: EventSchedule, before: BlockNumber
) -> AsyncIterator[Occurrence]:
    """Yield the events that an aggregator would still start, and that operators would accept."""
    chain = account.chain
    if (latest := await chain.latest_workflow(account.address, schedule.workflow)) is None:
        return
    deliveries = await open_deliveries(chain, account.network.chain)
    objections = Objections(chain, EvmInitiators(chain, deliveries, account.schedules))
    async for occurrence in _scan(account, schedule, before):
        assert occurrence.event is not None
        if await _has_started(account, occurrence):
            continue
        if (located := await locate_starting_event(chain, occurrence.event)) is None:
            continue
        start = RetryStart((await chain.head()).timestamp, is_by_owner=False)
        if not await objections.object_to_aggregator(
            NextExecution(schedule.address, *located, latest, start)
        ):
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
