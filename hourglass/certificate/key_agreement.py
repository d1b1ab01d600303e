"""Applies a keyed stream's tolerance to the reported values of its keys. See "Keyed streams" in docs/protocol.md.

An operator *supports* the values within the tolerance of its observation. A key gets the reported value nearest to the
median among those that meet two conditions, and is *disputed* if there is none:

1. Its supporters are a quorum. Forging a value therefore takes the whole threshold.
2. Half of a quorum reported at most that value, and half of a quorum at least that value. Less stake therefore cannot
   move it outside the honest range.

No further observation can undo either condition, so nobody can drop a key on which the others agree. Testing only the
median would not do: a minority can pull it to the edge of the honest range, where it loses its supporters.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, compress
from operator import ge

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS, missing_stake
from hourglass.workflow.identifiers import BasisPoints, StakeWeight
from hourglass.workflow.reducers.tolerance import Distance


def quorum_weights(totals: Sequence[StakeWeight], threshold: BasisPoints) -> list[int]:
    """Return the least weight of each type with which `quorum_reached` holds."""
    first, *others = (missing_stake(StakeWeight(0), total, threshold) for total in totals)
    return [max(first, 1), *others]


@dataclass(frozen=True, slots=True)
class KeyAgreement:
    """The rule for keys that have the same reporters. All arguments list the reporters in the same order."""

    tolerance: Distance
    weights: Sequence[Sequence[int]]
    """For each type of stake weight, the weight of each reporter."""
    needed: Sequence[int]
    """The `quorum_weights`."""

    def find_unsupported(self, rows: Sequence[Sequence[int]], values: Sequence[int]) -> list[int]:
        """Return the positions of the values that no quorum supports. A row has one reporter's value for each key."""
        bps = self.tolerance.bps
        absolute = self.tolerance.absolute
        # This inlines `Distance.allowed_from`, because it runs for every operator and key of every tick.
        is_near = (
            [
                (gap := abs(seen - value)) * FULL_BASIS_POINTS <= abs(seen) * bps or gap <= absolute
                for seen, value in zip(row, values, strict=True)
            ]
            for row in rows
        )
        supporters = [*zip(*is_near, strict=True)]
        too_few = {
            mask
            for mask in set(supporters)
            if not self._is_quorum([sum(compress(column, mask)) for column in self.weights])
        }
        return [position for position, mask in enumerate(supporters) if mask in too_few] if too_few else []

    def settle(self, numbers: Sequence[int], median: int) -> tuple[int, int] | None:
        """Return a key's value and its reporters' median distance from that value, or None if the key is disputed."""
        stakes = self.weights[0]
        half = (self.needed[0] + 1) // 2
        ranked = sorted(zip(numbers, stakes, strict=True))
        low = _first_reaching(ranked, half)
        high = _first_reaching(ranked[::-1], half)
        candidates = [number for number, _ in ranked if low <= number <= high]
        supported = compress(candidates, map(self._is_quorum, self._support(numbers, candidates)))
        value = min(supported, key=lambda number: abs(number - median), default=None)
        if value is None:
            return None
        distances = sorted((abs(number - value), stake) for number, stake in ranked)
        return value, _first_reaching(distances, (sum(stakes) + 1) // 2)

    def could_agree(self, numbers: Sequence[int], awaited: Sequence[int]) -> bool:
        """Return True if some value would have a quorum of supporters with the weights `awaited`."""
        # Support rises only at the lower end of a reporter's range.
        starts = [number - self.tolerance.allowed_from(number) for number in numbers]
        return any(
            self._is_quorum([*map(sum, zip(support, awaited, strict=True))])
            for support in self._support(numbers, starts)
        )

    def _support(self, numbers: Sequence[int], candidates: Sequence[int]) -> Iterator[list[int]]:
        """Yield the weights of each candidate's supporters.

        A tolerance is below 100 %, so both ends of a range rise with the observation, and supporters are adjacent.
        """
        order = sorted(range(len(numbers)), key=numbers.__getitem__)
        ranges = [(numbers[index], self.tolerance.allowed_from(numbers[index])) for index in order]
        starts = [seen - gap for seen, gap in ranges]
        ends = [seen + gap for seen, gap in ranges]
        sums = [[0, *accumulate(map(column.__getitem__, order))] for column in self.weights]
        for candidate in candidates:
            first = bisect_left(ends, candidate)
            stop = bisect_right(starts, candidate)
            yield [column[stop] - column[first] for column in sums]

    def _is_quorum(self, weights: Sequence[int]) -> bool:
        return all(map(ge, weights, self.needed, strict=False))


def _first_reaching(ranked: Sequence[tuple[int, int]], needed: int) -> int:
    """Return the first number at which the stakes of the `(number, stake)` pairs add up to `needed`."""
    for number, stake in ranked:
        needed -= stake
        if needed <= 0:
            return number
    raise ValueError("the key's reporters are no quorum")
