"""Finds the consumers that a workflow's phases have ever had on the source chain. The creator cannot erase one."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol

from hourglass.chain.block_time import first_block_since
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS, ViewCall
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.executions.retries import VersionPhase
from hourglass.chain.port import Block, Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)

SETUP_S = 300
"""The time after a version's registration in which a consumer is taken for the phase's first. It saves a search of
the logs for each version, and hides only a consumer that was replaced within that time.
"""
MAX_CACHED_SEARCHES = 1_024


class NamedConsumer(NamedTuple):
    """A phase's entry in `Deliveries`. A removal leaves the zero address."""

    account: Address
    named_at: int


class DeliveryRecords(Protocol):
    """The state of the source chain's `Deliveries` contract. Every member may raise ChainError."""

    @property
    def deliveries_address(self) -> Address:
        """The contract's address."""
        ...

    async def read_named_consumers(self, phases: Sequence[VersionPhase]) -> dict[VersionPhase, NamedConsumer]:
        """Return the entries of those phases that have ever had a consumer."""
        ...

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number."""
        ...

    async def is_delivered_at(self, phase: VersionPhase, number: int, block: Block) -> bool:
        """Return True if the phase's result in the execution with this number was delivered by the end of a block."""
        ...


@dataclass(slots=True)
class PastConsumers:
    """Reads current consumers from the contract's state, and replaced ones from its logs."""

    chain: Chain
    records: DeliveryRecords
    _replaced: BoundedCache[tuple[VersionPhase, int], frozenset[Address]] = field(
        default_factory=lambda: BoundedCache(MAX_CACHED_SEARCHES)
    )

    async def find(
        self, versions: Mapping[WorkflowId, RegisteredWorkflow], phases: Sequence[VersionPhase]
    ) -> dict[VersionPhase, set[Address]]:
        """Return the consumers of those phases that have ever had one. Raises ChainError."""
        consumers = {}
        for phase, named in (await self.records.read_named_consumers(phases)).items():
            accounts = {named.account}
            registered_at = versions[phase[0]].registered_at
            if named.account == ZERO_ADDRESS or named.named_at > registered_at + SETUP_S:
                if (key := (phase, named.named_at)) not in self._replaced:
                    self._replaced[key] = await self._search(phase, registered_at, named.named_at)
                accounts |= self._replaced[key]
            consumers[phase] = accounts - {ZERO_ADDRESS}
        return consumers

    async def _search(self, phase: VersionPhase, since: int, until: int) -> frozenset[Address]:
        chain = self.chain
        head = await self.chain.head()
        first, last = [await first_block_since(chain, head, time) for time in (since, until + 1)]
        topic = load_contract("Deliveries").event_topic("ConsumerSet")
        topics = topic, phase[0], PhaseIndex(phase[1]).to_bytes(WORD_BYTES)
        read = partial(chain.logs_matching, self.records.deliveries_address, topics)
        return frozenset(
            [to_address(log.data) async for _, logs in search_in_ranges(read, first, last) for log in logs]
        )


async def find_forwarders(chain: Chain, consumers: Sequence[Address]) -> set[Address]:
    """Return the consumers that make a result's calls, and so do nothing for an empty result. Raises ChainError."""
    call = load_contract("ResultForwarder").encode_call("isAllowed", str(ZERO_ADDRESS), b"")
    words = await call_all_views(chain, [(consumer, call) for consumer in consumers])
    return {consumer for consumer, word in zip(consumers, words, strict=True) if word is not None}


async def call_all_views(chain: Chain, calls: Sequence[ViewCall]) -> list[bytes | None]:
    """Return the first word of each view's result, or None if it has none. Raises ChainError."""
    batches = (calls[start : start + MAX_VIEWS] for start in range(0, len(calls), MAX_VIEWS))
    return [word for batch in batches for word in await chain.call_views(batch)]


def to_address(data: bytes) -> Address:
    """Return the address in the first word of ABI-encoded data."""
    return Address(data[WORD_BYTES - ADDRESS_BYTES : WORD_BYTES])
