"""JSON-RPC client for the `Reports` contract on the source chain. It shares the state machine's RPC endpoint."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, cast

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import DeployedContract, FollowedContract
from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.executions.other_starts import UNSETTLED_BLOCKS
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.delivery.contracts.client import decode_consumer
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments
from hourglass.extensions.delivery.contracts.reports_port import ConsumerRegistration, LoggedRemoteConsumerSet
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import ZERO_ADDRESS, BlockNumber, ChainId, PhaseIndex, WorkflowId

CACHE_TTL_S = 2.0
"""Cache lifetime in seconds.

A stale value cannot cause a duplicate delivery, because every delivery is simulated before it is sent.
"""
MAX_ENTRIES = 1_024


@dataclass(slots=True)
class ViewCache:
    """A short-lived cache of one contract's view results.

    It saves many requests after a restart, when an aggregator checks thousands of results at once.
    """

    _entries: dict[tuple[Any, ...], tuple[float, Any]] = field(default_factory=dict)

    async def read_one(self, contract: DeployedContract, function: str, *arguments: Any) -> Any:
        """Call `DeployedContract.read_one`, or return a cached value that is less than `CACHE_TTL_S` seconds old."""
        key = function, *arguments
        if key in self._entries and loop_time() - self._entries[key][0] < CACHE_TTL_S:
            return self._entries[key][1]
        answer = await contract.read_one(function, *arguments)
        if len(self._entries) >= MAX_ENTRIES:
            self._entries.clear()
        self._entries[key] = loop_time(), answer
        return answer


@dataclass(slots=True)
class EvmReports(FollowedContract[LoggedRemoteConsumerSet]):
    """Implements the `port.Reports` protocol for a deployed contract."""

    contract: Contract = field(default_factory=partial(load_contract, "Reports"), init=False)
    _recent: ViewCache = field(default_factory=ViewCache, init=False)
    _destinations: BoundedCache[tuple[WorkflowId, ...], tuple[BlockNumber, frozenset[ChainId]]] = field(
        default_factory=partial(BoundedCache, MAX_ENTRIES), init=False
    )
    """For each list of versions, the block at which the next search starts, and the chains found so far."""

    def build_logged_event(self, log: decoding.Json, name: str, f: decoding.Json) -> LoggedRemoteConsumerSet:
        """Decode a `ConsumerSet` log, which is the contract's only event."""
        consumer = decode_consumer(f["consumer"], f["gasLimit"], f["chainId"], f["confirmations"])
        event = ConsumerSet(f["workflowId"], f["phaseIndex"], consumer)
        return LoggedRemoteConsumerSet(*decoding.log_position(log), f["chainId"], event)

    async def get_consumer(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """Return the consumer on `chain_id` that currently receives the phase's results, or None."""
        registration = await self.read_one("consumerOf", workflow_id, phase_index, chain_id)
        account, gas_limit, _, confirmations = registration
        return decode_consumer(account, gas_limit, chain_id, confirmations)

    async def consumer_registration(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> ConsumerRegistration:
        """Return the consumer's address and the time at which the consumer was set. The answer may be a few seconds
        old.
        """
        registration = await self._recent.read_one(self, "consumerOf", workflow_id, phase_index, chain_id)
        account, _, named_at, _ = registration
        return ConsumerRegistration(account, named_at)

    async def destinations_of(self, workflow_id: WorkflowId, *later: WorkflowId) -> set[ChainId]:
        """Return the chains on which a version, or one of these later ones, has ever had a consumer, from events."""
        chain = self.chain
        versions = (workflow_id, *later)
        first, known = self._destinations.get(versions) or (await chain.start_block(), frozenset())
        destinations = set(known)
        consumer_set = self.contract.event_topic("RemoteConsumerSet"), None if later else workflow_id
        registered = chain.machine.event_topic("WorkflowRegistered"), workflow_id

        async def read(first: BlockNumber, last: BlockNumber) -> bool:
            logs = await chain.logs_matching(self.address, consumer_set, first, last)
            own = (log for log in logs if log.topics[1] in versions)
            destinations.update(ChainId(int.from_bytes(log.topics[-1], "big")) for log in own)
            return bool(await chain.logs_matching(chain.state_machine, registered, first, last))

        last = (await chain.head()).number
        ranges = search_in_ranges(read, first, last, newest_first=True)
        async for _, has_registration in ranges:
            # A version has no consumer before its registration.
            if has_registration:
                break
        self._destinations[versions] = (
            BlockNumber(max(first, last - UNSETTLED_BLOCKS)),
            frozenset(destinations),
        )
        return destinations

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """Return the ABI-decoded cross-chain report of a result for the destination chain `chain_id`."""
        result_arguments = arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        return cast("Sequence[Any]", await self.read_one("reportOf", chain_id, *result_arguments))

    def build_set_consumer_call(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId, wanted: Consumer | None
    ) -> CallContract:
        """Build the `setConsumer` call for a destination chain. If `wanted` is None, the call removes the consumer."""
        named = wanted or Consumer(ZERO_ADDRESS)
        consumer_key = workflow_id, phase_index, chain_id
        return self.build_call(
            "setConsumer", *consumer_key, named.account, named.gas_limit, named.confirmations or 0
        )


async def open_reports(chain: EvmChain, config: ChainConfig) -> EvmReports | None:
    """Return a client for the contract at `chain.reports`, or None if that setting is absent.

    Raises `ChainError(CONTRACT_MISSING)` if the address has no contract or belongs to another state machine.
    """
    if config.reports is None:
        return None
    return EvmReports(chain, await chain.require_related_contract("Reports", config.reports))
