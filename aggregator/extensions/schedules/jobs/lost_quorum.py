"""Compares the quorums of a stream's operator table and of the latest one. Does no I/O."""

from collections.abc import Set

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address, BasisPoints


def restores_quorum(
    old: AnyTable,
    new: AnyTable,
    threshold: BasisPoints,
    absent: Set[Address],
    *,
    is_stalled: bool,
    outsiders: Set[Address] | None = None,
) -> bool:
    """Return True if the remaining operators lack a quorum in the old table, and have one in the new table.

    Members that are new, or have a new key, may not run an agent yet. They count only for a stream that has stalled.
    A watcher loses its old execution, so it passes the `outsiders` that answer, and only those count while its old
    quorum can return.
    """
    kept = _unchanged_members(old, new)
    present = kept - absent
    newcomers = new.members - kept
    if outsiders is not None and _has_quorum(old, kept, threshold):
        newcomers &= outsiders
    expected = present | newcomers if is_stalled else present
    return not _has_quorum(old, present, threshold) and _has_quorum(new, expected, threshold)


def find_lacking_operators(
    old: AnyTable, new: AnyTable, threshold: BasisPoints, absent: Set[Address], outsiders: Set[Address]
) -> list[Address]:
    """Return the new table's silent members, largest first, or nothing if the others have a quorum.

    `outsiders` answer the stream, but cannot sign under the old table.
    """
    live = new.members & ((old.members - absent) | (outsiders - _unchanged_members(old, new)))
    if _has_quorum(new, live, threshold):
        return []
    return sorted(new.members - live, key=lambda member: (new.weight_of([member]), member), reverse=True)


def _unchanged_members(old: AnyTable, new: AnyTable) -> set[Address]:
    return {member for member in old.members & new.members if _key_of(old, member) == _key_of(new, member)}


def _key_of(table: AnyTable, member: Address) -> object:
    return (
        table.operator(member).pubkey_g1 if isinstance(table, OperatorTable) else table.operator(member).key
    )


def _has_quorum(table: AnyTable, operators: Set[Address], threshold: BasisPoints) -> bool:
    return bool(operators) and quorum_reached(table.weight_of(operators), table.total_weights, threshold)
