"""In-memory fake of the `Schedules` client. It shares the state machine's ledger and its reorgs."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import assert_never

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.transactions.storage_costs import StoragePrices
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.events import LogBasedSchedules
from hourglass.extensions.schedules.contracts.overviews import apply_sponsor
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    ScheduleOverview,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.start_rejections import TERMINAL_ERRORS, check_gas_price
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.at_cost.executions import Executions
from hourglass.testing.fakes.chain.chain import PRIORITY_FEE_WEI, MemoryChain
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.ledger import MinedBlock
from hourglass.testing.fakes.chain.schedule_rules import overdue_phases
from hourglass.testing.fakes.chain.schedule_state import (
    SCHEDULES,
    EventScheduleState,
    StoredSchedule,
    TimedScheduleState,
)
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from hourglass.workflow.schedules.terms import DAY_S, Overlap, RecentSpending, Schedule, ScheduleKind


@dataclass(slots=True)
class MemorySchedules(LogBasedSchedules):
    """Fake `Schedules` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain

    @property
    def address(self) -> Address:
        """The fixed address of the fake `Schedules` contract."""
        return SCHEDULES

    async def list_timed_overviews(self) -> tuple[ScheduleOverview, ...]:
        """Return the state of all timed schedules, oldest first."""
        return await self.list_served_schedules(ScheduleKind.TIMED)

    async def list_served_schedules(self, kind: ScheduleKind) -> tuple[ScheduleOverview, ...]:
        """Return all schedules of one kind."""
        state_type: type[TimedScheduleState | EventScheduleState]
        match kind:
            case ScheduleKind.TIMED:
                state_type = TimedScheduleState
            case ScheduleKind.EVENT:
                state_type = EventScheduleState
            case _:
                assert_never(kind)
        head_block = await self.chain.visible_head_with_state()
        return tuple(
            _build_overview(address, record, head_block, self.chain.ledger.base_fee_wei + PRIORITY_FEE_WEI)
            for address, record in head_block.state.schedules.items()
            if isinstance(record.kind, state_type)
        )

    async def read_overviews(
        self, addresses: Sequence[Address], kind: ScheduleKind = ScheduleKind.TIMED
    ) -> tuple[ScheduleOverview, ...]:
        """Return the current state of the schedules at the given addresses."""
        return tuple(
            overview for overview in await self.list_served_schedules(kind) if overview.schedule in addresses
        )

    async def read_funding(self, overview: ScheduleOverview) -> Funding | None:
        """Return a schedule's fee and refunds, or None if its workflow is not registered."""
        workflow = await self.chain.latest_workflow(overview.creator, overview.workflow)
        if workflow is None:
            return None
        consumers = (await self.chain.visible_head_with_state()).state.consumers
        phases = tuple(
            replace(phase, consumer=consumers.get((workflow.workflow_id, PhaseIndex(index))))
            for index, phase in enumerate(workflow.definition.phases)
        )
        return replace(
            await self.quote_funding(overview.schedule, workflow),
            definition=replace(workflow.definition, phases=phases),
            storage=StoragePrices(await self.chain.new_storage_slot_gas(), code_byte=0),
        )

    async def quote_funding(self, address: Address, workflow: RegisteredWorkflow) -> Funding:
        """Return an account's fee and refunds. The fake's fees do not depend on the payload."""
        head = await self.chain.visible_head_with_state()
        definition = workflow.definition
        state = head.state
        fee_wei = quote_start(head.state, definition)
        if not state.at_cost.is_installed:
            return Funding(definition, fee_wei, state.fees.rate, state.fees.credits.get(address, 0))
        funding = Funding(
            definition, fee_wei, None, state.at_cost.account(address).balance, state.at_cost.terms[-1]
        )
        stored = state.schedules.get(address) or state.renewal_accounts.get(address)
        if stored is None or (sponsor := find_sponsor(head, stored.owner, address)) is None:
            return funding
        vault = Executions(CallState(self.chain.ledger.home, state, head.header, address))
        try:
            vault.check_start(stored.owner, address, definition, self.chain.ledger.base_fee_wei)
        except RevertedError as error:
            return replace(funding, sponsor=sponsor, obstacle=error.detail)
        return replace(funding, sponsor=sponsor)

    async def minimum_event_value(self, schedule: Address) -> int | None:
        """Return the minimum value that an event schedule requires in the first word of an event's data.

        Returns None for a timed schedule.
        """
        kind = (await self.chain.visible_head_with_state()).state.schedules[schedule].kind
        return kind.at_least if isinstance(kind, EventScheduleState) else None

    async def timing(self, schedule: Address) -> Schedule:
        """Return a timed schedule's immutable terms."""
        kind = (await self._stored(schedule)).kind
        assert isinstance(kind, TimedScheduleState)
        return kind.schedule

    async def last_execution(self, schedule: Address) -> ExecutionId | None:
        """Return a timed schedule's latest execution. A schedule that allows overlaps records none."""
        return (await self._stored(schedule)).last_execution

    async def _stored(self, schedule: Address) -> StoredSchedule:
        stored = (await self.chain.visible_head_with_state()).state.schedules.get(schedule)
        if stored is None:
            raise ChainError(Reason.CONTRACT_MISSING, f"The endpoint has no schedule {schedule}.")
        return stored

    async def simulate(
        self, sender: Address, schedule: Address, data: bytes
    ) -> StartOccurrence | StartRejection:
        """Simulate a start, and return either the call to send or the reason why the start would fail."""
        call = StartOccurrence(schedule, data)
        ledger = self.chain.ledger
        price = ledger.base_fee_wei + PRIORITY_FEE_WEI
        state = (await self.chain.visible_head_with_state()).state
        stored = state.schedules.get(schedule) or state.renewal_accounts.get(schedule)
        if stored is None:
            raise ChainError(Reason.CONTRACT_MISSING, f"The endpoint has no schedule {schedule}.")
        price_rejection = check_gas_price(price, stored.limits)
        if price_rejection is not None:
            return price_rejection
        try:
            ledger.simulate(call, sender, await self.chain.visible_head_with_state(), gas_price_wei=price)
        except RevertedError as error:
            return StartRejection(error.reason, error.detail, is_over=error.error_name in TERMINAL_ERRORS)
        return replace(call, owner=stored.owner) if schedule in state.schedules else call


