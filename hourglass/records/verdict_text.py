"""Formats a verdict as text: a summary sentence, sentences about ticks, and a detail row for each problem."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.answers import Problem, Source
from hourglass.records.result_text import LATEST, SERIES, decode_for_display
from hourglass.records.stream_health import MAX_NAMES, describe_problems, describe_state, join_labels
from hourglass.records.verdict import UncountedOperator, Verdict
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.phase_tolerance import describe_spread

MAX_REASONS = 4
"""Maximum number of reasons in the summary sentence. The detail rows list all reasons."""
MAX_DETAIL = 60
"""Maximum length of a detail in the summary sentence. Longer details appear only in the detail rows."""
MAX_TICK_SENTENCES = 3
DURATION_UNITS = ((2 * 86_400, 86_400, "days"), (2 * 3_600, 3_600, "h"), (120, 60, "min"), (0, 1, "s"))
"""Units for durations, as (minimum duration in seconds, seconds per unit, unit name)."""

ENDED_PHRASES: Mapping[str, tuple[str, str]] = {
    Reason.NO_ANSWER.code: ("never answered", "never answered"),
    Reason.NOT_RECEIVED.code: ("never received it", "never received it"),
    Reason.STILL_WORKING.code: ("was still working on it", "were still working on it"),
    Reason.PERMANENT_ERROR.code: ("gave up", "gave up"),
    Reason.DISAGREED.code: ("signed another value", "signed other values"),
    Reason.OUTVOTED.code: ("signed another value", "signed other values"),
    Reason.LATE.code: ("signed too late", "signed too late"),
    Reason.NOT_A_MEMBER.code: ("is not in the operator set's table", "are not in the operator set's table"),
    Reason.INVALID_SIGNATURE.code: ("signed with the wrong key", "signed with the wrong keys"),
    Reason.CONFLICTING.code: ("signed two different values", "signed two different values each"),
    Reason.NOT_AHEAD.code: ("does not sign speculatively", "do not sign speculatively"),
    Reason.ENDPOINT_LAGS.code: (
        "reads a chain endpoint that is behind",
        "read chain endpoints that are behind",
    ),
}
"""Phrases that say what operators did in an attempt, by reason code.

