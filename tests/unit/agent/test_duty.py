"""What an operator does about a phase: a duty, driven by hand."""

from dataclasses import replace
from typing import Any

import pytest
from support import samples
from support.nodes.duty_driver import ME, WAITS, Operator

from agent.conditions.condition import ConditionMet
from agent.reading.read_point import ReadBlock
from agent.rules.checks import ChainSnapshot, Rejection
from agent.signer.port import SigningHistory
from agent.signer.signer import Signer
from agent.signer.unsigned import UnsignedAttestation, UnsignedObservation
from hourglass.certificate.digests import SignedObservation, observation_digest
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.execution.aggregator_order import round_leader, round_timeout_s
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainId,
    ChainTime,
    CurveType,
    InputsHash,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
)
from hourglass.workflow.phases import PhaseType
from messages.types import Attestation, Observation, Refusal

REQUEST = samples.request()
TO_SIGN = UnsignedAttestation(
    samples.SLOT, samples.SET, samples.INPUTS, samples.TIMESTAMP, b"result", samples.STARTED_AT
)


def evidence(
    phase_type: PhaseType = PhaseType.IMMEDIATE, open_for_s: float = 1.0, **changes: Any
) -> ChainSnapshot:
    view = samples.view(phase_type, **changes)
    return ChainSnapshot(view, samples.TABLE, samples.phase(phase_type), open_for_s=open_for_s)


def turn_of(round: int) -> Any:
    addresses = [aggregator.address for aggregator in samples.AGGREGATORS]
    whose = round_leader(addresses, samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index, Round(round))
    return next(aggregator for aggregator in samples.AGGREGATORS if aggregator.address == whose)


PROPOSAL = samples.proposal(turn_of(0), {0: 7, 1: 8, 2: 9})
OTHER_PROPOSAL = samples.proposal(turn_of(0), {0: 7, 1: 8, 3: 9})

# ── The steps of each phase type ──────────────────────────────────────────────────────────────────────


def test_an_immediate_phase_is_checked_worked_signed_and_answered_in_that_order() -> None:
    found = evidence()
    operator = Operator(found)
    operator.receive(REQUEST)
    assert operator.steps == [
        ("read_signed_history", samples.OBSERVATION_SLOT),
        ("read_snapshot", samples.OBSERVATION_SLOT, REQUEST),
        ("run_handler", REQUEST, found, ConditionMet()),
        ("attest", TO_SIGN),
    ]
    assert operator.published == [TO_SIGN.with_signature(ME.operator, b"signature")]


def test_a_coordination_phase_observes_first_and_attests_to_what_a_proposal_reduces_to() -> None:
    found = evidence(PhaseType.COORDINATION)
    operator = Operator(found, run_handler=b"\x07", reduce=b"\x08")
    operator.receive(REQUEST)
    set_key = samples.TABLE.operators[0].pubkey_g2
    unsigned = UnsignedObservation(samples.OBSERVATION_SLOT, samples.SET, samples.INPUTS, b"\x07", set_key)
    assert operator.steps[-1] == ("observe", unsigned)
    operator.receive(PROPOSAL)
    assert operator.steps[-3:] == [
        ("read_snapshot", samples.OBSERVATION_SLOT, PROPOSAL),
        ("reduce", PROPOSAL, found),
        ("attest", replace(TO_SIGN, result=b"\x08")),
    ]
    assert [type(message) for message in operator.published] == [Observation, Attestation]


def test_a_conditional_phase_is_worked_for_what_its_condition_waited_for() -> None:
    found, met = evidence(PhaseType.CONDITIONAL), ConditionMet(held_since=ReadBlock(7, samples.STARTED_AT))
    operator = Operator(found, evaluate_condition=met)
    operator.receive(REQUEST)
    assert operator.steps[2:4] == [
        ("evaluate_condition", REQUEST, found),
        ("run_handler", REQUEST, found, met),
    ]


