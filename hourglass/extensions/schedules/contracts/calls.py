"""Calls of `Schedules` and of schedules, ready to be sent."""

from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.extensions.schedules.contracts.port import Limits, Occurrence
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules import Cron, Overlap, Schedule
from hourglass.workflow.start_rules import LargeEvent
from hourglass.workflow.starting_event import ResultEvent
from hourglass.workflow.trigger_conditions import ChainEvent

NO_CRON = (0, 0, 0, 0, 0, False)


def creation(
    schedules: Address,
    creator: Address,
    workflow: str,
    schedule: Schedule,
    limits: Limits,
    now: int,
    deposit_wei: int,
) -> CallContract:
    """Create a schedule with fixed times. `now`: an interval counts from here, unless the schedule sets `first_at`."""
    terms = (
        str(creator),
        workflow,
        schedule.payload,
        schedule.first_at or now + schedule.interval_s,
        schedule.ends_at,
        schedule.interval_s,
        schedule.catch_up_s,
        int(schedule.overlap),
        NO_CRON if schedule.cron is None else schedule.cron.as_tuple(),
    )
    data = load_contract("Schedules").call("create", terms, limits.as_tuple())
    return CallContract(schedules, data, deposit_wei)


def schedule_of(terms: tuple[Any, ...], runs: int) -> tuple[Address, str, Schedule]:
    """The workflow's creator and name, and the times of a schedule, from the contract's `Terms`."""
    creator, name, payload, first_at, ends_at, interval_s, catch_up_s, overlap, masks = terms
    cron = None if interval_s else Cron(*masks)
    when = f"{interval_s}s" if cron is None else str(cron)
    overlaps = Overlap(overlap)
    found = Schedule(when, interval_s, cron, payload, overlaps, catch_up_s, first_at, ends_at, runs)
    return creator, name, found


def creation_for_events(
    schedules: Address,
    creator: Address,
    workflow: str,
    event: ChainEvent | ResultEvent,
    limits: Limits,
    deposit_wei: int,
) -> CallContract:
    """Create a schedule that executes a workflow for each such event."""
    terms, factory = (str(creator), workflow, str(event.emitter), event.topics), load_contract("Schedules")
    at_least = event.at_least if isinstance(event, LargeEvent) else 0
    if at_least:
        data = factory.call("createForEventsFrom", terms, at_least, limits.as_tuple())
    else:
        data = factory.call("createForEvents", terms, limits.as_tuple())
    return CallContract(schedules, data, deposit_wei)


def start(occurrence: Occurrence) -> bytes:
    """Calldata for the occurrence's schedule."""
    event = occurrence.event
    if event is None:
        return load_contract("TimedSchedule").call("start")
    told = event.transaction_hash, event.index, event.topics, event.data
    return load_contract("EventSchedule").call("start", told)


def restart(execution_id: ExecutionId) -> bytes:
    """Calldata for a schedule for events: start another execution after one that ended without a result."""
    return load_contract("EventSchedule").call("restart", execution_id)


def replacement(execution_id: ExecutionId) -> bytes:
    """Calldata for a schedule for events: cancel this running execution and start another for its event."""
    return load_contract("EventSchedule").call("replace", execution_id)
