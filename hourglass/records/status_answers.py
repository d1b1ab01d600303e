"""Parses aggregators' status API snapshots (`GET /executions/{id}`) into `OperatorResponses`."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.reasons import Reason
from hourglass.records.answers import (
    NOTHING_KNOWN,
    OperatorResponse,
    OperatorResponses,
    Problem,
    SignedResult,
    Source,
    merge_responses,
)
from hourglass.records.attempt import PhaseAttempt
from hourglass.workflow.execution.state import ExecutionState, PhaseStatus
from hourglass.workflow.identifiers import Address, Digest, Round, Tick
from hourglass.workflow.limits import MAX_TICKS
from hourglass.workflow.streams.series import TickValue

Snapshot = Mapping[str, Any]
"""One phase attempt as reported by one aggregator."""
FIRST_SIGNATURE = "first attestation"
"""The key of the first signature's time, in the `journey` field of an aggregator's snapshot."""
LAST_SIGNATURE = "last attestation"
"""The key of the last signature's time, in the same field."""


def snapshots_for_attempt(snapshots: Iterable[Snapshot], attempt: PhaseAttempt) -> list[Snapshot]:
    """Return the snapshots that describe this attempt."""
    slot = attempt.slot
    key = ("0x" + slot.execution_id.hex(), slot.phase_index, slot.attempt)
    return [
        snapshot
        for snapshot in snapshots
        if (snapshot["execution"], snapshot["phase"], snapshot["attempt"]) == key
    ]


def best_snapshot_per_phase(snapshots: Iterable[Snapshot]) -> dict[int, Snapshot]:
    """Return the most informative snapshot of each phase.

    The latest attempt is preferred, then a snapshot with a certified result, and then a stream's latest value. Among
    equal snapshots, the last one wins.
    """

    def rank(snapshot: Snapshot) -> tuple[int, bool, int]:
        return (
            snapshot["attempt"],
            snapshot.get("unmined", False),
            (snapshot.get("stream") or {}).get("tick", 0),
        )

    ordered = sorted(snapshots, key=rank)
    return {snapshot["phase"]: snapshot for snapshot in ordered}


def operator_codes(snapshots: Iterable[Snapshot]) -> list[str]:
    """Return the reason code of each operator in the snapshots of an attempt that ended without a result."""
    codes: dict[str, str] = {}
    for entry in (entry for snapshot in snapshots for entry in snapshot["operators"]):
        if entry["reason"] != Reason.NO_ANSWER.code or entry["operator"] not in codes:
            codes[entry["operator"]] = entry["reason"] or Reason.NOT_MINED.code
    return list(codes.values())


def is_event_confirmed(execution: ExecutionState, denials: Sequence[bool]) -> bool:
    """Return True if a phase has a result, and most operators do not deny the event. Anyone can claim an event."""
    return any(phase.completed for phase in execution.phases.values()) and 2 * sum(denials) <= len(denials)


def describe_progress(snapshot: Snapshot) -> str:
    """Describe the aggregator's progress that is not on-chain yet, or return an empty string if there is none.

    The text is a phrase that completes the sentence "it is ...".
    """
    # Aggregators of earlier releases do not report these fields.
    if snapshot.get("unmined"):
        return "certified, not mined yet"
    is_speculative = snapshot.get("ahead") and snapshot["decided"] is None
    return "worked ahead of its start" if is_speculative else ""


def merge_attempt_responses(snapshots: Iterable[Snapshot], attempt: PhaseAttempt) -> OperatorResponses:
    """Merge all aggregators' responses for the attempt, or for the tick that it represents."""
    parse = _parse_tick_responses if attempt.slot.tick else _parse_phase_responses
    return merge_responses(
        _drop_no_answer_entries(parse(snapshot, attempt))
        for snapshot in snapshots_for_attempt(snapshots, attempt)
    )


def _drop_no_answer_entries(answers: OperatorResponses) -> OperatorResponses:
    """Remove the problems that say that an operator did not answer. Another source may have seen the operator's
    response.
    """
    cleaned = {
        operator: replace(answer, problem=None)
        if answer.problem and answer.problem.reason is Reason.NO_ANSWER
        else answer
        for operator, answer in answers.by_operator.items()
    }
    return replace(
        answers,
        by_operator={
            operator: answer for operator, answer in cleaned.items() if answer != OperatorResponse()
        },
    )


