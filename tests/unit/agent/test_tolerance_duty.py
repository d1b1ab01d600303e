"""An operator compares a proposal's result with its own observation, wherever that observation is kept."""

from dataclasses import replace

import pytest
from support import samples
from support.nodes.duty_driver import WAITS, Operator

from agent.rules.checks import ChainSnapshot
from agent.signer.port import SigningHistory
from hourglass.reasons import Reason
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.identifiers import InputsHash, Round
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.observation_limits import encode_coordination
from messages.types import Attestation, Observation

METADATA = encode_coordination("tolerance=int256:0%/1 stake_weighted_median", is_large=False)
SNAPSHOT = ChainSnapshot(
    samples.view(PhaseType.COORDINATION, consensus_threshold=6_000),
    samples.TABLE,
    replace(samples.phase(PhaseType.COORDINATION), metadata=METADATA),
)
AGGREGATORS = {each.address: each for each in samples.AGGREGATORS}
LEADER = AGGREGATORS[round_leader([*AGGREGATORS], samples.EXECUTION, samples.SLOT.phase_index, Round(0))]
OTHERS = {1: 8, 2: 8, 3: 8, 4: 8}
WITHOUT_ME = samples.proposal(LEADER, OTHERS)
near_or_far = pytest.mark.parametrize(("own", "signs"), [(7, True), (9, True), (6, False), (10, False)])


def assert_signed_or_refused(operator: Operator, signs: bool) -> None:
    assert len(operator.did("attest")) == signs
    assert operator.refusals == ([] if signs else [Reason.OUTSIDE_TOLERANCE.code])


@near_or_far
def test_the_result_is_compared_with_the_observation_in_memory(own: int, signs: bool) -> None:
    operator = Operator(SNAPSHOT, run_handler=INT.encode(own))
    operator.receive(samples.request())
    operator.receive(WITHOUT_ME)
    assert_signed_or_refused(operator, signs)


@near_or_far
def test_after_a_restart_the_result_is_compared_with_the_journal(own: int, signs: bool) -> None:
    operator = Operator(SNAPSHOT, read_signed_history=SigningHistory(samples.observation_message(0, own), ()))
    operator.receive(WITHOUT_ME)
    assert_signed_or_refused(operator, signs)


@near_or_far
def test_without_a_journal_entry_the_result_is_compared_with_the_proposed_observation(
    own: int, signs: bool
) -> None:
    operator = Operator(SNAPSHOT)
    operator.receive(samples.proposal(LEADER, OTHERS | {0: own}))
    assert_signed_or_refused(operator, signs)


@near_or_far
def test_an_early_proposal_waits_for_the_handler_and_needs_no_resend(own: int, signs: bool) -> None:
    operator = Operator(SNAPSHOT, run_handler=WAITS)
    working = operator.receive(samples.request())
    operator.receive(WITHOUT_ME)
    assert operator.published == []
    working.resume(INT.encode(own))
    assert_signed_or_refused(operator, signs)


def test_an_operator_without_an_observation_signs_only_after_it_has_observed() -> None:
    operator = Operator(SNAPSHOT, run_handler=INT.encode(8))
    operator.receive(WITHOUT_ME)
    assert operator.published == []
    operator.receive(samples.request())
    operator.receive(WITHOUT_ME)
    assert [type(each) for each in operator.published] == [Observation, Attestation]


def test_an_observation_of_other_inputs_supports_no_signature() -> None:
    stale = samples.observation_message(0, 8, inputs_hash=InputsHash(b"\1" * 32))
    operator = Operator(SNAPSHOT, read_signed_history=SigningHistory(stale, ()))
    operator.receive(WITHOUT_ME)
    assert operator.names[-1] == "read_signed_history"
    assert operator.published == []
