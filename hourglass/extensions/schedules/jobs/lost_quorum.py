"""Decides whether a stream should move to a newer operator table because operators have left. Does no I/O."""

from collections.abc import Set

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.workflow.identifiers import Address, BasisPoints


def restores_quorum(
    old: AnyTable, new: AnyTable, threshold: BasisPoints, absent: Set[Address], *, is_stalled: bool
) -> bool:
    """Return True if the remaining operators lack a quorum in the old table, and have one in the new table.

    Members that are new, or have a new key, may not run an agent yet. They count only for a stream that has stalled,
    because that stream has nothing to lose.
    """
    kept = {member for member in old.members & new.members if _key_of(old, member) == _key_of(new, member)}
    present = kept - absent
    expected = present | (new.members - kept) if is_stalled else present
    return not _has_quorum(old, present, threshold) and _has_quorum(new, expected, threshold)


def _key_of(table: AnyTable, member: Address) -> object:
    return (
        table.operator(member).pubkey_g1 if isinstance(table, OperatorTable) else table.operator(member).key
    )


def _has_quorum(table: AnyTable, operators: Set[Address], threshold: BasisPoints) -> bool:
    return bool(operators) and quorum_reached(table.weight_of(operators), table.total_weights, threshold)