Each value is a (singular, plural) pair. Other reason codes use the reason's summary.
"""
OPEN_PHRASES: Mapping[str, tuple[str, str]] = {
    Reason.NO_ANSWER.code: ("has not answered yet", "have not answered yet"),
    Reason.NOT_RECEIVED.code: ("has not received it", "have not received it"),
    Reason.STILL_WORKING.code: ("is still working on it", "are still working on it"),
}
"""Phrases that say what operators are doing in an open attempt, by reason code. Each value is a (singular, plural)
pair.
"""
SOURCE_LABELS = {Source.CHAIN: "contract", Source.LOG: "own log"}
"""Display names of the sources in detail rows. Other sources use their enum value."""


@dataclass(frozen=True, slots=True)
class VerdictText:
    """Formats one verdict as human-readable text."""

    verdict: Verdict
    names: Mapping[str, str]
    """Operators' names by address."""

    def full_text(self) -> str:
        """Return the full explanation: the summary sentence, plus sentences about ticks for a CONTINUOUS phase."""
        if self.verdict.stream is not None:
            problems = describe_problems(self.verdict.stream, self.names)
            sentences = [*(problem.text for problem in problems), *self._describe_ticks()[:1]]
        else:
            sentences = self._describe_ticks()
        return " ".join([self.summary_sentence(), *sentences, *self._describe_spread()])

    def _describe_spread(self) -> list[str]:
        """Describe the observations of the attempt, or of its latest tick, in which operators found a value too far."""
        for verdict in (self.verdict, *reversed(self.verdict.ticks)):
            if Reason.OUTSIDE_TOLERANCE.code in verdict.misses_by_code:
                attempt = verdict.attempt
                answers = verdict.answers.by_operator
                observed = (answers[operator].observed for operator in attempt.filter_members(answers))
                if spread := describe_spread(attempt.phase, filter(None, observed)):
                    return [spread]
        return []

    def summary_sentence(self) -> str:
        """Return the summary sentence, which states what happened and why."""
        return f"{self._sentence_subject()} {self._sentence_predicate()}."

    def operator_name(self, operator: Address) -> str:
        """Return the operator's name from the network file, or its address if it has none."""
        return self.names.get(str(operator), str(operator))

    def _sentence_subject(self) -> str:
        attempt = self.verdict.attempt
        slot = attempt.slot
        if attempt.is_task:
            return "The task"
        if slot.tick:
            return f"Tick {slot.tick}"
        again = f", attempt {slot.attempt}," if slot.attempt > 1 else ""
        return f"Phase {slot.phase_index} ({attempt.phase.name}){again}"

    def _sentence_predicate(self) -> str:
        verdict = self.verdict
        attempt = self.verdict.attempt
        left = f"{format_duration(attempt.deadline - attempt.as_of)} left"
        is_skipped = attempt.status is PhaseStatus.SKIPPED
        if attempt.status is PhaseStatus.INTERRUPTED:
            return "was interrupted, because its execution had ended"
        if verdict.stream is not None:
            blocked = self._aggregator_reason_clause() if verdict.is_aggregators_fault else ""
            return f"is a stream with {left}, and is {describe_state(verdict.stream)}{blocked}"
        if attempt.is_condition_unmet and verdict.cause is Reason.CONDITION_UNMET:
            if attempt.is_open:
                return (
                    f"waits for a trigger source to show that its condition holds, with {left}; operators do not "
                    "sign until then"
                )
            within = format_duration(attempt.deadline - attempt.started_at)
            end = "was skipped" if is_skipped else "timed out"
            return f"{end}: its condition was not shown to hold within {within}"
        if attempt.status is PhaseStatus.COMPLETED:
            if not verdict.signed:
                return "completed; no available source knows which operators signed it"
            return (
                f"completed with {self._format_signed_share()} of the stake, of "
                f"{self._format_threshold()} needed{self._reason_clause()}"
            )
        if attempt.schedule is not None and attempt.is_open and verdict.leading is None:
            return f"is open and running tick by tick, with {left}{self._reason_clause()}"
        how = ", although its condition holds," if attempt.is_condition_met else " for lack of a quorum,"
        over = f"failed and was skipped{how}" if is_skipped else "timed out"
        if verdict.cause is Reason.FORGOTTEN:
            state = "is open" if attempt.is_open else over.rstrip(",")
            return (
                f"{state}; the cause is unknown, because no available source knows which operators "
                f"signed{self._reason_clause()}"
            )
        if attempt.has_quorum(verdict.signed):
            did = "observed" if verdict.leading is None else "signed"
            state = f"is open, with {left}" if attempt.is_open else over.rstrip(",")
            return (
                f"{state}, although {self._format_signed_share()} of the stake "
                f"{did}{self._aggregator_reason_clause()}"
            )
        if attempt.is_open:
            return (
                f"is open, at {self._format_signed_share()} of the {self._format_threshold()} it needs, "
                f"with {left}{self._reason_clause()}"
            )
        return (
            f"{over} at {self._format_signed_share()} of the {self._format_threshold()} it "
            f"needed{self._reason_clause()}"
        )

    def _format_signed_share(self) -> str:
        return format_percent(self.verdict.stake_signed, self.verdict.stake_total)

    def _format_threshold(self) -> str:
        return f"{self.verdict.attempt.threshold * 100 / FULL_BASIS_POINTS:.2f} %"

    def _aggregator_reason_clause(self) -> str:
        verdict = self.verdict
        if verdict.cause is None:
            if verdict.answers.from_aggregator:
                next_ = "proposal" if verdict.leading is None else "certificate"
                return f", which is enough: a {next_} is on its way"
            return ", which is enough, but no reachable aggregator is working on it"
        latest = reversed(verdict.aggregator_problems)
        problem = next((reported for reported in latest if reported.code == verdict.code), None)
        enough = ", which is enough" if verdict.attempt.has_quorum(verdict.signed) else ""
        return f"{enough}: {inline_summary(verdict.code)}{self._format_detail(problem)}"

    def _reason_clause(self) -> str:
        """Return the part of the summary sentence that says why stake is missing.

        It lists the operators by reason. If an aggregator's problem kept operators from being asked, it describes that
        problem instead.
        """
        groups = self.verdict.misses_by_code
        if self.verdict.code not in groups and self.verdict.is_aggregators_fault:
            return self._aggregator_reason_clause()
        clauses = [self._describe_group(group) for group in list(groups.values())[:MAX_REASONS]]
        rest = [miss.operator for group in list(groups.values())[MAX_REASONS:] for miss in group]
        if rest:
            clauses.append(f"{len(rest)} more ({self._format_stake_share(rest)}) for other reasons")
        return f": {', '.join(clauses)}" if clauses else ""

    def _describe_group(self, group: Sequence[UncountedOperator]) -> str:
        operators = [miss.operator for miss in group]
        problem = group[0].problem
        labels = join_labels([self.operator_name(operator) for operator in operators], len(operators))
        subject = f"{labels} ({self._format_stake_share(operators)})"
        phrases = {**ENDED_PHRASES, **OPEN_PHRASES} if self.verdict.attempt.is_open else ENDED_PHRASES
        verb_phrase = phrases.get(problem.code, ("did not sign", "did not sign"))[len(group) > 1]
        if problem.results and problem.code != Reason.CONFLICTING.code:
            values = self._format_values([result for miss in group for result in miss.problem.results])
            leading = self.verdict.leading
            others = self._format_value(b"" if leading is None else leading.result)
            return f"{subject} {verb_phrase} ({values}, the others {others})"
        reason_suffix = "" if problem.code in ENDED_PHRASES else f": {inline_summary(problem.code)}"
        return (
            f"{subject} {verb_phrase}{reason_suffix}{self._format_detail(problem) if len(group) == 1 else ''}"
        )

    def _format_stake_share(self, operators: Sequence[Address]) -> str:
        return format_percent(
            self.verdict.attempt.combined_stake(operators, self.verdict.column), self.verdict.stake_total
        )

    def _format_detail(self, problem: Problem | None) -> str:
        if problem is None:
            return ""
        detail = self._format_values(problem.results) if problem.results else problem.detail.rstrip(".")
        shown = detail if len(detail) <= MAX_DETAIL else ""
        parts = [part for part in (shown, format_time_of_day(problem.at)) if part]
        return f" ({', '.join(parts)})" if parts else ""

    def _format_values(self, results: Sequence[bytes]) -> str:
        """Format the distinct values, listing at most `MAX_NAMES`."""
        different = list(dict.fromkeys(map(self._format_value, results)))
        more = [f"{len(different) - MAX_NAMES} more"] if len(different) > MAX_NAMES else []
        return " and ".join([*different[:MAX_NAMES], *more])

    def _format_value(self, result: bytes) -> str:
        attempt = self.verdict.attempt
        # If the deadline passed during a tick, the attempt's verdict contains the values signed for that tick.
        is_of_tick = bool(attempt.slot.tick) or (
            attempt.plan.ticks and decode_for_display(result).form not in (SERIES, LATEST)
        )
        return decode_for_display(result, of_tick=is_of_tick).short_text

    # ── Ticks ─────────────────────────────────────────────────────────────────────────────────────────

    def _describe_ticks(self) -> list[str]:
        """Describe how many ticks reached quorum and what went wrong. Ticks with the same problem share a sentence."""
        ticks = self.verdict.ticks
        ended = [tick for tick in ticks if not tick.attempt.is_open]
        certified = [tick for tick in ended if tick.attempt.status is PhaseStatus.COMPLETED]
        schedule = self.verdict.attempt.schedule
        qualifier = ""
        if schedule is not None and schedule.keeps_latest:
            # Aggregators keep a stalled stream's last value, however many ticks have passed since.
            ended = _without_gap(ended)
            qualifier = "the latest "
        reached = sum(tick in certified for tick in ended)
        sentences = [f"{reached} of {qualifier}{len(ended)} ticks reached their quorum."] if ended else []
        by_problem: dict[object, list[Verdict]] = {}
        for tick in sorted(ticks, key=lambda tick: (tick in certified, tick.attempt.slot.tick)):
            if tick not in certified or tick.misses:
                misses = tuple((miss.operator, miss.problem.code) for miss in tick.misses)
                by_problem.setdefault((tick.attempt.status, tick.code, misses), []).append(tick)
        groups = list(by_problem.values())
        for group in groups[:MAX_TICK_SENTENCES]:
            sentences.append(VerdictText(group[-1], self.names).summary_sentence())
            if len(group) > 1:
                sentences.append(f"The same is true of {format_tick_numbers(group[:-1])}.")
        rest = [tick for group in groups[MAX_TICK_SENTENCES:] for tick in group]
        return (
            [*sentences, f"Something else was wrong with {format_tick_numbers(rest)}."] if rest else sentences
        )

    # ── Proofs ────────────────────────────────────────────────────────────────────────────────────────

    def detail_rows(self) -> list[dict[str, str]]:
        """Return the detail rows, each with its source and time: operators first, then aggregators, then ticks."""
        verdict = self.verdict
        if verdict.stream is not None and verdict.cause is None:
            return []
        proofs = [self.detail_row(operator_miss) for operator_miss in verdict.misses]
        for problem in verdict.aggregator_problems:
            reporter = "the contract" if problem.source is Source.CHAIN else "an aggregator"
            proofs.append({"who": reporter, "stake": ""} | self._build_detail_row(problem))
        if not verdict.attempt.plan.ticks or verdict.attempt.slot.tick:
            return proofs
        missed: dict[tuple[Address, str], list[tuple[Verdict, UncountedOperator]]] = {}
        for tick in verdict.ticks:
            for miss in tick.misses:
                if self._is_worth_listing(miss):
                    missed.setdefault((miss.operator, miss.problem.code), []).append((tick, miss))
        return [row | {"ticks": ""} for row in proofs] + [
            VerdictText(group[-1][0], self.names).detail_row(group[-1][1])
            | {"ticks": format_tick_numbers([tick for tick, _ in group])}
            for group in missed.values()
        ]

    def _is_worth_listing(self, miss: UncountedOperator) -> bool:
        """Return False for a stream's operator that is present, and only had no proposal to sign."""
        health = self.verdict.stream
        if health is None or miss.problem.code != Reason.NO_ANSWER.code:
            return True
        return any(absent["operator"] == str(miss.operator) for absent in health["absent"])

    def detail_row(self, miss: UncountedOperator) -> dict[str, str]:
        """Return the detail row for one operator."""
        return {
            "who": self.operator_name(miss.operator),
            "stake": self._format_stake_share([miss.operator]),
        } | self._build_detail_row(miss.problem)

    def _build_detail_row(self, problem: Problem) -> dict[str, str]:
        source = SOURCE_LABELS.get(problem.source, problem.source.value)
        detail = f"it signed {self._format_values(problem.results)}" if problem.results else problem.detail
        return {
            "reason": problem.code,
            "says": source,
            "at": format_time_of_day(problem.at),
            "detail": detail,
        }


