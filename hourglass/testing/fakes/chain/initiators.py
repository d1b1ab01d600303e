"""In-memory fake of `EvmInitiators`. The fake chain has neither `setStarter` nor a fee vault."""

from dataclasses import dataclass

from hourglass.testing.fakes.chain.chain import MemoryChain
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
        """Return False, because the fake chain does not let creators authorize other accounts to start executions."""
        return False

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

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Return False, because the fake chain charges no execution fees."""
        return False

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Return False, because the fake chain does not reimburse delivery gas."""
        return False