def parse_responses(snapshot: Snapshot) -> OperatorResponses:
    """Parse the operators' responses from one aggregator's snapshot.

    If the snapshot names a tick, the responses belong to that tick. The result lists every operator in the table,
    including those that have not responded.
    """
    results = {entry["digest"]: _parse_signed_result(entry) for entry in snapshot["digests"]}
    journey = snapshot.get("journey") or {}
    return OperatorResponses(
        {
            Address.parse(entry["operator"]): OperatorResponse(
                decode_hex(entry["observed"]) if entry["observed"] else None,
                signed=tuple(results[digest] for digest in entry["signed"]),
                problem=Problem(entry["reason"], Source.AGGREGATOR, entry.get("detail", ""), entry.get("at"))
                if entry["reason"]
                else None,
            )
            for entry in snapshot["operators"]
        },
        _aggregator_problems(snapshot),
        from_aggregator=True,
        # `opened_by` uses the chain's clock, like deadlines. An aggregator sends its request as soon as it opens the
        # attempt.
        asked_at=snapshot.get("opened_by"),
        first_signature_s=journey.get(FIRST_SIGNATURE),
        last_signature_s=journey.get(LAST_SIGNATURE),
    )


def _parse_signed_result(digest: Mapping[str, Any]) -> SignedResult:
    return SignedResult(
        Digest(decode_hex(digest["digest"])), Round(digest["round"]), decode_hex(digest["result"])
    )


def _parse_phase_responses(snapshot: Snapshot, _: PhaseAttempt) -> OperatorResponses:
    """Parse the operators' responses to the phase as a whole.

    If the snapshot describes a tick, its signatures are not signatures of the phase's result. Their signers are
    recorded only as having made an observation.
    """
    answers = parse_responses(snapshot)
    if not snapshot.get("tick"):
        return answers
    observers = {
        operator: OperatorResponse(b"" if answer.signed else None, problem=answer.problem)
        for operator, answer in answers.by_operator.items()
    }
    return replace(answers, by_operator=observers)


# ── Stake ─────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class WeightedResponses:
    """One aggregator's responses for a slot, with the operators' stake."""

    answers: OperatorResponses
    weights: Mapping[Address, tuple[int, ...]]
    """Each member's stake, with one value per stake weight type."""
    totals: tuple[int, ...]
    results: Mapping[SignedResult, Sequence[Address]]
    """The signers of each result. A result that has reached quorum comes first. The others follow, with the most stake
    first.
    """
    is_decided: bool
    """True if the first entry in `results` has reached quorum."""

    def stake(self, operators: Iterable[Address]) -> tuple[int, ...]:
        """Return the operators' combined stake, per stake weight type."""
        rows = [self.weights[operator] for operator in operators]
        return tuple(map(sum, zip((0,) * len(self.totals), *rows, strict=True)))

    def stake_share(self, operators: Iterable[Address]) -> float:
        """Return the operators' share of the total stake, from 0 to 1."""
        return self.min_stake_share(self.stake(operators))

    def min_stake_share(self, stake: tuple[int, ...]) -> float:
        """Return `stake` as a share of the total stake, from 0 to 1.

        A table can hold several kinds of stake weight. The smallest share is returned, because a quorum needs enough of
        every kind.
        """
        pairs = zip(stake, self.totals, strict=True)
        return min((weight / total for weight, total in pairs if total), default=0.0)


def tally_snapshot(snapshot: Snapshot) -> WeightedResponses:
    """Parse a snapshot into responses and stake weights."""
    weights = {
        Address.parse(entry["operator"]): _parse_integers(entry["weights"]) for entry in snapshot["operators"]
    }
    answers = parse_responses(snapshot)
    decided = snapshot["decided"]
    tally = WeightedResponses(
        answers, weights, _parse_integers(snapshot["total_weights"]), {}, decided is not None
    )
    signers: dict[SignedResult, list[Address]] = {
        _parse_signed_result(entry): [] for entry in snapshot["digests"]
    }
    for operator, answer in answers.by_operator.items():
        for signed_result in answer.signed:
            signers[signed_result].append(operator)

    def order(result: SignedResult) -> tuple[bool, float]:
        return "0x" + result.digest.hex() == decided, tally.stake_share(signers[result])

    return replace(
        tally,
        results={
            signed_result: signers[signed_result]
            for signed_result in sorted(signers, key=order, reverse=True)
        },
    )


def _parse_integers(numbers: Iterable[str]) -> tuple[int, ...]:
    return tuple(map(int, numbers))


# ── Ticks ─────────────────────────────────────────────────────────────────────────────────────────────


