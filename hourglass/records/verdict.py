"""Determines why a phase attempt is stalled or ended as it did: whose stake was missing, and why.

A verdict never guesses. If no source has the operators' responses, the cause is `forgotten`.
"""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.certificate.slots import format_round
from hourglass.certificate.stake_tally import missing_stake
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.answers import (
    BUS_FAILURE_CODES,
    EXPIRED_REQUEST_CODES,
    OperatorResponse,
    OperatorResponses,
    Problem,
    SignedResult,
    Source,
)
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.story import INCONCLUSIVE_CODES
from hourglass.records.stream_health import STOPPED_REASONS, StreamHealth, describe_problems
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, StakeWeight

ENDPOINT_LAG_CODES = frozenset({Reason.UNKNOWN_EXECUTION.code, Reason.TASK_UNKNOWN.code})
"""Refusal codes that mean the operator's RPC endpoint does not show the execution or task yet."""
EXCESS_SIGNATURE_CODES = frozenset({Reason.CONFLICTING.code, Reason.FLOODING.code})
"""Problem codes for operators that signed more than they should have, such as two results. Their stake still counts."""
SIGNATURE_PROBLEM_CODES = EXCESS_SIGNATURE_CODES | {Reason.OUTVOTED.code, Reason.INVALID_SIGNATURE.code}
"""Problem codes that concern an operator's signature, such as an invalid signature or an outvoted result."""
NON_BLOCKING_CODES = frozenset(
    reason.code
    for reason in (
        Reason.ALREADY_DECIDED,
        Reason.QUORUM_NOT_REACHED,
        Reason.TASK_EXPIRED,
        Reason.TASK_TOO_NEW,
        Reason.TICK_MISSED,
        Reason.PHASE_NOT_OPEN,
        Reason.DEADLINE_PASSED,
    )
)
"""Problem codes from aggregators that do not block progress, and so are never reported as a cause."""

RERUN_ADVICE = "and execute the workflow again if its result is still wanted."
ADVICE_AFTER_END = {
    Reason.CONDITION_UNMET: "Give the phase a longer timeout if its condition may hold later.",
    Reason.EVENT_UNSEEN: "Replace the chain endpoints of operators that do not see the event.",
    Reason.PERMANENT_ERROR: f"Correct what the handler's message names, {RERUN_ADVICE}",
    Reason.TABLE_DISABLED: f"Wait for the next operator table, {RERUN_ADVICE}",
    Reason.PAUSED: f"Ask the contract's admin to unpause it, {RERUN_ADVICE}",
    Reason.FEE_TOO_LOW: f"Raise `chain.max_fee_gwei`, {RERUN_ADVICE}",
    Reason.BALANCE_SPENT: f"Check the balance and budget with `hourglass fees show`, {RERUN_ADVICE}",
    Reason.SPEND_CAPPED: f"Raise the node's budget, {RERUN_ADVICE}",
}
"""The advice to show once an attempt has ended, by reason. It replaces default advice that tells the user to wait."""
HOST = r"(?P<host>[A-Za-z0-9._:-]{1,253})"
RETRY = "Check that API, or read a second one as a fallback."
DIAGNOSES = {
    rf"The request to {HOST} took over (?P<cause>[0-9.e+-]{{1,9}}) s": "{host} did not respond within {cause} s. "
    f"{RETRY} A request's own `timeout` and the operators' `egress.timeout_s` limit the wait.",
    rf"ConnectError: {HOST}: (?P<cause>the [A-Za-z ]{{1,40}})\.": "{host} is unreachable: {cause}. " + RETRY,
    rf"ReadError: {HOST} sent no valid response": "{host} sent no valid response. " + RETRY,
    rf"error '(?P<cause>429|5[0-9][0-9])[^']*' for url 'https?://{HOST}": "{host} responded with HTTP {cause}. "
    + RETRY,
}
"""The advice for each message of the agent's gateway, and of httpx's `raise_for_status`."""


@dataclass(frozen=True, slots=True)
class UncountedOperator:
    """An operator whose stake did not count towards the quorum, with the reason."""

    operator: Address
    problem: Problem


