"""What an aggregator proposes if some operators have no account key, and some agents are of an earlier release.

The operators hold 400, 250, 150, 120 and 80 of 1,000. In a network's description, `c` is a cold operator, `w` an
upgraded agent with the account key, and `o` an outdated agent.
"""

from dataclasses import replace
from typing import Any

import pytest
from support import samples

from aggregator.attempt.events import (
    ObservationReceived,
    PublishRequest,
    RecordProblem,
    SessionOpened,
    SignProposal,
    TimerFired,
)
from aggregator.attempt.observation_choice import choose_observers
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.timing import TimingConfig
from hourglass.bls.curve import G1Point
from hourglass.certificate.digests import SignedObservation
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, StakeWeight
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.observation_limits import encode_coordination, observation_limit
from hourglass.workflow.streams.series import encode_continuous_metadata
from messages.types import SET_KEY_REVISION, PhaseRequest
from messages.wire import MAX_MESSAGE_BYTES, decode, encode

ME = samples.AGGREGATORS[0]


def terms(**changes: Any) -> AttemptContext:
    phase = samples.phase(PhaseType.COORDINATION, **changes)
    started = samples.OBSERVATION_SLOT, samples.STARTED, samples.STARTED_AT
    return AttemptContext(
        ME.address, *started, phase, samples.PAYLOAD, (), None, samples.TABLE, (ME.address,)
    )


def run(network: str, threshold: int = 6_667) -> list[Any]:
    session = PhaseSession(terms(consensus_threshold=threshold), TimingConfig())
    effects = [*session.receive(SessionOpened(), 0.0)]
    for number, kind in enumerate(network):
        message = (
            samples.cold_observation(number, b"v") if kind == "c" else samples.observation_message(number, 1)
        )
        sent = decode(encode(replace(message, revision=None if kind == "o" else SET_KEY_REVISION)))
        assert isinstance(sent, type(message))
        effects += session.receive(ObservationReceived(sent), 0.0)
    return [*effects, *session.receive(TimerFired(), 3.0)]


@pytest.mark.parametrize(
    ("network", "threshold", "proposed"),
    [
        ("ccccc", 6_667, {0, 1, 2, 3, 4}),
        ("wwwcc", 6_667, {0, 1, 2, 3, 4}),
        ("ooooo", 6_667, {0, 1, 2, 3, 4}),
        ("owocc", 6_667, {0, 1, 2}),
        ("wwwoc", 6_667, {0, 1, 2, 3}),
        ("ocwow", 6_667, {0, 2, 3, 4}),
        ("cwcoo", 6_667, {0, 1, 2, 3, 4}),
        ("cccco", 0, {0, 1, 2, 3, 4}),
    ],
)
def test_a_proposal_holds_what_a_quorum_of_agents_can_verify(
    network: str, threshold: int, proposed: set[int]
) -> None:
    effects = run(network, threshold)
    (wish,) = (effect for effect in effects if isinstance(effect, SignProposal))
    assert {samples.OPERATORS.index(signed.operator) for signed in wish.observations} == proposed
    assert not [effect for effect in effects if isinstance(effect, RecordProblem)]


def test_outdated_agents_that_prevent_a_quorum_are_named() -> None:
    effects = run("cooww")
    assert not [effect for effect in effects if isinstance(effect, SignProposal)]
    outdated = tuple(sorted(samples.OPERATORS[1:3]))
    problems = [(effect.operator, effect.reason) for effect in effects if isinstance(effect, RecordProblem)]
    assert problems == [(operator, Reason.PEER_OUTDATED) for operator in outdated]
    requests = [decode(encode(effect.message)) for effect in effects if isinstance(effect, PublishRequest)]
    assert [request.outdated for request in requests if isinstance(request, PhaseRequest)] == [(), outdated]


@pytest.mark.parametrize("operators", [63, 64, 128, 1_024])
def test_a_proposal_of_the_largest_cold_observations_fits_in_a_message(operators: int) -> None:
    rows = tuple(
        replace(
            samples.TABLE.operators[0],
            address=Address(number.to_bytes(20, "big")),
            pubkey_g1=G1Point(number, 1),
            weights=(StakeWeight(number),),
        )
        for number in range(1, operators + 1)
    )
    large = replace(
        terms(metadata=encode_coordination("majority", True)), table=replace(samples.TABLE, operators=rows)
    )
    value = bytes(observation_limit(large.phase, operators))
    observations = {row.address: SignedObservation(row.address, value, bytes(129)) for row in rows}
    chosen = choose_observers(large, observations, observations.keys(), set())
    assert len(chosen) > 0.95 * operators
    assert set(chosen) == {row.address for row in rows[-len(chosen) :]}
    proposal = samples.proposal_of(ME, tuple(observations[operator] for operator in chosen))
    assert len(encode(proposal)) + 1_024 <= MAX_MESSAGE_BYTES


@pytest.mark.parametrize("operators", [10, 100, 1_024])
def test_a_keyed_tolerance_keeps_every_observation_whatever_its_size_or_release(operators: int) -> None:
    rows = tuple(
        replace(
            samples.TABLE.operators[0], address=Address(number.to_bytes(20)), pubkey_g1=G1Point(number, 1)
        )
        for number in range(1, operators + 1)
    )
    metadata = encode_continuous_metadata(1, 0, "tolerance=keys:1%/0 median", True, format=StreamFormat.KEYED)
    keyed = replace(
        terms(), phase=samples.streaming(metadata=metadata), table=replace(samples.TABLE, operators=rows)
    )
    value = bytes(observation_limit(keyed.phase, operators))
    observations = {row.address: SignedObservation(row.address, value, bytes(129)) for row in rows}
    assert choose_observers(keyed, observations, {rows[0].address}, {rows[1].address}) == observations.keys()
    assert len(encode(samples.proposal_of(ME, tuple(observations.values())))) + 1_024 <= MAX_MESSAGE_BYTES
