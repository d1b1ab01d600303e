"""Describes a schedule's status in one sentence, with the cause of any problem and advice. This module does no I/O."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from hourglass.chain.contract_errors import reason_of
from hourglass.chain.fees.tokens import ETHER
from hourglass.extensions.schedules.contracts.port import Overview, Run
from hourglass.reasons import Reason

PATIENCE_S = 120
"""Grace period before a due occurrence is reported as unserved. An aggregator should have started it by then."""
WARN_S = 3 * 86_400
"""Warn if the deposit is estimated to run out within this many seconds."""
DIGITS = 4
LAST_S = 253_402_300_799
"""The largest Unix timestamp that Python's `datetime` can represent."""
WEI_PER_GWEI = 10**9
MAKE_AGAIN = (
    "Create the schedule again: current schedules reimburse each start immediately, and are served in order of "
    "their deposit. Then remove the old schedule with `hourglass schedule delete`."
)
REFUSAL = re.compile(r"(\w+)\((.*)\)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """A human-readable status of a schedule, with an optional reason code and advice."""

    sentence: str
    cause: Reason | None = None
    """The reason code of the problem, or None if nothing prevents a start."""
    advice: str = ""


@dataclass(frozen=True, slots=True)
class PossibleStart:
    """An occurrence that is due and could be started now."""

    since: int
    """The time since which the occurrence has been due, in Unix seconds."""
    block: int | None = None
    """The block of the triggering event, or None for a time-based schedule."""

    def __str__(self) -> str:
        return (
            f"the occurrence of {time(self.since)}"
            if self.block is None
            else f"the event of block {self.block}"
        )


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A schedule's most recent skipped or missed occurrence."""

    run: Run
    refusal: str | None = None
    """The contract error that prevented the start. An empty string means there was no error, and None means unknown."""


def left_out(runs: Sequence[Run]) -> Run | None:
    """Return the latest skipped or missed run, or None if later runs have started normally. `runs` is oldest first."""
    if runs and runs[-1].outcome == "skipped":
        return runs[-1]
    # The contract logs a missed occurrence together with the next start, so it is the second-to-last run.
    return next((run for run in runs[-2:-1] if run.outcome == "missed"), None)


def standing(
    one: Overview,
    now: int,
    due: PossibleStart | None = None,
    refusal: str = "",
    before: LeftOut | None = None,
) -> ScheduleStatus:
    """Describe the schedule's status, and add a warning if its deposit is about to run out.

    `refusal` is the contract error that prevents a start, if any. `before` is the latest skipped or missed occurrence.
    """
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
    """Return True if the schedule is active and its deposit is estimated to run out within three days."""
    return is_active(one) and one.lasts_until is not None and one.lasts_until <= now + WARN_S


def is_active(one: Overview) -> bool:
    """Return True if the schedule is neither paused nor ended."""
    has_runs = one.limits is None or one.limits.runs > 0
    return has_runs and not one.is_paused and (one.is_for_events or one.next_at is not None)


def _standing(
    one: Overview, now: int, due: PossibleStart | None, refusal: str, before: LeftOut | None
) -> ScheduleStatus:
    name = f"The schedule of {one.workflow!r}"
    if one.is_paused:
        resumed = f"`hourglass schedule resume {one.schedule}` resumes it."
        return ScheduleStatus(f"{name} is paused and will not start executions.", Reason.NOT_DUE, resumed)
    if not is_active(one):
        left = f"`hourglass schedule delete {one.schedule}` returns the rest of its deposit: {ether(one.balance_wei)}."
        ended = f"{name} has ended and will not start any more executions."
        return ScheduleStatus(ended, Reason.NOT_DUE, left if one.balance_wei else "")
    if not refusal and not one.is_registered:
        refusal = f"NoWorkflow({one.creator}, {one.workflow})"
    if refusal:
        found = explained(refusal, one)
        what = "starts nothing" if due is None else f"has not started {due}"
        return ScheduleStatus(f"{name} {what}: {found.sentence}.", found.cause, found.advice)
    if one.balance_wei == 0:
        return ScheduleStatus(
            f"{name} has no deposit, so it cannot start executions.", Reason.SCHEDULE_UNPAID, _add_to(one)
        )
    if not one.can_pay:
        poor = (
            f"{name} cannot start executions: its deposit of {ether(one.balance_wei)} does not cover the cost "
            "of a start."
        )
        return ScheduleStatus(poor, Reason.SCHEDULE_UNPAID, _add_to(one))
    if due is not None and now - due.since > PATIENCE_S:
        unserved = Reason.SCHEDULE_UNSERVED
        return ScheduleStatus(
            f"{name} could start {due}, but no aggregator has sent the transaction.",
            unserved,
            unserved.advice,
        )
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
        later = (
            "This schedule reimburses a start only after a result, so aggregators limit its concurrent "
            "executions."
        )
        return ScheduleStatus(f"{waits}. {later}", Reason.SCHEDULE_UNPAID, MAKE_AGAIN)
    return ScheduleStatus(f"{waits}.")


def _left_out(one: Overview, waits: str, before: LeftOut) -> ScheduleStatus:
    run = before.run
    if run.execution_id is not None:
        execution = f"0x{run.execution_id.hex()}"
        return ScheduleStatus(
            f"{waits}; the occurrence of {time(run.at)} was skipped because execution {execution} was still running.",
            Reason.NOT_DUE,
            f'`hourglass why {execution}` explains the delay. Set `overlap` to "wait" or "start" to avoid skipping '
            "occurrences.",
        )
    why = ScheduleStatus("nobody started it in time", Reason.SCHEDULE_UNSERVED)
    if before.refusal:
        why = explained(before.refusal, one)
    elif before.refusal is not None:
        why = ScheduleStatus("it could have been started, but no aggregator did", Reason.SCHEDULE_UNSERVED)
    span = f"from {time(run.at)} until {time((run.until or run.at) - 1)}"
    return ScheduleStatus(
        f"{waits}; the occurrences {span} were missed: {why.sentence}.",
        why.cause,
        'Set `catch_up`, for example to "6h", to start missed occurrences late.',
    )


def _next(one: Overview) -> str:
    if one.is_for_events:
        return f"the next {one.starts}"
    return "its next occurrence" + (f", at {time(one.next_at)}" if one.next_at else "")


def explained(refusal: str, one: Overview) -> ScheduleStatus:
    """Convert a contract error to a sentence fragment, a reason code and advice."""
    matched = REFUSAL.fullmatch(refusal)
    name, fields = (matched[1], matched[2].split(", ", 1)) if matched else (refusal, [])
    limit = f"`hourglass schedule limit {one.schedule}"
    match name, fields:
        case "DepositTooSmall", [needed, left]:
            costs = f"a start costs {ether(int(needed))}, but its deposit holds {ether(int(left))}"
            return ScheduleStatus(costs, Reason.SCHEDULE_UNPAID, _add_to(one))
        case "DailyLimitReached", [most, wanted]:
            return ScheduleStatus(
                f"its daily limit is {ether(int(most))}, and another start would raise today's spending to "
                f"{ether(int(wanted))}",
                Reason.SCHEDULE_UNPAID,
                f"The schedule resumes tomorrow (UTC). To raise the limit, run {limit} --per-day …`.",
            )
        case "GasTooDear", [price, most]:
            dear, limited = int(price) / WEI_PER_GWEI, int(most) / WEI_PER_GWEI
            return ScheduleStatus(
                f"the gas price is {dear:g} gwei, but the schedule pays at most {limited:g} gwei",
                Reason.SCHEDULE_UNPAID,
                f"The schedule resumes when the gas price falls. To raise the limit, run {limit} --max-gas-price …`.",
            )
        case "StartsUnpaid", [count]:
            return ScheduleStatus(
                f"it has not yet reimbursed {count} starts, because it pays only after a result",
                Reason.SCHEDULE_UNPAID,
                MAKE_AGAIN,
            )
        case "StillRunning", [execution]:
            return ScheduleStatus(
                f"it waits for execution {execution} to end",
                Reason.NOT_DUE,
                f"`hourglass why {execution}` explains why the execution is still running.",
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
    """Format a Unix timestamp in UTC. Handles years after 9999, because anyone can create a schedule for such a date."""
    if at > LAST_S:
        return "after the year 9999"
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M:%S} UTC"


def ether(wei: int) -> str:
    """Format an amount of wei as ether, rounded down to four significant digits."""
    unsaid = 10 ** max(0, len(str(wei)) - DIGITS)
    return ETHER.shown(wei // unsaid * unsaid)


def _add_to(one: Overview) -> str:
    return f"Add funds with `hourglass schedule deposit {one.schedule} ETHER`."
