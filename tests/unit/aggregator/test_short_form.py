"""A tick's leader sends the short form unless that would cost a signature. The stakes are 40, 25, 15, 12 and 8 %."""

from dataclasses import replace
from typing import Any

import pytest
from support import samples
from unit.aggregator.test_stream_session import FIRST, PACE, at, attested, certified, of, session

from aggregator.attempt.events import (
    ObservationReceived,
    ProposalSigned,
    PublishRequest,
    RefusalReceived,
    SignProposal,
    TimerFired,
)
from aggregator.attempt.session import PhaseSession
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.identifiers import Round, Tick
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.series import encode_continuous_metadata
from messages.types import Observation, Proposal, ShortProposal

EXACT, MEDIAN = "tolerance=exact majority", "stake_weighted_median"
AGREE, OTHER, LAGS, OLD = {}, {"value": 8}, {"count": 1}, {"revision": 1}


def stream(reducer: str = EXACT, threshold: int = 6_667, **changes: Any) -> PhaseSession:
    name = reducer.removeprefix("sign=definition ")
    format = StreamFormat.PLAIN if name == reducer else StreamFormat.WITH_DEFINITION
    metadata = encode_continuous_metadata(1, 0, name, keeps_latest=True, format=format)
    return session(phase=samples.streaming(metadata=metadata, consensus_threshold=threshold), **changes)


def observed(number: int, tick: int, **changes: Any) -> Observation:
    return samples.stream_observation(number, **{"value": 7, "tick": tick, **changes})


def published(made: PhaseSession, effects: tuple[Any, ...], now: float, tick: int = 1) -> list[Any]:
    """Sign the requested proposals, and return the proposals that are published for the tick."""
    for wish in of(SignProposal, effects):
        proposal = Proposal(wish.slot, samples.SET, samples.INPUTS, wish.observations, FIRST, bytes(65))
        effects += made.receive(ProposalSigned(proposal), now)
    messages = (effect.message for effect in of(PublishRequest, effects))
    return [
        each for each in messages if isinstance(each, Proposal | ShortProposal) and each.slot.tick == tick
    ]


def propose(made: PhaseSession, operators: list[Any], tick: int = 1, wait_s: float = 0.2) -> list[Any]:
    """Deliver an observation of each operator that is not None, and let the grace periods end."""
    at(made, tick - 1)
    events = [
        ObservationReceived(observed(n, tick, **each)) for n, each in enumerate(operators) if each is not None
    ]
    effects = made.receive_all(events, tick - 1)
    for now in (tick - 1 + 0.15, tick - 1 + wait_s):
        effects += made.receive(TimerFired(samples.STARTED_AT + now), now)
    return published(made, effects, now, tick)


def request_full(made: PhaseSession, now: float, number: int = 4, **changes: Any) -> list[Any]:
    refusal = samples.refusal(number, Reason.FULL_PROPOSAL_NEEDED.code, slot=observed(0, 1).slot)
    return published(made, made.receive(RefusalReceived(replace(refusal, **changes)), now), now)


def observers(proposal: Proposal | ShortProposal) -> set[int]:
    full = proposal.expand(samples.TABLE) if isinstance(proposal, ShortProposal) else proposal
    return {samples.OPERATORS.index(each.operator) for each in full.observations}


@pytest.mark.parametrize(
    ("reducer", "operators", "form", "named"),
    [
        (EXACT, [AGREE] * 5, ShortProposal, 5),
        (EXACT, [AGREE, AGREE, AGREE, OTHER, None], ShortProposal, 3),
        (EXACT, [AGREE, AGREE, AGREE, LAGS, OTHER], ShortProposal, 3),
        (EXACT, [AGREE, AGREE, LAGS, LAGS, LAGS], Proposal, 5),
        (EXACT, [AGREE, AGREE, AGREE, OTHER, OLD], Proposal, 5),
        (MEDIAN, [AGREE] * 5, ShortProposal, 5),
        (MEDIAN, [AGREE, AGREE, AGREE, AGREE, LAGS], ShortProposal, 4),
        (MEDIAN, [AGREE, AGREE, AGREE, AGREE, OTHER], Proposal, 5),
        (MEDIAN, [AGREE, AGREE, AGREE, AGREE, None], Proposal, 4),
        ("tolerance=exact identical", [AGREE] * 5, ShortProposal, 5),
        ("tolerance=exact identical", [AGREE, AGREE, AGREE, AGREE, OTHER], Proposal, 5),
        ("tolerance=exact common_items(1/2)", [AGREE, AGREE, AGREE, AGREE, OTHER], ShortProposal, 4),
        *(
            (f"sign=definition tolerance=exact block_depth=2 {name}", [AGREE] * 4 + [OTHER], ShortProposal, 4)
            for name in ("calls", "max_backoff=60 calls")
        ),
        ("sum", [AGREE] * 5, Proposal, 5),
    ],
)
def test_the_form_depends_on_who_could_sign(
    reducer: str, operators: list[Any], form: type, named: int
) -> None:
    (proposal,) = propose(stream(reducer), operators)
    assert (type(proposal), observers(proposal)) == (form, set(range(named)))