@dataclass(frozen=True, slots=True)
class Verdict:
    """The explanation of one attempt's state or outcome.

    A table can hold several kinds of stake weight. The stake figures use the kind that is furthest from reaching the
    threshold.
    """

    attempt: PhaseAttempt
    answers: OperatorResponses
    cause: Reason | None
    """The reason why the attempt has no result. The value is None if nothing has prevented a result so far."""
    code: str
    """The reason code of the cause, or an empty string if there is no cause. Newer nodes may report codes unknown here.
    """
    leading: SignedResult | None
    """The signed result with the most stake, or None if no operator has signed."""
    signed: tuple[Address, ...]
    """The operators that signed the result with the most stake.

    If nobody has signed yet, this lists the operators that sent an observation.
    """
    misses: tuple[UncountedOperator, ...]
    """The operators with a known problem, by descending stake."""
    aggregator_problems: tuple[Problem, ...]
    column: int
    stake_signed: StakeWeight
    stake_total: StakeWeight
    stake_short: StakeWeight
    ticks: tuple[Verdict, ...] = ()
    """For a CONTINUOUS attempt, the verdict on each tick whose state is known, in order."""
    stream: StreamHealth | None = None
    """The health of a running stream, if an aggregator reports it."""
    tracebacks: tuple[dict[str, Any], ...] = ()
    """The most common exceptions of the failing operators, as JSON."""

    @property
    def advice(self) -> str:
        """The recommended next step, or an empty string if there is no cause."""
        if self.cause is None:
            return ""
        if self.cause is Reason.HANDLER_FAILED or self.stream is not None:
            details = (miss.problem.detail for miss in self.misses if miss.problem.code == self.code)
            exception = self.tracebacks[0]["exception"] if self.tracebacks else next(details, "")
            if advice := advise_on_data_source(exception):
                return advice
        return (not self.attempt.is_open and ADVICE_AFTER_END.get(self.cause)) or self.cause.advice

    @property
    def is_aggregators_fault(self) -> bool:
        """True if the cause is an aggregator's problem. Always False for a completed attempt."""
        is_aggregator_problem = any(problem.code == self.code for problem in self.aggregator_problems)
        return is_aggregator_problem and self.attempt.status is not PhaseStatus.COMPLETED

    @property
    def misses_by_code(self) -> dict[str, list[UncountedOperator]]:
        """The operators with a problem, grouped by reason code. Each group keeps the order of `misses`."""
        groups: dict[str, list[UncountedOperator]] = {}
        for miss in self.misses:
            groups.setdefault(miss.problem.code, []).append(miss)
        return groups


def explain(attempt: PhaseAttempt, answers: OperatorResponses) -> Verdict:
    """Derive the verdict on an attempt from the operators' responses."""
    signers = answers.signers
    problems = answers.problems
    leading = max(
        signers, key=lambda result: (attempt.combined_stake(signers[result]), result.result), default=None
    )
    if leading is None:
        counted_operators = answers.observers - problems.keys()
    else:
        forgers = {
            operator
            for operator, problem in problems.items()
            if problem.code == Reason.INVALID_SIGNATURE.code
        }
        counted_operators = signers[leading] - forgers
    signed = attempt.filter_members(counted_operators)
    asked_late = _late_request_problem(attempt, answers)
    # If the trigger was not activated or no request was sent before the deadline, silence does not count as a miss.
    misses = (
        ()
        if attempt.waiting or asked_late is not None
        else _find_uncounted_operators(attempt, answers, leading, counted_operators)
    )
    reported = tuple(
        problem for problem in answers.aggregator_problems if problem.code not in NON_BLOCKING_CODES
    )
    if asked_late is None:
        code = _determine_cause(attempt, answers, leading, signed, misses, reported)
    else:
        code = asked_late.code
        reported = (*reported, asked_late)
    if attempt.is_condition_unmet:
        # The contract also skips a phase whose operators have failed, because it cannot see their responses.
        is_undecided = not attempt.waiting and attempt.condition_holds is None
        code = (
            code if is_undecided and code and code not in INCONCLUSIVE_CODES else Reason.CONDITION_UNMET.code
        )
    column = _limiting_weight_type(attempt, signed)
    total = attempt.table.total_weights[column]
    stake = attempt.combined_stake(signed, column)
    return Verdict(
        attempt,
        answers,
        reason_by_code(code),
        code,
        leading,
        signed,
        misses,
        reported,
        column,
        stake,
        total,
        missing_stake(stake, total, attempt.threshold),
    )


def _late_request_problem(attempt: PhaseAttempt, answers: OperatorResponses) -> Problem | None:
    """Return a NOT_ASKED problem if the first request came after the deadline. It overrides all other causes."""
    asked_at = answers.asked_at
    if asked_at is None or attempt.status is PhaseStatus.COMPLETED or attempt.waiting:
        return None
    # The deadline is inclusive: its whole second still counts.
    if asked_at < attempt.deadline + 1:
        return None
    detail = f"the first request came {asked_at - attempt.deadline:.0f} s after the deadline"
    return Problem(Reason.NOT_ASKED.code, Source.AGGREGATOR, detail, asked_at)


