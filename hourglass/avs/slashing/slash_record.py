"""Reads EigenLayer's own record of an operator set's slashes and pending payouts, which outlives a replaced slasher."""

from dataclasses import dataclass
from math import ceil

from hourglass.avs.slashing.slasher import SlashingScope
from hourglass.chain.block_time import estimate_span_start_block, measure_block_time_s
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.slashing import (
    OPERATOR_SLASHED,
    SEARCH_SPAN,
    SLASHER_UPDATED,
    ExecutedSlash,
    SlasherUpdate,
    completed_changes,
    decode_slash,
    decode_update,
)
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


@dataclass(frozen=True, slots=True)
class SlashRecord:
    """The executed slashes and the completed changes of slasher from `first_block` on, oldest first."""

    first_block: int
    slashes: list[ExecutedSlash]
    changes: list[SlasherUpdate]


async def first_recent_block(scope: SlashingScope) -> int:
    """Return the start of the last 30 days, which hold every slash that can be executed. Raises ChainError."""
    chain = scope.history.chain
    return max(scope.likely_first, await estimate_span_start_block(chain, await chain.head(), SEARCH_SPAN))


async def read_slash_record(scope: SlashingScope, key: OperatorSetId) -> SlashRecord:
    """Search the last 30 days. Raises ChainError."""
    history, head = scope.history, await scope.history.chain.head()
    first = await first_recent_block(scope)
    slashed, updated = [
        await history.logs_since(first, scope.manager, (topic,))
        for topic in (OPERATOR_SLASHED, SLASHER_UPDATED)
    ]
    slashes = [slash for log in slashed if (slash := decode_slash(key, log))]
    updates = [update for log in updated if (update := decode_update(key, log))]
    return SlashRecord(first, slashes, list(completed_changes(updates, head.number)))