def test_condition_is_polled_at_its_own_interval_regardless_of_requests() -> None:
    unmet = Rejection(Reason.CONDITION_UNMET, "It waits.")
    operator = Operator(evidence(PhaseType.CONDITIONAL), evaluate_condition=unmet)
    operator.polls_condition = True
    operator.receive(REQUEST)
    operator.receive(REQUEST)
    assert operator.reported == [unmet]
    assert operator.refusals == [Reason.CONDITION_UNMET.code] * 2, "who asks meanwhile is told the same"
    assert operator.names == ["read_signed_history", "read_snapshot", "evaluate_condition"]
    operator.outcomes["read_snapshot"] = evidence(PhaseType.CONDITIONAL, status=PhaseStatus.COMPLETED)
    operator.trigger_poll(REQUEST)
    assert operator.reason is Reason.PHASE_NOT_OPEN
    assert len(operator.published) == 2, "it was there in time: nobody need hear that the phase is over"


# ── Who is asked again ────────────────────────────────────────────────────────────────────────────────


def test_a_repeated_request_is_answered_from_memory_without_working_again() -> None:
    operator = Operator(evidence())
    operator.receive(REQUEST)
    steps = list(operator.steps)
    operator.receive(REQUEST)
    assert operator.steps == steps
    assert operator.published[0] == operator.published[1]


def test_after_a_restart_the_journal_answers_attestations_before_the_observation() -> None:
    first = samples.attestation(0, b"a")
    second = samples.attestation(0, b"b", samples.OBSERVATION_SLOT.in_round(Round(1)))
    mine = samples.observation_message(0, 7)
    operator = Operator(read_signed_history=SigningHistory(mine, (first, second)))
    operator.receive(REQUEST)
    assert operator.published == [first, second, mine]


def test_repeated_request_gets_a_handler_running_response_and_no_second_run() -> None:
    operator = Operator(evidence(), run_handler=WAITS)
    another = replace(REQUEST, aggregator=samples.AGGREGATORS[1].address)
    operator.receive(REQUEST)
    operator.receive(another)
    assert operator.published == [], "two aggregators ask at the same time"
    for request in (REQUEST, another):
        operator.receive(request)
    assert operator.refusals == [Reason.STILL_WORKING.code] * 2
    assert len(operator.did("run_handler")) == 1


def test_a_request_that_was_checked_while_another_began_the_work_starts_it_no_second_time() -> None:
    operator = Operator(WAITS, run_handler=WAITS)
    slow = operator.receive(replace(REQUEST, payload=b"something else"))
    operator.outcomes["read_snapshot"] = evidence()
    operator.receive(REQUEST)
    slow.resume(evidence(inputs_hash=REQUEST.inputs_hash))
    other = operator.receive(REQUEST)
    assert other.step is None
    assert len(operator.did("run_handler")) == 1


def test_a_handler_that_failed_is_run_again_when_asked_again() -> None:
    operator = Operator(evidence(), run_handler=Rejection(Reason.HANDLER_FAILED, "down"))
    operator.receive(REQUEST)
    assert operator.refusals == [Reason.HANDLER_FAILED.code]
    operator.receive(REQUEST)
    assert len(operator.did("run_handler")) == 2


@pytest.mark.parametrize("is_polled", [False, True])
def test_a_condition_that_held_while_the_handlers_api_was_down_names_that_outage(is_polled: bool) -> None:
    failure = Rejection(Reason.HANDLER_FAILED, outage=Reason.HTTP_FAILED)
    operator = Operator(evidence(PhaseType.CONDITIONAL), evaluate_condition=failure, run_handler=failure)
    for outcome in (failure, Rejection(Reason.CONDITION_UNMET), ConditionMet()):
        operator.outcomes["evaluate_condition"] = outcome
        operator.receive(REQUEST)
    operator.outcomes["evaluate_condition"] = Rejection(Reason.CONDITION_UNMET)
    operator.polls_condition = is_polled
    operator.receive(REQUEST)
    operator.receive(REQUEST)
    unmet = [each for each in operator.published if each.reason_code == Reason.CONDITION_UNMET.code]
    assert [each.outage for each in unmet] == [None, "http_failed", "http_failed"]


