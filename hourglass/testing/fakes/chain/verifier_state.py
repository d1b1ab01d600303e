"""The storage of the fake `Bn254AvsVerifier`, and EigenLayer's state from which it refreshes tables."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.certificate.operator_table import Operator
from hourglass.chain.tables.stored import HandoverTerms, StoredTable
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, ChainId, OperatorSetId

OWN_VERIFIER = Address(b"\x7a" * 20)
NO_TERMS = HandoverTerms(ZERO_ADDRESS, BasisPoints(0), 0)

Roster = tuple[tuple[Address, ...], int]


@dataclass(frozen=True, slots=True)
class StoredSet:
    """An operator set's members in EigenLayer, and what the verifier has stored for the set."""

    members: tuple[Operator, ...] = ()
    """The members that have a key, including those without stake."""
    slashes: int = 0
    latest: int = 0
    limited_until: int = 0
    roster: Roster = ((), 0)
    counted: frozenset[Address] = frozenset()
    """The members that have had a row under `roster`."""
    rows: tuple[Operator, ...] = ()
    tables: Mapping[int, StoredTable] = field(default_factory=dict)
    """The tables by timestamp, oldest first. A reset discards them."""
    terms: HandoverTerms = NO_TERMS

    @property
    def staked(self) -> frozenset[Address]:
        """The members that have stake now."""
        return frozenset(member.address for member in self.members if member.weights[0])

    @property
    def current_roster(self) -> Roster:
        """The value that a refresh would store as `roster`."""
        return tuple(member.address for member in self.members), self.slashes


@dataclass(frozen=True, slots=True)
class VerifierState:
    """The state of an AVS that keeps its own tables."""

    sets: Mapping[OperatorSetId, StoredSet] = field(default_factory=dict)
    balance_wei: int = 0
    stake_chain: ChainId | None = None
    """On a destination chain, the stake chain's ID. None on the stake chain."""

    @property
    def is_deployed(self) -> bool:
        """True if this chain has the verifier."""
        return bool(self.sets) or self.stake_chain is not None
