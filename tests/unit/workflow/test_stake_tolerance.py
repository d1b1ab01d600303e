"""The stake that `validate` says can move a result, checked against the real reducers and the real quorum rule."""

import ast
import math
import re
from collections.abc import Iterator
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import hourglass
from hourglass import (
    Context,
    Reducer,
    Weighed,
    Workflow,
    identical,
    majority,
    stake_weighted_median,
    trimmed_mean,
    vote_counts,
    weighted_vote_with,
)
from hourglass.certificate.stake_tally import missing_stake, quorum_reached
from hourglass.workflow.authoring.stake_tolerance import ManipulationMethod, StakeTolerance, stake_tolerance
from hourglass.workflow.identifiers import BasisPoints, StakeWeight
from hourglass.workflow.streams.series import has_stop_majority

ROOT = Path(__file__).parents[3]
ETHER = 10**18
BUILT_IN: dict[str, Reducer[Any]] = {
    name: rule for name in hourglass.__all__ if isinstance(rule := getattr(hourglass, name), Reducer)
} | {"vote_counts": vote_counts(choices=2), "weighted_vote_with": weighted_vote_with(majority_bps=9_000)}
TOLERANT = (identical, majority, stake_weighted_median, trimmed_mean)
ATTACKS: dict[str, tuple[list[Any], Any]] = {
    "mode": (list(range(100, 200)), 1),
    "median": ([100, 101], 1),
    "minimum": ([100, 101], 1),
    "maximum": ([100, 101], 10**9),
    "total": ([100, 101], 10**9),
    "mean": ([100, 101], 10**9),
    "stake_weighted_mean": ([100, 101], 10**60),
    "union": ([[1], [1]], [2]),
    "intersection": ([[1], [1]], []),
    "concatenation": ([[1], [1]], [2]),
    "merkle_root": ([b"a", b"b"], b"c"),
    "weighted_vote": (["abstain", "abstain"], "yes"),
    "weighted_vote_with": (["abstain", "abstain"], "yes"),
    "vote_counts": ([[0], [0]], [1]),
}
"""For each reducer without tolerance: honest observations, and the Byzantine one that moves the result."""

thresholds = st.integers(1, 10_000)
totals = st.integers(10**9, 10**27)
votes = st.builds(
    weighted_vote_with, quorum_bps=st.integers(1, 10_000), majority_bps=st.integers(5_000, 9_999)
)


def stated(rule: Reducer[Any], threshold: int) -> StakeTolerance:
    async def observe(ctx: Context) -> int:
        return 1

    terms: Any = {"operator_set": 1, "threshold": f"{threshold / 100:.2f}%", "timeout": 60, "reduce": rule}
    tolerance = stake_tolerance(Workflow("w").coordination(**terms)(observe))
    assert tolerance is not None
    return tolerance


def weighed(value: Any, stake: int) -> Weighed[Any]:
    return Weighed(value, StakeWeight(stake))


def quorum_of(total: int, threshold: int) -> int:
    """The smallest stake that agents accept in a proposal."""
    return missing_stake(StakeWeight(0), StakeWeight(total), BasisPoints(threshold))


def reduced(rule: Reducer[Any], proposal: list[Weighed[Any]], total: int, threshold: int) -> Any:
    """The result of a proposal that agents accept; None if the reducer finds no agreement."""
    stake = StakeWeight(sum(observation.weight for observation in proposal))
    assert stake <= total
    assert quorum_reached([stake], [StakeWeight(total)], BasisPoints(threshold))
    try:
        return rule.reduce(proposal)
    except ValueError:
        return None


@st.composite
def observations(draw: st.DrawFn, stake: int, values: st.SearchStrategy[Any]) -> list[Weighed[Any]]:
    """This stake, divided among up to five operators."""
    cuts = sorted([0, stake, *draw(st.lists(st.integers(0, stake), max_size=4))])
    return [weighed(draw(values), end - start) for start, end in pairwise(cuts) if end > start]


@st.composite
def stakes_below(draw: st.DrawFn, rule: Reducer[Any], total: int, threshold: int) -> tuple[int, int]:
    """The Byzantine stake just below the stated share, and the honest stake that an aggregator adds."""
    assert rule.tolerance is not None
    share = rule.tolerance.share_of_total_stake(BasisPoints(threshold))
    assert stated(rule, threshold).bps == math.floor(share * 10_000)
    byzantine = math.ceil(share * total) - 1
    least = quorum_of(total, threshold) - byzantine
    return byzantine, draw(st.just(least) | st.integers(least, total - byzantine))


