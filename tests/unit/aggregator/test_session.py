"""How an aggregator brings a phase to its end: a session, driven by hand."""

import gc
from dataclasses import replace
from typing import Any

import pytest
from support import samples
from support.cases.ecdsa import ecdsa_table_of
from support.nodes import bn254

from aggregator.attempt.collection import ResponseCollector
from aggregator.attempt.events import (
    AttestationReceived,
    BadSigners,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    DeliveryConfirmed,
    ObservationReceived,
    ProposalSigned,
    PublishRequest,
    RecordProblem,
    RefusalReceived,
    SessionOpened,
    SignProposal,
    SubmissionFailed,
    SubmissionMined,
    Submit,
    TimerFired,
    WakeAfter,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.timing import TimingConfig
from hourglass.certificate.certificates import certify
from hourglass.certificate.ecdsa_table import certify_ecdsa
from hourglass.reasons import Reason
from hourglass.workflow.authoring.triggers import delivered
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.execution.aggregator_order import round_leader, round_timeout_s, submission_order
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BasisPoints,
    ChainId,
    ChainTime,
    InputsHash,
    OperatorSetId,
    Round,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from messages.types import PhaseRequest, Proposal

ADDRESSES = tuple(aggregator.address for aggregator in samples.AGGREGATORS)
FIRST = submission_order(ADDRESSES, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index)[0]
SECOND = next(address for address in ADDRESSES if address != FIRST)
PACE = TimingConfig(grace_s=0.0, solicit_s=2.0, turn_s=5.0, gather_s=0.1, resubmit_s=3.0)


def session(
    phase_type: PhaseType = PhaseType.IMMEDIATE,
    me: Address = FIRST,
    opened: bool = True,
    pace: TimingConfig = PACE,
    **changes: Any,
) -> PhaseSession:
    made = PhaseSession(
        AttemptContext(
            me=me,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=samples.phase(phase_type, **changes),
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=ADDRESSES,
        ),
        pace,
    )
    if opened:
        made.receive(SessionOpened(), 0.0)
    return made


def whole(of_session: PhaseSession) -> ResponseCollector:
    return of_session.collections[Tick(0)]


def of(kind: type[Any], effects: tuple[Any, ...]) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, kind)]


def attest(to: PhaseSession, number: int, result: bytes = b"result", now: float = 0.0, **changes: Any) -> Any:
    return to.receive(AttestationReceived(samples.attestation(number, result, **changes)), now)


def observe(to: PhaseSession, number: int, value: int, now: float = 0.0, **changes: Any) -> Any:
    return to.receive(ObservationReceived(samples.observation_message(number, value, **changes)), now)


def certified(wish: Certify) -> CertificateVerified:
    certificate = certify(samples.TABLE, wish.message_hash, bn254.points_of(wish.signatures), samples.BACKEND)
    return CertificateVerified(wish.slot, wish.digest, certificate, tuple(wish.signatures))


def decided(made: PhaseSession, now: float = 0.0) -> tuple[Any, ...]:
    for number in (0, 1):
        attest(made, number, now=now)
    (wish,) = of(Certify, attest(made, 2, now=now))
    return made.receive(certified(wish), now)


def test_opening_asks_everybody_with_the_inputs() -> None:
    effects = session(opened=False).receive(SessionOpened(), 0.0)
    (published,) = of(PublishRequest, effects)
    assert isinstance(published.message, PhaseRequest)
    assert published.message.payload == samples.PAYLOAD
    assert published.message.inputs_hash == samples.INPUTS
    assert published.message.wanted == ()


def test_quorum_is_weighted_by_stake_not_operator_count() -> None:
    made = session()
    for number in (1, 2, 3, 4):
        assert not of(Certify, attest(made, number)), "four of five operators hold only 60 %"
    (wish,) = of(Certify, attest(made, 0))
    assert len(wish.signatures) == 5


def test_a_quorum_is_certified_once_and_submitted() -> None:
    made = session()
    effects = decided(made)
    (submit,) = of(Submit, effects)
    assert submit.result == b"result"
    assert submit.round == 0
    assert made.decision is not None
    assert set(made.decision.signers) == set(samples.OPERATORS[:3])


