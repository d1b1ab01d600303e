"""The real chain: one JSON-RPC endpoint, or several (endpoints/pool.py).

Its answers become this project's own frozen values, and its errors ChainError or RevertedError.
"""

import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.lag import check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.new_blocks import Heads
from hourglass.chain.endpoints.opening import heads_of, open_endpoints
from hourglass.chain.endpoints.rpc import Requests
from hourglass.chain.event_reader import EventReader
from hourglass.chain.port import Block
from hourglass.chain.state_reader import StateReader
from hourglass.chain.transactions.estimates import GasEstimates
from hourglass.chain.transactions.raw_transactions import Submission
from hourglass.chain.view_calls import ContractCalls
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, TxHash

if TYPE_CHECKING:
    from hourglass.chain.calls import Receipt
    from hourglass.chain.tables.eigenlayer import EigenLayerTables


@dataclass
class EvmChain:
    """One state machine, opened with `connect`. A `port.Chain`, and more for the contracts around it."""

    rpc: Requests
    """Fixed: `dataclasses.replace` makes a chain with another one."""
    chain_id: ChainId
    state_machine: Address
    machine: Contract
    eigenlayer: "EigenLayerTables | None" = None
    """The source of BN254 tables, if not a verifier that keeps their rows."""
    heads: Heads = field(default_factory=Heads, init=False)
    """Wakes those who follow the chain."""
    max_lag: LagLimit = field(default_factory=LagLimit, init=False)
    """How far the endpoint's newest block may be behind."""

    def __post_init__(self) -> None:
        """Each part answers the methods that are listed with it."""
        calls = self._calls = ContractCalls(self.rpc, self.chain_id, self.state_machine, self.machine)
        self.view, self.call_at, self.schedule_since = calls.view, calls.call_at, calls.schedule_since
        self.balance, self.balance_at, self.check_id = calls.balance, calls.balance_at, calls.check_id
        self.accepts_approval = calls.accepts_approval
        self.code, self.has_code, self.word_at = calls.code, calls.has_code, calls.word_at

        state = StateReader(calls, self.eigenlayer)
        self.workflow, self.latest_workflow = state.workflow, state.latest_workflow
        self.hash_only_phases, self.aggregators = state.hash_only_phases, state.aggregators
        self.execution, self.phase = state.execution, state.phase
        self.phases_after = state.phases_after
        self.operator_table, self.stored_non_signers = state.operator_table, state.stored_non_signers

        events = self._event_reader = EventReader(calls)
        self.head, self.block, self.start_block = events.head, events.block, events.start_block
        self.finalized, self.call_latest = events.finalized, calls.call_latest
        self.events, self.events_of, self.events_about = events.events, events.events_of, events.events_about
        self.other_events, self.other_events_of = events.other_events, events.other_events_of
        self.logs, self.logs_of, self.logs_matching = events.logs, events.logs_of, events.logs_matching

        estimates = self._estimates = GasEstimates(calls)
        self.estimate_gas, self.batch = estimates.estimate_gas, estimates.batch

        submission = self._submission = Submission(calls)
        self.next_nonce, self.mined_nonce = submission.next_nonce, submission.mined_nonce
        self.fees, self.new_slot_gas = submission.fees, submission.new_slot_gas
        self.send, self.calldata_of = submission.send, submission.calldata_of

    @classmethod
    @asynccontextmanager
    async def connect(
        cls, config: ChainConfig, monotonic: bool = False, votes_on_head: bool = False
    ) -> AsyncIterator["EvmChain"]:
        """Connect and check: the chain is the configured one, and the contract is there.

        `monotonic`: for commands. Nodes name the block of what they read, and choose by themselves when to ask again.
        `votes_on_head`: for agents, so that no single endpoint decides what time it is on the chain.

        Raises ChainError(CHAIN_UNREACHABLE | WRONG_CHAIN | CONTRACT_MISSING).
        """
        address, machine = Address.parse(config.state_machine), load_contract("WorkflowStateMachine")
        async with AsyncExitStack() as stack:
            rpc = await open_endpoints(config, stack, monotonic=monotonic, votes_on_head=votes_on_head)
            calls = ContractCalls(rpc, ChainId(config.chain_id), address, machine)
            await calls.check_id()
            await _check_machine(calls)
            tables = None
            if config.eigenlayer is not None:
                from hourglass.chain.tables.core_chain import configured_tables

                tables = await configured_tables(config.eigenlayer, calls, config.request_timeout_s, stack)
            chain = cls(rpc, calls.chain_id, address, machine, tables)
            chain.heads, chain.max_lag = heads_of(config), config.max_lag
            stack.push_async_callback(chain.heads.close)
            yield chain

    async def uses_eigenlayer(self) -> bool:
        """Return True if the state machine's verifiers are EigenLayer's, by the settings or by detection."""
        from hourglass.chain.tables.core_chain import uses_eigenlayer

        return self.eigenlayer is not None or await uses_eigenlayer(self._calls)

    async def require_table_source(self) -> None:
        """Raises ConfigError(INVALID_CONFIG) if operator tables cannot be read without `chain.eigenlayer`."""
        from hourglass.chain.tables.core_chain import require_table_source

        if self.eigenlayer is None:
            await require_table_source(self._calls)

    def clock(self) -> float:
        """This machine's clock."""
        return time.time()

    async def check_lag(self, newest: Block, now: float) -> None:
        """Raises ChainError(ENDPOINT_LAGS) if this block, its newest, should not be its newest any more."""
        await check_lag(self.rpc, newest, now, self.max_lag, self._event_reader.late)

    async def receipt(self, tx_hash: TxHash) -> "Receipt | None":
        """None while it is not mined. What was to succeed and did not has everything simulated again."""
        found = await self._submission.receipt(tx_hash)
        if found is not None and (found.reverted or not found.succeeded):
            self._estimates.usual.forget()
        return found

    def beside(self, state_machine: Address) -> "EvmChain":
        """Another state machine on the same chain, to read what it holds."""
        if state_machine == self.state_machine:
            return self
        # Nothing that this one has said is taken for what the other says.
        return replace(self, state_machine=state_machine)

    async def contract_beside(self, name: str, address: str) -> Address:
        """The address of a contract that only serves this state machine: `Deliveries`, `Schedules`.

        Raises ChainError(CONTRACT_MISSING) if it is not there, or serves another state machine.
        """
        found = Address.parse(address)
        where = f"`chain.{name.lower()}`: {found} on chain {self.chain_id}"
        try:
            (machine,) = await self.view(load_contract(name), found, "machine")
        except RevertedError as error:
            raise ChainError(Reason.CONTRACT_MISSING, f"{where} is not a {name} contract.") from error
        if machine != self.state_machine:
            raise ChainError(Reason.CONTRACT_MISSING, f"{where} serves the state machine {machine}.")
        return found


async def _check_machine(calls: ContractCalls) -> None:
    """At another contract, or at the one behind the proxy, a node would be up and never hear of a phase."""
    if not await calls.has_code(calls.state_machine):
        detail = f"Nothing is at {calls.state_machine} on chain {calls.chain_id}."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
    begun = 0
    with suppress(RevertedError):
        (begun,) = await calls.read("startBlock")
    if not begun:
        what = "is not a state machine, or was never set up: use the proxy's address"
        detail = f"{calls.state_machine} on chain {calls.chain_id} {what}."
        raise ChainError(Reason.CONTRACT_MISSING, detail)
