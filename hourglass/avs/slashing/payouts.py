"""Reads the slashed stake that EigenLayer has yet to pay out or burn."""

from dataclasses import dataclass
from math import ceil

from hourglass.chain.block_time import measure_block_time_s
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import Address, OperatorSetId

CORE = "LocalAllocationManager"
"""The stand-in has the functions of EigenLayer's AllocationManager, DelegationManager and StrategyManager."""


@dataclass(frozen=True, slots=True)
class Payout:
    """The stake of one executed slash."""

    number: int
    """EigenLayer's ID of the slash."""
    first_block: int
    """The first block from the head onward that accepts `call`."""
    expected_at: int
    """The estimated timestamp of that block."""
    is_due: bool
    call: CallContract


async def read_payouts(chain: EvmChain, manager: Address, key: OperatorSetId) -> list[Payout]:
    """Return an operator set's pending payouts, oldest first. Raises ChainError."""
    abi, payouts = load_contract(CORE), []
    (delegation,) = await chain.view(abi, manager, "delegation")
    (strategies,) = await chain.view(abi, delegation, "strategyManager")
    (numbers,) = await chain.view(abi, strategies, "getPendingSlashIds", key)
    head = await chain.head()
    block_s = await measure_block_time_s(chain, head) if numbers else 0
    for number in sorted(numbers):
        # Versions before v1.13 have neither the delay nor this function.
        held_through = await chain.view_or_none(abi, strategies, "getSlashResolutionBlock", key, number) or 0
        left = max(0, held_through + 1 - head.number)
        call = CallContract(strategies, abi.encode_call("clearBurnOrRedistributableShares", key, number))
        payouts.append(
            Payout(number, head.number + left, head.timestamp + ceil(left * block_s), not left, call)
        )
    return payouts
