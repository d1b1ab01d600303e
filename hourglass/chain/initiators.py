"""Accounts that start executions: who answers for them, and whether they have paid."""

from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.starting_event import found_on
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId
from hourglass.workflow.starting_event import StartingEvent


class TrustedStarters(Protocol):
    """A contract in which creators name the accounts that may start executions on their behalf."""

    @property
    def address(self) -> Address:
        """The contract's address."""
        ...

    async def starts_for(self, creator: Address, starter: Address) -> bool:
        """Return True if the creator has named the starter."""
        ...


class AccountOwners(Protocol):
    """A factory of contract accounts that start executions for their owners."""

    async def owner_of(self, account: Address) -> Address:
        """Return the account's owner, or the account itself if this factory did not create it."""
        ...


@dataclass(frozen=True, slots=True)
class EvmInitiators:
    """What the contracts in a node's settings tell of such accounts. Every method may raise ChainError."""

    chain: EvmChain
    deliveries: TrustedStarters | None = None
    schedules: AccountOwners | None = None

    async def owner_of(self, account: Address) -> Address:
        """A schedule's owner; the account itself if it is no schedule."""
        return account if self.schedules is None else await self.schedules.owner_of(account)

    async def is_trusted(self, creator: Address, account: Address) -> bool:
        """Has the creator said that the account's executions count as their own?"""
        return self.deliveries is not None and await self.deliveries.starts_for(creator, account)

    async def starter_of(self, schedule: Address, event: StartingEvent) -> Address | None:
        """The account that had a schedule start an execution for this event.

        Zero: nobody, or the event is long and has not happened. None: the account is not a schedule for events.
        """
        if event.is_by_hash:
            found = await found_on(self.chain, event)
            if found is None:
                return ZERO_ADDRESS
            event, _ = found
        log = event.transaction_hash, event.index, event.topics, event.data
        try:
            (starter, _) = await self.chain.view(load_contract("EventSchedule"), schedule, "begun", log)
        except ChainError as error:
            if isinstance(error, RevertedError) or error.reason is Reason.CONTRACT_MISSING:
                return None
            raise
        return Address.parse(starter)

    async def has_paid(self, execution_id: ExecutionId) -> bool:
        """Has the execution paid a fee into the state machine's present vault?"""
        vault = await FeeVault.find(self.chain)
        return vault is not None and await vault.escrow(execution_id) is not None

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Does the creator pay for the gas of deliveries now? By credit and daily limit, not to the last wei."""
        vault = await FeeVault.find(self.chain)
        if vault is None or self.deliveries is None:
            return False
        allowance = await vault.allowance(creator, self.deliveries.address)
        return allowance is not None and allowance.available > 0