def test_bad_signers_are_dropped_named_and_done_without() -> None:
    made = session()
    attest(made, 0)
    bad = samples.attestation(1, b"other").signature
    attest(made, 1, signature=bad)
    (wish,) = of(Certify, attest(made, 2))
    effects = made.receive(BadSigners(wish.slot, wish.digest, (samples.OPERATORS[1],)), 0.0)
    assert of(RecordProblem, effects)[0] == RecordProblem(samples.OPERATORS[1], Reason.INVALID_SIGNATURE)
    assert not of(Certify, effects)
    (again,) = of(Certify, attest(made, 3))
    assert set(again.signatures) == {samples.OPERATORS[n] for n in (0, 2, 3)}


def test_an_operator_whose_bad_signature_was_dropped_may_send_a_good_one() -> None:
    made = session()
    attest(made, 0)
    attest(made, 1, signature=samples.attestation(1, b"other").signature)
    (wish,) = of(Certify, attest(made, 2))
    made.receive(BadSigners(wish.slot, wish.digest, (samples.OPERATORS[1],)), 0.0)
    (again,) = of(Certify, attest(made, 1))
    assert samples.OPERATORS[1] in again.signatures


def test_two_who_send_bad_signatures_by_turns_keep_no_quorum_from_its_certificate() -> None:
    made, bad = session(), samples.attestation(0, b"other").signature
    attest(made, 3, signature=bad)
    attest(made, 0)
    effects = attest(made, 1)
    attest(made, 2)
    for turn in range(10):
        (wish,) = of(Certify, effects)
        spoilers = wish.signatures.keys() & set(samples.OPERATORS[3:])
        if not spoilers:
            break
        attest(made, 4 - turn % 2, signature=bad)
        effects = made.receive(BadSigners(wish.slot, wish.digest, tuple(spoilers)), 0.0)
    assert set(wish.signatures) == set(samples.OPERATORS[:3])


def test_competing_digests_are_kept_apart_and_the_loser_is_named() -> None:
    made = session()
    attest(made, 4, b"wrong")
    notes = of(RecordProblem, decided(made))
    assert notes == [RecordProblem(samples.OPERATORS[4], Reason.OUTVOTED)]
    assert len(whole(made).tally.digests) == 2


def test_response_after_the_decision_is_late_or_outvoted_and_changes_nothing() -> None:
    made = session()
    decided(made)
    before = made.decision
    assert of(RecordProblem, attest(made, 3))[0].reason is Reason.LATE
    assert of(RecordProblem, attest(made, 4, b"wrong"))[0].reason is Reason.OUTVOTED
    assert made.decision == before


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"slot": samples.SLOT._replace(chain_id=ChainId(1))}, Reason.WRONG_CHAIN),
        ({"slot": samples.SLOT._replace(state_machine=Address(b"\x01" * 20))}, Reason.WRONG_CONTRACT),
        ({"slot": samples.SLOT._replace(attempt=Attempt(2))}, Reason.WRONG_ATTEMPT),
        ({"slot": samples.SLOT._replace(round=Round(1))}, Reason.WRONG_ROUND),
        ({"operator_set": OperatorSetId(Address(b"\x01" * 20), 1)}, Reason.WRONG_OPERATOR_SET),
        ({"inputs_hash": InputsHash(b"\x01" * 32)}, Reason.INPUTS_MISMATCH),
        ({"reference_timestamp": 7}, Reason.WRONG_REFERENCE_TIMESTAMP),
        ({"operator": Address(b"\x99" * 20)}, Reason.NOT_A_MEMBER),
        ({"signature": bytes(64)}, Reason.INVALID_POINT),
        ({"signature": b"\x01" * 64}, Reason.INVALID_POINT),
        ({"signature": b"\xff" * 64}, Reason.INVALID_POINT),
        ({"result": b"x" * 20_000}, Reason.RESULT_TOO_LARGE),
    ],
)
def test_a_bad_attestation_is_rejected_with_its_own_reason_and_stops_nothing(
    changes: dict[str, Any], reason: Reason
) -> None:
    made = session()
    message = replace(samples.attestation(3, b"result"), **changes)
    effects = made.receive(AttestationReceived(message), 0.0)
    assert of(RecordProblem, effects)[0].reason is reason
    assert of(Submit, decided(made))


def test_the_same_attestation_twice_counts_once() -> None:
    made = session()
    for _ in range(3):
        attest(made, 0)
    assert whole(made).tally.stake_of(whole(made).tally.digests[0]) == (400,)


