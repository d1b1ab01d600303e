"""How an aggregator brings a CONTINUOUS phase to its end: tick by tick, driven by hand."""

from dataclasses import replace
from typing import Any

import pytest
from support import samples
from support.nodes import bn254

from aggregator.attempt.collection import ResponseCollector
from aggregator.attempt.events import (
    AttestationReceived,
    BadSigners,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    Effects,
    ObservationReceived,
    ProposalSigned,
    PublishRequest,
    RecordProblem,
    RefusalReceived,
    SessionOpened,
    SignProposal,
    SignSeries,
    Submit,
    TimerFired,
    WakeAfter,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.snapshot import build_attempt_status
from aggregator.attempt.terms import AttemptContext
from aggregator.operator_load import OperatorLoad
from aggregator.timing import TimingConfig
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import SignedObservation, observation_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.ticks import verify_tick_signatures
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BasisPoints, ChainTime, Round, Tick
from hourglass.workflow.streams.series import TickValue
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    TickCertificate,
)

FIRST = samples.AGGREGATORS[0].address
PACE = TimingConfig(grace_s=0.0, solicit_s=2.0, turn_s=5.0, gather_s=0.1, recall_s=5.0)


def session(**changes: Any) -> PhaseSession:
    return PhaseSession(
        AttemptContext(
            me=FIRST,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=samples.continuous(**changes),
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=(FIRST,),
        ),
        replace(PACE, load=OperatorLoad()),
    )


def of(kind: type[Any], effects: tuple[Any, ...]) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, kind)]


def sent(kind: type[Any], effects: tuple[Any, ...]) -> list[Any]:
    return [effect.message for effect in of(PublishRequest, effects) if isinstance(effect.message, kind)]


def clock(made: PhaseSession, after_s: int, now: float = 0.0) -> tuple[Any, ...]:
    return made.receive(ChainTimeAdvanced(ChainTime(samples.STARTED_AT + after_s)), now)


def tick_slot(tick: int) -> Any:
    return samples.OBSERVATION_SLOT.at_tick(Tick(tick))


def observe(made: PhaseSession, number: int, tick: int, value: int, now: float = 0.0) -> tuple[Any, ...]:
    slot = tick_slot(tick)
    data = TickValue(False, value.to_bytes(32, "big")).encode()
    digest = observation_digest(slot, samples.SET, samples.INPUTS, data)
    signed = SignedObservation(samples.OPERATORS[number], data, sign_digest(samples.SECRETS[number], digest))
    return made.receive(ObservationReceived(Observation(slot, samples.SET, samples.INPUTS, signed)), now)


def attestation(number: int, tick: int, value: bytes, round: int = 0) -> Attestation:
    return samples.attestation(number, value, tick_slot(tick).in_round(Round(round)))


def value_of(tick: int, stop: bool = False) -> bytes:
    return TickValue(stop, (100 + tick).to_bytes(32, "big")).encode()


def certified(made: PhaseSession, wish: Certify, now: float = 0.0) -> tuple[Any, ...]:
    certificate = certify(samples.TABLE, wish.message_hash, bn254.points_of(wish.signatures), samples.BACKEND)
    return made.receive(CertificateVerified(wish.slot, wish.digest, certificate, tuple(wish.signatures)), now)


def answer(
    made: PhaseSession, tick: int, result: bytes, numbers: tuple[int, ...] = (0, 1, 2), now: float = 0.0
) -> tuple[Any, ...]:
    """These operators attest, and what comes of it is certified."""
    effects: tuple[Any, ...] = ()
    for number in numbers:
        effects = made.receive(AttestationReceived(attestation(number, tick, result)), now)
    (wish,) = of(Certify, effects)
    return certified(made, wish, now)


def test_each_tick_is_requested_when_due_and_not_before() -> None:
    made = session()
    made.receive(SessionOpened(), 0.0)
    assert [request.slot.tick for request in sent(PhaseRequest, clock(made, 0))] == [1]
    assert not sent(PhaseRequest, clock(made, samples.INTERVAL_S - 1))
    assert [request.slot.tick for request in sent(PhaseRequest, clock(made, samples.INTERVAL_S))] == [2]


