"""Reads slashes and changes of slasher from EigenLayer's AllocationManager, whatever kind of account the slasher is.

Neither event has an indexed field, so a search returns the logs of every AVS.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import zip_longest
from typing import Any

from hourglass.chain.block_time import BlockSpan, measure_block_time_s
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.port import Block, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.identifiers import Address, OperatorSetId, TxHash

MANAGER = "LocalAllocationManager"
SLASHER = "AllocationManagerSlasher"
SLASHER_UPDATED = keccak(b"SlasherUpdated((address,uint32),address,uint32)")
OPERATOR_SLASHED = keccak(b"OperatorSlashed(address,(address,uint32),address[],uint256[],string)")
SENTENCE_OF = declare_functions("sentenceOf(bytes32)(((address,uint32),address,uint64,uint64,uint8,bytes))")
"""Reads the description as bytes. An accuser could otherwise make the list unreadable with invalid UTF-8."""
WAD = 10**18
SLOT_S = 12
"""Ethereum's slot time. Missed slots only delay a block, so a date that is estimated with it is never too late."""
SEARCH_SPAN = BlockSpan(30 * 86_400, 30 * 86_400 // SLOT_S)
"""The slasher's MAX_EVIDENCE_LIFETIME. It also exceeds the 17.5 days that a change of slasher takes on Ethereum."""


class Stage(IntEnum):
    """The state of a slash in an `AllocationManagerSlasher`."""

    NONE = 0
    PENDING = 1
    VETOED = 2
    EXECUTED = 3


@dataclass(frozen=True, slots=True)
class SlasherUpdate:
    """The appointment of a slasher. A later one cancels it if it has not taken effect."""

    slasher: Address
    block: int
    effect_block: int


@dataclass(frozen=True, slots=True)
class ExecutedSlash:
    """A slash that EigenLayer has applied."""

    operator: Address
    share: float
    """The largest share that the slash took of the operator's whole stake in a strategy."""
    block: int
    transaction: TxHash


def decode_update(key: OperatorSetId, log: ChainLog) -> SlasherUpdate | None:
    """Decode a `SlasherUpdated` log, or return None if it belongs to another operator set."""
    avs, number, slasher, effect_block = decode_leniently(("address", "uint32") * 2, log.data)
    return SlasherUpdate(slasher, log.block, effect_block) if (avs, number) == key else None


def decode_slash(key: OperatorSetId, log: ChainLog) -> ExecutedSlash | None:
    """Decode an `OperatorSlashed` log, or return None if it belongs to another operator set."""
    # The description is left out, because the slasher chooses its size and content.
    types = "address", "address", "uint32", "address[]", "uint256[]"
    operator, avs, number, _, wads = decode_leniently(types, log.data)
    slash = ExecutedSlash(operator, max(wads, default=0) / WAD, log.block, log.tx_hash)
    return slash if (avs, number) == key else None


def completed_changes(updates: Sequence[SlasherUpdate], head: int) -> Iterator[SlasherUpdate]:
    """Yield those of an operator set's updates, given in order, that have replaced its slasher."""
    slasher = None
    for update, following in zip_longest(updates, updates[1:]):
        if update.effect_block <= (head if following is None else following.block):
            # Only a set's first slasher takes effect at once.
            if update.effect_block > update.block and update.slasher != slasher:
                yield update
            slasher = update.slasher


async def view_slasher(chain: EvmChain, slasher: Address, function: str, *arguments: Any) -> Any:
    """Call a view of a slasher, which may be any account. Return None if its code fails. Raises ChainError."""
    abi = load_contract(SLASHER)
    try:
        return await chain.view_or_none(abi, slasher, function, *arguments)
    except ChainError as error:
        # Endpoints report a call that burns its gas like an error of their own. A nested call shows the difference.
        call = slasher, abi.encode_call(function, *arguments)
        if error.reason is Reason.ENDPOINT_REFUSED and await chain.call_views([call]) == [None]:
            return None
        raise


async def read_slashers(
    chain: EvmChain, manager: Address, key: OperatorSetId, head: Block
) -> tuple[Address, tuple[Address, int] | None]:
    """Return the current slasher, and any pending one with its first block. Raises ChainError."""
    abi = load_contract(MANAGER)
    # At two blocks, both reads could miss a slasher that takes effect between them.
    pending = await chain.view_or_none(abi, manager, "getPendingSlasher", key, at=head)
    current = await chain.view_or_none(abi, manager, "getSlasher", key, at=head)
    # Older versions of EigenLayer lack these views. The AVS itself slashes there.
    current = current if current and any(current) else key.avs
    return current, pending if pending and any(pending[0]) and pending[0] != current else None


async def read_leave_deadline(
    chain: EvmChain, manager: Address, head: Block, effect_block: int
) -> tuple[int, int]:
    """Return the last block in which leaving escapes a pending slasher, and its estimated time. Raises ChainError."""
    (delay,) = await chain.view(load_contract(MANAGER), manager, "DEALLOCATION_DELAY")
    # An operator that leaves in block N is slashable through block N + delay.
    last = effect_block - delay - 1
    block_s = min(SLOT_S, await measure_block_time_s(chain, head))
    return last, int(head.timestamp + (last - head.number) * block_s)
