"""In-memory fake of the `Deliveries` client. It shares the state machine's ledger, so reorgs affect both contracts."""

from dataclasses import dataclass, field
from typing import cast

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import decode_delivery_revert
from hourglass.extensions.delivery.contracts.payment import DeliveryPayments
from hourglass.extensions.delivery.contracts.port import (
    DeliverResult,
    DeliveryArguments,
    DeliveryRefusal,
    LoggedDeliveryEvent,
)
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.delivery_rules import (
    DELIVER_OVERHEAD_GAS,
    DELIVERIES,
    DeliveriesReverted,
    gas_needed,
)
from hourglass.testing.fakes.chain.report_rules import execution_number
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, WorkflowId


@dataclass(slots=True)
class MemoryDeliveries:
    """Fake `Deliveries` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain
    only_paid: bool | None = False
    """Mirrors `EvmDeliveries`. Only the fake `AtCostVault` reimburses deliveries."""
    _payments: DeliveryPayments = field(init=False)

    def __post_init__(self) -> None:
        self._payments = DeliveryPayments(cast(EvmChain, self.chain))

    @property
    def address(self) -> Address:
        """The fixed address of the fake `Deliveries` contract."""
        return DELIVERIES

    # ── Events ────────────────────────────────────────────────────────────────────────────────────────

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[LoggedDeliveryEvent, ...]:
        """Return the `Deliveries` events in an inclusive block range."""
        head = await self.chain.head()
        blocks = self.chain.ledger.stored_blocks(first, min(last, head.number))
        return tuple(event for block in blocks for event in block.deliveries)

    async def events_in_block(self, block: Block) -> tuple[LoggedDeliveryEvent, ...]:
        """Return the events of the block with this hash. Raises ChainError if the endpoint does not see the block."""
        await self.chain.events_in_block(block)
        mined = self.chain.ledger.get_block(block.number)
        return () if mined is None else mined.deliveries

    # ── State queries ─────────────────────────────────────────────────────────────────────────────────

    async def get_consumer(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Return the consumer that is registered for a phase, or None."""
        return (await self.chain.visible_head_with_state()).state.consumers.get((workflow_id, phase_index))

    async def is_delivered(self, workflow_id: WorkflowId, phase_index: PhaseIndex, number: int) -> bool:
        """Return True if the phase's result has been delivered for the execution with the given number."""
        return (workflow_id, phase_index, number) in (
            await self.chain.visible_head_with_state()
        ).state.delivered

    async def count_executions_before(self, block: BlockNumber) -> int:
        """Return the number of executions that started before the given block."""
        await self.chain.before("executions_before")
        mined = self.chain.ledger.get_block(block - 1)
        return 0 if mined is None else len(mined.state.executions)

    async def get_workflow_id(self, execution_id: ExecutionId) -> WorkflowId | None:
        """Return an execution's workflow ID, or None if the execution is unknown."""
        view = await self.chain.execution(execution_id)
        return None if view is None else view.workflow_id

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """The execution's number, counted from 1. Raises ChainError(UNKNOWN_EXECUTION) for an unknown id."""
        state = (await self.chain.visible_head_with_state()).state
        if execution_id not in state.executions:
            raise ChainError(Reason.UNKNOWN_EXECUTION, f"The chain has no execution 0x{execution_id.hex()}.")
        return execution_number(state, execution_id)

    async def is_sponsored_initiator(self, workflow_id: WorkflowId, initiator: Address) -> bool:
        """Return True if the workflow's creator sponsors the executions that this account starts."""
        state = (await self.chain.visible_head_with_state()).state
        workflow = state.workflows.get(workflow_id)
        return workflow is not None and state.starts_for(workflow.creator, initiator)

    # ── Delivering ────────────────────────────────────────────────────────────────────────────────────

    async def prepare_delivery(
        self, arguments: DeliveryArguments, sender: Address, after_pool: bool = False
    ) -> DeliverResult | DeliveryRefusal:
        """Simulate a delivery, and return either the call to send or the reason why the call would revert."""
        head_block = await self.chain.visible_head_with_state()
        data = load_contract("Deliveries").encode_call(
            "deliver", arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        )
        call = DeliverResult(DELIVERIES, data)
        try:
            self.chain.ledger.simulate(call, sender, head_block, after_pool)
        except DeliveriesReverted as error:
            return decode_delivery_revert(error.data)
        workflow = head_block.state.executions[arguments.execution_id].workflow_id
        consumer = head_block.state.consumers[workflow, arguments.phase_index]
        assert consumer is not None
        call = DeliverResult(DELIVERIES, data, min_gas=DELIVER_OVERHEAD_GAS + gas_needed(consumer))
        if self.only_paid is False:
            return call
        return await self._payments.check(call, arguments, sender, after_pool, bool(self.only_paid))