def test_tick_between_two_blocks_is_requested_by_the_local_clock() -> None:
    made, due = session(), samples.STARTED_AT + samples.INTERVAL_S
    made.receive(ChainTimeAdvanced(samples.STARTED_AT, samples.STARTED_AT + 1.5), 10.0)
    answer(made, 1, value_of(1), now=10.2)
    (wake,) = of(WakeAfter, made.receive(TimerFired(due - 0.5), 58.0))
    assert 0.5 < wake.seconds < 0.51
    effects = made.receive(TimerFired(due + 0.01), 58.51)
    assert [request.slot.tick for request in sent(PhaseRequest, effects)] == [2]


def test_a_tick_that_operators_observe_a_moment_before_this_nodes_clock_is_open_at_once() -> None:
    made, due = session(), samples.STARTED_AT + samples.INTERVAL_S
    clock(made, 0)
    answer(made, 1, value_of(1))
    made.receive(TimerFired(due - 1.5), 48.5)
    assert of(RecordProblem, observe(made, 0, 2, 7, now=48.5))[0].reason is Reason.TICK_NOT_DUE
    made.receive(TimerFired(due - 0.5), 49.5)
    effects = observe(made, 0, 2, 7, now=49.5)
    assert not of(RecordProblem, effects)
    (request,) = sent(PhaseRequest, effects)
    assert request.wanted == samples.OPERATORS[1:]


def test_a_later_round_of_a_tick_proposes_what_operators_have_signed_before() -> None:
    """They sign no other value for it."""
    made, round_s = session(), 3
    clock(made, 0)
    for number in range(4):
        observe(made, number, 1, 100 + number)
    (first,) = of(SignProposal, made.receive(TimerFired(), 0.2))
    about = first.slot, samples.SET, samples.INPUTS, first.observations
    made.receive(ProposalSigned(Proposal(*about, FIRST, b"signature")), 0.2)
    made.receive(AttestationReceived(attestation(0, 1, value_of(1))), 0.3)
    observe(made, 4, 1, 104, now=0.3)
    (second,) = of(SignProposal, made.receive(TimerFired(), round_s + 0.1))
    assert (second.slot.round, second.observations) == (1, first.observations)


def test_operators_that_wait_for_a_block_get_a_new_request_with_it() -> None:
    """Those of earlier releases take no tick before."""
    made, due = session(), samples.STARTED_AT + samples.INTERVAL_S
    clock(made, 0)
    answer(made, 1, value_of(1))
    made.receive(TimerFired(due), 50.0)
    early = Refusal(tick_slot(2), samples.SET, samples.OPERATORS[0], Reason.TICK_NOT_DUE.code, "")
    assert not sent(PhaseRequest, made.receive(RefusalReceived(early), 50.1))
    effects = made.receive(ChainTimeAdvanced(ChainTime(due + 4), due + 5.0), 50.2)
    assert [request.slot.tick for request in sent(PhaseRequest, effects)] == [2]


def test_a_tick_can_be_certified_until_a_block_says_that_it_is_over() -> None:
    made, over = session(), samples.STARTED_AT + samples.INTERVAL_S
    clock(made, 0)
    made.receive(TimerFired(over + 11.0), 61.0)
    assert made.tick_tracker is not None
    assert not made.tick_tracker.abandoned
    assert sent(TickCertificate, answer(made, 1, value_of(1), now=61.1))


def test_the_last_tick_is_given_up_without_a_block_so_that_the_series_is_in_time() -> None:
    made = session()
    clock(made, 11 * samples.INTERVAL_S)
    for tick in range(1, 12):
        answer(made, tick, value_of(tick))
    assert made.tick_tracker is not None
    (wish,) = of(
        SignSeries, made.receive(TimerFired(float(made.tick_tracker.schedule.last_window_end)), PACE.recall_s)
    )
    assert (wish.ticks, len(wish.certified)) == (12, 11)


def test_an_alarm_waits_for_no_block_although_a_tick_before_it_was_missed() -> None:
    made = session()
    clock(made, 0)
    made.receive(TimerFired(float(samples.STARTED_AT + samples.INTERVAL_S)), PACE.recall_s)
    (wish,) = of(SignSeries, answer(made, 2, value_of(2, stop=True), now=PACE.recall_s))
    assert [tick.tick for tick in wish.certified] == [2]


def test_a_tick_is_agreed_on_certified_and_told_to_all() -> None:
    made = session()
    clock(made, 0)
    for number in range(5):
        effects = observe(made, number, 1, 100 + number)
    (wish,) = of(SignProposal, effects)
    assert wish.slot.tick == 1
    assert len(wish.observations) == 5
    (certificate,) = sent(TickCertificate, answer(made, 1, value_of(1)))
    assert certificate.slot == samples.OBSERVATION_SLOT
    assert certificate.certified.tick == 1
    assert verify_tick_signatures([certificate.certified], samples.SCOPE, samples.BACKEND, bytes(16))
    assert not of(Submit, made.receive(TimerFired(), 100.0))


