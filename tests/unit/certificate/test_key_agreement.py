"""A keyed stream's tolerance, against a plain implementation of the rule in docs/protocol.md."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import combinations
from random import Random
from unittest.mock import patch

import pytest
from support import samples

from hourglass.certificate.key_agreement import KeyAgreement
from hourglass.certificate.keyed_reduction import Report, could_gain_key, reduce_keyed
from hourglass.workflow.reducers.tolerance import Distance
from hourglass.workflow.streams.keyed.observations import KEYED, KeyedObservation, decode_vector

ALL = frozenset(range(5))
SUBSETS = [frozenset(chosen) for size in range(6) for chosen in combinations(ALL, size)]
KEYS = "abcd"


@dataclass
class Case:
    """Five operators, each with its stake weights and its observation."""

    weights: list[tuple[int, ...]]
    observed: list[dict[str, int]]
    threshold: int = 6_667
    tolerance: Distance = Distance(100, 0)  # noqa: RUF009 (immutable)

    def __post_init__(self) -> None:
        rows = zip(samples.TABLE.operators, self.weights, strict=True)
        self.table = replace(samples.TABLE, operators=tuple(replace(row, weights=own) for row, own in rows))
        self.reports = [
            Report(row.address, row.weights[0], KeyedObservation(0, *decode_vector(KEYED.encode(values))))
            for row, values in zip(self.table.operators, self.observed, strict=True)
        ]

    def reduce(self, proposed: Iterable[int]) -> dict[str, tuple[int, int]]:
        try:
            tree = reduce_keyed(
                [self.reports[n] for n in proposed], self.table, self.threshold, self.tolerance
            )
        except ValueError:
            return {}
        return dict(zip(tree.keys.names, zip(tree.values, tree.confidences, strict=True), strict=True))

    def waits(self, proposed: frozenset[int]) -> bool:
        reports, awaited = (
            [self.reports[n] for n in proposed],
            {self.reports[n].operator for n in ALL - proposed},
        )
        return could_gain_key(reports, self.table, self.threshold, self.tolerance, awaited)

    def stake(self, operators: Iterable[int], column: int = 0) -> int:
        return sum(self.weights[n][column] for n in operators)

    def is_quorum(self, operators: Iterable[int]) -> bool:
        columns = range(len(self.weights[0]))
        return all(self.stake(operators, c) * 10_000 >= self.threshold * self.stake(ALL, c) for c in columns)

    def is_half_quorum(self, operators: Iterable[int]) -> bool:
        return self.stake(operators) * 20_000 >= self.threshold * self.stake(ALL)

    def allowed(self, number: int) -> Fraction | int:
        return max(Fraction(abs(number) * self.tolerance.bps, 10_000), self.tolerance.absolute)

    def seen(self, key: str, operators: Iterable[int]) -> dict[int, int]:
        return {n: self.observed[n][key] for n in operators if key in self.observed[n]}

    def supporters(self, seen: dict[int, int], value: int) -> set[int]:
        return {n for n in seen if abs(seen[n] - value) <= self.allowed(seen[n])}

    def median(self, seen: dict[int, int]) -> int:
        return min(
            v for v in seen.values() if 2 * self.stake(n for n in seen if seen[n] <= v) >= self.stake(seen)
        )

    def reference(self, proposed: Iterable[int]) -> Iterator[tuple[str, tuple[int, int]]]:
        for key in KEYS:
            seen = self.seen(key, proposed)
            valid = [
                (abs(value - self.median(seen)), value)
                for value in seen.values()
                if self.is_quorum(self.supporters(seen, value))
                and self.is_half_quorum(n for n in seen if seen[n] <= value)
                and self.is_half_quorum(n for n in seen if seen[n] >= value)
            ]
            if valid:
                _, value = min(valid)
                spread = self.median({n: abs(seen[n] - value) for n in seen})
                yield key, (value, min(spread, int(self.allowed(value))))


def random_case(seed: int) -> Case:
    """Return observations around the edge of the tolerance, with outliers and omissions."""
    random = Random(seed)
    columns, unit = random.choice((1, 1, 2, 3)), random.choice((1, 10**27))
    weights = [
        tuple(random.randint(n == 0, 5) * unit + random.randint(0, 1) for _ in range(columns)) for n in ALL
    ]
    centres = dict(zip(KEYS, (100, -100, 0, 2**63 - 6), strict=True))
    observed = [
        {
            key: centre + random.randint(-5, 5) if random.random() < 0.9 else random.choice((1, -(2**63)))
            for key, centre in centres.items()
            if key == "a" or random.random() < 0.9
        }
        for _ in ALL
    ]
    tolerance = Distance(random.choice((0, 300, 400, 9_999)), random.choice((0, 2, 4)))
    return Case(weights, observed, random.choice((3_000, 5_000, 6_667, 6_667, 8_000, 10_000)), tolerance)


@pytest.mark.parametrize("cases", [150, pytest.param(5_000, marks=pytest.mark.soak)])
def test_every_proposal_matches_the_reference_model_and_keeps_the_guarantees(cases: int) -> None:
    moved = disputed = 0
    for case in map(random_case, range(cases)):
        results = {proposed: case.reduce(proposed) for proposed in SUBSETS if case.is_quorum(proposed)}
        minorities = [liars for liars in SUBSETS if not case.is_half_quorum(liars)]
        for proposed, result in results.items():
            assert result == case.reduce(sorted(proposed, reverse=True)) == dict(case.reference(proposed)), (
                case
            )
            gains = set[str]()
            for larger in filter(proposed.issubset, results):
                assert result.keys() <= results[larger].keys(), "an observation dropped a key"
                gains |= {key for key in results[larger].keys() - result.keys() if case.seen(key, proposed)}
            assert not gains or case.waits(proposed), "the proposer gave up a key too early"
            assert len(result) < len(KEYS) or not case.waits(proposed), "the proposer waits for nothing"
            for key in KEYS:
                seen = case.seen(key, proposed)
                if key not in result:
                    assert not seen or not case.is_quorum(case.supporters(seen, case.median(seen)))
                    disputed += case.is_quorum(seen)
                    continue
                value, confidence = result[key]
                moved += value != case.median(seen)
                for liars in minorities:
                    honest = case.seen(key, proposed - liars).values()
                    assert min(honest) <= value <= max(honest)
                    assert confidence <= max(honest) - min(honest)
    assert min(moved, disputed) > cases / 10, "the cases miss a branch of the rule"


def with_stakes(stakes: Iterable[int], values: Iterable[int]) -> Case:
    return Case([(stake,) for stake in stakes], [{"a": value, "b": 7} for value in values])


@pytest.mark.parametrize("stakes", [(17, 17, 33, 17, 16), (30, 30, 20, 10, 10)], ids=["34%", "60%"])
@pytest.mark.parametrize(
    "lies", [(1, 1), (4_949, 4_949), (5_051, 5_051), (1, 10**9), (4_951, 5_050), (5_050, 5_101)]
)
def test_no_choice_of_observations_forges_a_value_or_its_confidence(
    stakes: tuple[int, ...], lies: tuple[int, int]
) -> None:
    case = with_stakes(stakes, [*lies, 5_000, 5_000, 5_000])
    for proposed in filter(case.is_quorum, SUBSETS):
        result = case.reduce(proposed)
        assert result.pop("b") == (7, 0)
        assert all(abs(value - 5_000) <= 50 and confidence <= 50 for value, confidence in result.values())


@pytest.mark.parametrize(("lie", "edge"), [(1, 4_960), (10**9, 5_040)])
def test_pulling_the_median_to_the_edge_drops_no_key(lie: int, edge: int) -> None:
    case = with_stakes([33, 22, 12, 11, 22], [lie, 4_960, 5_000, 5_000, 5_040])
    seen = case.seen("a", ALL)
    assert case.median(seen) == edge
    assert not case.is_quorum(case.supporters(seen, edge))
    assert case.reduce(ALL)["a"] == (5_000, 40)


def test_no_tick_waits_for_a_key_that_the_missing_operators_cannot_save() -> None:
    assert not with_stakes([20] * 5, [1, 1, 5_000, 5_000, 5_000]).waits(ALL - {4})


def test_the_check_for_a_wait_stops_at_the_first_key_that_can_be_saved() -> None:
    observed = [{f"T{number}": price for number in range(100)} for price in (1, 5_000, 5_000, 5_000, 5_000)]
    with patch.object(KeyAgreement, "settle", autospec=True, side_effect=KeyAgreement.settle) as settle:
        assert Case([(20,)] * 5, observed).waits(ALL - {4})
    assert settle.call_count == 1
