"""Parses aggregators' status API snapshots (`GET /executions/{id}`) into `Answers`."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from hourglass.reasons import Reason
from hourglass.records.answers import NOTHING_KNOWN, Answer, Answers, Problem, SignedResult, Source, joined
from hourglass.records.attempt import PhaseAttempt
from hourglass.workflow.execution import PhaseStatus
from hourglass.workflow.identifiers import Address, Digest, Round, Tick
from hourglass.workflow.series import MAX_TICKS, TickValue

Snapshot = Mapping[str, Any]
"""One phase attempt as reported by one aggregator."""
FIRST_SIGNATURE, LAST_SIGNATURE = "first attestation", "last attestation"
"""Steps in a snapshot's `journey`."""


def snapshots_of(snapshots: Iterable[Snapshot], attempt: PhaseAttempt) -> list[Snapshot]:
    """Return the snapshots that describe this attempt."""
    slot = attempt.slot
    which = ("0x" + slot.execution_id.hex(), slot.phase_index, slot.attempt)
    return [one for one in snapshots if (one["execution"], one["phase"], one["attempt"]) == which]


def by_phase(snapshots: Iterable[Snapshot]) -> dict[int, Snapshot]:
    """Pick the most informative snapshot per phase: the latest attempt, preferring certified snapshots, then the last
    given.
    """
    ordered = sorted(snapshots, key=lambda one: (one["attempt"], one.get("unmined", False)))
    return {one["phase"]: one for one in ordered}


def progress(snapshot: Snapshot) -> str:
    """Describe progress that is not on-chain yet, as a phrase that follows "it is". Empty if there is none."""
    # Aggregators of earlier releases do not report these fields.
    if snapshot.get("unmined"):
        return "certified, not mined yet"
    is_worked = snapshot.get("ahead") and snapshot["decided"] is None
    return "worked ahead of its start" if is_worked else ""


def answers_of(snapshots: Iterable[Snapshot], attempt: PhaseAttempt) -> Answers:
    """Merge all aggregators' responses for the attempt, or for the tick that it represents."""
    about = _about_tick if attempt.slot.tick else _about_phase
    return joined(_without_silence(about(one, attempt)) for one in snapshots_of(snapshots, attempt))


def _without_silence(answers: Answers) -> Answers:
    """Drop the NO_ANSWER entries, because another source may have a response that this aggregator missed."""
    heard = {
        who: replace(one, problem=None) if one.problem and one.problem.reason is Reason.NO_ANSWER else one
        for who, one in answers.by_operator.items()
    }
    return replace(answers, by_operator={who: one for who, one in heard.items() if one != Answer()})


def answers_in(snapshot: Snapshot) -> Answers:
    """Parse one aggregator's responses for its current slot: the phase, or the tick named in `snapshot`.

    The result includes every table member, even those that have not responded.
    """
    results = {one["digest"]: _result_in(one) for one in snapshot["digests"]}
    journey = snapshot.get("journey") or {}
    return Answers(
        {
            Address.parse(one["operator"]): Answer(
                raw(one["observed"]) if one["observed"] else None,
                signed=tuple(results[digest] for digest in one["signed"]),
                problem=Problem(one["reason"], Source.AGGREGATOR, one.get("detail", ""), one.get("at"))
                if one["reason"]
                else None,
            )
            for one in snapshot["operators"]
        },
        _aggregator_problems(snapshot),
        from_aggregator=True,
        # `opened_by` uses the chain's clock, like deadlines. An aggregator sends its request as soon as it opens the
        # attempt.
        asked_at=snapshot.get("opened_by"),
        first_signature_s=journey.get(FIRST_SIGNATURE),
        last_signature_s=journey.get(LAST_SIGNATURE),
    )


def _result_in(digest: Mapping[str, Any]) -> SignedResult:
    return SignedResult(Digest(raw(digest["digest"])), Round(digest["round"]), raw(digest["result"]))


def _about_phase(snapshot: Snapshot, _: PhaseAttempt) -> Answers:
    """Parse the responses for a whole phase. While ticks are running, signers of the latest tick count as observers."""
    answers = answers_in(snapshot)
    if not snapshot.get("tick"):
        return answers
    observers = {
        who: Answer(b"" if one.signed else None, problem=one.problem)
        for who, one in answers.by_operator.items()
    }
    return replace(answers, by_operator=observers)


# ── Stake ─────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class CountedAnswers:
    """One aggregator's responses for a slot, with the operators' stake."""

    answers: Answers
    weights: Mapping[Address, tuple[int, ...]]
    """Each member's stake, with one value per stake weight type."""
    totals: tuple[int, ...]
    results: Mapping[SignedResult, Sequence[Address]]
    """The signers of each result. The decided result comes first, then the others by descending stake."""
    is_decided: bool
    """True if the first result has reached its quorum."""

    def stake(self, whom: Iterable[Address]) -> tuple[int, ...]:
        """Return the operators' combined stake, per stake weight type."""
        return tuple(
            map(sum, zip((0,) * len(self.totals), *(self.weights[who] for who in whom), strict=True))
        )

    def share(self, whom: Iterable[Address]) -> float:
        """Return the operators' share of the total stake, from 0 to 1."""
        return self.part(self.stake(whom))

    def part(self, stake: tuple[int, ...]) -> float:
        """Return the smallest share (0 to 1) across the stake weight types, which is the one that limits the quorum."""
        whole = zip(stake, self.totals, strict=True)
        return min((some / total for some, total in whole if total), default=0.0)