@pytest.mark.parametrize(
    ("reason", "outage"),
    [
        (Reason.STATE_UNAVAILABLE, "state_unavailable"),
        (Reason.CHAIN_UNREACHABLE, "chain_unreachable"),
        (Reason.SECRET_MISSING, "secret_missing"),
        (Reason.PERFORMER_UNREACHABLE, "performer_unreachable"),
        (Reason.PERFORMER_CRASHED, None),
        (Reason.HANDLER_FAILED, None),
        (Reason.NOT_AHEAD, None),
    ],
)
def test_a_condition_that_held_while_the_operator_could_not_run_the_handler_names_that_outage(
    reason: Reason, outage: str | None
) -> None:
    operator = Operator(evidence(PhaseType.CONDITIONAL), run_handler=Rejection(reason))
    for outcome in (ConditionMet(), Rejection(Reason.CONDITION_UNMET)):
        operator.outcomes["evaluate_condition"] = outcome
        operator.receive(REQUEST)
    assert operator.refusals == [reason.code, Reason.CONDITION_UNMET.code]
    assert operator.published[-1].outage == outage


def test_an_operator_says_that_it_is_working_only_once_a_false_condition_has_come_true() -> None:
    unmet = Rejection(Reason.CONDITION_UNMET)
    operator = Operator(evidence(PhaseType.CONDITIONAL), evaluate_condition=unmet, run_handler=WAITS)
    operator.receive(REQUEST)
    operator.outcomes["evaluate_condition"] = WAITS
    check = operator.receive(REQUEST)
    operator.receive(REQUEST)
    assert operator.refusals == [Reason.CONDITION_UNMET.code]
    check.resume(ConditionMet())
    operator.receive(REQUEST)
    assert operator.refusals == [Reason.CONDITION_UNMET.code, Reason.STILL_WORKING.code]


def test_a_request_that_wants_others_only_is_left_to_them() -> None:
    operator = Operator()
    operator.receive(samples.request(wanted=(samples.OPERATORS[1],)))
    assert operator.steps == operator.published == []


def test_a_journal_that_is_slow_is_read_once() -> None:
    operator = Operator(evidence(), read_signed_history=WAITS)
    first = operator.receive(REQUEST)
    assert operator.receive(REQUEST).step is None
    first.resume(SigningHistory(None, ()))
    assert operator.names == ["read_signed_history", "read_snapshot", "run_handler", "attest"]


def test_a_journal_that_fails_is_read_again_when_asked_again() -> None:
    operator = Operator(evidence(), read_signed_history=Rejection(Reason.JOURNAL_UNAVAILABLE))
    operator.receive(REQUEST)
    assert operator.refusals == [Reason.JOURNAL_UNAVAILABLE.code]
    operator.receive(REQUEST)
    assert operator.names == ["read_signed_history"] * 2, "nothing is worked that may be signed already"


def test_while_the_chain_is_read_the_same_question_does_not_have_it_read_again() -> None:
    operator = Operator(WAITS)
    slow = operator.receive(REQUEST)
    by_another = replace(REQUEST, aggregator=samples.OPERATORS[1], wanted=(ME.operator,))
    assert operator.receive(by_another).step is None
    slow.resume(Rejection(Reason.CHAIN_UNREACHABLE))
    assert operator.refusals == [Reason.CHAIN_UNREACHABLE.code]
    assert operator.receive(by_another).step == ("read_snapshot", samples.OBSERVATION_SLOT, by_another)


def test_conflicting_request_does_not_block_the_honest_request() -> None:
    operator = Operator(WAITS)
    operator.receive(replace(REQUEST, inputs_hash=InputsHash(b"\x66" * 32)))
    assert operator.receive(REQUEST).step == ("read_snapshot", samples.OBSERVATION_SLOT, REQUEST)


def test_a_proposal_that_is_sent_again_is_looked_at_once() -> None:
    operator = Operator(WAITS)
    assert operator.receive(PROPOSAL).step is not None
    assert operator.receive(PROPOSAL).step is None


# ── What is refused ───────────────────────────────────────────────────────────────────────────────────


def test_the_chain_chooses_the_set_that_is_signed_for_and_told_and_no_message_that_names_another_first() -> (
    None
):
    operator = Operator(evidence(), operator_set=OperatorSetId(samples.SET.avs, 2))
    operator.receive(REQUEST)
    assert operator.steps[-1] == ("attest", TO_SIGN)
    operator = Operator(
        evidence(),
        operator_set=OperatorSetId(samples.SET.avs, 2),
        run_handler=Rejection(Reason.HANDLER_FAILED),
    )
    operator.receive(REQUEST)
    assert [message.operator_set for message in operator.published] == [samples.SET]