def stake_above(rule: Reducer[Any], total: int, threshold: int) -> int:
    """The stated share and two wei, for rounding; at most a whole quorum."""
    assert rule.tolerance is not None
    above = math.floor(rule.tolerance.share_of_total_stake(BasisPoints(threshold)) * total) + 2
    return min(above, quorum_of(total, threshold))


@pytest.mark.parametrize("rule", TOLERANT, ids=lambda rule: rule.name)
@given(data=st.data(), total=totals, threshold=thresholds)
def test_stake_just_below_the_stated_share_cannot_move_the_result(
    rule: Reducer[int], data: st.DataObject, total: int, threshold: int
) -> None:
    byzantine_stake, honest_stake = data.draw(stakes_below(rule, total, threshold))
    honest = data.draw(observations(honest_stake, st.integers(100, 103)))
    byzantine = data.draw(observations(byzantine_stake, st.sampled_from([-(10**60), 10**60]) | st.integers()))
    result = reduced(rule, honest + byzantine, total, threshold)
    values = [observation.value for observation in honest]
    if rule in (identical, majority):
        assert result is None or result in values
    else:
        assert min(values) <= result <= max(values)


@pytest.mark.parametrize("rule", TOLERANT, ids=lambda rule: rule.name)
@given(total=totals, threshold=thresholds, lie=st.sampled_from([-(10**60), 10**60]))
def test_stake_just_above_the_stated_share_moves_the_result(
    rule: Reducer[int], total: int, threshold: int, lie: int
) -> None:
    byzantine = stake_above(rule, total, threshold)
    proposal = [weighed(lie, byzantine), weighed(100, quorum_of(total, threshold) - byzantine)]
    assert reduced(rule, proposal, total, threshold) not in (None, 100)


@given(data=st.data(), rule=votes, total=totals, threshold=thresholds)
def test_stake_just_below_the_stated_share_cannot_decide_a_vote(
    data: st.DataObject, rule: Reducer[str], total: int, threshold: int
) -> None:
    byzantine, honest = data.draw(stakes_below(rule, total, threshold))
    fewest = fewest_honest_votes(rule, byzantine, byzantine + honest)
    voting = data.draw(st.just(fewest) | st.integers(0, honest))
    proposal = [weighed("yes", byzantine), weighed("no", voting), weighed("abstain", honest - voting)]
    assert reduced(rule, proposal, total, threshold) != "yes"


@given(rule=votes, total=totals, threshold=thresholds)
def test_stake_just_above_the_stated_share_decides_a_vote(
    rule: Reducer[str], total: int, threshold: int
) -> None:
    quorum = quorum_of(total, threshold)
    byzantine = min(stake_above(rule, total, threshold) + 1, quorum)  # the vote's quorum is rounded, too
    voting = fewest_honest_votes(rule, byzantine, quorum)
    proposal = [
        weighed("yes", byzantine),
        weighed("no", voting),
        weighed("abstain", quorum - byzantine - voting),
    ]
    assert reduced(rule, proposal, total, threshold) == "yes"


def fewest_honest_votes(rule: Reducer[str], byzantine: int, proposed: int) -> int:
    """The honest stake that must vote for the vote's quorum, which is the first number in the reducer's name."""
    quorum_bps = int(re.findall(r"\d+", rule.name)[0])
    return max(0, math.ceil(Fraction(quorum_bps * proposed, 10_000)) - byzantine)


def test_every_built_in_reducer_is_checked_here() -> None:
    assert BUILT_IN.keys() == ATTACKS.keys() | {rule.name for rule in TOLERANT}


@pytest.mark.parametrize("name", ATTACKS)
def test_a_small_stake_moves_every_reducer_that_states_no_tolerance(name: str) -> None:
    rule, (values, lie) = BUILT_IN[name], ATTACKS[name]
    assert (stated(rule, 10_000).moved_by, stated(rule, 10_000).bps) == (ManipulationMethod.ANY_STAKE, 0)
    honest = [weighed(value, ETHER) for value in values]
    # `mode` needs as much stake as one honest operator, which shrinks with their number.
    byzantine = [weighed(lie, ETHER)] if name == "mode" else [weighed(lie, 1)] * 3
    total = sum(observation.weight for observation in honest + byzantine)
    result = reduced(rule, honest + byzantine, total, 10_000)
    assert result not in (None, *values, reduced(rule, honest, total, 5_000))


