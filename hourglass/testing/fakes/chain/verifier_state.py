"""The storage of the fake `Bn254AvsVerifier`, and EigenLayer's state from which it refreshes tables."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.certificate.operator_table import Operator
from hourglass.workflow.identifiers import Address, OperatorSetId

OWN_VERIFIER = Address(b"\x7a" * 20)

Roster = tuple[tuple[Address, ...], int]


@dataclass(frozen=True, slots=True)
class StoredSet:
    """An operator set's members in EigenLayer, and what the verifier remembers of its latest refresh."""

    members: tuple[Operator, ...] = ()
    """The members that have a key, including those without stake."""
    slashes: int = 0
    latest: int = 0
    limited_until: int = 0
    roster: Roster = ((), 0)
    counted: frozenset[Address] = frozenset()
    """The members that have had a row under `roster`."""
    rows: tuple[Operator, ...] = ()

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
