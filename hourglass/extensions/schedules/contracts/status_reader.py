"""Reads from the chain why a schedule has not started what was due."""

from dataclasses import dataclass

from hourglass.chain.authorization import Authorization
from hourglass.chain.initiators import EvmInitiators
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import NotStarted, Occurrence, Overview, Run
from hourglass.extensions.schedules.contracts.status import (
    LeftOut,
    PossibleStart,
    ScheduleStatus,
    left_out,
    standing,
)
from hourglass.extensions.schedules.contracts.upstream import check_upstream
from hourglass.workflow.identifiers import Address, BlockNumber

RUNS = 10
"""Occurrences whose outcome is read."""


@dataclass(frozen=True, slots=True)
class Found:
    """All data about a schedule."""

    stands: Overview
    runs: tuple[Run, ...]
    """The outcome of its latest occurrences, the oldest first."""
    standing: ScheduleStatus


async def inquire(schedules: EvmSchedules, which: Address, deliveries: EvmDeliveries | None = None) -> Found:
    """Raises ConfigError(UNKNOWN_NAME) if there is no schedule at the address.

    `deliveries` records the starters that a creator trusts.
    """
    one, runs = await schedules.named(await schedules.one(which)), await schedules.latest_runs(which, RUNS)
    now = (await schedules.chain.head()).timestamp
    if await schedules.chain.latest_workflow(one.creator, one.workflow) is None:
        missing = f"NoWorkflow({one.creator}, {one.workflow})"
        return Found(one, runs, standing(one, now, refusal=missing))
    # Simulate with an account that has ether: the endpoint refuses others before it calls the contract.
    sender = next(iter(await schedules.aggregators()), one.owner)
    occurrence, due = await _due(schedules, one, now)
    if occurrence is not None and not one.is_paused:
        authorization = Authorization(schedules.chain, EvmInitiators(schedules.chain, deliveries, schedules))
        if (rejection := await check_upstream(authorization, one.creator, occurrence)) is not None:
            status = standing(one, now)
            if status.cause is None:
                sentence = f"{status.sentence} The latest one starts nothing. {rejection.detail}"
                status = ScheduleStatus(sentence, rejection.reason, rejection.reason.advice)
            return Found(one, runs, status)
        ready = await schedules.prepare(occurrence, sender)
        if not isinstance(ready, NotStarted):
            return Found(one, runs, standing(one, now, due))
        if not ready.is_over:
            return Found(one, runs, standing(one, now, due, ready.detail))
    missed = None if one.is_for_events else left_out(runs)
    if missed is None:
        return Found(one, runs, standing(one, now))
    refusal = None if missed.until is None else await schedules.refused_at(which, missed.until - 1, sender)
    return Found(one, runs, standing(one, now, before=LeftOut(missed, refusal)))


async def _due(
    schedules: EvmSchedules, one: Overview, now: int
) -> tuple[Occurrence | None, PossibleStart | None]:
    """The latest occurrence that may still have to be started."""
    if one.awaits is not None:
        happened = await schedules.happened((one.awaits,), None)
        if not happened.occurrences:
            return None, None
        latest = happened.occurrences[-1]
        block = await schedules.chain.block(BlockNumber(latest.at))
        return latest, PossibleStart(now if block is None else block.timestamp, latest.at)
    # While it waits for the previous execution, it reports nothing as due.
    at = await schedules.due_at(one.schedule) or one.next_at
    return (None, None) if at is None or at > now else (Occurrence(one.schedule, at), PossibleStart(at))
