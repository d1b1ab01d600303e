"""The JSON-RPC implementation of `Chain`, over one RPC endpoint or a pool of endpoints.

Responses are decoded into frozen dataclasses, and errors are converted to ChainError or RevertedError.
"""

import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.advice import ErrorAdviceRpc
from hourglass.chain.endpoints.lag import check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.opening import create_head_notifier, open_endpoints, open_sending_endpoint
from hourglass.chain.endpoints.rpc import isolated
from hourglass.chain.port import Block
from hourglass.chain.reading.event_reader import EventReader
from hourglass.chain.reading.handler_reads import HandlerReads
from hourglass.chain.reading.scan_cache import ScanCache
from hourglass.chain.reading.state_reader import StateReader
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.transactions.estimates import GasEstimates
from hourglass.chain.transactions.raw_transactions import TransactionSubmitter
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, TxHash

if TYPE_CHECKING:
    from hourglass.chain.calls import Receipt
    from hourglass.chain.tables.eigenlayer import EigenLayerTables


@dataclass
class EvmChain(ContractCalls):
    """A client for one deployed state machine. Open it with `connect`.

    Implements `port.Chain`, and adds methods for reading other contracts on the same chain.
    """

    eigenlayer: EigenLayerTables | None = None
    """Rebuilds BN254 operator tables from EigenLayer's contracts. None if the verifier stores the full tables."""
    aggregator_urls: tuple[str, ...] = ()
    """Aggregators that may supply an operator table whose reference block the endpoint has pruned."""
    configured_url: str | None = field(default=None, repr=False)
    """The key of the table cache. Unlike `rpc.url`, it stays the same after a failover."""
    sending: ErrorAdviceRpc | None = field(default=None, repr=False)
    """The endpoint that receives all signed transactions instead of `rpc`."""
    scans: ScanCache | None = field(default=None, repr=False)
    head_notifier: HeadNotifier = field(default_factory=HeadNotifier, init=False)
    max_lag: LagLimit = field(default_factory=LagLimit, init=False)
    """Maximum allowed lag of the endpoint's head block."""

    def __post_init__(self) -> None:
        """Create the helper objects and expose their methods on this client."""
        calls = self._calls = ContractCalls(self.rpc, self.chain_id, self.state_machine, self.machine)
        self.followed = calls.followed
        reads = HandlerReads(calls)
        self.call_batch = reads.call_batch
        self.mined_transaction = reads.mined_transaction
        self.code_at = reads.code_at
        self.nonce_at = reads.nonce_at
        self.simulate_at = reads.simulate_at

        events = self._event_reader = EventReader(calls, self.scans)
        state = StateReader(
            calls, events.logs_matching, self.eigenlayer, self.aggregator_urls, self.configured_url
        )
        self.workflow = state.workflow
        self.latest_workflow = state.latest_workflow
        self.hash_only_phases = state.hash_only_phases
        self.aggregators = state.aggregators
        self.execution = state.execution
        self.phase = state.phase
        self.simulate_phases_after_results = state.simulate_phases_after_results
        self.operator_table = state.operator_table
        self.stored_non_signers = state.stored_non_signers
        self.cached_table = state.cached_table
        self.has_own_tables = state.has_own_tables
        self.is_own_verifier = state.is_own_verifier
        self.is_destination_verifier = state.is_destination_verifier

        self.head = events.head
        self.block = events.block
        self.start_block = events.start_block
        self.agreed_head = events.agreed_head
        self.block_by_hash = events.block_by_hash
        self.recent_block = events.recent_block
        self.finalized_block_number = events.finalized_block_number
        self.events = events.events
        self.events_in_block = events.events_in_block
        self.execution_events = events.execution_events
        self.other_events = events.contract_events
        self.other_events_of = events.contract_events_in_block
        self.logs = events.logs
        self.transaction_logs = events.transaction_logs
        self.logs_matching = events.logs_matching

        estimates = self._estimates = GasEstimates(calls)
        self.estimate_gas = estimates.estimate_gas
        self.build_batch = estimates.build_batch

        submission = self._submission = TransactionSubmitter(calls, self.sending)
        self.next_nonce = submission.next_nonce
        self.mined_nonce = submission.mined_nonce
        self.fees = submission.fees
        self.new_storage_slot_gas = submission.new_storage_slot_gas
        self.send = submission.send
        self.calldata_of = submission.calldata_of
        self.known_verifiers = submission.known_verifiers
        self.calls_of = submission.calls_of
        self.check_sending = submission.check_sending

    @classmethod
    @asynccontextmanager
    async def connect(
        cls,
        config: ChainConfig,
        monotonic: bool = False,
        votes_on_head: bool = False,
        aggregator_urls: tuple[str, ...] = (),
    ) -> AsyncIterator[EvmChain]:
        """Connect to the chain, and verify the chain ID and the state machine contract.

        Args:
            config: The chain's endpoints and contract addresses.
            monotonic: Never read state older than a block already seen. Commands use this; nodes choose the block of
                each read themselves.
            votes_on_head: Require an endpoint quorum for the head block. Agents use this so that no single endpoint
                determines the chain's time. Their logs then never come from the scan cache.
            aggregator_urls: Untrusted sources of operator tables, for an endpoint without old state.

        Raises:
            ChainError: With reason CHAIN_UNREACHABLE, WRONG_CHAIN or CONTRACT_MISSING.
        """
        address = Address.parse(config.state_machine)
        machine = load_contract("WorkflowStateMachine")
        async with AsyncExitStack() as stack:
            rpc = await open_endpoints(
                config, stack, monotonic=monotonic, votes_on_head=votes_on_head, archive=config.archive
            )
            calls = ContractCalls(rpc, ChainId(config.chain_id), address, machine)
            await calls.check_chain_id()
            await _check_state_machine(calls)
            tables = None
            if config.eigenlayer is not None:
                from hourglass.chain.tables.core_chain import configured_table_reader

                tables = await configured_table_reader(config.eigenlayer, calls, config, stack)
            scans = None if votes_on_head else ScanCache(config)
            sending = await open_sending_endpoint(config, stack)
            chain = cls(
                rpc, calls.chain_id, address, machine, tables, aggregator_urls, config.rpc_url, sending, scans
            )
            chain.head_notifier = create_head_notifier(config)
            chain.max_lag = config.max_lag
            chain.followed.trusts_logs = config.quorum == 1
            stack.push_async_callback(chain.head_notifier.close)
            yield chain

    async def uses_eigenlayer(self) -> bool:
        """Return True if the operators' stake is in EigenLayer, whoever keeps the tables. Raises ChainError."""
        return self.eigenlayer is not None or await self.has_own_tables() or await self.uses_transporter()

    async def uses_transporter(self) -> bool:
        """Return True if the verifiers are EigenLayer's, as configured or detected. Raises ChainError."""
        from hourglass.chain.tables.core_chain import has_eigenlayer_verifiers

        if await self.has_own_tables():
            return False
        return self.eigenlayer is not None or await has_eigenlayer_verifiers(self._calls)

    async def require_table_source(self) -> None:
        """Raises ConfigError(INVALID_CONFIG) if operator tables cannot be read without `chain.eigenlayer`."""
        from hourglass.chain.tables.core_chain import require_table_source

        if self.eigenlayer is None:
            await require_table_source(self._calls)

    def clock(self) -> float:
        """Return the local system time as a Unix timestamp."""
        return time.time()

    async def check_lag(self, newest: Block, now: float) -> None:
        """Raise ChainError(ENDPOINT_LAGS) if the endpoint's head block `newest` is too old."""
        await check_lag(self.rpc, newest, now, self.max_lag, self._event_reader.late)

    async def receipt(self, tx_hash: TxHash) -> Receipt | None:
        """Return a transaction's receipt, or None if the transaction is not mined yet.

        A receipt wakes the watchers that have not seen its block. A revert clears the cached gas estimates, so that
        later calls are simulated again.
        """
        receipt = await self._submission.receipt(tx_hash)
        if receipt is not None:
            self.head_notifier.record_receipt(receipt.block)
            if receipt.reverted or not receipt.succeeded:
                self._estimates.cache.clear()
        return receipt

    def for_state_machine(self, state_machine: Address) -> EvmChain:
        """Return a client for reading another state machine on the same chain."""
        if state_machine == self.state_machine:
            return self
        # The copy starts with empty caches, so data from the two contracts is never mixed.
        return replace(self, rpc=isolated(self.rpc), state_machine=state_machine)

    def isolated(self) -> EvmChain:
        """Return a client for calling an untrusted contract. Its requests do not change the endpoints' health."""
        client = replace(self, rpc=isolated(self.rpc))
        client.max_lag = self.max_lag
        client.followed = self.followed
        client._calls.followed = self.followed
        return client

    async def require_related_contract(self, name: str, address: str) -> Address:
        """Validate and return the address of a companion contract, such as `Deliveries` or `Schedules`.

        Raises ChainError(CONTRACT_MISSING) if the contract is missing or belongs to another state machine.
        """
        contract_address = Address.parse(address)
        description = f"`chain.{name.lower()}`: {contract_address} on chain {self.chain_id}"
        try:
            (machine,) = await self.view(load_contract(name), contract_address, "machine")
        except RevertedError as error:
            raise ChainError(Reason.CONTRACT_MISSING, f"{description} is not a {name} contract.") from error
        if machine != self.state_machine:
            raise ChainError(
                Reason.CONTRACT_MISSING, f"{description} belongs to another state machine, {machine}."
            )
        return contract_address


async def _check_state_machine(calls: ContractCalls) -> None:
    """Raise ChainError(CONTRACT_MISSING) unless the configured address is an initialized state machine.

    This detects two configuration mistakes: the address of another contract, and the address of the implementation
    instead of its proxy. With either mistake, a node would start but never receive a phase event.
    """
    if not await calls.has_code(calls.state_machine):
        detail = f"No contract is deployed at {calls.state_machine} on chain {calls.chain_id}."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
    start_block = 0
    with suppress(RevertedError):
        (start_block,) = await calls.read("startBlock")
    if not start_block:
        problem = "is not a state machine, or was never initialized: use the proxy's address"
        detail = f"{calls.state_machine} on chain {calls.chain_id} {problem}."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