def test_the_stated_shares_cover_proposals_with_just_a_quorum() -> None:
    assert trimmed_mean.reduce([weighed(500_100, 4_367), weighed(10**12, 2_300)]) > 10**10
    assert stated(trimmed_mean, 6_667).bps == 2_222
    assert stake_weighted_median.reduce([weighed(500_100, 2_500), weighed(1, 2_600)]) == 1
    assert stated(stake_weighted_median, 5_100).bps == 2_550


def shown_code() -> Iterator[tuple[Path, str]]:
    """The Python that people copy: templates, examples, the DevKit template, and the manual's blocks."""
    for folder in ("hourglass/templates", "examples", "deploy"):
        yield from ((path, path.read_text("utf-8")) for path in (ROOT / folder).rglob("*.py"))
    pages = [
        page
        for folder in ("docs", "hourglass/templates", "examples", "deploy")
        for page in (ROOT / folder).rglob("*.md")
    ]
    for page in (ROOT / "README.md", *pages):
        for block in re.findall(
            r"^```python[^\n]*\n(.*?)^```$", page.read_text("utf-8"), re.MULTILINE | re.DOTALL
        ):
            yield page, block


def is_tolerant(source: str) -> bool:
    """Return True if the expression builds a built-in reducer that tolerates some Byzantine stake."""
    names = {name: getattr(hourglass, name) for name in hourglass.__all__}
    try:
        rule = eval(source, names | {"hg": hourglass})
    except NameError:
        return False
    return rule.tolerance is not None and rule.tolerance.share > 0


def resolve_constant(value: ast.expr, code: str) -> str:
    """Return the expression's source, or that of the module-level constant which it names."""
    assignments = (node for node in ast.parse(code).body if isinstance(node, ast.Assign))
    constants = {ast.unparse(node.targets[0]): node.value for node in assignments}
    return ast.unparse(constants.get(ast.unparse(value), value))


def test_templates_examples_and_guides_use_only_reducers_that_tolerate_byzantine_stake() -> None:
    used = [
        (str(path.relative_to(ROOT)), resolve_constant(keyword.value, code))
        for path, code in shown_code()
        for call in ast.walk(ast.parse(code))
        # `combine` reduces certified results, not observations.
        if isinstance(call, ast.Call) and not ast.unparse(call.func).endswith(".combine")
        for keyword in call.keywords
        if keyword.arg == "reduce"
    ]
    assert {"hourglass/templates/blank/workflow.py", "deploy/devkit/workflow.py"} <= dict(used).keys()
    assert any(path.endswith(".md") for path, _ in used)
    others = [path for path, source in used if not is_tolerant(source)]
    assert others == ["examples/price_agreement/broken.py"], (
        "only the example of a Byzantine operator may differ"
    )


@pytest.mark.parametrize(
    ("threshold", "causes", "prevents"), [("66.67%", 33.33, 33.33), ("51%", 25.5, 25.5), ("90%", 45, 10)]
)
def test_a_series_states_the_stake_that_decides_a_stop(
    threshold: str, causes: float, prevents: float
) -> None:
    async def watch(ctx: Context) -> int:
        return 0

    terms = {"operator_set": 1, "threshold": threshold, "timeout": 600, "interval": 6}
    series = stake_tolerance(Workflow("w").continuous(**terms, updates=5)(watch))
    stream = stake_tolerance(Workflow("w").continuous(**terms, keep="latest")(watch))
    assert (
        series.text
        == f"{stream.text} Causing an early stop takes {causes}% of all stake, and preventing one {prevents}%."
    )
    # The worst proposal is a bare quorum. Here it holds all of the tolerated stake, in basis points.
    quorum, stop, go_on = round(100 * float(threshold[:-1])), b"\1", b"\0"
    assert not has_stop_majority([(stop, series.bps - 1), (go_on, quorum - series.bps + 1)])
    assert has_stop_majority([(b"", series.bps - 1), (stop, quorum - series.bps + 1)])