def test_two_digests_by_one_operator_in_one_slot_are_a_conflict() -> None:
    made = session()
    attest(made, 0, b"a")
    assert of(RecordProblem, attest(made, 0, b"b"))[0] == RecordProblem(
        samples.OPERATORS[0], Reason.CONFLICTING
    )
    assert whole(made).rejections[samples.OPERATORS[0]] is Reason.CONFLICTING


def test_digests_stored_per_operator_are_bounded() -> None:
    made = session()
    notes = [of(RecordProblem, attest(made, 0, b"%d" % n)) for n in range(20)]
    assert notes[-1][0].reason is Reason.FLOODING
    assert len(whole(made).tally.digests) == 2


def test_rejections_are_remembered_until_an_answer_comes() -> None:
    made = session()
    (note,) = made.receive(RefusalReceived(samples.refusal(3, "handler_failed")), 0.0)
    assert note == RecordProblem(samples.OPERATORS[3], Reason.HANDLER_FAILED)
    assert whole(made).rejections[samples.OPERATORS[3]] is Reason.HANDLER_FAILED
    attest(made, 3)
    assert samples.OPERATORS[3] not in whole(made).rejections


@pytest.mark.parametrize(
    "code",
    [
        *("still_working", "tick_missed", "phase_not_open", "deadline_passed"),
        *("handler_timed_out", "performer_crashed", "chain_unreachable"),
    ],
)
def test_why_an_operator_failed_is_not_forgotten_when_something_else_happens_to_it_as_well(code: str) -> None:
    made = session()
    made.receive(RefusalReceived(samples.refusal(3, "handler_failed")), 0.0)
    assert made.receive(RefusalReceived(samples.refusal(3, code)), 1.0) == ()
    assert whole(made).rejections[samples.OPERATORS[3]] is Reason.HANDLER_FAILED


def test_of_two_failures_of_the_authors_code_the_latest_counts_and_one_more_than_what_kept_it_back() -> None:
    made = session()
    for code in ("handler_timed_out", "handler_failed", "handler_wrong_type"):
        made.receive(RefusalReceived(samples.refusal(3, code)), 0.0)
        assert whole(made).rejections[samples.OPERATORS[3]].code == code


def test_a_rejection_for_a_reason_of_a_later_release_is_not_lost() -> None:
    made = session()
    (note,) = made.receive(RefusalReceived(samples.refusal(3, "moon_phase", detail="waxing")), 0.0)
    assert note == RecordProblem(samples.OPERATORS[3], Reason.UNKNOWN_MESSAGE, "waxing")


def test_only_missing_operators_are_requested_again() -> None:
    made = session()
    attest(made, 0)
    (wake,) = of(WakeAfter, session(opened=False).receive(SessionOpened(), 0.0))
    assert wake.seconds == PACE.solicit_s
    (published,) = of(PublishRequest, made.receive(TimerFired(), PACE.solicit_s))
    assert published.message.wanted == samples.OPERATORS[1:]


def test_a_phase_that_waits_for_a_delivery_is_asked_for_at_once_when_a_result_arrives() -> None:
    pace = replace(PACE, solicit_s=0.5)
    made = session(PhaseType.CONDITIONAL, pace=pace, trigger_condition=encode(delivered(0)))
    assert made.terms.awaits_delivery
    assert not of(PublishRequest, made.receive(TimerFired(), 1.0))
    assert of(PublishRequest, made.receive(DeliveryConfirmed(), 1.0))
    moments = [step / 2 for step in range(3, 18)]
    asked = [now for now in moments if of(PublishRequest, made.receive(TimerFired(), now))]
    assert asked == [1.5, 2.5, 4.5, 6.5, 8.5], "soon again, then as seldom as before"


def test_the_second_aggregator_waits_its_turn() -> None:
    made = session(me=SECOND)
    effects = decided(made, now=1.0)
    assert not of(Submit, effects)
    (wake,) = of(WakeAfter, made.receive(TimerFired(), PACE.solicit_s))
    assert PACE.solicit_s + wake.seconds == 1.0 + PACE.turn_s
    assert of(Submit, made.receive(TimerFired(), 1.0 + PACE.turn_s))