def test_a_tick_without_a_quorum_is_missed_once_and_said_so() -> None:
    made = session()
    clock(made, 0)
    made.receive(AttestationReceived(attestation(4, 1, value_of(1))), 0.0)
    effects = clock(made, samples.INTERVAL_S, now=PACE.recall_s)
    missed = [note for note in of(RecordProblem, effects) if note.reason is Reason.TICK_MISSED]
    assert len(missed) == 1
    assert {note.operator for note in of(RecordProblem, effects) if note.reason is Reason.NO_ANSWER} == set(
        samples.OPERATORS[:4]
    )
    assert not [
        note
        for note in of(RecordProblem, clock(made, samples.INTERVAL_S + 1, 6.0))
        if note.reason is Reason.TICK_MISSED
    ]


def test_the_whole_series_is_proposed_signed_and_submitted_once() -> None:
    made = session()
    for tick in range(1, 12):
        clock(made, (tick - 1) * samples.INTERVAL_S, now=float(tick))
        answer(made, tick, value_of(tick), now=float(tick))
    clock(made, 11 * samples.INTERVAL_S, now=12.0)
    effects = answer(made, 12, value_of(12), now=12.0)
    (wish,) = of(SignSeries, effects)
    assert wish.ticks == 12
    assert [tick.tick for tick in wish.certified] == list(range(1, 13))
    assert wish.slot.tick == 0
    proposal = SeriesProposal(
        wish.slot, samples.SET, samples.INPUTS, wish.ticks, wish.certified, FIRST, b"\0" * 65
    )
    assert sent(SeriesProposal, made.receive(ProposalSigned(proposal), 12.0)) == [proposal]
    for number in range(3):
        effects = made.receive(AttestationReceived(samples.attestation(number, b"series", wish.slot)), 12.1)
    (certify_,) = of(Certify, effects)
    (submit,) = of(Submit, certified(made, certify_, 12.1))
    assert submit.result == b"series"
    assert not of(Submit, made.receive(TimerFired(), 20.0))


def test_an_early_stop_ends_the_series_with_its_tick() -> None:
    made = session()
    clock(made, 0)
    answer(made, 1, value_of(1))
    clock(made, samples.INTERVAL_S)
    (wish,) = of(SignSeries, answer(made, 2, value_of(2, stop=True)))
    assert wish.ticks == 2
    assert not sent(PhaseRequest, clock(made, 2 * samples.INTERVAL_S, 0.1))


def test_restarted_session_requests_every_tick_and_resumes_at_the_right_one() -> None:
    made = session()
    effects = clock(made, 4 * samples.INTERVAL_S + 3, now=50.0)
    assert [request.slot.tick for request in sent(PhaseRequest, effects)] == [1, 2, 3, 4, 5]
    for tick in (1, 2, 4):
        answer(made, tick, value_of(tick), now=50.5)
    # Tick 3 had no quorum when it was due; nobody's journal knows of it.
    made.receive(TimerFired(), 52.0)
    assert made.tick_tracker is not None
    assert not made.tick_tracker.abandoned
    made.receive(TimerFired(), 50.0 + PACE.recall_s)
    assert made.tick_tracker.abandoned == {3}
    assert sorted(made.tick_tracker.certified) == [1, 2, 4]
    assert 5 in made.collections


def test_an_answer_about_one_tick_costs_no_look_at_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """A hundred operators answer for 168 ticks at once when a node has restarted, and it has seconds to take it in."""
    made, sweep, looked = session(), ResponseCollector.reconcile, list[int]()

    def counted(self: ResponseCollector, *arguments: Any) -> Effects:
        looked.append(self.slot.tick)
        return sweep(self, *arguments)

    clock(made, 11 * samples.INTERVAL_S + 3, now=50.0)
    assert len(made.collections) == 12
    monkeypatch.setattr(ResponseCollector, "reconcile", counted)
    observe(made, 0, 3, 7, now=50.0)
    made.receive(AttestationReceived(attestation(0, 4, value_of(4))), 50.0)
    made.receive(RefusalReceived(samples.refusal(0, Reason.TICK_MISSED.code, slot=tick_slot(5))), 50.0)
    assert looked == [3, 4, 5]


