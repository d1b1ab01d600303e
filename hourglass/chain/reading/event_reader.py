"""Reads block headers and contract events."""

import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.log_bloom import may_have_events
from hourglass.chain.endpoints.head_votes import voting_on_head
from hourglass.chain.endpoints.lag import BlockDelayTracker
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, ChainLog
from hourglass.chain.reading.scan_cache import ScanCache
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter
from hourglass.workflow.execution.events import MAX_REWIND_BLOCKS, LoggedEvent
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, TxHash

type LogDecoder[T] = Callable[[list[Any]], tuple[T, ...]]
"""A function that decodes the raw logs of one contract."""


class FollowedEvents(NamedTuple):
    """The events of all followed contracts in a block or block range."""

    own: tuple[LoggedEvent, ...]
    """The state machine's events."""
    others: dict[Address, list[Any]]
    """The undecoded logs of the other followed contracts, by address."""


@dataclass
class EventReader:
    """Reads blocks and contract events. It covers one state machine, plus any other contracts that the node follows."""

    calls: ContractCalls
    scans: ScanCache | None = None
    _head_reads: CoalescedReads[None, Block] = field(
        default_factory=partial(CoalescedReads, requires_fresh=True), init=False
    )
    late: BlockDelayTracker = field(default_factory=BlockDelayTracker, init=False)
    """Tracks how late the endpoint reports new blocks."""
    _blocks: CoalescedReads[BlockNumber, Block | None] = field(
        default_factory=partial(CoalescedReads, requires_fresh=True), init=False
    )
    _events: CoalescedReads[tuple[Hashable, ...], FollowedEvents] = field(
        default_factory=CoalescedReads, init=False
    )
    """In-flight event reads, keyed by the blocks and the followed contracts."""
    _blooms_are_reliable: bool | None = field(default=None, init=False)
    """True if the chain's Bloom filters have proved reliable, False if not, and None before the first event is seen."""
    _ruled_out: BoundedCache[str, int] = field(
        default_factory=partial(BoundedCache, MAX_REWIND_BLOCKS), init=False
    )
    """The Bloom filters that showed no relevant events, by block number. Those blocks' logs were not requested."""
    _others: list[Address] = field(default_factory=list, init=False)
    """Other followed contracts. Their events are read in the same request as the state machine's."""
    _newest: tuple[Block, float] | None = field(default=None, init=False)
    """The block with the latest timestamp that a read has returned, and the event loop's time at that read."""

    def recent_block(self, max_age_s: float) -> Block | None:
        """Return the newest block that any read has returned, if both that read and the block are this recent."""
        if self._newest is None:
            return None
        block, read_at = self._newest
        return block if max(loop_time() - read_at, time.time() - block.timestamp) <= max_age_s else None

    def _record_block(self, block: Block) -> Block:
        if self._newest is None or block.timestamp >= self._newest[0].timestamp:
            self._newest = block, loop_time()
        return block

    async def head(self) -> Block:
        """Return the endpoint's head block. Concurrent callers share one request."""
        return self.calls.followed.head or await self._head_reads.read(None, self._read_head)

    async def agreed_head(self) -> Block:
        """Return the highest block that the endpoint quorum shares. It is never taken from another caller's read."""
        with voting_on_head():
            return await self.calls.request_decoded(
                decoding.decode_block, "eth_getBlockByNumber", "latest", False
            )

    async def _read_head(self) -> Block:
        newest = await self.calls.request_decoded(
            decoding.decode_block, "eth_getBlockByNumber", "latest", False
        )
        self.late.record_head(newest, time.time())
        if self.scans:
            self.scans.head = newest
        return self._record_block(newest)

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with this number, or None if the endpoint lacks it. Concurrent callers share one request."""
        return await self._blocks.read(number, partial(self._read_block, number))

    async def _read_block(self, number: BlockNumber) -> Block | None:
        response = await self.calls.request("eth_getBlockByNumber", hex(number), False)
        if response is None:
            return None
        return self._record_block(self.calls.decode(decoding.decode_block, response))

    async def block_by_hash(self, block_hash: bytes) -> Block | None:
        """Return the block with this hash, which may be orphaned, or None if the endpoint does not have it."""
        response = await self.calls.request("eth_getBlockByHash", "0x" + block_hash.hex(), False)
        return None if response is None else self.calls.decode(decoding.decode_block, response)

    async def finalized_block_number(self) -> BlockNumber:
        """Return the number of the latest finalized block."""
        return (
            await self.calls.request_decoded(
                decoding.decode_block, "eth_getBlockByNumber", "finalized", False
            )
        ).number

    async def start_block(self) -> BlockNumber:
        """Return the block in which the state machine was initialized."""
        (number,) = await self.calls.read("startBlock")
        return BlockNumber(number)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedEvent, ...]:
        """Return the state machine's events from block `first` to block `last`, in order."""
        return (await self._followed_events_in_range(first, last)).own

    async def execution_events(
        self, execution_id: ExecutionId, first: BlockNumber, last: BlockNumber
    ) -> tuple[LoggedEvent, ...]:
        """Return one execution's events in a block range, filtered by the execution ID in the first indexed field."""
        block_filter = {
            "fromBlock": hex(first),
            "toBlock": hex(last),
            "topics": [None, "0x" + execution_id.hex()],
        }
        return await self.logs(
            {"address": str(self.calls.state_machine), **block_filter},
            partial(decoding.decode_events, self.calls.machine),
        )

    async def events_in_block(self, block: Block) -> tuple[LoggedEvent, ...]:
        """Return the state machine's events in the block with this exact hash (EIP-234)."""
        return (await self._followed_events_in_block(block)).own

    async def contract_events[T](
        self, contract: Address, first: BlockNumber, last: BlockNumber, convert: LogDecoder[T]
    ) -> tuple[T, ...]:
        """Return another contract's events in a block range, decoded with `convert`."""
        if contract not in self._others:
            block_filter = {"address": str(contract), "fromBlock": hex(first), "toBlock": hex(last)}
            return await self.logs(block_filter, convert)
        events = await self._followed_events_in_range(first, last)
        return self.calls.decode(convert, events.others.get(contract, []))

    async def contract_events_in_block[T](
        self, contract: Address, block: Block, convert: LogDecoder[T]
    ) -> tuple[T, ...]:
        """Return another contract's events in the block with this exact hash.

        From then on the contract is followed, so its logs are read in the same requests as the state machine's.
        """
        if contract not in self._others:
            self._others.append(contract)
        events = await self._followed_events_in_block(block)
        return self.calls.decode(convert, events.others.get(contract, []))

    async def _followed_events_in_range(self, first: BlockNumber, last: BlockNumber) -> FollowedEvents:
        emitters = self.calls.followed.logs.emitters_for(last)
        key = first, last, len(self._others), *emitters
        return await self._events.read(key, partial(self._read_events_in_range, first, last, emitters))

    async def _followed_events_in_block(self, block: Block) -> FollowedEvents:
        emitters = self.calls.followed.logs.emitters_for(block.number)
        key = block.hash, len(self._others), *emitters
        return await self._events.read(key, partial(self._read_events_in_block, block, emitters))

    async def _read_events_in_range(
        self, first: BlockNumber, last: BlockNumber, emitters: list[Address]
    ) -> FollowedEvents:
        followed = self._followed_contracts(last, emitters)
        logs = await self._request_logs({"fromBlock": hex(first), "toBlock": hex(last)}, followed)
        split = partial(self._split_by_contract, emitters)
        return self.calls.decode(partial(self._check_blooms_and_decode, split), logs)

    def _followed_contracts(self, last: BlockNumber, emitters: list[Address]) -> list[Address]:
        """Return the contracts whose logs are read up to this block, with those that shared views and logs need."""
        shared = self.calls.followed
        is_recent = shared.first_block is not None and last >= shared.first_block
        sources = shared.last_logs if is_recent else ()
        return list(dict.fromkeys((self.calls.state_machine, *self._others, *sources, *emitters)))

    async def _request_logs(self, block_filter: dict[str, str], contracts: list[Address]) -> Any:
        followed = list(map(str, contracts))
        return await self._get_logs(
            {"address": followed if len(followed) > 1 else followed[0], **block_filter}
        )

    async def _get_logs(self, query: dict[str, Any]) -> Any:
        return await (
            self.scans.request(self, query) if self.scans else self.calls.request("eth_getLogs", query)
        )

    async def _read_events_in_block(self, block: Block, emitters: list[Address]) -> FollowedEvents:
        followed = self._followed_contracts(block.number, emitters)
        may_have = any(may_have_events(block.log_bloom, address) for address in followed)
        # An empty filter may also be a missing one, so it counts only in a block without transactions.
        is_empty = block.gas_limit and not block.gas_used and self._blooms_are_reliable is not False
        if not may_have and (is_empty or (self._blooms_are_reliable and block.log_bloom)):
            self._ruled_out[hex(block.number)] = block.log_bloom
            return FollowedEvents((), {})
        logs = await self._request_logs({"blockHash": "0x" + block.hash.hex()}, followed)
        if logs and self._blooms_are_reliable is not False:
            self._blooms_are_reliable = may_have
        return self.calls.decode(partial(self._split_by_contract, emitters), logs)

    def _split_by_contract(self, emitters: list[Address], logs: list[Any]) -> FollowedEvents:
        by_contract: dict[Address, list[Any]] = {}
        for log in logs:
            by_contract.setdefault(Address.parse(log["address"]), []).append(log)
        self.calls.followed.logs.record(
            {emitter: decoding.decode_chain_logs(by_contract.get(emitter, [])) for emitter in emitters}
        )
        last_logs = self.calls.followed.last_logs
        for contract in by_contract.keys() & last_logs.keys():
            last_logs[contract] = max(last_logs[contract], int(by_contract[contract][-1]["blockNumber"], 16))
        own = by_contract.pop(self.calls.state_machine, [])
        return FollowedEvents(decoding.decode_events(self.calls.machine, own), by_contract)

    async def logs_matching(
        self, emitter: Emitters | None, topics: TopicFilter, first: BlockNumber, last: BlockNumber
    ) -> tuple[ChainLog, ...]:
        """Return the matching logs in a block range, in order. An emitter or a topic of None matches any."""
        query = {
            **({} if emitter is None else {"address": _format_choice(emitter, str)}),
            "fromBlock": hex(first),
            "toBlock": hex(last),
            "topics": [None if topic is None else _format_choice(topic, _to_hex) for topic in topics],
        }
        logs = self.calls.decode(decoding.decode_chain_logs, await self._get_logs(query))
        # Endpoints disagree on whether a trailing null matches a log without that topic. Follow geth, where it does
        # not.
        return tuple(log for log in logs if len(log.topics) >= len(topics))

    async def transaction_logs(self, tx_hash: TxHash) -> tuple[ChainLog, ...]:
        """Return all logs of a mined transaction in order, or an empty tuple if it is not mined."""
        response = await self.calls.request("eth_getTransactionReceipt", "0x" + tx_hash.hex())
        if response is None:
            return ()
        return self.calls.decode(lambda receipt: decoding.decode_chain_logs(receipt["logs"]), response)

    async def logs[T](self, query: dict[str, Any], convert: LogDecoder[T]) -> tuple[T, ...]:
        """Run an `eth_getLogs` query and decode the logs with `convert`."""
        return self.calls.decode(partial(self._check_blooms_and_decode, convert), await self._get_logs(query))

    def _check_blooms_and_decode[T](self, convert: Callable[[list[Any]], T], logs: list[Any]) -> T:
        """Decode logs, and use them to check the chain's Bloom filters.

        If a skipped block has a log of a contract that its Bloom filter lacks, the reader stops using Bloom filters.
        """
        skipped = ((self._ruled_out.get(log["blockNumber"]), log["address"]) for log in logs)
        if any(bloom is not None and not may_have_events(bloom, Address.parse(at)) for bloom, at in skipped):
            self._blooms_are_reliable = False
        return convert(logs)


def _format_choice(wanted: bytes | tuple[bytes, ...], to_text: Callable[[bytes], str]) -> str | list[str]:
    return list(map(to_text, wanted)) if isinstance(wanted, tuple) else to_text(wanted)


def _to_hex(data: bytes) -> str:
    return "0x" + data.hex()