@pytest.mark.parametrize(
    ("me", "aggregators", "chain_s", "now", "is_contested"),
    [
        (FIRST, ADDRESSES, 4, 4.0, [False, True]),
        (FIRST, ADDRESSES, 5, 0.0, [True, True]),
        (FIRST, ADDRESSES, 0, 5.0, [True, True]),
        (SECOND, ADDRESSES, 0, 0.0, [True, True]),
        (FIRST, (FIRST,), 30, 30.0, [False, False]),
        (FIRST, (), 0, 0.0, [True, True]),
    ],
    ids=["in time", "late", "late while the chain stands still", "the second", "the only one", "anybody"],
)
def test_a_result_is_contested_once_another_aggregator_may_have_submitted_it(
    me: Address, aggregators: tuple[Address, ...], chain_s: int, now: float, is_contested: list[bool]
) -> None:
    made = session(me=me)
    made.terms = replace(made.terms, aggregators=aggregators)
    made.receive(ChainTimeAdvanced(ChainTime(samples.STARTED_AT + chain_s)), 0.0)
    effects = decided(made, now) + made.receive(TimerFired(), now + PACE.turn_s)
    effects += made.receive(SubmissionFailed(Reason.CHAIN_UNREACHABLE, ""), now + 10.0)
    effects += made.receive(TimerFired(), now + 10.0 + PACE.resubmit_s)
    assert [effect.is_contested for effect in of(Submit, effects)] == is_contested


@pytest.mark.parametrize(("left_s", "turn_s"), [(600, 24.0), (60, 15.0), (10, PACE.turn_s)])
def test_a_turn_lasts_until_its_transaction_is_mined_if_there_is_time_for_everybodys(
    left_s: int, turn_s: float
) -> None:
    """Of two aggregators on a chain with a block every 12 s."""
    made = session(me=SECOND, pace=replace(PACE, block_s=12.0))
    made.receive(ChainTimeAdvanced(ChainTime(samples.DEADLINE - left_s)), 0.0)
    assert not of(Submit, decided(made))
    assert not of(Submit, made.receive(TimerFired(), turn_s - 0.1))
    assert of(Submit, made.receive(TimerFired(), turn_s))


def test_a_submission_that_failed_is_repeated_after_a_while() -> None:
    made = session()
    decided(made)
    effects = made.receive(SubmissionFailed(Reason.CHAIN_UNREACHABLE, ""), 1.0)
    assert not of(Submit, effects)
    assert of(Submit, made.receive(TimerFired(), 1.0 + PACE.resubmit_s))


def test_repeated_reverts_despite_successful_simulation_back_off() -> None:
    made, sent = session(), 0
    effects = decided(made)
    for second in range(1, 3_600):
        if of(Submit, effects):
            sent += 1
            effects = made.receive(SubmissionFailed(Reason.TRANSACTION_REVERTED, ""), float(second))
        else:
            effects = made.receive(TimerFired(), float(second))
    assert 8 <= sent <= 12


def test_a_certificate_that_costs_too_much_is_made_anew_with_those_who_have_signed_since() -> None:
    """Where a third of 500 operators is a moment late, to prove each takes more gas than a transaction may use."""
    made = session()
    decided(made)
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 1.0)), "nobody is new"
    attest(made, 3, now=2.0)
    attest(made, 4, b"another", now=2.0)
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CHAIN_UNREACHABLE, ""), 3.0))
    (wish,) = of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 4.0))
    assert set(wish.signatures) == {samples.OPERATORS[n] for n in range(4)}
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 4.0)), "one at a time"
    made.receive(certified(wish), 4.1)
    (submitted,) = of(Submit, made.receive(TimerFired(), 4.0 + PACE.resubmit_s))
    assert len(submitted.certificate.non_signer_witnesses) == 1
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 9.0)), "nobody is new"


@pytest.mark.parametrize("reason", [Reason.TOO_MUCH_GAS, Reason.FEE_CAPPED])
def test_absent_operators_are_requested_again_while_the_certificate_needs_too_much_gas(
    reason: Reason,
) -> None:
    """Each one that signs after all need not be proven absent."""
    made = session()
    decided(made)
    (asked,) = of(PublishRequest, made.receive(SubmissionFailed(reason, ""), 1.0))
    assert asked.message.wanted == samples.OPERATORS[3:]
    attest(made, 3, now=2.0)
    effects = made.receive(SubmissionFailed(reason, ""), 4.0)
    (wish,) = of(Certify, effects)
    assert not of(PublishRequest, effects), "first it tries with those who have signed"
    made.receive(certified(wish), 4.1)
    (submitted,) = of(Submit, made.receive(TimerFired(), 4.0 + PACE.resubmit_s))
    assert len(submitted.certificate.non_signer_witnesses) == 1


