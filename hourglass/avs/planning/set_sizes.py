"""The size of an operator set, which decides whether one transaction can refresh an AVS's own table of it."""

from dataclasses import dataclass

from hourglass.avs.config import AvsConfig, OperatorSetConfig
from hourglass.avs.deployment import MANAGER, AvsDeployment
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas, max_members
from hourglass.workflow.identifiers import Address, OperatorSetId


@dataclass(frozen=True, slots=True)
class SetSize:
    """An operator set's members, and the number of its strategies."""

    members: frozenset[Address]
    strategies: int

    @property
    def limit(self) -> int:
        """The most members that one refresh can hold with these strategies."""
        return max_members(self.strategies)

    @property
    def fits(self) -> bool:
        """True if one refresh can hold the set."""
        return len(self.members) <= self.limit

    @property
    def refresh_gas(self) -> int:
        """The most gas that one refresh takes."""
        return estimate_refresh_gas(len(self.members), self.strategies)

    def after(self, config: AvsConfig, entry: OperatorSetConfig) -> SetSize:
        """Return the size with the file's strategies, if every listed operator joins and no member leaves."""
        return SetSize(self.members | set(map(Address.parse, config.operators)), len(entry.strategies))


async def read_set_size(deployment: AvsDeployment, key: OperatorSetId) -> SetSize:
    """Return a set's current size in EigenLayer. A set that does not exist is empty. Raises ChainError."""
    site = deployment.stake
    manager = site.eigenlayer("allocation_manager")
    members = await site.read(MANAGER, manager, "getMembers", key)
    strategies = await site.read(MANAGER, manager, "getStrategiesInOperatorSet", key)
    return SetSize(frozenset(members), len(strategies))
