"""Converts a session's state to JSON-compatible data for the status API and the console."""

from collections.abc import Iterator

from aggregator.attempt.collection import ResponseCollector
from aggregator.attempt.session import WHOLE_PHASE, PhaseSession
from aggregator.attempt.ticks import TickResponses
from aggregator.status_types import (
    AttemptStatus,
    DigestStatus,
    OperatorStatus,
    TickAnswersStatus,
    TicksStatus,
    TickStatus,
)
from hourglass.certificate.operator_table import Member
from hourglass.certificate.phase_certificates import decode_bitmap
from hourglass.workflow.identifiers import Address, Digest, Tick
from hourglass.workflow.streams.series import decode_certified_value


def build_attempt_status(
    session: PhaseSession, ticks: list[TickStatus] | None = None, is_over: bool = False
) -> AttemptStatus:
    """Return the status of one phase attempt.

    `ticks` is the precomputed output of `iter_tick_statuses`, if available. `is_over` is True once the attempt has
    closed on-chain.
    """
    terms = session.terms
    latest = session.latest_collector
    decision = session.decision
    signed = _digests_by_operator(latest)
    return {
        "execution": "0x" + terms.slot.execution_id.hex(),
        "phase": terms.slot.phase_index,
        "kind": terms.slot.kind.value,
        "name": terms.phase.name,
        "type": terms.phase.phase_type.name,
        "attempt": terms.slot.attempt,
        "waiting": terms.started.waiting,
        "ahead": terms.is_speculative,
        "unmined": decision is not None and not is_over,
        "operator_set": str(terms.operator_set),
        "reference_timestamp": terms.started.reference_timestamp,
        "deadline": terms.started.deadline,
        "threshold_bps": terms.phase.consensus_threshold,
        "total_weights": [str(weight) for weight in terms.table.total_weights],
        "observed_weights": _observed_weights(latest),
        "digests": []
        if latest is None
        else [_digest_status(latest, digest) for digest in latest.tally.digests],
        "decided": None if decision is None else "0x" + decision.digest.hex(),
        "result": None if decision is None else "0x" + decision.result.hex(),
        "operators": [
            _operator_status(latest, operator, signed.get(operator.address, []))
            for operator in terms.table.operators
        ],
        "tick": 0 if latest is None else latest.slot.tick,
        "ticks": _ticks_status(session, ticks),
    }


def _observed_weights(latest: ResponseCollector | None) -> list[str] | None:
    if latest is None or not latest.has_observation_step:
        return None
    return [str(weight) for weight in latest.observed_weight]


def _ticks_status(session: PhaseSession, known: list[TickStatus] | None) -> TicksStatus | None:
    if session.tick_tracker is None:
        return None
    schedule = session.tick_tracker.schedule
    return {
        "scheduled": schedule.tick_count,
        "certified": session.tick_tracker.count,
        "interval_s": schedule.interval_s,
        "known": list(iter_tick_statuses(session)) if known is None else known,
    }


def iter_tick_statuses(session: PhaseSession) -> Iterator[TickStatus]:
    """Yield the status of each finished tick, or nothing if the phase has no ticks."""
    ticking = session.tick_tracker
    if ticking is None:
        return
    terms = ticking.terms
    schedule = ticking.schedule
    size = len(terms.table.operators)
    # Ticks that were still open at the deadline count as missed.
    cut_short = set(session.collections) - {WHOLE_PHASE} if session.is_past_deadline else set()
    for tick in sorted({*ticking.certified, *ticking.abandoned, *cut_short}):
        certified = ticking.certified.get(Tick(tick))
        answers = _tick_responses_status(session.tick_responses(Tick(tick)))
        if certified is None:
            yield {"tick": tick, "due": schedule.due_time(tick), "missed": True, "answers": answers}
            continue
        value = decode_certified_value(certified.value)
        signed = [
            terms.table.operators[index].address for index in decode_bitmap(certified.signers, size) or ()
        ]
        yield {
            "tick": tick,
            "due": schedule.due_time(tick),
            "missed": False,
            "value": "0x" + value.value.hex(),
            "signed": "0x" + certified.value.hex(),
            "stop": value.stop,
            "round": certified.round,
            "signed_weights": [str(weight) for weight in terms.table.weight_of(signed)],
            "signature": "0x" + certified.signature.hex(),
            "signers": [str(address) for address in signed],
            "answers": answers,
        }


def _tick_responses_status(responses: TickResponses | None) -> TickAnswersStatus | None:
    if responses is None:
        return None
    return {
        "observers": [str(address) for address in responses.observers],
        "signed": [
            {
                "digest": "0x" + digest.hex(),
                "round": signed.round,
                "result": "0x" + signed.value.hex(),
                "signers": [str(address) for address in signed.signers],
            }
            for digest, signed in responses.signed.items()
        ],
        "reasons": {str(address): reason.code for address, reason in responses.rejections.items()},
    }


def _digest_status(collection: ResponseCollector, digest: Digest) -> DigestStatus:
    return {
        "digest": "0x" + digest.hex(),
        "round": collection.get_candidate(digest).slot.round,
        "result": "0x" + collection.get_candidate(digest).result.hex(),
        "signed_weights": [str(weight) for weight in collection.tally.stake_of(digest)],
    }


def _digests_by_operator(collection: ResponseCollector | None) -> dict[Address, list[str]]:
    signed: dict[Address, list[str]] = {}
    if collection is not None:
        for digest in collection.tally.digests:
            for address in collection.tally.signers_of(digest):
                signed.setdefault(address, []).append("0x" + digest.hex())
    return signed


def _operator_status(
    collection: ResponseCollector | None, operator: Member, signed: list[str]
) -> OperatorStatus:
    observation = rejection = None
    if collection is not None:
        observation = collection.observations.get(operator.address)
        rejection = collection.operator_problem_reason(operator.address)
    return {
        "operator": str(operator.address),
        "weights": [str(weight) for weight in operator.weights],
        "observed": None if observation is None else "0x" + observation.value.hex(),
        "signed": signed,
        "reason": None if rejection is None else rejection.code,
    }
