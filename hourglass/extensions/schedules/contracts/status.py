"""Explains in one sentence why a schedule has not started anything, and what to do. Pure."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from hourglass.chain.contract_errors import reason_of
from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.schedules.contracts.port import Overview, Run
from hourglass.reasons import Reason

PATIENCE_S = 120
"""One of the aggregators has had its turn by then."""
WARN_S = 3 * 86_400
"""Warn if a deposit lasts no longer than this."""
DIGITS = 4
LAST_S = 253_402_300_799
"""The last second that Python can show."""
WEI_PER_GWEI = 10**9
MAKE_AGAIN = (
    "Create it again: schedules of the present release pay at once, and are served by their deposit. Then end this one "
    "with `hourglass schedule delete`."
)
REFUSAL = re.compile(r"(\w+)\((.*)\)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """A schedule's state in words."""

    sentence: str
    cause: Reason | None = None
    """None: nothing prevents a start."""
    advice: str = ""


@dataclass(frozen=True, slots=True)
class PossibleStart:
    """A start that is possible now."""

    since: int
    """In Unix seconds."""
    block: int | None = None
    """The block of its event."""

    def __str__(self) -> str:
        return (
            f"the occurrence of {time(self.since)}"
            if self.block is None
            else f"the event of block {self.block}"
        )


@dataclass(frozen=True, slots=True)
class LeftOut:
    """The latest occurrences, if they were skipped or missed."""

    run: Run
    refusal: str | None = None
    """Why a missed occurrence could not be started then, in the contract's words; empty: it could; None: unknown."""


def left_out(runs: Sequence[Run]) -> Run | None:
    """The latest occurrence that was skipped or missed, unless others were started since. `runs`: the oldest first."""
    if runs and runs[-1].outcome == "skipped":
        return runs[-1]
    # A missed occurrence is reported with the start that follows it.
    return next((run for run in runs[-2:-1] if run.outcome == "missed"), None)


def standing(
    one: Overview,
    now: int,
    due: PossibleStart | None = None,
    refusal: str = "",
    before: LeftOut | None = None,
) -> ScheduleStatus:
    """`refusal`: why nothing can be started, in the contract's words. `before`: the occurrences left out last."""
    found = _standing(one, now, due, refusal, before)
    if not runs_dry(one, now) or found.cause is not None:
        return found
    deposit, until = ether(one.balance_wei), time(one.lasts_until or now)
    return ScheduleStatus(
        f"{found.sentence} Its deposit of {deposit} lasts until about {until}.",
        Reason.SCHEDULE_RUNS_DRY,
        _add_to(one),
    )


def runs_dry(one: Overview, now: int) -> bool:
    """Will its deposit be used up within days?"""
    return is_active(one) and one.lasts_until is not None and one.lasts_until <= now + WARN_S


def is_active(one: Overview) -> bool:
    """Is it neither paused nor ended?"""
    has_runs = one.limits is None or one.limits.runs > 0
    return has_runs and not one.is_paused and (one.is_for_events or one.next_at is not None)


def _standing(
    one: Overview, now: int, due: PossibleStart | None, refusal: str, before: LeftOut | None
) -> ScheduleStatus:
    name = f"The schedule of {one.workflow!r}"
    if one.is_paused:
        resumed = f"`hourglass schedule resume {one.schedule}` resumes it."
        return ScheduleStatus(f"{name} is paused, and starts nothing.", Reason.NOT_DUE, resumed)
    if not is_active(one):
        left = f"`hourglass schedule delete {one.schedule}` returns the rest of its deposit: {ether(one.balance_wei)}."
        ended = f"{name} has ended and starts nothing more."
        return ScheduleStatus(ended, Reason.NOT_DUE, left if one.balance_wei else "")
    if not refusal and not one.is_registered:
        refusal = f"NoWorkflow({one.creator}, {one.workflow})"
    if refusal:
        found = explained(refusal, one)
        what = "starts nothing" if due is None else f"has not started {due}"
        return ScheduleStatus(f"{name} {what}: {found.sentence}.", found.cause, found.advice)
    if one.balance_wei == 0:
        return ScheduleStatus(
            f"{name} has no deposit, and starts nothing.", Reason.SCHEDULE_UNPAID, _add_to(one)
        )
    if not one.can_pay:
        poor = f"{name} starts nothing: its deposit of {ether(one.balance_wei)} does not pay for a start."
        return ScheduleStatus(poor, Reason.SCHEDULE_UNPAID, _add_to(one))
    if due is not None and now - due.since > PATIENCE_S:
        unserved = Reason.SCHEDULE_UNSERVED
        return ScheduleStatus(f"{name} could start {due}, but no aggregator does.", unserved, unserved.advice)
    if due is not None:
        return ScheduleStatus(f"{name} is about to start {due}.")
    if one.next_at is not None and one.next_at < now - PATIENCE_S:
        unserved = Reason.SCHEDULE_UNSERVED
        missed = f"{name} has missed the occurrence of {time(one.next_at)}: nobody started it in time."
        return ScheduleStatus(missed, unserved, unserved.advice)
    waits = f"{name} waits for {_next(one)}"
    if before is not None:
        return _left_out(one, waits, before)
    if one.awaits is not None and one.awaits.at_least is None and not one.is_own:
        later = "It pays for a start only after a result, so aggregators start few executions at a time."
        return ScheduleStatus(f"{waits}. {later}", Reason.SCHEDULE_UNPAID, MAKE_AGAIN)
    return ScheduleStatus(f"{waits}.")


