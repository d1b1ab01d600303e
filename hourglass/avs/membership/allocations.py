"""Reads the stake that an operator has allocated to an operator set."""

from dataclasses import dataclass

from hourglass.avs.deployment import MANAGER
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import Address, OperatorSetId


@dataclass(frozen=True, slots=True)
class Allocation:
    """An allocation of one strategy. The amounts are EigenLayer's magnitudes."""

    current: int
    target: int
    """The magnitude once a pending change has taken effect."""
    effect_block: int
    maximum: int
    """The magnitude that stands for all of the operator's stake in the strategy."""

    @property
    def is_pending(self) -> bool:
        """True while a change waits for its delay. EigenLayer accepts no other change until then."""
        return self.target != self.current

    def format(self, magnitude: int) -> str:
        """Return a magnitude as a percentage of the operator's stake."""
        return f"{magnitude / max(self.maximum, 1):.2%}"


async def read_allocations(
    chain: EvmChain, manager: Address, operator: Address, key: OperatorSetId
) -> dict[Address, Allocation]:
    """Return the allocations of the set's strategies, and of those that the set has dropped. Raises ChainError."""
    abi, allocations = load_contract(MANAGER), {}
    (listed,) = await chain.view(abi, manager, "getStrategiesInOperatorSet", key)
    (allocated,) = await chain.view(abi, manager, "getAllocatedStrategies", operator, key)
    for strategy in dict.fromkeys((*listed, *allocated)):
        ((current, pending, effect_block),) = await chain.view(
            abi, manager, "getAllocation", operator, key, strategy
        )
        (maximum,) = await chain.view(abi, manager, "getMaxMagnitude", operator, strategy)
        allocations[strategy] = Allocation(current, current + pending, effect_block, maximum)
    return allocations
