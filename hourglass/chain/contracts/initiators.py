"""Looks up accounts that start executions: their owners, whether a creator trusts them, and whether they paid."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.past_consumers import NamedConsumer, to_address
from hourglass.chain.executions.retries import (
    VersionPhase,
    call_at_head,
    find_remotely_consumed,
    require_word,
)
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, ExecutionId, WorkflowId
from hourglass.workflow.starting_event import StartingEvent


class TrustedStarters(Protocol):
    """A contract in which creators name the accounts that may start executions on their behalf."""

    @property
    def address(self) -> Address:
        """The contract's address."""
        ...

    async def is_sponsored_starter(self, creator: Address, starter: Address) -> bool:
        """Return True if the creator has authorized `starter` to start executions."""
        ...

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number."""
        ...


class AccountOwners(Protocol):
    """A factory of contract accounts that start executions for their owners."""

    async def owner_of(self, account: Address) -> Address:
        """Return the account's owner, or the account itself if this factory did not create it."""
        ...


class RemoteConsumers(Protocol):
    """A contract in which creators name their consumers on destination chains."""

    @property
    def address(self) -> Address:
        """The contract's address."""
        ...

    async def destinations_of(self, workflow_id: WorkflowId, *later: WorkflowId) -> set[ChainId]:
        """Return the chains on which a version, or one of these later ones, has ever had a consumer."""
        ...


@dataclass(frozen=True, slots=True)
class EvmInitiators:
    """Reads facts about execution initiators from the configured contracts. Every method may raise ChainError."""

    chain: EvmChain
    deliveries: TrustedStarters | None = None
    schedules: AccountOwners | None = None
    reports: RemoteConsumers | None = None

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a schedule."""
        return account if self.schedules is None else await self.schedules.owner_of(account)

    async def is_trusted(self, creator: Address, account: Address) -> bool:
        """Return True if the creator has authorized the account to start executions on the creator's behalf."""
        return self.deliveries is not None and await self.deliveries.is_sponsored_starter(creator, account)

    async def is_running(self, schedule: Address) -> bool:
        """Return True unless the schedule is paused or has ended."""
        (_, _, runs), (_, _, is_paused, *_) = await self.chain.view(
            load_contract("EventSchedule"), schedule, "standing"
        )
        return bool(runs) and not is_paused

    async def event_starter(self, schedule: Address, event: StartingEvent) -> Address | None:
        """Return the account that triggered a schedule's execution for this event.

        Returns the zero address if no account did. The same applies if the payload holds only the event's hash and the
        event is not on the chain. Returns None if `schedule` is not an event schedule.
        """
        if event.is_by_hash:
            located = await find_starting_event(self.chain, event)
            if located is None:
                return ZERO_ADDRESS
            event = replace(event, data=located[0].data)
        log = event.transaction_hash, event.index, event.topics, event.data
        try:
            (starter, _) = await self.chain.isolated().view(
                load_contract("EventSchedule"), schedule, "begun", log
            )
        except ChainError as error:
            if isinstance(error, RevertedError) or error.reason is Reason.CONTRACT_MISSING:
                return None
            raise
        return Address.parse(starter)

    @property
    def deliveries_address(self) -> Address:
        """The address of the `Deliveries` contract."""
        return self._require_deliveries().address

    async def read_named_consumers(self, phases: Sequence[VersionPhase]) -> dict[VersionPhase, NamedConsumer]:
        """Return the entries of those phases that have ever had a consumer on the source chain."""
        encode = load_contract("Deliveries").encode_call
        address = self.deliveries_address
        calls = [encode(view, *phase) for phase in phases for view in ("consumerOf", "namedAt")]
        answers = await call_at_head(self.chain, address, calls)
        return {
            phase: NamedConsumer(to_address(consumer), int.from_bytes(named_at))
            for phase, consumer, named_at in zip(phases, answers[::2], answers[1::2], strict=True)
            if any(named_at)
        }

    async def find_remotely_consumed(self, phases: Sequence[VersionPhase]) -> list[VersionPhase]:
        """Return those phases of one workflow's versions, latest first, that have had a consumer on another chain."""
        if self.reports is None or not phases:
            return []
        versions = dict.fromkeys(version for version, _ in reversed(phases))
        return [
            phase
            for chain_id in sorted(await self.reports.destinations_of(*versions))
            for phase in await find_remotely_consumed(self.chain, self.reports.address, chain_id, phases)
        ]

    async def get_execution_number(self, execution_id: ExecutionId) -> int:
        """Return the execution's sequence number."""
        return await self._require_deliveries().get_execution_number(execution_id)

    async def is_delivered_at(self, phase: VersionPhase, number: int, block: Block) -> bool:
        """Return True if the phase's result in the execution with this number was delivered by the end of a block."""
        call = load_contract("Deliveries").encode_call("isDelivered", *phase, number)
        answer = await self.chain.call_at_block(self.deliveries_address, call, block)
        return any(require_word(answer, self.deliveries_address))

    def _require_deliveries(self) -> TrustedStarters:
        if self.deliveries is None:
            raise ChainError(Reason.STARTERS_UNKNOWN, "A retry cannot be checked without `chain.deliveries`.")
        return self.deliveries

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Return True if the execution paid a fee into the state machine's current fee vault."""
        vault = await FeeVault.find(self.chain)
        return vault is not None and await vault.escrow(execution_id) is not None

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Return True if the creator can still reimburse the gas for deliveries. This needs both credit and daily
        allowance.
        """
        vault = await FeeVault.find(self.chain)
        if vault is None or self.deliveries is None:
            return False
        allowance = await vault.allowance(creator, self.deliveries.address)
        return allowance is not None and allowance.available > 0
