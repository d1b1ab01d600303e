"""JSON-RPC client for the `Deliveries` contract. It shares the state machine's RPC endpoint."""

import asyncio
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import FollowedContract
from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.executions.results import read_phase_result
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import estimate_delivery_gas
from hourglass.extensions.delivery.contracts.consumer_kinds import is_cre_receiver, protects_cre_consumers
from hourglass.extensions.delivery.contracts.execution_numbers import (
    find_execution_number,
    read_execution_count,
)
from hourglass.extensions.delivery.contracts.gas_needs import GasDiagnoses, explain_result_gas
from hourglass.extensions.delivery.contracts.payment import DeliveryPayments
from hourglass.extensions.delivery.contracts.port import (
    ConsumerSet,
    Delivered,
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
    RefusalOutcome,
)
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)

EXECUTION_STARTED_EVENT = "WorkflowExecutionStarted"


@dataclass(slots=True)
class EvmDeliveries(FollowedContract[LoggedDeliveryEvent]):
    """Implements the `port.Deliveries` protocol for a deployed contract."""

    contract: Contract = field(default_factory=partial(load_contract, "Deliveries"), init=False)
    only_paid: bool | None = False
    """If True, skip deliveries whose gas the workflow's creator does not reimburse. If None, skip them only where gas
    is charged at cost.
    """
    protects_cre_consumers: bool = True
    """True if the `Deliveries` contract protects Chainlink CRE consumers, which older releases do not.

    The contract then blocks outdated results, and results of executions that third parties started.
    """
    _payments: DeliveryPayments = field(init=False)
    _diagnoses: GasDiagnoses = field(default_factory=GasDiagnoses, init=False)

    def __post_init__(self) -> None:
        self._payments = DeliveryPayments(self.chain)

    def build_logged_event(
        self, log: decoding.Json, name: str, f: decoding.Json
    ) -> LoggedDeliveryEvent | None:
        """Decode a `ConsumerSet` or `Delivered` log. Return None for any other event."""
        event: ConsumerSet | Delivered
        if name == "ConsumerSet":
            event = ConsumerSet(
                f["workflowId"], f["phaseIndex"], decode_consumer(f["consumer"], f["gasLimit"])
            )
        elif name == "Delivered":
            event = Delivered(f["executionId"], f["phaseIndex"], f["consumer"])
        else:
            return None
        return LoggedDeliveryEvent(*decoding.log_position(log), event)

    # ── Contract state ────────────────────────────────────────────────────────────────────────────────

    async def get_consumer(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Return the consumer that currently receives the phase's results, or None."""
        account, gas_limit = await self.read("consumerOf", workflow_id, phase_index)
        return decode_consumer(account, gas_limit)

    async def is_delivered(self, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int) -> bool:
        """Return True if the consumer has processed the phase's result of the execution with this number."""
        return bool(await self.read_one("isDelivered", workflow_id, phase_index, number))

    async def is_sponsored_starter(self, creator: Address, starter: Address) -> bool:
        """Return True if `creator` has agreed to sponsor executions that the account `starter` starts."""
        return bool(await self.read_one("startsFor", creator, starter))

    async def is_sponsored_initiator(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Return True if `initiator` is the workflow's creator, or an account whose executions the creator sponsors."""
        workflow = await self.chain.workflow(workflow_id)
        if workflow is None:
            return False
        return initiator == workflow.creator or await self.is_sponsored_starter(workflow.creator, initiator)

    async def accepts_third_party_results(self, consumer: Address) -> bool:
        """Return True if a third party could start an execution and deliver its result to this consumer.

        This is possible for a Chainlink CRE consumer with an older `Deliveries` contract. Neither contract checks who
        started the execution. Aggregators do not deliver such results, but anyone else can call `deliver`.
        """
        return not self.protects_cre_consumers and await is_cre_receiver(self.chain, consumer)

    def build_set_starter_call(self, starter: Address) -> CallContract:
        """Build the call with which a creator agrees to sponsor executions that the account `starter` starts."""
        return self.build_call("setStarter", starter, True)

    async def count_executions_before(self, block: BlockNumber) -> int:
        """Return the number of executions that started before `block`."""
        return await self._count_executions_until(BlockNumber(block - 1)) if block else 0

    async def get_workflow_id(self, execution_id: ExecutionId) -> WorkflowId | None:
        """Return the execution's workflow ID, or None if the execution is unknown."""
        view = await self.chain.execution(execution_id)
        return None if view is None else view.workflow_id

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's 1-based number. Raises `ChainError(UNKNOWN_EXECUTION)` for an unknown ID."""
        view = await self.chain.execution(execution_id)
        if view is not None:
            search_arguments = (
                self.chain.chain_id,
                self.chain.state_machine,
                view,
                await self._count_executions_until(None),
            )
            searched = await asyncio.to_thread(find_execution_number, *search_arguments)
            if searched is not None:
                return searched
        raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")

    async def _count_executions_until(self, block: BlockNumber | None) -> int:
        """Count the executions started up to and including `block` (None means the head block).

        Reads the counter from contract storage, and falls back to counting events.
        """
        count = await read_execution_count(self.chain, block)
        if count is not None:
            return count
        last = (await self.chain.head()).number if block is None else block
        topic = self.chain.machine.event_topic(EXECUTION_STARTED_EVENT)
        read = partial(self.chain.logs_matching, self.chain.state_machine, (topic,))
        return sum(
            [len(logs) async for _, logs in read_in_ranges(read, await self.chain.start_block(), last)]
        )

    async def read_phase_result(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> bytes | None:
        """Return a completed phase's full result, even if the state machine stores only its hash."""
        phase = await self.chain.phase(execution_id, phase_index)
        if phase is None or not any(phase.result_hash):
            return None
        return await read_phase_result(self.chain, execution_id, phase_index, phase)

    # ── Delivering ────────────────────────────────────────────────────────────────────────────────────

    async def prepare_delivery(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Simulate the delivery, and return the call to send or the reason why it would fail.

        Raises `ChainError(DELIVERY_UNPAID)` if the gas would not be reimbursed, and `only_paid` requires that.
        """
        data = self.contract.encode_call(
            "deliver", arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        )
        gas = await estimate_delivery_gas(self.chain, self.address, data, sender, after_pool)
        if isinstance(gas, DeliveryRefusal):
            return await self._explain_gas(gas, arguments) if gas.may_lack_gas and not after_pool else gas
        delivery_call = DeliverResult(self.address, data, min_gas=gas)
        if not self.protects_cre_consumers:
            checked = await self._check_cre_initiator(arguments, delivery_call)
            if isinstance(checked, DeliveryRefusal):
                return checked
            delivery_call = checked
        if self.only_paid is False:
            return delivery_call
        return await self._payments.check(delivery_call, arguments, sender, after_pool, bool(self.only_paid))

    async def _explain_gas(self, refusal: DeliveryRefusal, arguments: DeliveryArguments) -> DeliveryRefusal:
        """Replace the error's text if the consumer would accept the result with more gas."""
        execution_id = arguments.execution_id
        index = arguments.phase_index
        execution = await self.chain.execution(execution_id)
        phase = await self.chain.phase(execution_id, index)
        workflow = execution and await self.chain.workflow(execution.workflow_id)
        consumer = workflow and await self.get_consumer(workflow.workflow_id, index)
        if not (execution and phase and workflow and consumer):
            return refusal
        version = workflow.workflow_id, workflow.creator, workflow.definition.name, workflow.version
        start = execution.initiator, execution.started_at, index, phase.started_at, execution.payload
        certified = execution_id, arguments.number, *version, *start, arguments.result
        run = partial(explain_result_gas, self.chain, self.address, consumer, certified)
        text = await self._diagnoses.explain(
            (version[0], index, consumer), (execution_id, refusal.error), run
        )
        return replace(refusal, error=text or refusal.error)

    async def _check_cre_initiator(
        self, arguments: DeliveryArguments, delivery_call: DeliverResult
    ) -> DeliverResult | DeliveryRefusal:
        """Reject the delivery if the consumer is a Chainlink CRE receiver and a third party started the execution.

        The aggregator makes this check because older `Deliveries` contracts do not.
        """
        execution = await self.chain.execution(arguments.execution_id)
        if execution is None:
            return DeliveryRefusal(
                RefusalOutcome.TRY_AGAIN, "the RPC endpoint has not seen the execution yet"
            )
        consumer = await self.get_consumer(execution.workflow_id, arguments.phase_index)
        if consumer is None or not await is_cre_receiver(self.chain, consumer.account):
            return delivery_call
        if await self.is_sponsored_initiator(execution.workflow_id, execution.initiator):
            return replace(delivery_call, is_checked_on_chain=False)
        error = f"the execution was started by a third party: {execution.initiator}"
        return DeliveryRefusal(RefusalOutcome.DECLINED, error, is_checked_on_chain=False)


async def open_deliveries(
    chain: EvmChain, config: ChainConfig, only_paid: bool | None = False
) -> EvmDeliveries | None:
    """Return a client for the contract at `chain.deliveries`, or None if that setting is absent.

    Raises `ChainError(CONTRACT_MISSING)` if the address has no contract or belongs to another state machine.
    """
    if config.deliveries is None:
        return None
    address = await chain.require_related_contract("Deliveries", config.deliveries)
    return EvmDeliveries(chain, address, only_paid, await protects_cre_consumers(chain, address))


def decode_consumer(account: Address, *terms: int) -> Consumer | None:
    """Return a consumer from a contract's fields, in the order of `Consumer`, or None for the zero address."""
    return None if account == ZERO_ADDRESS else Consumer(account, *terms)
