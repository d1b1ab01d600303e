"""Reads the state, the allowed calls and the actions of forwarders on any chain. Coroutines may raise ChainError.

Relayers treat a `StreamForwarder` as a feed with one key, whose stored time is the block number of the latest action.
"""

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.code_identity import creates
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.feed_events import FORWARDED
from hourglass.extensions.delivery.contracts.stream_feed import SINGLE, FeedPrices, reader_at_head
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber
from hourglass.workflow.limits import MAX_ACTION_BYTES
from hourglass.workflow.streams.actions import Action, decode_action
from hourglass.workflow.streams.feed_updates import TimedPrice

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

STREAM_FORWARDER = "StreamForwarder"
RESULT_FORWARDER = "ResultForwarder"
EARLIER_FORWARDERS = Build(STREAM_FORWARDER, "4362441f"), Build(RESULT_FORWARDER, "4362441f")
IGNORING_FALSE = *EARLIER_FORWARDERS, Build(STREAM_FORWARDER, "e86bcb3c"), Build(RESULT_FORWARDER, "e86bcb3c")
"""The builds that count a token's call as made although it returned false."""
SHARED = 1 << 31
"""The flag in the `phaseIndex` of a `ResultForwarder` that several phases share."""
SEPARATE_NEEDS = 1 << 30
"""The flag by which those phases serve separate needs. The bits below it select the phases."""
OVERHEAD_GAS = 400_000
"""An allowance for a forwarder's own checks, and the longest proof's calldata."""
MARGIN_PERCENT = 10
"""An allowance for the 1/64 of the gas that each nested call retains, and for an endpoint's overestimate."""


def update_gas_limit(call_gas: int) -> int:
    """Return the most gas that an update needs, apart from its certificate, if its calls get `call_gas`."""
    return call_gas * (100 + MARGIN_PERCENT) // 100 + OVERHEAD_GAS


def decode_phases(phase_index: int) -> list[int]:
    """Return the phases that a forwarder with this `phaseIndex` serves."""
    bits = range(SEPARATE_NEEDS.bit_length() - 1)
    return [phase_index] if phase_index < SHARED else [index for index in bits if phase_index >> index & 1]


async def read_forwarder(chain: Chain, forwarder: Address, payload_hash: bytes | None = None) -> FeedPrices:
    """Read the forwarder at the head block. Raises ChainError, with CONTRACT_MISSING for any other contract."""
    read = await reader_at_head(chain, forwarder, STREAM_FORWARDER)
    try:
        return state_after_action(await read("actedInBlock"), payload_hash or await read("payloadHash"))
    except (RevertedError, ValueError) as error:
        detail = f"Chain {chain.chain_id} has no {STREAM_FORWARDER} at {forwarder}."
        raise ChainError(Reason.CONTRACT_MISSING, detail) from error


async def name_earlier_forwarder(chain: Chain, address: Address, block: Block) -> str:
    """Return the contract's name if it is a forwarder of release 0.8.0, and otherwise "". Raises ChainError."""
    return name_earlier_build(await chain.code_at(address, block))


def name_earlier_build(code: bytes) -> str:
    """Return the contract's name for the runtime code of a forwarder of release 0.8.0, and otherwise ""."""
    return next((build.name for build in EARLIER_FORWARDERS if creates(build.contract.bytecode, code)), "")


def ignores_false(code: bytes) -> bool:
    """Return True for the runtime code of a released forwarder that does not check a token's result."""
    return any(creates(build.contract.bytecode, code) for build in IGNORING_FALSE)


def state_after_action(block: int, payload_hash: bytes) -> FeedPrices:
    """Return the state of a forwarder whose latest action is in this block."""
    return FeedPrices({SINGLE: TimedPrice(0, block)}, payload_hash)


def is_due(action: Action, stored: TimedPrice) -> bool:
    """Return True if the action has calls, and its operators saw the forwarder's latest action."""
    return bool(action) and action.block >= stored.time


async def read_allowed_calls(chain: EvmChain, forwarder: Address, before: int) -> list[tuple[Address, bytes]]:
    """Return the target and prefix of each entry, given a block that is not earlier than the deployment."""
    contract = load_contract(STREAM_FORWARDER)
    read = partial(chain.logs_matching, forwarder, (contract.event_topic("CallAllowed"),))
    async for _, logs in search_in_ranges(read, BlockNumber(0), BlockNumber(before), newest_first=True):
        # The constructor emits the whole list.
        if events := list(filter(None, (contract.event(list(log.topics), log.data) for log in logs))):
            return [(fields["target"], bytes(fields["prefix"])) for _, fields in events]
    return []


async def read_action_logs(
    chain: EvmChain, forwarder: Address, first: int, last: int
) -> tuple[ChainLog, ...]:
    """Return the events of a `StreamForwarder`'s actions in an inclusive range of blocks."""
    return await chain.logs_matching(forwarder, (FORWARDED,), BlockNumber(first), BlockNumber(last))


async def read_action(chain: EvmChain, log: ChainLog) -> Action | None:
    """Return the action whose hash an event has, or None if a contract built the proof, so that no calldata has it."""
    return find_action(await chain.calldata_of(log.tx_hash) or b"", log)


def find_action(data: bytes, log: ChainLog) -> Action | None:
    """Return the action in a transaction's calldata whose hash an event has, or None."""
    start = WORD_BYTES - 1
    # A value begins with the forwarder's address, and follows its length.
    while (start := data.find(log.emitter, start + 1)) >= 0:
        length = min(int.from_bytes(data[start - WORD_BYTES : start]), MAX_ACTION_BYTES)
        if keccak(value := data[start : start + length]) == log.topics[1]:
            with suppress(ValueError):
                return decode_action(value)
    return None
