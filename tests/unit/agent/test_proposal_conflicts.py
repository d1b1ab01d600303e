"""An aggregator is named for conflicting proposals, but never for what a restart or a third party can cause."""

from dataclasses import replace

import pytest
from support import samples

from agent.rules.proposal_conflicts import (
    MAX_CONFLICT_AGE_S,
    ProposalConflict,
    ProposalConflicts,
    SignedProposal,
)
from hourglass.workflow.identifiers import InputsHash, Round, Tick
from hourglass.workflow.streams.series import TickSchedule
from hourglass.workflow.streams.tick_clock import LEAD_S

ACCUSED, OTHER = (account.address for account in samples.AGGREGATORS)
FIRST = SignedProposal(ACCUSED, samples.INPUTS, b"\1" * 32, b"first")
SECOND = FIRST._replace(content_hash=b"\2" * 32, signature=b"second")
WEEK_S = 7 * 86_400


def conflict(tick: int, interval_s: int = 1) -> ProposalConflict:
    schedule = TickSchedule(samples.STARTED_AT, interval_s, 0, samples.STARTED_AT + WEEK_S, keeps_latest=True)
    slot = samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0))
    return ProposalConflict(slot, samples.SET, schedule, FIRST, SECOND)


def named_ticks(*conflicts: ProposalConflict) -> dict[str, list[int]]:
    kept = ProposalConflicts()
    for each in conflicts:
        kept.add(each)
    return {row["aggregator"]: [proof["tick"] for proof in row["conflicts"]] for row in kept.status()}


def test_an_aggregator_that_keeps_equivocating_is_named_with_its_latest_three_conflicts() -> None:
    assert named_ticks(*map(conflict, range(1, 300))) == {str(ACCUSED): [127, 190, 253]}


def test_replayed_conflicts_from_two_restarts_implicate_no_aggregator() -> None:
    ticks = [*range(1, LEAD_S + 1), *range(1_001, 1_001 + LEAD_S)]
    assert named_ticks(*map(conflict, ticks + ticks[::-1])) == {}


def test_one_restart_a_day_implicates_no_aggregator() -> None:
    assert named_ticks(*(conflict(1 + day * MAX_CONFLICT_AGE_S) for day in range(6))) == {}


def test_a_conflict_in_a_long_tick_does_not_hide_later_ones() -> None:
    conflicts = conflict(1, interval_s=86_400), *map(conflict, (100, 200, 300))
    assert named_ticks(*conflicts) == {str(ACCUSED): [100, 200, 300]}


@pytest.mark.parametrize(
    "second",
    [SECOND._replace(aggregator=OTHER), SECOND._replace(inputs_hash=InputsHash(bytes(32)))],
    ids=["new allowlist", "reorg"],
)
def test_proposals_of_different_signers_or_inputs_do_not_conflict(second: SignedProposal) -> None:
    assert named_ticks(*(replace(conflict(tick), second=second) for tick in (100, 200, 300))) == {}
