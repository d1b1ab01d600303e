"""Reads a forwarder's list and its actions from its events. Every coroutine may raise ChainError."""

from contextlib import suppress
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.feed_events import FORWARDED
from hourglass.extensions.delivery.contracts.forwarder import STREAM_FORWARDER
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber
from hourglass.workflow.streams.actions import Action, decode_action
from hourglass.workflow.streams.latest import MAX_ACTION_BYTES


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
    data, start = await chain.calldata_of(log.tx_hash) or b"", WORD_BYTES - 1
    # A value begins with the forwarder's address, and follows its length.
    while (start := data.find(log.emitter, start + 1)) >= 0:
        length = min(int.from_bytes(data[start - WORD_BYTES : start]), MAX_ACTION_BYTES)
        if keccak(value := data[start : start + length]) == log.topics[1]:
            with suppress(ValueError):
                return decode_action(value)
    return None
