"""From single attempts to an operator's score and its SLA tier."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.cases.participation import attempts, classify, honest
from support.samples import OBSERVATION_SLOT, OPERATORS, SET

from hourglass.records.scores import Score, Tier, compute_scores, percentile, tier_of
from hourglass.records.standings import Latency, Participation, ParticipationOutcome
from hourglass.workflow.identifiers import OperatorSetId, StakeWeight

QUICK = Latency(100, 10_000, True)


def parts(
    standing: ParticipationOutcome, number: int = 1, stake: int = 1, latency: Latency | None = None
) -> list[Participation]:
    reason = "handler_failed" if standing is ParticipationOutcome.REFUSED else ""
    one = Participation(OBSERVATION_SLOT, SET, OPERATORS[0], StakeWeight(stake), standing, reason, latency)
    return [one] * number


def scored(*groups: list[Participation]) -> Score:
    (score,) = compute_scores([participation for group in groups for participation in group])
    return score


def test_a_share_is_of_the_attempts_that_count_and_by_stake_each_weighs_as_much_as_the_operator_did() -> None:
    score = scored(
        parts(ParticipationOutcome.IN_TIME, 3, stake=10),
        parts(ParticipationOutcome.SILENT, 1, stake=70),
        parts(ParticipationOutcome.UNDECIDED, 5),
    )
    assert (score.assigned_count, score.scored_count, score.share_bps, score.stake_share_bps) == (
        9,
        4,
        7_500,
        3_000,
    )
    assert scored(parts(ParticipationOutcome.UNKNOWN)).share_bps is None


def test_rejections_are_told_by_their_commonest_reason() -> None:
    refused = parts(ParticipationOutcome.REFUSED, 2)
    other = [replace(refused[0], reason="chain_unreachable")]
    assert scored(other, refused).reasons == (("handler_failed", 2), ("chain_unreachable", 1))


def test_each_operator_set_has_a_score_of_its_own() -> None:
    here = parts(ParticipationOutcome.IN_TIME)[0]
    there = replace(here, operator_set=OperatorSetId(SET.avs, 2), standing=ParticipationOutcome.LATE)
    assert [score.share_bps for score in compute_scores([there, here])] == [10_000, 0]


@pytest.mark.parametrize(("percent", "expected"), [(50, 2), (75, 3), (76, 4), (99, 4), (1, 1)])
def test_a_percentile_is_the_nearest_rank(percent: int, expected: int) -> None:
    assert percentile([4, 2, 1, 3], percent) == expected
    assert percentile([], percent) is None


# ── Tiers ─────────────────────────────────────────────────────────────────────────────────────────────


def test_few_phases_make_nobody_golden_and_nobody_bad() -> None:
    assert scored(parts(ParticipationOutcome.IN_TIME, 29, latency=QUICK)).tier is Tier.TOO_EARLY
    assert scored(parts(ParticipationOutcome.SILENT, 29)).tier is Tier.TOO_EARLY
    assert scored(parts(ParticipationOutcome.SILENT, 30)).tier is Tier.NONE
    tiers = [
        scored(parts(ParticipationOutcome.IN_TIME, number, latency=QUICK)).tier
        for number in (30, 100, 299, 300)
    ]
    assert tiers == [Tier.BRONZE, Tier.SILVER, Tier.SILVER, Tier.GOLD]


def test_a_slow_operator_has_a_lower_tier_however_faithful() -> None:
    half, late = Latency(5_000, 10_000, True), Latency(9_000, 10_000, True)
    assert scored(parts(ParticipationOutcome.IN_TIME, 400, latency=half)).tier is Tier.SILVER
    assert scored(parts(ParticipationOutcome.IN_TIME, 400, latency=late)).tier is Tier.NONE
    rarely = scored(
        parts(ParticipationOutcome.IN_TIME, 380, latency=QUICK),
        parts(ParticipationOutcome.IN_TIME, 20, latency=late),
    )
    assert rarely.tier is Tier.GOLD


def test_missing_where_its_stake_was_large_costs_more_than_a_phase() -> None:
    score = scored(parts(ParticipationOutcome.IN_TIME, 399), parts(ParticipationOutcome.SILENT, stake=100))
    assert (score.share_bps, score.tier) == (9_975, Tier.NONE)


def test_an_operator_without_stake_is_judged_by_its_phases() -> None:
    assert scored(parts(ParticipationOutcome.SILENT, 400, stake=0)).tier is Tier.NONE


@pytest.mark.parametrize("tier", [tier for tier in Tier if tier.least_share_bps])
def test_each_tier_asks_for_as_many_phases_as_its_share_can_be_believed_by(tier: Tier) -> None:
    assert tier.fewest_phases * (10_000 - tier.least_share_bps) == 3 * 10_000


@given(st.integers(0, 500), st.integers(0, 500), st.integers(0, 12_000))
def test_answering_more_or_faster_never_lowers_a_tier(in_time: int, missed: int, p95: int) -> None:
    order = [Tier.NONE, Tier.BRONZE, Tier.SILVER, Tier.GOLD]
    phases = in_time + missed
    now = tier_of(phases, in_time, phases, p95)
    better = tier_of(phases + 1, in_time + 1, phases + 1, max(0, p95 - 100))
    assert now is Tier.TOO_EARLY or order.index(better) >= order.index(now)


# ── Laws ──────────────────────────────────────────────────────────────────────────────────────────────


@given(st.data())
def test_shares_add_up_and_the_order_of_attempts_does_not_matter(data: st.DataObject) -> None:
    some = data.draw(st.lists(attempts(), min_size=1, max_size=4))
    found = [
        part
        for attempt in some
        for part in classify(attempt, data.draw(honest(attempt.table))).participations
    ]
    scores = compute_scores(found)
    assert sum(score.assigned_count for score in scores) == len(found)
    for score in scores:
        assert sum(score.standings.values()) == score.assigned_count >= score.scored_count
        assert 0 <= score.stake_in_time <= score.stake_counted
    assert compute_scores(data.draw(st.permutations(found))) == scores