def test_the_log_has_an_exception_whole_and_the_bus_without_its_secrets() -> None:
    said = f"401 for https://a.com/price?apikey=hunter2 {'and so on ' * 50}(workflow.py, line 9)"
    operator = Operator(evidence(), run_handler=Rejection(Reason.HANDLER_FAILED, said))
    operator.receive(REQUEST)
    assert operator.reported[0].detail == said
    (refusal,) = operator.published
    assert isinstance(refusal, Refusal)
    assert refusal.detail.startswith("401 for https://a.com/price?… and so on")
    assert refusal.detail.endswith("(workflow.py, line 9)")
    assert len(refusal.detail) <= 256


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"execution_status": ExecutionStatus.FAILED}, Reason.PHASE_NOT_OPEN),
        ({"status": PhaseStatus.COMPLETED}, Reason.PHASE_NOT_OPEN),
        ({"as_of": ChainTime(samples.DEADLINE + 1)}, Reason.DEADLINE_PASSED),
        ({"attempt": 2}, Reason.WRONG_ATTEMPT),
        ({"attempt": 0}, Reason.UNKNOWN_EXECUTION),
        ({"status": PhaseStatus.PENDING}, Reason.UNKNOWN_EXECUTION),
        ({"operator_set": OperatorSetId(Address(b"\x01" * 20), 1)}, Reason.WRONG_OPERATOR_SET),
        ({"inputs_hash": InputsHash(b"\x01" * 32)}, Reason.INPUTS_MISMATCH),
        ({"reference_timestamp": 5}, Reason.WRONG_REFERENCE_TIMESTAMP),
    ],
)
def test_request_that_contradicts_the_chain_is_rejected(changed: dict[str, Any], reason: Reason) -> None:
    operator = Operator(evidence(**changed))
    operator.receive(REQUEST)
    assert operator.reason is reason
    assert operator.names == ["read_signed_history", "read_snapshot"]


def test_request_for_an_ended_phase_is_rejected_once() -> None:
    operator = Operator(evidence(status=PhaseStatus.COMPLETED))
    operator.receive(REQUEST)
    operator.receive(REQUEST)
    assert [rejection.reason for rejection in operator.reported] == [Reason.PHASE_NOT_OPEN] * 2
    assert operator.refusals == [Reason.PHASE_NOT_OPEN.code]


def test_an_altered_payload_is_rejected_although_its_hash_was_copied() -> None:
    operator = Operator(evidence())
    operator.receive(samples.request(payload=b"other"))
    assert operator.reason is Reason.INPUTS_MISMATCH


@pytest.mark.parametrize(
    ("field", "value", "reason"),
    [
        ("chain_id", ChainId(1), Reason.WRONG_CHAIN),
        ("state_machine", Address(b"\x01" * 20), Reason.WRONG_CONTRACT),
    ],
)
def test_a_request_of_another_chain_or_contract_is_not_even_looked_up(
    field: str, value: object, reason: Reason
) -> None:
    changed: dict[str, Any] = {field: value}
    elsewhere = samples.OBSERVATION_SLOT._replace(**changed)
    operator = Operator(slot=elsewhere)
    operator.receive(samples.request(slot=elsewhere))
    assert operator.reason is reason
    assert operator.steps == operator.published == [], "no aggregator waits for this refusal"


def test_an_operator_outside_the_table_does_not_work() -> None:
    operator = Operator(evidence(), replace(ME, operator=Address(b"\x99" * 20)))
    operator.receive(REQUEST)
    assert operator.reason is Reason.NOT_A_MEMBER


def test_an_operator_works_with_its_registered_key_and_says_so_if_it_has_another_one() -> None:
    registered = Signer(MemoryJournal(), samples.operator_keys(0)).public_keys
    operator = Operator(evidence(), replace(ME, public_keys=registered))
    operator.receive(REQUEST)
    assert operator.did("run_handler")
    keys = {(samples.SET, CurveType.BN254): samples.TABLE.operators[1].pubkey_g1.to_bytes()}
    operator = Operator(evidence(), replace(ME, public_keys=keys))
    operator.receive(REQUEST)
    assert operator.reason is Reason.KEY_UNREGISTERED


