"""Encodes calls to the `Schedules` factory and to its schedules."""

from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits
from hourglass.workflow.authoring.start_rules import MinimumAmountEvent
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import Cron, Overlap, Schedule
from hourglass.workflow.starting_event import ResultEvent

NO_CRON = (0, 0, 0, 0, 0, False)


def build_create_call(
    schedules: Address,
    creator: Address,
    workflow: str,
    schedule: Schedule,
    limits: SpendingLimits,
    now: int,
    deposit_wei: int,
) -> CallContract:
    """Build the call that creates a time-based schedule.

    A schedule with a fixed interval first runs at `schedule.first_at`. The default is one interval after `now`.
    """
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
    data = load_contract("Schedules").encode_call("create", terms, limits.as_tuple())
    return CallContract(schedules, data, deposit_wei)


def decode_terms(terms: tuple[Any, ...], runs: int) -> tuple[Address, str, Schedule]:
    """Decode the contract's `Terms` struct into the workflow's creator, the workflow's name and a `Schedule`."""
    creator, name, payload, first_at, ends_at, interval_s, catch_up_s, overlap, masks = terms
    cron = None if interval_s else Cron(*masks)
    when = f"{interval_s}s" if cron is None else str(cron)
    overlaps = Overlap(overlap)
    schedule = Schedule(when, interval_s, cron, payload, overlaps, catch_up_s, first_at, ends_at, runs)
    return creator, name, schedule


def build_create_for_events_call(
    schedules: Address,
    creator: Address,
    workflow: str,
    event: ChainEvent | ResultEvent,
    limits: SpendingLimits,
    deposit_wei: int,
) -> CallContract:
    """Build the call that creates an event schedule, which starts the workflow for each matching event."""
    terms = (str(creator), workflow, str(event.emitter), event.topics)
    factory = load_contract("Schedules")
    at_least = event.at_least if isinstance(event, MinimumAmountEvent) else 0
    if at_least:
        data = factory.encode_call("createForEventsFrom", terms, at_least, limits.as_tuple())
    else:
        data = factory.encode_call("createForEvents", terms, limits.as_tuple())
    return CallContract(schedules, data, deposit_wei)


def encode_start(occurrence: Occurrence) -> bytes:
    """Encode the `start` call for an occurrence of a time-based or event schedule."""
    event = occurrence.event
    if event is None:
        return load_contract("TimedSchedule").encode_call("start")
    event_fields = event.transaction_hash, event.index, event.topics, event.data
    return load_contract("EventSchedule").encode_call("start", event_fields)


def encode_restart(execution_id: ExecutionId) -> bytes:
    """Encode a call to `EventSchedule.restart`.

    The call starts a new execution for an event whose previous execution ended without a result.
    """
    return load_contract("EventSchedule").encode_call("restart", execution_id)


def encode_replace(execution_id: ExecutionId) -> bytes:
    """Encode a call to `EventSchedule.replace`.

    The call cancels an event's running execution, and starts a new execution for the same event.
    """
    return load_contract("EventSchedule").encode_call("replace", execution_id)
