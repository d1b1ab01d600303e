"""A keyed tick is reduced per key, and a minority cannot steer the result."""

from dataclasses import replace

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from support import samples

from hourglass import Weighed, key_id, stake_weighted_median
from hourglass.certificate.keyed_reduction import decode_reports, reduce_keyed
from hourglass.workflow.identifiers import StakeWeight

INT64 = st.integers(-(2**63), 2**63 - 1)
OBSERVED = st.dictionaries(st.sampled_from("abcd"), st.integers(-3, 3) | INT64, min_size=1)
PROPOSED = st.dictionaries(st.integers(0, 4), OBSERVED, min_size=3)
QUORUM = 667


def reduced(proposed: dict[int, dict[str, int]], table=samples.TABLE) -> dict[str, tuple[int, int]]:
    observations = [
        samples.keyed_observation(number, values).observation for number, values in proposed.items()
    ]
    try:
        tree = reduce_keyed(decode_reports(observations, table), table, samples.THRESHOLD)
    except ValueError:
        return {}
    return dict(zip(tree.keys.names, zip(tree.values, tree.confidences, strict=True), strict=True))


@given(PROPOSED)
def test_each_key_is_reduced_like_a_single_value(proposed: dict[int, dict[str, int]]) -> None:
    expected = {}
    for key in "abcd":
        seen = [
            Weighed(values[key], StakeWeight(samples.WEIGHTS[by]))
            for by, values in proposed.items()
            if key in values
        ]
        if sum(observation.weight for observation in seen) >= QUORUM:
            value = stake_weighted_median.reduce(seen)
            spread = stake_weighted_median.reduce(
                [Weighed(abs(observation.value - value), observation.weight) for observation in seen]
            )
            expected[key] = value, spread
    assert reduced(proposed) == reduced(dict(reversed(proposed.items()))) == expected


@given(PROPOSED, st.sampled_from([{1, 4}, {2, 3}, {2, 4}]))
def test_less_than_half_a_quorum_stays_within_the_honest_range(
    proposed: dict[int, dict[str, int]], byzantine: set[int]
) -> None:
    assert 2 * sum(samples.WEIGHTS[index] for index in byzantine) < QUORUM
    result = reduced(proposed)
    assume(result)
    for key, (value, confidence) in result.items():
        honest = [values[key] for by, values in proposed.items() if by not in byzantine and key in values]
        assert min(honest) <= value <= max(honest)
        assert confidence <= max(honest) - min(honest)


def test_half_a_quorum_can_choose_the_value() -> None:
    assert reduced({0: {"a": -999}, 2: {"a": 5}, 3: {"a": 5}}) == {"a": (-999, 0)}


def test_a_key_needs_a_quorum_of_every_stake_weight_type() -> None:
    rows = [
        replace(operator, weights=(*operator.weights, index // 4))
        for index, operator in enumerate(samples.TABLE.operators)
    ]
    proposed = {number: {"a": 1, "b": 1} for number in range(4)} | {4: {"a": 1}}
    assert reduced(proposed, replace(samples.TABLE, operators=tuple(rows))) == {"a": (1, 0)}


def test_a_key_written_as_its_id_is_the_same_key() -> None:
    assert reduced({0: {"a": 1}, 1: {"0x" + key_id("a").hex(): 2}, 2: {"a": 1}}) == {"a": (1, 0)}


def test_malformed_observations_count_for_no_key() -> None:
    valid = [samples.keyed_observation(number, {"a": 1}).observation for number in range(3)]
    reports = decode_reports([*valid[:2], replace(valid[2], value=valid[2].value[:-1])], samples.TABLE)
    with pytest.raises(ValueError, match="0 keys were reported by a quorum"):
        reduce_keyed(reports, samples.TABLE, samples.THRESHOLD)