@pytest.mark.parametrize(
    ("message", "phase_type"), [(REQUEST, PhaseType.IMMEDIATE), (PROPOSAL, PhaseType.COORDINATION)]
)
def test_nothing_is_worked_or_signed_before_enough_blocks_stand_on_the_phases_start(
    message: Any, phase_type: PhaseType
) -> None:
    operator = Operator(evidence(phase_type, block=BlockNumber(15)), replace(ME, confirmations=6))
    operator.receive(message)
    assert operator.reason is Reason.PHASE_NOT_OPEN
    assert not operator.did("attest")
    operator.outcomes["read_snapshot"] = evidence(phase_type, block=BlockNumber(16))
    operator.receive(message)
    assert operator.did("attest"), "asked again"


# ── What can't be signed ──────────────────────────────────────────────────────────────────────────────


def test_a_rejected_signature_is_told_and_nothing_is_published_in_its_place() -> None:
    operator = Operator(evidence(), attest=Rejection(Reason.WOULD_EQUIVOCATE))
    operator.receive(REQUEST)
    assert operator.refusals == [Reason.WOULD_EQUIVOCATE.code]
    assert len(operator.published) == 1


def test_failed_signing_is_retried_without_rerunning_the_handler() -> None:
    operator = Operator(evidence(), attest=Rejection(Reason.JOURNAL_UNAVAILABLE))
    for _ in range(3):
        operator.receive(REQUEST)
    assert operator.did("attest") == [("attest", TO_SIGN)] * 3
    assert len(operator.did("run_handler")) == 1


def test_failed_signing_reruns_the_handler_if_chain_state_changed() -> None:
    operator = Operator(evidence(), attest=Rejection(Reason.BELOW_WATERMARK))
    operator.receive(REQUEST)
    since = ReferenceTimestamp(samples.TIMESTAMP + 12)
    operator.outcomes["read_snapshot"] = evidence(reference_timestamp=since)
    operator.receive(samples.request(reference_timestamp=since))
    assert len(operator.did("run_handler")) == 2


def test_a_proposal_that_cannot_be_signed_lets_no_second_handler_start() -> None:
    operator = Operator(
        evidence(PhaseType.COORDINATION), run_handler=WAITS, attest=Rejection(Reason.JOURNAL_UNAVAILABLE)
    )
    operator.receive(REQUEST)
    operator.receive(PROPOSAL)
    operator.receive(REQUEST)
    assert len(operator.did("run_handler")) == 1


# ── Proposals ─────────────────────────────────────────────────────────────────────────────────────────


def judged(proposed: Any, **changes: Any) -> Operator:
    operator = Operator(evidence(PhaseType.COORDINATION, **changes))
    operator.receive(proposed)
    return operator


def test_proposal_from_a_non_leader_is_rejected() -> None:
    other = next(aggregator for aggregator in samples.AGGREGATORS if aggregator != turn_of(0))
    proposed = samples.proposal(other, {0: 7, 1: 8, 2: 9})
    assert judged(proposed).reason is Reason.WRONG_PROPOSER
    forged = replace(proposed, aggregator=turn_of(0).address)
    assert judged(forged).reason is Reason.WRONG_PROPOSER, "it names the right one, which did not sign it"


def test_proposal_with_insufficient_stake_is_rejected() -> None:
    weak = samples.proposal(turn_of(0), {1: 8, 2: 9, 3: 9, 4: 9})
    assert judged(weak).reason is Reason.NOT_ENOUGH_OBSERVATIONS


def test_proposal_with_a_forged_observation_is_rejected() -> None:
    forged = replace(samples.observation(0, 7), value=(8).to_bytes(32, "big"))
    observations = (forged, samples.observation(1, 8), samples.observation(2, 9))
    assert judged(samples.proposal_of(turn_of(0), observations)).reason is Reason.FORGED_OBSERVATION


@pytest.mark.parametrize(("size", "reason"), [(896, None), (897, Reason.OVERSIZED)])
def test_a_proposal_with_an_observation_above_the_limit_is_rejected(size: int, reason: Reason | None) -> None:
    digest = observation_digest(samples.OBSERVATION_SLOT, samples.SET, samples.INPUTS, bytes(size))
    large = SignedObservation(samples.OPERATORS[0], bytes(size), sign_digest(samples.SECRETS[0], digest))
    operator = judged(
        samples.proposal_of(turn_of(0), (large, samples.observation(1, 8), samples.observation(2, 9)))
    )
    assert operator.did("reduce") if reason is None else operator.reason is reason


