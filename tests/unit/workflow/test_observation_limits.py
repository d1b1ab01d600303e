"""The observation limit keeps every proposal within one message, and all nodes apply the same limit."""

from dataclasses import replace

import pytest
from support import samples

from agent.performers.reducing import apply_builtin_reducer
from aggregator.attempt.events import ChainTimeAdvanced, ObservationReceived, RecordProblem
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.timing import TimingConfig
from hourglass import Context, Workflow, majority
from hourglass.certificate.digests import SignedObservation, observation_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.errors import DefinitionError
from hourglass.reasons import Reason
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import StakeWeight
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.release import phase_with_release
from hourglass.workflow.streams.observation_limits import (
    LARGE_PREFIX,
    encode_coordination,
    has_room_for_certificates,
    observation_limit,
)
from messages import wire
from messages.types import Observation

SMALL, LARGE = (
    samples.phase(PhaseType.COORDINATION, metadata=encode_coordination("majority", is_large))
    for is_large in (False, True)
)
HEADER_ROOM_BYTES = 1_024
"""NATS counts a message's headers toward its size."""


def test_the_limit_follows_the_definition_and_the_number_of_operators() -> None:
    assert [observation_limit(LARGE, count) for count in (1, 63, 126, 1_024)] == [16_384, 16_384, 8_194, 896]
    assert observation_limit(phase_with_release(LARGE, bytes(32)), 5) == 16_384
    others = SMALL, samples.continuous(), samples.phase(metadata=LARGE.metadata)
    assert {observation_limit(phase, 5) for phase in others} == {896}


@pytest.mark.parametrize("operators", [1, 63, 64, 65, 126, 127, 128, 512, 1_023, 1_024])
def test_a_proposal_of_the_largest_observations_fits_in_a_message(operators: int) -> None:
    entry = SignedObservation(samples.OPERATORS[0], bytes(observation_limit(LARGE, operators)), bytes(65))
    proposal = replace(samples.proposal(samples.AGGREGATORS[0], {0: 1}), observations=(entry,) * operators)
    data = wire.encode(proposal)
    assert len(data) + HEADER_ROOM_BYTES <= wire.MAX_MESSAGE_BYTES
    assert wire.decode(data) == proposal


@pytest.mark.parametrize(("phase", "operators"), [(LARGE, 60), (LARGE, 63), (LARGE, 100), (SMALL, 1_024)])
def test_a_speculative_proposal_fits_in_a_message(phase: PhaseDefinition, operators: int) -> None:
    entry = SignedObservation(samples.OPERATORS[0], bytes(observation_limit(phase, operators)), bytes(65))
    proposal = replace(samples.proposal(samples.AGGREGATORS[0], {0: 1}), observations=(entry,) * operators)
    size = max(n for n in range(16_385) if has_room_for_certificates(phase, operators, [n + 96] * 4))
    certified = (PhaseCertificate(0, 0, bytes(size), bytes(96)),) * 4
    assert size < 16_384
    assert (
        len(wire.encode(replace(proposal, certified=certified))) + HEADER_ROOM_BYTES <= wire.MAX_MESSAGE_BYTES
    )


@pytest.mark.parametrize(
    ("phase", "size", "reasons"), [(SMALL, 896, []), (SMALL, 897, [Reason.OVERSIZED]), (LARGE, 16_384, [])]
)
def test_an_aggregator_discards_a_large_observation_unless_the_phase_opts_in(
    phase: PhaseDefinition, size: int, reasons: list[Reason]
) -> None:
    me, context = samples.AGGREGATORS[0].address, (samples.OBSERVATION_SLOT, samples.SET, samples.INPUTS)
    terms = AttemptContext(
        me,
        context[0],
        samples.STARTED,
        samples.STARTED_AT,
        phase,
        samples.PAYLOAD,
        (),
        None,
        samples.TABLE,
        (me,),
    )
    signature = sign_digest(samples.SECRETS[0], observation_digest(*context, bytes(size)))
    message = Observation(*context, SignedObservation(samples.OPERATORS[0], bytes(size), signature))
    session = PhaseSession(terms, TimingConfig())
    session.receive(ChainTimeAdvanced(samples.STARTED_AT), 0.0)
    effects = session.receive(ObservationReceived(message), 0.0)
    assert [effect.reason for effect in effects if isinstance(effect, RecordProblem)] == reasons


def test_existing_definitions_are_unchanged_and_built_in_reducers_ignore_the_opt_in() -> None:
    workflow = Workflow("w")

    @workflow.coordination(operator_set=1, threshold="67%", timeout="1m", reduce=majority)
    async def text(ctx: Context) -> str:
        return ""

    assert text.metadata == SMALL.metadata
    assert apply_builtin_reducer(LARGE, [(bytes(9_000), StakeWeight(1))]) == bytes(9_000)
    with pytest.raises(DefinitionError, match="can't begin with"):
        encode_coordination(LARGE_PREFIX + "mine", False)