def _find_uncounted_operators(
    attempt: PhaseAttempt,
    answers: OperatorResponses,
    leading: SignedResult | None,
    counted_operators: Collection[Address],
) -> tuple[UncountedOperator, ...]:
    members = [member.address for member in attempt.table.operators]
    uncounted = [
        UncountedOperator(operator, problem)
        for operator in members
        if (problem := _operator_problem(attempt, answers, leading, operator, operator in counted_operators))
        is not None
    ]
    # Anyone can respond. For non-members, report only that they are not in the table.
    uncounted += [
        UncountedOperator(operator, reported)
        for operator, reported in answers.problems.items()
        if attempt.table.index_of(operator) is None and reported.code == Reason.NOT_A_MEMBER.code
    ]
    return tuple(sorted(uncounted, key=lambda miss: -attempt.combined_stake([miss.operator])))


def _operator_problem(
    attempt: PhaseAttempt,
    answers: OperatorResponses,
    leading: SignedResult | None,
    operator: Address,
    has_counted: bool,
) -> Problem | None:
    """Return why this member's stake did not count, or None if it counted or nothing is known."""
    answer = answers.by_operator.get(operator, OperatorResponse())
    reported = answer.problem
    signed = answer.signed
    if answer.is_conflicting:
        results = tuple(sorted(result.result for result in signed))
        return Problem(Reason.CONFLICTING.code, Source.SIGNATURE, results=results)
    if has_counted or (reported is not None and reported.code == Reason.CONFLICTING.code):
        return reported if reported is not None and reported.code in EXCESS_SIGNATURE_CODES else None
    if attempt.status is PhaseStatus.COMPLETED and _signed_with_speculation_mismatch(signed, leading):
        return None
    other = signed[0] if signed else None
    is_rival = other is not None and leading is not None and other.round == leading.round
    if other is not None and is_rival and (reported is None or reported.code not in SIGNATURE_PROBLEM_CODES):
        return Problem(Reason.DISAGREED.code, Source.SIGNATURE, results=(other.result,))
    if reported is None:
        return _infer_silence(answers, other)
    return _interpret_report(attempt, answer, reported)


def _infer_silence(answers: OperatorResponses, signed: SignedResult | None) -> Problem | None:
    """Return the problem of a member about which none was reported, or None if the responses are incomplete."""
    if signed is not None:
        detail = f"It signed only in {format_round(signed.round)}."
        return Problem(Reason.NO_ANSWER.code, Source.SIGNATURE, detail)
    return Problem(Reason.NO_ANSWER.code, Source.AGGREGATOR) if answers.is_complete else None


def _interpret_report(attempt: PhaseAttempt, answer: OperatorResponse, reported: Problem) -> Problem:
    """Return a reported problem as it appears in the light of the attempt's outcome."""
    if attempt.status is PhaseStatus.INTERRUPTED and reported.reason is Reason.STILL_WORKING:
        return replace(reported, code=Reason.PHASE_NOT_OPEN.code, detail="the execution ended first")
    if reported.code in ENDPOINT_LAG_CODES:
        return replace(reported, code=Reason.ENDPOINT_LAGS.code)
    if attempt.slot.tick and reported.code == Reason.TICK_MISSED.code:
        return replace(
            reported, code=Reason.NO_ANSWER.code, detail="it received the request after the tick had ended"
        )
    was_over = reported.code in EXPIRED_REQUEST_CODES and (reported.at or 0.0) >= attempt.ended_at
    if was_over and answer.observed is None:
        return replace(
            reported, code=Reason.NO_ANSWER.code, detail="it received the request after the phase had ended"
        )
    if answer.signed and reported.code == Reason.OUTVOTED.code:
        return replace(reported, results=(answer.signed[0].result,))
    return reported


def _signed_with_speculation_mismatch(signed: Sequence[SignedResult], leading: SignedResult | None) -> bool:
    """Return True if the operator signed the leading result, but in a different kind of round than its other signers.

    A round is either speculative (before the phase starts) or normal.
    """
    return leading is not None and any(
        result.result == leading.result
        and (result.round >= FIRST_SPECULATIVE_ROUND) != (leading.round >= FIRST_SPECULATIVE_ROUND)
        for result in signed
    )