def test_an_observation_by_somebody_outside_the_operator_table_is_rejected() -> None:
    """Even one that its author signed, beside a quorum of others."""
    secret = b"\x63" * 32
    value = (10**9).to_bytes(32, "big")
    digest = observation_digest(samples.OBSERVATION_SLOT, samples.SET, samples.INPUTS, value)
    stranger = SignedObservation(address_of(secret), value, sign_digest(secret, digest))
    members = tuple(samples.observation(number, 7) for number in range(3))
    assert judged(samples.proposal_of(turn_of(0), (*members, stranger))).reason is Reason.NOT_A_MEMBER


def test_an_observation_counted_twice_is_noticed() -> None:
    twice = (samples.observation(1, 8),) * 3
    assert judged(samples.proposal_of(turn_of(0), twice)).reason is Reason.DUPLICATE_OBSERVATION


def test_a_proposal_from_the_future_is_rejected_and_taken_when_its_time_has_come() -> None:
    early = samples.proposal(turn_of(3), {0: 7, 1: 8, 2: 9}, round=3)
    assert judged(early).reason is Reason.WRONG_ROUND
    assert judged(early, open_for_s=3.0 * round_timeout_s(samples.TIMEOUT_S)).did("reduce")


def test_a_proposal_for_a_phase_that_takes_none_is_rejected() -> None:
    operator = Operator(evidence())
    operator.receive(PROPOSAL)
    assert operator.reason is Reason.WRONG_ROUND


def test_conflicting_second_proposal_in_a_round_is_rejected() -> None:
    operator = Operator(evidence(PhaseType.COORDINATION), reduce=WAITS)
    first = operator.receive(PROPOSAL)
    operator.receive(OTHER_PROPOSAL)
    assert operator.refusals == [Reason.SECOND_PROPOSAL.code]
    assert operator.receive(PROPOSAL).step == ("reduce", PROPOSAL, operator.outcomes["read_snapshot"]), (
        "the same again"
    )
    first.resume(b"\x08")
    operator.receive(OTHER_PROPOSAL)
    assert operator.refusals == [Reason.SECOND_PROPOSAL.code] * 2
    assert operator.published[-1] == operator.published[1], "what was signed is said all the same"
    assert len(operator.did("attest")) == 1


def test_a_later_round_is_taken_although_an_earlier_one_was_signed() -> None:
    operator = judged(PROPOSAL, open_for_s=20.0)
    operator.receive(samples.proposal(turn_of(1), {0: 7, 1: 8, 2: 9}, round=1))
    assert [unsigned.slot.round for _, unsigned in operator.did("attest")] == [0, 1]


def test_a_reducer_that_fails_is_told_and_the_round_stays_open() -> None:
    operator = Operator(evidence(PhaseType.COORDINATION), reduce=Rejection(Reason.REDUCER_FAILED))
    operator.receive(PROPOSAL)
    assert operator.refusals == [Reason.REDUCER_FAILED.code]
    operator.receive(OTHER_PROPOSAL)
    assert len(operator.did("reduce")) == 2


@pytest.mark.parametrize(
    ("detail", "published"),
    [
        ("No such file: '/work/Ann Lee/x/book.csv'", "No such file: '…/book.csv'"),
        ("/home/ann is missing", "… is missing"),
        ("cannot import it from (/work/env/lib/a.py)", "cannot import it from (…/a.py)"),
        ("404 for https://a.com/data/price and url: /data/price", None),
    ],
)
def test_a_rejection_has_the_frames_and_no_absolute_path(detail: str, published: str | None) -> None:
    frames = "flow.py, line 9, in watch\nprices.py, line 2, in volume"
    operator = Operator(evidence(), run_handler=Rejection(Reason.HANDLER_FAILED, detail, frames=frames))
    operator.receive(REQUEST)
    (refusal,) = operator.published
    assert isinstance(refusal, Refusal)
    assert (refusal.detail, refusal.frames) == (published or detail, frames)