def find_sponsor(head: MinedBlock, owner: Address, account: Address) -> PayerAccount | None:
    """Return the owner's balance and budget if they pay for this schedule or renewal account."""
    if not head.state.at_cost.sponsors(owner, account):
        return None
    payer = head.state.at_cost.account(owner)
    return PayerAccount(
        payer.balance, payer.budget, payer.spent_on(head.header.timestamp // DAY_S), payer.running
    )


def _build_overview(
    address: Address, record: StoredSchedule, head_block: MinedBlock, gas_price_wei: int
) -> ScheduleOverview:
    usage = Usage(
        head_block.header.timestamp,
        record.kind.schedule if isinstance(record.kind, TimedScheduleState) else None,
        RecentSpending(record.spent_on, record.spent_wei, *record.spent_before),
        record.limits.per_day_wei,
        min(gas_price_wei, record.limits.max_gas_price_wei),
        PRIORITY_FEE_WEI,
    )
    match record.kind:
        case TimedScheduleState() as times:
            starts = times.schedule.when
            awaits = None
            next_at = times.next_at if record.limits.runs else None
        case EventScheduleState() as events:
            starts = describe_trigger(events.emitter, events.topics)
            next_at = None
            topics = from_stored_filter(events.topics)
            awaits = EventSchedule(
                address, record.workflow, events.emitter, topics, events.since, events.at_least
            )
    sponsor = find_sponsor(head_block, record.owner, address)
    overview = ScheduleOverview(
        schedule=address,
        owner=record.owner,
        creator=record.creator,
        workflow=record.workflow,
        next_at=next_at,
        is_paused=record.is_paused,
        balance_wei=record.balance_wei,
        starts=starts,
        awaits=awaits,
        limits=record.limits,
        usage=usage,
        due_at=_due_timestamp(record, head_block) if record.balance_wei or sponsor else None,
    )
    return overview if sponsor is None else apply_sponsor(overview, sponsor)


def _due_timestamp(record: StoredSchedule, head_block: MinedBlock) -> int | None:
    """Return the timestamp of the occurrence that is due, or None, as `Schedules.due` does."""
    if record.is_paused or not isinstance(record.kind, TimedScheduleState):
        return None
    before = None if record.last_execution is None else head_block.state.executions[record.last_execution]
    if (
        before is not None
        and record.kind.schedule.overlap is Overlap.WAIT
        and before.status is ExecutionStatus.RUNNING
        and not overdue_phases(before, head_block.header.timestamp)
    ):
        return None
    return record.kind.due_occurrence(record.limits.runs, head_block.header.timestamp).at