def counted(snapshot: Snapshot) -> CountedAnswers:
    """Parse a snapshot into responses and stake weights."""
    weights = {Address.parse(one["operator"]): _integers(one["weights"]) for one in snapshot["operators"]}
    answers, decided = answers_in(snapshot), snapshot["decided"]
    known = CountedAnswers(answers, weights, _integers(snapshot["total_weights"]), {}, decided is not None)
    signers: dict[SignedResult, list[Address]] = {_result_in(one): [] for one in snapshot["digests"]}
    for who, answer in answers.by_operator.items():
        for one in answer.signed:
            signers[one].append(who)

    def order(result: SignedResult) -> tuple[bool, float]:
        return "0x" + result.digest.hex() == decided, known.share(signers[result])

    return replace(known, results={one: signers[one] for one in sorted(signers, key=order, reverse=True)})


def _integers(numbers: Iterable[str]) -> tuple[int, ...]:
    return tuple(map(int, numbers))


# ── Ticks ─────────────────────────────────────────────────────────────────────────────────────────────


def ticks_of(attempt: PhaseAttempt, snapshots: Iterable[Snapshot]) -> list[PhaseAttempt]:
    """Return every tick whose state is known, from the on-chain result if there is one, or else from the aggregators."""
    schedule, series = attempt.schedule, attempt.series
    assert schedule is not None, "the phase has ticks"
    if series is not None:
        ended = {True: PhaseStatus.COMPLETED, False: PhaseStatus.TIMED_OUT}
        ticks = map(Tick, range(1, series.ticks + 1))
        return [attempt.at_tick(tick, ended[tick in series.values]) for tick in ticks]
    known = [one for each in snapshots_of(snapshots, attempt) for one in each["ticks"]["known"]]
    statuses = {one["tick"]: PhaseStatus.TIMED_OUT for one in known}
    statuses |= {one["tick"]: PhaseStatus.COMPLETED for one in known if not one["missed"]}
    # Between blocks, aggregators may know of later ticks than the chain's clock implies.
    latest = max([schedule.tick_at(attempt.as_of), *statuses])
    last = min((one["tick"] for one in known if one.get("stop")), default=latest)
    for tick in range(max(1, last - MAX_TICKS), last + 1):
        if attempt.is_open and attempt.as_of < schedule.closes(tick):
            statuses.setdefault(tick, PhaseStatus.ACTIVE)
    return [attempt.at_tick(Tick(tick), statuses[tick]) for tick in sorted(statuses) if tick <= last]


def _about_tick(snapshot: Snapshot, tick: PhaseAttempt) -> Answers:
    number = tick.slot.tick
    known = next((one for one in snapshot["ticks"]["known"] if one["tick"] == number), None)
    if known is None:
        return answers_in(snapshot) if snapshot["tick"] == number else NOTHING_KNOWN
    if known.get("answers") is None:  # The aggregator did not process this tick.
        return NOTHING_KNOWN
    observers = addresses(known["answers"]["observers"])
    reasons = {Address.parse(who): code for who, code in known["answers"]["reasons"].items()}
    signers: dict[SignedResult, list[Address]] = {}
    for one in known["answers"]["signed"]:
        signers[_signed(tick, one["round"], raw(one["result"]))] = addresses(one["signers"])
    if not known["missed"]:
        # Aggregators of earlier releases report only the value, not the signed bytes.
        result = known.get("signed")
        encoded = TickValue(known["stop"], raw(known["value"])).encode() if result is None else raw(result)
        value = _signed(tick, known["round"], encoded)
        # Count operators that signed too late for the certificate as signers too.
        late = [who for who, code in reasons.items() if code == Reason.LATE.code]
        signers[value] = [*signers.get(value, ()), *addresses(known["signers"]), *late]
        reasons = {who: code for who, code in reasons.items() if who not in late}
    details = _refusals(snapshot, number)
    answered = dict.fromkeys([*observers, *(who for whom in signers.values() for who in whom), *reasons])
    return Answers(
        {
            who: Answer(
                b"" if who in observers else None,
                signed=tuple(one for one, whom in signers.items() if who in whom),
                problem=details.get((who, reasons[who]), Problem(reasons[who], Source.AGGREGATOR))
                if who in reasons
                else None,
            )
            for who in answered
        },
        tuple(
            one
            for one in _aggregator_problems(snapshot)
            if tick.started_at <= (one.at or 0.0) <= tick.deadline
        ),
        from_aggregator=True,
    )


def _signed(tick: PhaseAttempt, round: int, result: bytes) -> SignedResult:
    return SignedResult(tick.digest(Round(round), result), Round(round), result)


def _refusals(snapshot: Snapshot, tick: Tick) -> dict[tuple[Address, str], Problem]:
    """Return the details of the tick's refusals, keyed by operator and reason code."""
    return {
        (Address.parse(one["operator"]), one["about"]): Problem(
            one["about"], Source.AGGREGATOR, one["detail"], snapshot["opened_at"] + one["at_s"]
        )
        for one in snapshot.get("answers", ())
        if one["said"] == "refused" and one["tick"] == tick
    }


def _aggregator_problems(snapshot: Snapshot) -> tuple[Problem, ...]:
    return tuple(
        Problem(one["reason"], Source.AGGREGATOR, one["detail"], one["at"])
        for one in snapshot.get("troubles", ())
    )


def addresses(whom: Iterable[str]) -> list[Address]:
    """Parse the operator addresses in a status API response."""
    return [Address.parse(who) for who in whom]


def raw(hexadecimal: str) -> bytes:
    """Decode a hex string from the status API."""
    return bytes.fromhex(hexadecimal.removeprefix("0x"))