def test_under_a_low_threshold_a_minority_is_not_proposed_alone() -> None:
    (proposal,) = propose(stream(threshold=3_000), [AGREE, OTHER, {"value": 9}, LAGS, None])
    assert isinstance(proposal, Proposal)


@pytest.mark.parametrize("is_decided", [False, True])
def test_a_request_gets_the_same_proposal_in_full_once(is_decided: bool) -> None:
    made = stream()
    (short,) = propose(made, [AGREE, AGREE, AGREE, AGREE, LAGS])
    if is_decided:
        attested(made, 1, 0.3, signers=4)
        certified(made, made.receive(TimerFired(samples.STARTED_AT + 0.45), 0.45), 0.45)
    assert request_full(made, 0.5, operator=FIRST) == []
    (full,) = request_full(made, 0.5)
    assert ShortProposal.of(full, samples.TABLE) == short
    assert all(each.signature for each in full.observations)
    assert request_full(made, 0.6) == request_full(made, 0.6, number=3) == []
    assert samples.OPERATORS[4] in made.collections[Tick(1)].pending_operators()


def test_a_late_older_agent_gets_the_full_form_until_it_is_upgraded() -> None:
    made, late = stream(), [AGREE, AGREE, AGREE, AGREE, None]
    forms = propose(made, late)
    forms += published(made, made.receive(ObservationReceived(observed(4, 1, **OLD)), 0.5), 0.5)
    forms += propose(made, late, tick=2) + propose(made, [AGREE] * 5, tick=3)
    assert [*map(type, forms)] == [ShortProposal, Proposal, Proposal, ShortProposal]


@pytest.mark.parametrize(("refuses", "form"), [(False, ShortProposal), (True, Proposal)])
def test_a_median_is_short_without_an_operator_only_if_that_one_is_silent(refuses: bool, form: type) -> None:
    made, absent = stream(MEDIAN), [AGREE, AGREE, AGREE, AGREE, None]
    propose(made, absent)
    attested(made, 1, 0.3, signers=4)
    propose(made, absent, tick=2)
    attested(made, 2, 1.3, signers=4)
    at(made, 2)
    if refuses:
        refusal = samples.refusal(4, Reason.HANDLER_FAILED.code, slot=observed(0, 3).slot)
        made.receive(RefusalReceived(refusal), 2)
    assert [*map(type, propose(made, absent, tick=3))] == [form]


def test_a_retry_is_full_only_after_the_short_form_has_had_its_time() -> None:
    made = stream()
    at(made, 0)
    effects = made.receive_all([ObservationReceived(observed(number, 1)) for number in range(5)], 1.9)
    forms = published(made, effects, 1.9)
    for now in (PACE.solicit_s, 2 * PACE.solicit_s):
        forms += published(made, made.receive(TimerFired(samples.STARTED_AT + 0.5), now), now)[:1]
    assert [*map(type, forms)] == [ShortProposal, ShortProposal, Proposal]


def test_a_backup_proves_the_quorum() -> None:
    listed = tuple(each.address for each in samples.AGGREGATORS)
    for tick in (1, 2):
        leads = (
            round_leader(listed, samples.EXECUTION, samples.SLOT.phase_index, Round(0), Tick(tick)) == FIRST
        )
        (proposal,) = propose(stream(aggregators=listed), [AGREE] * 5, tick, wait_s=0.9)
        assert isinstance(proposal, ShortProposal if leads else Proposal)