def test_an_invalid_certificate_is_not_made_cheaper() -> None:
    made = session()
    decided(made)
    attest(made, 3, now=2.0)
    effects = made.receive(SubmissionFailed(Reason.CERTIFICATE_REJECTED, ""), 4.0)
    assert [effect.reason for effect in of(RecordProblem, effects)] == [Reason.CERTIFICATE_REJECTED]
    assert not of(Certify, effects)
    assert not of(PublishRequest, effects)


def test_who_signed_while_the_certificate_was_made_is_in_the_next_one_if_it_costs_too_much() -> None:
    made = session()
    for number in (0, 1):
        attest(made, number)
    (wish,) = of(Certify, attest(made, 2))
    attest(made, 3)
    made.receive(certified(wish), 0.1)
    (wish,) = of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 1.0))
    assert set(wish.signatures) == {samples.OPERATORS[n] for n in range(4)}


def test_a_bad_signature_that_came_late_spoils_no_decision() -> None:
    made = session()
    decided(made)
    attest(made, 3, now=2.0)
    (wish,) = of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 4.0))
    made.receive(BadSigners(wish.slot, wish.digest, (samples.OPERATORS[3],)), 4.1)
    (submitted,) = of(Submit, made.receive(TimerFired(), 4.0 + PACE.resubmit_s))
    assert len(submitted.certificate.non_signer_witnesses) == 2
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 9.0))


def test_who_sends_bad_signatures_again_and_again_keeps_no_certificate_from_getting_cheaper() -> None:
    made = session()
    decided(made)
    attest(made, 3, now=2.0)
    attest(made, 4, now=2.0, signature=samples.attestation(4, b"another").signature)
    (wish,) = of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 4.0))
    (wish,) = of(Certify, made.receive(BadSigners(wish.slot, wish.digest, (samples.OPERATORS[4],)), 4.1))
    assert set(wish.signatures) == {samples.OPERATORS[n] for n in range(4)}


def test_an_ecdsa_certificate_that_costs_too_much_is_made_anew_with_no_more_signers_than_it_takes() -> None:
    """Each of them is looked for among all members: where 160 have signed, that is more than a transaction may use."""
    table = ecdsa_table_of(8, [(StakeWeight(1),), (StakeWeight(3),)], b"\x01" * 32)
    opened = session().terms
    made = PhaseSession(
        replace(opened, table=table, phase=replace(opened.phase, consensus_threshold=BasisPoints(0))), PACE
    )
    made.receive(SessionOpened(), 0.0)
    effects: tuple[Any, ...] = ()
    for operator in table.operators:
        answer = samples.attestation(0, b"result", operator=operator.address, signature=bytes(65))
        effects = made.receive(AttestationReceived(answer), 0.1)
    (wish,) = of(Certify, effects)
    assert len(wish.signatures) == 8

    def outcome(wish: Certify) -> CertificateVerified:
        signatures = {
            who: signature for who, signature in wish.signatures.items() if isinstance(signature, bytes)
        }
        certificate = certify_ecdsa(table, wish.message_hash, signatures)
        return CertificateVerified(wish.slot, wish.digest, certificate, tuple(wish.signatures))

    made.receive(outcome(wish), 0.2)
    (wish,) = of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 4.0))
    assert len(wish.signatures) == 1
    made.receive(outcome(wish), 4.1)
    (submitted,) = of(Submit, made.receive(TimerFired(), 4.0 + PACE.resubmit_s))
    assert len(submitted.certificate.signatures) == 65
    assert not of(Certify, made.receive(SubmissionFailed(Reason.CALL_REFUSED, ""), 9.0)), "it takes as many"


def test_a_submission_that_a_reorg_takes_out_before_anybody_saw_it_is_sent_again() -> None:
    made = session()
    for number in (0, 1, 2):
        effects = attest(made, number)
    (wish,) = of(Certify, effects)
    assert of(Submit, made.receive(certified(wish), 0.0))
    made.receive(SubmissionMined(), 1.0)
    assert not of(Submit, made.receive(TimerFired(), 1.0 + PACE.resubmit_s - 0.1))
    assert of(Submit, made.receive(TimerFired(), 1.0 + PACE.resubmit_s))
    assert not of(Submit, made.receive(TimerFired(), 100.0)), "one at a time"


