"""In-memory fake of `EvmInitiators`."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.executions.past_consumers import NamedConsumer
from hourglass.chain.executions.retries import VersionPhase
from hourglass.chain.fees.pools import DAY_S
from hourglass.chain.port import Block
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.schedule_state import EventScheduleState
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload


@dataclass(frozen=True, slots=True)
class MemoryInitiators:
    """Reads the ledger's schedules through one endpoint."""

    chain: MemoryChain

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a schedule."""
        schedule = (await self.chain.visible_head_with_state()).state.schedules.get(account)
        return account if schedule is None else schedule.owner

    async def is_trusted(self, creator: Address, account: Address) -> bool:
        """Return True if the creator has authorized the account to start executions on the creator's behalf."""
        return (creator, account) in self.chain.visible_state.starters

    async def is_running(self, schedule: Address) -> bool:
        """Return True unless the schedule is paused or has ended."""
        record = (await self.chain.visible_head_with_state()).state.schedules[schedule]
        return bool(record.limits.runs) and not record.is_paused

    async def event_starter(self, schedule: Address, event: StartingEvent) -> Address | None:
        """Return the account that most recently started an execution for this event.

        Returns the zero address if no execution was started. Returns None if the queried address is not an event
        schedule.
        """
        record = (await self.chain.visible_head_with_state()).state.schedules.get(schedule)
        if record is None or not isinstance(record.kind, EventScheduleState):
            return None
        start = record.kind.begun.get(encode_event_payload(event))
        return ZERO_ADDRESS if start is None else start.starter

    @property
    def deliveries_address(self) -> Address:
        """The address of the fake `Deliveries` contract."""
        return DELIVERIES

    async def read_named_consumers(self, phases: Sequence[VersionPhase]) -> dict[VersionPhase, NamedConsumer]:
        """Return the entries of those phases that have ever had a consumer on the source chain."""
        state = (await self.chain.visible_head_with_state()).state
        named = {}
        for phase in filter(state.consumer_set_at.__contains__, phases):
            consumer = state.consumers.get(phase)
            account = ZERO_ADDRESS if consumer is None else consumer.account
            named[phase] = NamedConsumer(account, state.consumer_set_at[phase])
        return named

    async def find_remotely_consumed(self, phases: Sequence[VersionPhase]) -> list[VersionPhase]:
        """Return those phases that have a consumer on another chain."""
        consumed = {(workflow_id, index) for workflow_id, index, _ in self.chain.ledger.remote_consumers}
        return [phase for phase in phases if phase in consumed]

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number."""
        return await MemoryDeliveries(self.chain).get_execution_number(execution_id)

    async def is_delivered_at(self, phase: VersionPhase, number: int, block: Block) -> bool:
        """Return True if the phase's result in the execution with this number was delivered by the end of a block."""
        await self.chain.before("call_at")
        return (*phase, number) in self.chain._require_block(block).state.delivered

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Return True if the execution paid a fee into the state machine's current fee vault."""
        fees = self.chain.visible_state.fees
        at_cost = self.chain.visible_state.at_cost
        if at_cost.is_installed:
            return execution_id in at_cost.escrows
        return fees.is_installed and execution_id in fees.deposits

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Return True if the creator can still reimburse a delivery. Only the fake `AtCostVault` does so."""
        vault = self.chain.visible_state.at_cost
        today = self.chain.ledger.head.timestamp // DAY_S
        return vault.is_installed and vault.available(creator, DELIVERIES, today) > 0