def known_ticks(attempt: PhaseAttempt, snapshots: Iterable[Snapshot]) -> list[PhaseAttempt]:
    """Return every tick whose state is known, from the on-chain result or else from the aggregators."""
    schedule = attempt.schedule
    series = attempt.series
    assert schedule is not None, "the phase has ticks"
    if series is not None:
        ended = {True: PhaseStatus.COMPLETED, False: PhaseStatus.TIMED_OUT}
        ticks = map(Tick, range(1, series.ticks + 1))
        return [attempt.at_tick(tick, ended[tick in series.values]) for tick in ticks]
    reports = [
        report
        for snapshot in snapshots_for_attempt(snapshots, attempt)
        for report in snapshot["ticks"]["known"]
    ]
    statuses = {report["tick"]: PhaseStatus.TIMED_OUT for report in reports}
    statuses |= {report["tick"]: PhaseStatus.COMPLETED for report in reports if not report["missed"]}
    # Between blocks, aggregators may know of later ticks than the chain's clock implies.
    latest = max([schedule.tick_at(attempt.as_of), *statuses])
    last = min((report["tick"] for report in reports if report.get("stop")), default=latest)
    for tick in range(max(1, last - MAX_TICKS), last + 1):
        if attempt.is_open and attempt.as_of < schedule.close_time(tick):
            statuses.setdefault(tick, PhaseStatus.ACTIVE)
    return [attempt.at_tick(Tick(tick), statuses[tick]) for tick in sorted(statuses) if tick <= last]


def _parse_tick_responses(snapshot: Snapshot, tick: PhaseAttempt) -> OperatorResponses:
    number = tick.slot.tick
    report = next((entry for entry in snapshot["ticks"]["known"] if entry["tick"] == number), None)
    if report is None:
        return parse_responses(snapshot) if snapshot["tick"] == number else NOTHING_KNOWN
    if report.get("answers") is None:  # The aggregator did not process this tick.
        return NOTHING_KNOWN
    observers = parse_addresses(report["answers"]["observers"])
    reasons = {Address.parse(operator): code for operator, code in report["answers"]["reasons"].items()}
    signers: dict[SignedResult, list[Address]] = {}
    for entry in report["answers"]["signed"]:
        signers[_signed_result(tick, entry["round"], decode_hex(entry["result"]))] = parse_addresses(
            entry["signers"]
        )
    if not report["missed"]:
        # Aggregators of earlier releases report only the value, not the signed bytes.
        result = report.get("signed")
        encoded = (
            TickValue(report["stop"], decode_hex(report["value"])).encode()
            if result is None
            else decode_hex(result)
        )
        value = _signed_result(tick, report["round"], encoded)
        # Count operators that signed too late for the certificate as signers too.
        late = [operator for operator, code in reasons.items() if code == Reason.LATE.code]
        signers[value] = [*signers.get(value, ()), *parse_addresses(report["signers"]), *late]
        reasons = {operator: code for operator, code in reasons.items() if operator not in late}
    details = _parse_refusals(snapshot, number)
    answered = dict.fromkeys(
        [*observers, *(operator for operators in signers.values() for operator in operators), *reasons]
    )
    return OperatorResponses(
        {
            operator: OperatorResponse(
                b"" if operator in observers else None,
                signed=tuple(
                    signed_result for signed_result, operators in signers.items() if operator in operators
                ),
                problem=details.get(
                    (operator, reasons[operator]), Problem(reasons[operator], Source.AGGREGATOR)
                )
                if operator in reasons
                else None,
            )
            for operator in answered
        },
        tuple(
            problem
            for problem in _aggregator_problems(snapshot)
            if tick.started_at <= (problem.at or 0.0) <= tick.deadline
        ),
        from_aggregator=True,
    )


def _signed_result(tick: PhaseAttempt, round: int, result: bytes) -> SignedResult:
    return SignedResult(tick.digest(Round(round), result), Round(round), result)


def _parse_refusals(snapshot: Snapshot, tick: Tick) -> dict[tuple[Address, str], Problem]:
    """Return the details of the tick's refusals, keyed by operator and reason code."""
    return {
        (Address.parse(entry["operator"]), entry["about"]): Problem(
            entry["about"], Source.AGGREGATOR, entry["detail"], snapshot["opened_at"] + entry["at_s"]
        )
        for entry in snapshot.get("answers", ())
        if entry["said"] == "refused" and entry["tick"] == tick
    }


def _aggregator_problems(snapshot: Snapshot) -> tuple[Problem, ...]:
    return tuple(
        Problem(entry["reason"], Source.AGGREGATOR, entry["detail"], entry["at"])
        for entry in snapshot.get("troubles", ())
    )


def parse_addresses(operators: Iterable[str]) -> list[Address]:
    """Parse the operator addresses in a status API response."""
    return [Address.parse(operator) for operator in operators]


def decode_hex(hexadecimal: str) -> bytes:
    """Decode a hex string from the status API."""
    return bytes.fromhex(hexadecimal.removeprefix("0x"))