def test_the_series_waits_for_ticks_that_may_still_be_recalled() -> None:
    made = session()
    over = 11 * samples.INTERVAL_S + 30
    clock(made, over, now=50.0)
    effects = answer(made, 12, value_of(12), now=50.0)
    assert not of(SignSeries, effects)
    (wish,) = of(SignSeries, made.receive(TimerFired(), 50.0 + PACE.recall_s))
    assert [tick.tick for tick in wish.certified] == [12]


def test_bad_signers_of_a_tick_are_dropped_and_the_tick_goes_on_without_them() -> None:
    made = session()
    clock(made, 0)
    for number in (0, 1, 2):
        effects = made.receive(AttestationReceived(attestation(number, 1, value_of(1))), 0.0)
    (wish,) = of(Certify, effects)
    effects = made.receive(BadSigners(wish.slot, wish.digest, (samples.OPERATORS[2],)), 0.0)
    assert of(RecordProblem, effects)[0].reason is Reason.INVALID_SIGNATURE
    effects = made.receive(AttestationReceived(attestation(3, 1, value_of(1))), 0.0)
    assert sent(TickCertificate, certified(made, of(Certify, effects)[0]))


def test_bytes_that_are_no_ticks_value_never_count() -> None:
    made = session()
    clock(made, 0)
    effects = made.receive(AttestationReceived(attestation(0, 1, b"\x07rubbish")), 0.0)
    assert of(RecordProblem, effects)[0].reason is Reason.WRONG_SERIES


def test_an_answer_for_a_tick_that_is_not_being_worked_says_why() -> None:
    made = session()
    clock(made, samples.INTERVAL_S * 3)
    for tick, reason in ((9, Reason.TICK_NOT_DUE), (0, Reason.SERIES_NOT_OVER)):
        effects = made.receive(AttestationReceived(attestation(0, tick, value_of(1))), 0.0)
        assert of(RecordProblem, effects)[0].reason is reason


def test_without_a_threshold_everybody_has_a_moment_before_one_answer_decides() -> None:
    made = session(consensus_threshold=BasisPoints(0))
    clock(made, 0)
    assert not of(Certify, made.receive(AttestationReceived(attestation(4, 1, value_of(9))), 0.0))
    for number in (0, 1):
        made.receive(AttestationReceived(attestation(number, 1, value_of(1))), 0.2)
    (wish,) = of(Certify, made.receive(TimerFired(), PACE.gather_any_s))
    assert set(wish.signatures) == {samples.OPERATORS[0], samples.OPERATORS[1]}


def test_a_phase_that_waits_for_its_trigger_asks_nobody_and_ends_at_its_deadline() -> None:
    made = session()
    made.terms = replace(made.terms, started=replace(samples.STARTED, waiting=True))
    made.receive(SessionOpened(), 0.0)
    assert not of(PublishRequest, clock(made, 1))
    assert clock(made, samples.TIMEOUT_S + 1) == (), "nobody was asked, so nobody was silent"


# ── Who missed a tick ─────────────────────────────────────────────────────────────────────────────────


def test_responses_for_a_tick_are_kept_after_it_ends() -> None:
    made = session()
    clock(made, 0)
    observe(made, 0, 1, 100)
    refused = Refusal(tick_slot(1), samples.SET, samples.OPERATORS[1], Reason.HANDLER_FAILED.code, "down")
    made.receive(RefusalReceived(refused), 0.0)
    made.receive(RefusalReceived(replace(refused, reason_code=Reason.TICK_MISSED.code)), 0.0)
    clock(made, samples.INTERVAL_S, now=PACE.recall_s)
    (known,) = build_attempt_status(made)["ticks"]["known"]  # type: ignore[index]
    assert known["answers"] == {
        "observers": [str(samples.OPERATORS[0])],
        "signed": [],
        "reasons": {str(samples.OPERATORS[1]): "handler_failed"},
    }, "that it was too late since says not why it had failed"


def test_ticks_that_ended_before_any_request_rate_no_operator() -> None:
    made = session()
    clock(made, 2 * samples.INTERVAL_S, now=50.0)
    answer(made, 1, value_of(1), now=50.5)
    made.receive(TimerFired(), 50.0 + PACE.recall_s)
    known = build_attempt_status(made)["ticks"]["known"]  # type: ignore[index]
    assert [(tick["tick"], tick["missed"], tick["answers"]) for tick in known] == [
        (1, False, None),
        (2, True, None),
    ]