def test_after_the_deadline_the_silent_are_named_once() -> None:
    made = session()
    attest(made, 1)
    effects = made.receive(ChainTimeAdvanced(ChainTime(samples.DEADLINE + 1)), 3.0)
    silent = {note.operator for note in of(RecordProblem, effects) if note.reason is Reason.NO_ANSWER}
    assert silent == {samples.OPERATORS[n] for n in (0, 2, 3, 4)}
    assert made.receive(TimerFired(), 100.0) == ()


def test_the_deadline_itself_still_counts() -> None:
    made = session()
    assert not of(RecordProblem, made.receive(ChainTimeAdvanced(samples.DEADLINE), 3.0))


# ── COORDINATION ──────────────────────────────────────────────────────────────────────────────────────


def proposing_session(**changes: Any) -> PhaseSession:
    whose = round_leader(ADDRESSES, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index, Round(0))
    return session(PhaseType.COORDINATION, me=whose, **changes)


def test_a_quorum_of_observations_is_proposed_by_the_rounds_own_aggregator() -> None:
    made = proposing_session()
    for number in (0, 1):
        assert not of(SignProposal, observe(made, number, 100 + number))
    effects = observe(made, 2, 102)
    assert not of(SignProposal, effects), "the last ones have a moment to arrive"
    (wish,) = of(SignProposal, made.receive(TimerFired(), PACE.gather_s))
    assert {observation.operator for observation in wish.observations} == set(samples.OPERATORS[:3])
    assert list(wish.observations) == sorted(wish.observations, key=lambda observation: observation.operator)


def test_when_all_have_observed_nobody_is_waited_for() -> None:
    made = proposing_session()
    for number in range(4):
        observe(made, number, 100)
    (wish,) = of(SignProposal, observe(made, 4, 100))
    assert len(wish.observations) == 5


def test_another_aggregator_does_not_propose_before_its_round() -> None:
    whose = round_leader(ADDRESSES, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index, Round(0))
    other = next(address for address in ADDRESSES if address != whose)
    made = session(PhaseType.COORDINATION, me=other)
    for number in range(5):
        assert not of(SignProposal, observe(made, number, 100))
    later = next(
        r
        for r in range(1, 9)
        if round_leader(ADDRESSES, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index, Round(r)) == other
    )
    (wish,) = of(SignProposal, made.receive(TimerFired(), 15.0 * later))
    assert wish.slot.round == later


def test_a_restarted_aggregator_does_not_propose_in_a_round_that_agents_have_signed_in() -> None:
    made = proposing_session()
    attest(made, 0, b"value")
    for number in range(5):
        assert not of(SignProposal, observe(made, number, 100))


def test_a_proposal_is_sent_again_with_every_solicitation_of_its_round() -> None:
    made = proposing_session()
    for number in range(5):
        effects = observe(made, number, 100)
    (wish,) = of(SignProposal, effects)
    sent = Proposal(wish.slot, samples.SET, samples.INPUTS, wish.observations, FIRST, b"")
    assert made.receive(ProposalSigned(sent), 0.0) == (PublishRequest(sent),)
    assert PublishRequest(sent) in made.receive(TimerFired(), PACE.solicit_s)


def test_a_phase_that_is_proposed_anew_for_days_remembers_its_latest_proposal_alone() -> None:
    made, signature = proposing_session(), b"for this test"
    for number in range(5):
        observe(made, number, 100)
    for round in range(1, 100):
        for wish in of(SignProposal, made.receive(TimerFired(), 30.0 * round)):
            sent = Proposal(wish.slot, samples.SET, samples.INPUTS, wish.observations, FIRST, signature)
            made.receive(ProposalSigned(sent), 30.0 * round)
    held = [
        candidate
        for candidate in gc.get_objects()
        if type(candidate) is Proposal and candidate.signature == signature
    ]
    assert held == [sent]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"slot": samples.OBSERVATION_SLOT._replace(attempt=Attempt(2))}, Reason.WRONG_ATTEMPT),
        ({"inputs_hash": InputsHash(b"\x01" * 32)}, Reason.INPUTS_MISMATCH),
        ({"observation": replace(samples.observation(3, 5), value=bytes(32))}, Reason.FORGED_OBSERVATION),
        (
            {"observation": replace(samples.observation(3, 5), operator=samples.OPERATORS[4])},
            Reason.FORGED_OBSERVATION,
        ),
        (
            {"observation": replace(samples.observation(3, 5), operator=Address(b"\x99" * 20))},
            Reason.NOT_A_MEMBER,
        ),
    ],
)
def test_a_bad_observation_is_rejected_with_its_own_reason(changes: dict[str, Any], reason: Reason) -> None:
    made = proposing_session()
    effects = observe(made, 3, 5, **changes)
    assert of(RecordProblem, effects)[0].reason is reason
    assert not whole(made).observations


