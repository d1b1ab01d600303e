"""Reduces the observations of a keyed stream's tick, key by key. Agents and aggregators run the same code.

A key is included only if the operators that reported it hold a quorum. Its value is their stake-weighted median, and
its confidence is the stake-weighted median of their distances from that value. Byzantine operators with less than half
of a quorum's stake therefore cannot add a key, move a value outside the honest range, or raise a confidence above the
width of that range. A tolerance adds the rule in `key_agreement.py`. See "Keyed streams" in docs/protocol.md.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence, Set
from contextlib import suppress
from itertools import accumulate
from operator import itemgetter, sub
from typing import NamedTuple

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.key_agreement import KeyAgreement, quorum_weights
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address, BasisPoints, StakeWeight
from hourglass.workflow.limits import MAX_KEYS
from hourglass.workflow.reducers.tolerance import Distance
from hourglass.workflow.streams.keyed.keys import KeyList, key_list_of
from hourglass.workflow.streams.keyed.observations import KeyedObservation
from hourglass.workflow.streams.keyed.tree import KeyedTree


class KeysDisputedError(ValueError):
    """A quorum reported some keys, but agrees on none within the tolerance."""


class Report(NamedTuple):
    """A valid observation, with its operator and the operator's first stake weight."""

    operator: Address
    stake: StakeWeight
    observed: KeyedObservation


def decode_reports(observations: Iterable[SignedObservation], table: AnyTable) -> list[Report]:
    """Decode the observations of the table's members, skipping malformed ones."""
    reports = []
    for signed in observations:
        with suppress(ValueError):
            stake = table.operator(signed.operator).weights[0]
            reports.append(Report(signed.operator, stake, KeyedObservation.decode(signed.value)))
    return reports


def reduce_keyed(
    reports: Sequence[Report], table: AnyTable, threshold: BasisPoints, tolerance: Distance | None = None
) -> KeyedTree:
    """Return the tree of all keys that have a quorum. Raises ValueError if there are none, or more than MAX_KEYS."""
    by_list = _group_reports(reports)
    weights = {keys: table.weight_of(report.operator for report in group) for keys, group in by_list.items()}
    reduced: dict[str, tuple[int, int]] = {}
    disputes = 0
    for lists, ids in _group_ids(tuple(by_list)):
        columns = zip(*map(weights.__getitem__, lists), strict=True)
        if quorum_reached([StakeWeight(sum(column)) for column in columns], table.total_weights, threshold):
            reporters = [report for keys in lists for report in by_list[keys]]
            if tolerance is None:
                numbers = _reduce_ids(ids, reporters)
                disputed = list[int]()
            else:
                agreement = _agreement_of(reporters, table, threshold, tolerance)
                numbers, disputed = _reduce_within_tolerance(ids, reporters, agreement)
            if len(by_list) == 1 and not disputed:
                return KeyedTree(lists[0], *map(tuple, numbers))
            # Only IDs are signed. Where lists spell an ID differently, the list with the most stake names it.
            naming = max(lists, key=weights.__getitem__)
            names = [naming.names[naming.positions[id]] for id in ids]
            reduced.update(zip(names, zip(*numbers, strict=True), strict=True))
            for position in disputed:
                del reduced[names[position]]
            disputes += len(disputed)
    if disputes and not reduced:
        raise KeysDisputedError("No key was observed by a quorum within the tolerance")
    if not 1 <= len(reduced) <= MAX_KEYS:
        raise ValueError(f"{len(reduced)} keys were reported by a quorum, but a tick needs 1 to {MAX_KEYS}")
    keys = key_list_of(tuple(reduced))
    values, confidences = zip(*map(reduced.__getitem__, keys.names), strict=True)
    return KeyedTree(keys, values, confidences)


def could_gain_key(
    reports: Sequence[Report],
    table: AnyTable,
    threshold: BasisPoints,
    tolerance: Distance,
    awaited: Set[Address],
) -> bool:
    """Return True if the reduction lacks a reported key whose supporters `awaited` could complete to a quorum."""
    awaited_weights = table.weight_of(awaited)
    for reporters, ids in _group_by_reporters(reports):
        operators = {report.operator for report in reporters}
        if not quorum_reached(table.weight_of(awaited | operators), table.total_weights, threshold):
            continue
        agreement = _agreement_of(reporters, table, threshold, tolerance)
        rows = [_values_of(report.observed, ids) for report in reporters]
        lacking: Iterable[int] = range(len(ids))
        if quorum_reached(table.weight_of(operators), table.total_weights, threshold):
            medians, _ = _reduce_ids(ids, reporters)
            # Lazy, because one operator can dispute every key, and each further observation repeats this check.
            lacking = (
                position
                for position in agreement.find_unsupported(rows, medians)
                if not agreement.settle([row[position] for row in rows], medians[position])
            )
        if any(
            agreement.could_agree([row[position] for row in rows], awaited_weights) for position in lacking
        ):
            return True
    return False


class Dispute(NamedTuple):
    """The reports of a key on which no quorum agrees."""

    lowest: int
    median: int
    highest: int
    distant: list[Address]
    """The reporters that do not support the median."""