def _left_out(one: Overview, waits: str, before: LeftOut) -> ScheduleStatus:
    run = before.run
    if run.execution_id is not None:
        execution = f"0x{run.execution_id.hex()}"
        return ScheduleStatus(
            f"{waits}; that of {time(run.at)} was skipped because execution {execution} was still running.",
            Reason.NOT_DUE,
            f'`hourglass why {execution}` says what took so long. With `overlap="wait"` or "start" none is skipped.',
        )
    why = ScheduleStatus("nobody started it in time", Reason.SCHEDULE_UNSERVED)
    if before.refusal:
        why = explained(before.refusal, one)
    elif before.refusal is not None:
        why = ScheduleStatus("it could have been started, but no aggregator did", Reason.SCHEDULE_UNSERVED)
    span = f"from {time(run.at)} until {time((run.until or run.at) - 1)}"
    return ScheduleStatus(
        f"{waits}; what was due {span} was missed: {why.sentence}.",
        why.cause,
        'With `catch_up="6h"`, for example, missed occurrences are started later.',
    )


def _next(one: Overview) -> str:
    if one.is_for_events:
        return f"the next {one.starts}"
    return "its next occurrence" + (f", at {time(one.next_at)}" if one.next_at else "")


def explained(refusal: str, one: Overview) -> ScheduleStatus:
    """A contract's error as a clause of a sentence."""
    matched = REFUSAL.fullmatch(refusal)
    name, fields = (matched[1], matched[2].split(", ", 1)) if matched else (refusal, [])
    limit = f"`hourglass schedule limit {one.schedule}"
    match name, fields:
        case "DepositTooSmall", [needed, left]:
            costs = f"a start costs {ether(int(needed))}, but its deposit holds {ether(int(left))}"
            return ScheduleStatus(costs, Reason.SCHEDULE_UNPAID, _add_to(one))
        case "DailyLimitReached", [most, wanted]:
            return ScheduleStatus(
                f"it may spend {ether(int(most))} a day, and would exceed that with {ether(int(wanted))}",
                Reason.SCHEDULE_UNPAID,
                f"It continues tomorrow (UTC), or with {limit} --per-day …`.",
            )
        case "GasTooDear", [price, most]:
            dear, limited = int(price) / WEI_PER_GWEI, int(most) / WEI_PER_GWEI
            return ScheduleStatus(
                f"gas costs {dear:g} gwei, but it pays at most {limited:g}",
                Reason.SCHEDULE_UNPAID,
                f"It continues once gas is cheaper, or with {limit} --max-gas-price …`.",
            )
        case "StartsUnpaid", [count]:
            return ScheduleStatus(
                f"it has not paid for {count} starts, which it does only after a result",
                Reason.SCHEDULE_UNPAID,
                MAKE_AGAIN,
            )
        case "StillRunning", [execution]:
            return ScheduleStatus(
                f"it waits for execution {execution} to end",
                Reason.NOT_DUE,
                f"`hourglass why {execution}` says why.",
            )
        case "NoWorkflow", [creator, workflow]:
            return ScheduleStatus(
                f"{creator} has not registered a workflow {workflow!r}",
                Reason.UNKNOWN_NAME,
                "That account can register it with `hourglass workflow register`.",
            )
        case _:
            reason = reason_of(name, fields)
            return ScheduleStatus(f"{reason.summary.rstrip('.')} ({refusal})", reason, reason.advice)


def time(at: int) -> str:
    """A second in UTC. Anybody may create a schedule for the year 30,000."""
    if at > LAST_S:
        return "after the year 9999"
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M:%S} UTC"


def ether(wei: int) -> str:
    """The leading digits of an amount, rounded down."""
    unsaid = 10 ** max(0, len(str(wei)) - DIGITS)
    return ETHER.shown(wei // unsaid * unsaid)


def _add_to(one: Overview) -> str:
    return f"`hourglass schedule deposit {one.schedule} ETHER` adds to it."