def _determine_cause(
    attempt: PhaseAttempt,
    answers: OperatorResponses,
    leading: SignedResult | None,
    signed: Sequence[Address],
    misses: Sequence[UncountedOperator],
    reported: Sequence[Problem],
) -> str:
    """Return the reason code of the attempt's cause, or an empty string if there is none."""
    if attempt.status in (PhaseStatus.COMPLETED, PhaseStatus.INTERRUPTED):
        return ""
    if attempt.has_quorum(signed):
        # Observations still have to be proposed over the bus.
        needs_bus = leading is None and not attempt.plan.ticks
        # Once a quorum has signed, bus problems no longer matter.
        submission_problems = [
            problem.code for problem in reported if needs_bus or problem.code not in BUS_FAILURE_CODES
        ]
        if submission_problems:
            return submission_problems[-1]
        if attempt.is_open:
            return ""
        if leading is None:
            return Reason.NOT_PROPOSED.code
        return (Reason.TICK_MISSED if attempt.slot.tick else Reason.NOT_MINED).code
    # A problem without a timestamp is current.
    aggregator_codes = [
        problem.code
        for problem in reported
        if not signed or (problem.at is None and problem.code in BUS_FAILURE_CODES)
    ]
    if aggregator_codes:
        # An operator's own log may report the same problem, for example if the bus is down for everyone.
        silent = (Reason.NO_ANSWER.code, aggregator_codes[-1])
        if all(miss.problem.code in silent for miss in misses):
            return aggregator_codes[-1]
    if not answers.is_complete:
        return Reason.FORGOTTEN.code
    stake: Counter[str] = Counter()
    for miss in misses:
        if miss.operator not in signed:
            stake[miss.problem.code] += attempt.combined_stake([miss.operator])
    return stake.most_common(1)[0][0] if stake else ""


def _limiting_weight_type(attempt: PhaseAttempt, signed: Sequence[Address]) -> int:
    """Return the index of the kind of stake weight in which the signers fall furthest short of the threshold.

    Each shortfall is measured as a share of that kind's total. Returns 0 if the signers meet the threshold in every
    kind.
    """
    weights = attempt.table.weight_of(signed)
    totals = attempt.table.total_weights

    def lacking(column: int) -> float:
        total = totals[column]
        return missing_stake(weights[column], total, attempt.threshold) / total if total else 0.0

    return max(range(len(totals)), key=lacking)


def add_stream_health(verdict: Verdict, health: StreamHealth) -> Verdict:
    """Return the verdict on a running stream. Its cause and stake come from its health, not from the open tick."""
    attempt = verdict.attempt
    findings = describe_problems(health, {})
    if health["state"] in STOPPED_REASONS:
        if verdict.is_aggregators_fault and verdict.cause is not Reason.NOT_ASKED:
            return replace(verdict, stream=health)
    else:
        signed = attempt.filter_members({Address.parse(signer) for signer in health["signers"]})
        stake = attempt.combined_stake(signed, verdict.column)
        short = missing_stake(stake, verdict.stake_total, attempt.threshold)
        verdict = replace(
            verdict, signed=signed, stake_signed=stake, stake_short=short, aggregator_problems=()
        )
    cause = findings[0].reason if findings else None
    return replace(verdict, stream=health, cause=cause, code="" if cause is None else cause.code, misses=())


def add_tick_verdicts(verdict: Verdict, ticks: Sequence[Verdict]) -> Verdict:
    """Return the verdict on a CONTINUOUS attempt, with the verdicts on its ticks added.

    The attempt's cause is normally taken from its ticks. After the last tick, operators sign the whole series of
    values. During that step, the attempt keeps its own cause.
    """
    attempt = verdict.attempt
    schedule = attempt.schedule
    assert schedule is not None, "the phase has ticks"
    if attempt.status is PhaseStatus.TIMED_OUT:
        is_cut_short = verdict.leading is None and ticks and ticks[-1].attempt.status is PhaseStatus.TIMED_OUT
        return replace(ticks[-1] if is_cut_short else verdict, attempt=attempt, ticks=tuple(ticks))
    combined = replace(verdict, ticks=tuple(ticks))
    is_being_signed = verdict.leading is not None or attempt.as_of >= schedule.last_window_end
    if not ticks or (attempt.is_open and is_being_signed):
        return combined
    if attempt.is_open:
        combined = replace(combined, misses=())
        if verdict.is_aggregators_fault:
            return combined
    missed = [tick for tick in ticks if tick.attempt.status is PhaseStatus.TIMED_OUT]
    open_ticks = [tick for tick in ticks if tick.attempt.is_open]
    codes = Counter(tick.code for tick in missed or open_ticks if tick.code)
    code = codes.most_common(1)[0][0] if codes else ""
    return replace(combined, code=code, cause=reason_by_code(code))


def advise_on_data_source(exception: str) -> str:
    """Return the advice for an exception's untrusted text, or "" if no data source caused it."""
    for pattern, advice in DIAGNOSES.items():
        if match := re.search(pattern, exception):
            return advice.format_map(match.groupdict())
    return ""
