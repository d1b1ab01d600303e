"""Decides whether a chain still trusts operators that have signed a false handover, or may have.

A handover names no chain, and agents sign one between any two true tables. A chain is therefore as weak as the weakest
table from its own latest one on, and a forgery on one chain counts for all of them, including the stake chain.

The rule depends on no threshold, because every consumer chooses its own. It demands what all of them assume: that
untrustworthy operators have at most a third of the stake. A known forger may have none, since its allies are unknown.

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

    @property
    def total(self) -> int:
        """The weight of all rows."""
        return sum(self.weights.values())

    def weight_of(self, rows: Collection[Address]) -> int:
        """Return the weight that these rows have in the table."""
        return sum(weight for row, weight in self.weights.items() if row in rows)


class Takeover(NamedTuple):
    """A true table that a chain has or can get, and under which forgers could sign false results or a false table."""

    timestamp: int
    is_by_forgers: bool
    """False if it needs former members of which no forgery is known. That is also so after a large, honest exit."""


@dataclass(frozen=True, slots=True)
class TakeoverRule:
    """The facts about one operator set by which a takeover is judged."""

    tables: Sequence[TableWeights]
    """The stake chain's unexpired tables, oldest first, whether or not they are finalized."""
    members: frozenset[Address]
    """The row IDs of the current members."""
    forgers: frozenset[Address]
    """The row IDs that signed a false handover on any chain."""

    def find_takeover(self, latest: int, min_stake: int) -> Takeover | None:
        """Return the weakness of a chain whose latest table is true, and that accepts tables with `min_stake`."""
        reachable = [
            table
            for table in self.tables
            if table.timestamp == latest or (table.timestamp > latest and table.total >= min_stake)
        ]
        for table in reversed(reachable):
            if not self.forgers.isdisjoint(table.weights):
                return Takeover(table.timestamp, is_by_forgers=True)
        # A member without stake has no row, but can get one with the next refresh.
        if self.forgers & self.members:
            return Takeover(latest, is_by_forgers=True)
        for table in reversed(reachable):
            if 3 * table.weight_of(table.weights.keys() - self.members) > table.total:
                return Takeover(table.timestamp, is_by_forgers=False)
        return None

    def can_hand_over(self, table: TableWeights, threshold: int) -> bool:
        """Return True if the members that have forged nothing are a quorum of the table."""
        return table.weight_of(self.members - self.forgers) * ALL_BPS >= table.total * threshold