def find_dispute(
    reports: Sequence[Report], table: AnyTable, threshold: BasisPoints, tolerance: Distance, id: bytes
) -> Dispute | None:
    """Return the dispute about a key, or None if a quorum agrees on the key or has not reported it."""
    reporters = [report for report in reports if id in report.observed.keys.positions]
    seen = {report.operator: _values_of(report.observed, [id])[0] for report in reporters}
    if not quorum_reached(table.weight_of(seen), table.total_weights, threshold):
        return None
    (median,), _ = _reduce_ids([id], reporters)
    if _agreement_of(reporters, table, threshold, tolerance).settle([*seen.values()], median):
        return None
    distant = [name for name, number in seen.items() if abs(number - median) > tolerance.allowed_from(number)]
    return Dispute(min(seen.values()), median, max(seen.values()), distant)


def reporter_sets(reports: Iterable[Report]) -> set[frozenset[Address]]:
    """Return each set of operators that are exactly the reporters of some key."""
    return {frozenset(report.operator for report in group) for group, _ in _group_by_reporters(reports)}


def _group_reports(reports: Iterable[Report]) -> dict[KeyList, list[Report]]:
    by_list: dict[KeyList, list[Report]] = defaultdict(list)
    for report in reports:
        by_list[report.observed.keys].append(report)
    return by_list


def _group_by_reporters(reports: Iterable[Report]) -> Iterator[tuple[list[Report], Sequence[bytes]]]:
    by_list = _group_reports(reports)
    for lists, ids in _group_ids(tuple(by_list)):
        yield [report for keys in lists for report in by_list[keys]], ids


def _agreement_of(
    reporters: Sequence[Report], table: AnyTable, threshold: BasisPoints, tolerance: Distance
) -> KeyAgreement:
    weights = [*zip(*(table.operator(report.operator).weights for report in reporters), strict=True)]
    return KeyAgreement(tolerance, weights, quorum_weights(table.total_weights, threshold))


def _reduce_within_tolerance(
    ids: Sequence[bytes], reporters: Sequence[Report], agreement: KeyAgreement
) -> tuple[tuple[list[int], list[int]], list[int]]:
    """Return the values and the confidences of the IDs, and the positions of the disputed IDs."""
    values, confidences = _reduce_ids(ids, reporters)
    rows = [_values_of(report.observed, ids) for report in reporters]
    disputed = []
    for position in agreement.find_unsupported(rows, values):
        if settled := agreement.settle([row[position] for row in rows], values[position]):
            values[position], confidences[position] = settled
        else:
            disputed.append(position)
    # Half of the reporting stake decides a median distance, and could otherwise raise it beyond the tolerance.
    return (
        values,
        [*map(min, confidences, map(agreement.tolerance.allowed_from, values), strict=False)],
    ), disputed


def _group_ids(lists: Sequence[KeyList]) -> list[tuple[Sequence[KeyList], Sequence[bytes]]]:
    """Group the IDs by the lists that contain them, so that each group needs one quorum check."""
    if len(lists) == 1:
        return [(lists, lists[0].ids)]
    masks: dict[bytes, int] = defaultdict(int)
    for bit, keys in enumerate(lists):
        flag = 1 << bit
        for id in keys.ids:
            masks[id] |= flag
    groups: dict[int, list[bytes]] = defaultdict(list)
    for id, mask in masks.items():
        groups[mask].append(id)
    return [
        ([keys for bit, keys in enumerate(lists) if mask >> bit & 1], ids) for mask, ids in groups.items()
    ]


def _reduce_ids(ids: Sequence[bytes], reporters: Sequence[Report]) -> tuple[list[int], list[int]]:
    """Return the values and the confidences of the IDs, which all reporters have observed."""
    stakes = [report.stake for report in reporters]
    rows = [_values_of(report.observed, ids) for report in reporters]
    half = (sum(stakes) + 1) // 2
    first, last = (
        bisect_left([*accumulate(sorted(stakes, reverse=is_down))], half) for is_down in (True, False)
    )
    if first != last:
        return _reduce_by_stake(rows, stakes, half)
    # The stakes are so even that the median has the same rank in any order.
    values = _select_rank(rows, first)
    return values, _select_rank([map(abs, map(sub, row, values, strict=False)) for row in rows], first)


def _select_rank(rows: Sequence[Iterable[int]], rank: int) -> list[int]:
    return [*map(itemgetter(rank), map(sorted, zip(*rows, strict=True)))]


def _reduce_by_stake(
    rows: Sequence[Sequence[int]], stakes: Sequence[StakeWeight], half: int
) -> tuple[list[int], list[int]]:
    """Apply the rule of `stake_weighted_median` to each column, and then to its distances from that median.

    This loop runs for every key of every tick, so it sorts each column once, in place, and calls no helper.
    """
    values = []
    confidences = []
    order = [*range(len(stakes))]
    last = len(stakes) - 1
    for numbers in map(list, zip(*rows, strict=True)):
        order.sort(key=numbers.__getitem__)
        missing = half
        low = -1
        for index in order:
            missing -= stakes[index]
            low += 1
            if missing <= 0:
                break
        # Widen the ranks `low` to `high` by the nearer neighbour, until they hold half of the stake.
        value = numbers[index]
        high = low
        missing = half - stakes[index]
        while missing > 0:
            if high == last or (low and value - numbers[order[low - 1]] < numbers[order[high + 1]] - value):
                low -= 1
                index = order[low]
            else:
                high += 1
                index = order[high]
            missing -= stakes[index]
        values.append(value)
        confidences.append(abs(numbers[index] - value))
    return values, confidences


def _values_of(observed: KeyedObservation, ids: Sequence[bytes]) -> Sequence[int]:
    if ids is observed.keys.ids:
        return observed.values
    return [*map(observed.values.__getitem__, map(observed.keys.positions.__getitem__, ids))]
