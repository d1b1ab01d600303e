"""Describes a schedule's status in one sentence, with the cause of any problem and advice. This module does no I/O."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import assert_never

from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.common.amounts import format_gwei
from hourglass.common.timestamps import MAX_TIMESTAMP
from hourglass.extensions.schedules.contracts.port import OccurrenceOutcome, ScheduleOverview, is_held
from hourglass.extensions.schedules.payers.balance import BALANCE_ADVICE, BUDGET_ADVICE
from hourglass.extensions.schedules.payers.base import format_ether as format_ether
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.reasons import Reason
from hourglass.workflow.schedules.runway import is_running_out
from hourglass.workflow.schedules.terms import ScheduleKind

UNSERVED_GRACE_S = 120
"""Seconds for which an occurrence may be due before the status reports that no aggregator has started it."""
RECREATE_ADVICE = (
    "Create the schedule again: current schedules reimburse each start immediately, and are served in order of "
    "their deposit. Then remove the old schedule with `hourglass schedule delete`."
)
CONTRACT_ERROR_PATTERN = re.compile(r"(\w+)\((.*)\)", re.DOTALL)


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
            f"the occurrence of {format_time(self.since)}"
            if self.block is None
            else f"the event of block {self.block}"
        )


@dataclass(frozen=True, slots=True)
class MissedOccurrence:
    """A schedule's most recent skipped or missed occurrence."""

    run: OccurrenceOutcome
    refusal: str | None = None
    """The contract error that prevented the start.

    The value is an empty string if there was no error, and None if the error is unknown.
    """


def latest_missed_run(runs: Sequence[OccurrenceOutcome]) -> OccurrenceOutcome | None:
    """Return the schedule's most recent skipped or missed occurrence.

    The result is None if the schedule has run normally since then. `runs` must be ordered oldest first.
    """
    if runs and runs[-1].outcome == "skipped":
        return runs[-1]
    # The contract logs a missed occurrence together with the next start, so it is the second-to-last run.
    return next((run for run in runs[-2:-1] if run.outcome == "missed"), None)


def describe_schedule(
    schedule: ScheduleOverview,
    now: int,
    due: PossibleStart | None = None,
    refusal: str = "",
    before: MissedOccurrence | None = None,
) -> ScheduleStatus:
    """Describe the schedule's status, and add a warning if its deposit is about to run out.

    `refusal` is the contract error that prevents a start, if any. `before` is the latest skipped or missed occurrence.
    """
    status = _describe_state(schedule, now, due, refusal, before)
    if not is_deposit_low(schedule, now) or status.cause is not None:
        return status
    payer = payer_of(schedule)
    return ScheduleStatus(
        f"{status.sentence} {payer.describe_funds()} lasts until about {format_time(schedule.lasts_until or now)}.",
        Reason.SCHEDULE_RUNS_DRY,
        payer.describe_top_up(),
    )


def is_deposit_low(schedule: ScheduleOverview, now: int) -> bool:
    """Return True if the schedule is active and its deposit is estimated to run out within three days."""
    return schedule.is_active and is_running_out(schedule.lasts_until, now)


def _describe_state(
    schedule: ScheduleOverview,
    now: int,
    due: PossibleStart | None,
    refusal: str,
    before: MissedOccurrence | None,
) -> ScheduleStatus:
    name = f"The schedule of {schedule.workflow!r}"
    if schedule.is_paused:
        resumed = f"`hourglass schedule resume {schedule.schedule}` resumes it."
        return ScheduleStatus(f"{name} is paused and will not start executions.", Reason.NOT_DUE, resumed)
    if not schedule.is_active:
        left = (
            f"`hourglass schedule delete {schedule.schedule}` returns the rest of its deposit: "
            f"{format_ether(schedule.balance_wei)}."
        )
        ended = f"{name} has ended and will not start any more executions."
        return ScheduleStatus(ended, Reason.NOT_DUE, left if schedule.balance_wei else "")
    if is_held(schedule.limits):
        return ScheduleStatus(
            f"{name} is on hold for a replacement: it pays at most 1 wei for gas, so no aggregator starts it.",
            Reason.SCHEDULE_UNPAID,
            "If `hourglass release publish` was interrupted, run it again. Otherwise, run `hourglass schedule limit "
            f"{schedule.schedule} --max-gas-price …`.",
        )
    if not refusal and not schedule.is_registered:
        refusal = f"NoWorkflow({schedule.creator}, {schedule.workflow})"
    if refusal := refusal or (foresee_obstacle(schedule) if due is None else schedule.obstacle):
        explanation = explain_contract_error(refusal, schedule)
        problem = "cannot start executions" if due is None else f"has not started {due}"
        return ScheduleStatus(
            f"{name} {problem}: {explanation.sentence}.", explanation.cause, explanation.advice
        )
    if lack := payer_of(schedule).explain_lack_of_funds():
        problem, reason, advice = lack
        return ScheduleStatus(f"{name} {problem}.", reason, advice)
    unserved = Reason.SCHEDULE_UNSERVED
    if due is not None and now - due.since > UNSERVED_GRACE_S:
        unsent = f"{name} could start {due}, but no aggregator has sent the transaction."
        return ScheduleStatus(unsent, unserved, unserved.advice)
    if due is not None:
        return ScheduleStatus(f"{name} is about to start {due}.")
    if schedule.next_at is not None and schedule.next_at < now - UNSERVED_GRACE_S:
        missed = (
            f"{name} has missed the occurrence of {format_time(schedule.next_at)}: nobody started it in time."
        )
        return ScheduleStatus(missed, unserved, unserved.advice)
    waiting_sentence = f"{name} waits for {_describe_next_trigger(schedule)}"
    if before is not None:
        return _describe_missed_occurrence(schedule, waiting_sentence, before)
    if schedule.awaits is not None and schedule.awaits.at_least is None and not schedule.is_creator_owned:
        later = (
            "This schedule reimburses a start only after a result, so aggregators limit its concurrent "
            "executions."
        )
        return ScheduleStatus(f"{waiting_sentence}. {later}", Reason.SCHEDULE_UNPAID, RECREATE_ADVICE)
    return ScheduleStatus(f"{waiting_sentence}.")