def format_tick_numbers(ticks: Sequence[Verdict]) -> str:
    """Format tick numbers in order, collapsing consecutive numbers into ranges."""
    spans: list[list[int]] = []
    for number in sorted(tick.attempt.slot.tick for tick in ticks):
        if spans and number == spans[-1][-1] + 1:
            spans[-1].append(number)
        else:
            spans.append([number])
    shown = [f"{run[0]} to {run[-1]}" if len(run) > 2 else " and ".join(map(str, run)) for run in spans]
    return f"tick{'s' if len(ticks) > 1 else ''} {', '.join(shown)}"


def inline_summary(code: str) -> str:
    """Return a reason's summary in a form that fits the middle of a sentence."""
    reason = reason_by_code(code)
    if reason is None:
        return f"{code}, a reason that this release does not know"
    text = reason.summary.rstrip(".")
    return text[0].lower() + text[1:]


def format_percent(part: int, whole: int) -> str:
    """Format a share of stake as a percentage."""
    return f"{part * 100 / whole:.1f} %" if whole else "none"


def format_time_of_day(at: float | None) -> str:
    """Format a Unix time as HH:MM:SS in UTC, or return an empty string for None."""
    return "" if at is None else datetime.fromtimestamp(at, UTC).strftime("%H:%M:%S")


def format_duration(seconds: int) -> str:
    """Format a duration in the most suitable unit."""
    left = max(0, seconds)
    size, unit = next((size, unit) for minimum, size, unit in DURATION_UNITS if left >= minimum)
    return f"{round(left / size, 1):g} {unit}"


def _without_gap(ticks: Sequence[Verdict]) -> list[Verdict]:
    """Return the latest ticks whose numbers are consecutive, in order."""
    ordered = sorted(ticks, key=lambda tick: tick.attempt.slot.tick)
    last = ordered[-1].attempt.slot.tick if ordered else 0
    return [
        tick for index, tick in enumerate(ordered, 1) if last - tick.attempt.slot.tick == len(ordered) - index
    ]