def test_two_different_observations_by_one_operator_are_a_conflict_and_the_first_stands() -> None:
    made = proposing_session()
    observe(made, 0, 1)
    assert of(RecordProblem, observe(made, 0, 2))[0].reason is Reason.CONFLICTING
    assert of(RecordProblem, observe(made, 0, 1))[0].reason is Reason.DUPLICATE
    assert whole(made).observations[samples.OPERATORS[0]].value == (1).to_bytes(32, "big")


def test_a_byzantine_nodes_attestation_does_not_keep_an_honest_aggregator_from_proposing() -> None:
    made = proposing_session()
    attest(made, 4, b"anything")
    for number in range(4):
        observe(made, number, 100)
    assert of(SignProposal, observe(made, 4, 100))


def test_where_half_of_the_stake_suffices_two_fifths_that_lie_keep_nobody_from_proposing() -> None:
    made = proposing_session(consensus_threshold=BasisPoints(5_000))
    attest(made, 0, b"anything")
    for number in range(1, 5):
        observe(made, number, 100)
    assert of(SignProposal, made.receive(TimerFired(), PACE.gather_s))


def test_an_attestation_of_a_far_round_is_rejected() -> None:
    made = proposing_session()
    far = samples.OBSERVATION_SLOT.in_round(Round(9))
    assert of(RecordProblem, attest(made, 0, b"v", slot=far))[0].reason is Reason.WRONG_ROUND


def test_many_lost_rounds_do_not_keep_a_later_one_from_its_quorum() -> None:
    made = proposing_session()
    patience = round_timeout_s(samples.TIMEOUT_S)
    for round in range(20):
        slot = samples.OBSERVATION_SLOT.in_round(Round(round))
        for number in (0, 1):
            assert not of(Certify, attest(made, number, b"v", now=float(round * patience), slot=slot))
    (wish,) = of(Certify, attest(made, 2, b"v", now=19.0 * patience, slot=slot))
    assert wish.slot.round == 19
    assert len(whole(made).tally.digests) <= 4


def test_the_same_value_in_another_round_is_late_and_not_outvoted() -> None:
    made = proposing_session()
    later = samples.OBSERVATION_SLOT.in_round(Round(1))
    for number in (0, 1):
        attest(made, number, b"v")
    (wish,) = of(Certify, attest(made, 2, b"v"))
    made.receive(certified(wish), 0.0)
    assert of(RecordProblem, attest(made, 3, b"v", slot=later))[0].reason is Reason.LATE
    assert of(RecordProblem, attest(made, 4, b"w", slot=later))[0].reason is Reason.OUTVOTED


def test_a_sum_that_fails_with_nobody_to_blame_waits_for_another_signer() -> None:
    made = session()
    for number in (0, 1):
        attest(made, number)
    (wish,) = of(Certify, attest(made, 2))
    effects = made.receive(BadSigners(wish.slot, wish.digest, ()), 0.0)
    assert not of(Certify, effects), "it would fail for ever"
    assert of(Certify, attest(made, 3))


def test_attestations_of_different_rounds_are_tallied_apart() -> None:
    made = proposing_session()
    later = samples.OBSERVATION_SLOT.in_round(Round(1))
    attest(made, 0, b"v", slot=samples.SLOT)
    attest(made, 1, b"v", slot=later)
    assert not of(Certify, attest(made, 2, b"v", slot=samples.SLOT))
    (wish,) = of(Certify, attest(made, 0, b"v", slot=later) + attest(made, 2, b"v", slot=later))
    assert wish.slot == later