def foresee_obstacle(schedule: ScheduleOverview) -> str:
    """Return the error with which the schedule's funds or limits would reject its next start, or ""."""
    if schedule.obstacle or (usage := schedule.usage) is None:
        return schedule.obstacle
    return payer_of(schedule).foresee_obstacle(usage)


def _describe_missed_occurrence(
    schedule: ScheduleOverview, waiting_sentence: str, before: MissedOccurrence
) -> ScheduleStatus:
    run = before.run
    if run.execution_id is not None:
        execution = f"0x{run.execution_id.hex()}"
        return ScheduleStatus(
            f"{waiting_sentence}; the occurrence of {format_time(run.at)} was skipped because execution {execution} "
            "was still running.",
            Reason.NOT_DUE,
            f'`hourglass why {execution}` explains the delay. Set `overlap` to "wait" or "start" to avoid skipping '
            "occurrences.",
        )
    cause = ScheduleStatus("nobody started it in time", Reason.SCHEDULE_UNSERVED)
    if before.refusal:
        cause = explain_contract_error(before.refusal, schedule)
    elif before.refusal is not None:
        cause = ScheduleStatus("it could have been started, but no aggregator did", Reason.SCHEDULE_UNSERVED)
    span = f"from {format_time(run.at)} until {format_time((run.until or run.at) - 1)}"
    return ScheduleStatus(
        f"{waiting_sentence}; the occurrences {span} were missed: {cause.sentence}.",
        cause.cause,
        'Set `catch_up`, for example to "6h", to start missed occurrences late.',
    )


def _describe_next_trigger(schedule: ScheduleOverview) -> str:
    match schedule.kind:
        case ScheduleKind.TIMED:
            at = f", at {format_time(schedule.next_at)}" if schedule.next_at else ""
            return f"its next occurrence{at}"
        case ScheduleKind.EVENT:
            return f"the next {schedule.starts}"
        case _:
            assert_never(schedule.kind)


def explain_contract_error(refusal: str, schedule: ScheduleOverview) -> ScheduleStatus:
    """Convert a contract error to a sentence fragment, a reason code and advice."""
    matched = CONTRACT_ERROR_PATTERN.fullmatch(refusal)
    name, fields = (matched[1], matched[2].split(", ", 1)) if matched else (refusal, [])
    limit = f"`hourglass schedule limit {schedule.schedule}"
    match name, fields:
        case "DepositTooSmall", [needed, left]:
            costs = (
                f"a start costs {format_ether(int(needed))}, but its deposit holds {format_ether(int(left))}"
            )
            return ScheduleStatus(costs, Reason.SCHEDULE_UNPAID, payer_of(schedule).describe_top_up())
        case "BalanceTooLow", [needed, left]:
            return ScheduleStatus(
                f"a start needs {format_ether(int(needed))}, but its owner's balance is {format_ether(int(left))}",
                Reason.BALANCE_SPENT,
                BALANCE_ADVICE,
            )
        case "BudgetSpent", [needed, left]:
            return ScheduleStatus(
                f"a start needs {format_ether(int(needed))}, but only {format_ether(int(left))} is left of its "
                "owner's daily budget",
                Reason.BALANCE_SPENT,
                "The budget renews at midnight (UTC). A day's locks, which include the fees of whole streams, must "
                f"also fit into three budgets. {BUDGET_ADVICE}",
            )
        case "TooManyRunning", [budget, needed]:
            return ScheduleStatus(
                f"with this start, its owner's executions could cost {format_ether(int(needed))} a day, but the "
                f"daily budget is {format_ether(int(budget))}",
                Reason.BALANCE_SPENT,
                BUDGET_ADVICE,
            )
        case "DailyLimitReached", [maximum, wanted]:
            own = payer_of(schedule).limit_name
            return ScheduleStatus(
                f"its {own} is {format_ether(int(maximum))}, and another start would raise today's spending to "
                f"{format_ether(int(wanted))}",
                Reason.SCHEDULE_UNPAID,
                f"The schedule resumes tomorrow (UTC). To raise the limit, run {limit} --per-day …`.",
            )
        case "GasTooDear", [price, maximum]:
            return ScheduleStatus(
                f"the gas price is {format_gwei(int(price))}, "
                f"but the schedule pays at most {format_gwei(int(maximum))}",
                Reason.SCHEDULE_UNPAID,
                f"The schedule resumes when the gas price falls. To raise the limit, run {limit} --max-gas-price …`.",
            )
        case "StartsUnpaid", [count]:
            return ScheduleStatus(
                f"it has not yet reimbursed {count} starts, because it pays only after a result",
                Reason.SCHEDULE_UNPAID,
                RECREATE_ADVICE,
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
            reason = reason_for_contract_error(name, fields)
            return ScheduleStatus(f"{reason.summary.rstrip('.')} ({refusal})", reason, reason.advice)


def format_time(at: int) -> str:
    """Format a Unix timestamp in UTC. Handles years after 9999, because anyone can schedule such a date."""
    if at > MAX_TIMESTAMP:
        return "after the year 9999"
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M:%S} UTC"
