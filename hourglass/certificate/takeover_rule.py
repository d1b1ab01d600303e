"""Decides whether forgers can still hand a destination chain over to a false table.

A handover names no chain, and agents sign one between any two true tables. A chain is therefore as weak as the weakest
table from its own latest one on, and a forgery on one chain counts for all of them.

A reset discards the tables that show who has forged. It must therefore wait until the forgers have left the set, and
every former member counts as a possible forger.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from hourglass.workflow.identifiers import Address
from hourglass.workflow.reducers.basic import ALL_BPS


class TableWeights(NamedTuple):
    """A true table's weights by row ID: the operator with BN254 keys, and the key's address with ECDSA keys."""

    timestamp: int
    weights: Mapping[Address, int]

    def is_quorum(self, rows: Collection[Address], threshold: int) -> bool:
        """Return True if these rows can sign a handover from the table."""
        signed = sum(weight for row, weight in self.weights.items() if row in rows)
        return signed * ALL_BPS >= sum(self.weights.values()) * threshold


class Takeover(NamedTuple):
    """A true table that a chain has or can get, and from which it can be handed over to a false one."""

    timestamp: int
    is_by_forgers: bool
    """False if it needs former members of which no forgery is known. That is also so after a large, honest exit."""


@dataclass(frozen=True, slots=True)
class TakeoverRule:
    """What is known about one operator set."""

    tables: Sequence[TableWeights]
    """The stake chain's unexpired tables, oldest first, whether or not they are finalized."""
    members: frozenset[Address]
    """The row IDs of the current members."""
    forgeries: Mapping[int, frozenset[Address]]
    """The row IDs that signed a false handover on any chain, by the timestamp of the table under which they signed."""

    @property
    def forgers(self) -> frozenset[Address]:
        """The row IDs that signed any false handover."""
        return frozenset[Address]().union(*self.forgeries.values())

    @property
    def forgers_to_eject(self) -> frozenset[Address]:
        """The forgers that are still members. No chain may be reset while there are any."""
        return self.forgers & self.members

    def find_takeover(self, latest: int, threshold: int, min_stake: int) -> Takeover | None:
        """Return how a chain with these terms can get a false table, if its latest one is true and unexpired."""
        forgers = self.forgers
        later = [table for table in self.tables if table.timestamp >= latest]
        accepted = [table for table in later if sum(table.weights.values()) >= min_stake]
        forgeable = [timestamp for timestamp in self.forgeries if timestamp >= latest]
        forgeable += [table.timestamp for table in accepted if table.is_quorum(forgers, threshold)]
        if forgeable:
            return Takeover(max(forgeable), is_by_forgers=True)
        reliable = self.members - forgers
        for table in reversed(accepted):
            if table.is_quorum(table.weights.keys() - reliable, threshold):
                return Takeover(table.timestamp, is_by_forgers=False)
        return None

    def allows_reset(self, timestamp: int, threshold: int, min_stake: int) -> bool:
        """Return True if a reset to this true table leaves no way to a false one, and hides none on another chain."""
        return not self.forgers_to_eject and self.find_takeover(timestamp, threshold, min_stake) is None

    def can_hand_over(self, table: TableWeights, threshold: int) -> bool:
        """Return True if the members that have forged nothing are a quorum of the table."""
        return table.is_quorum(self.members - self.forgers, threshold)
