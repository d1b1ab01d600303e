"""In-memory fake of the `Renewals` client. It shares the state machine's ledger, so reorgs affect both contracts."""

from hourglass.chain.tables.acceptance import TableId
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount, RenewalAccounts
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.schedule_state import (
    renewal_account_address,
)
from hourglass.testing.fakes.chain.schedules import MemorySchedules, find_sponsor
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp


class MemoryRenewals(RenewalAccounts):
    """Fake `Renewals` client that reads through one `MemoryChain` endpoint."""

    schedules: MemorySchedules

    def __init__(self, chain: MemoryChain) -> None:
        self.chain = chain
        self.schedules = MemorySchedules(chain)

    async def is_account(self, creator: Address, address: Address) -> bool:
        """Return True if `address` is the creator's account."""
        await self.chain.before("is_renewal_account")
        return address == renewal_account_address(creator)

    async def account_of(self, creator: Address) -> RenewalAccount | None:
        """Return the creator's account, or None if the creator has none."""
        head = await self.chain.visible_head_with_state()
        address = renewal_account_address(creator)
        state = head.state
        stored = state.renewal_accounts.get(address)
        if stored is None:
            return None
        is_trusted = state.starts_for(creator, address)
        sponsor = find_sponsor(head, creator, address)
        return RenewalAccount(
            address, stored.limits, stored.balance_wei, stored.is_paused, is_trusted, sponsor
        )

    async def quote_funding(self, account: Address, workflow: RegisteredWorkflow, payload: bytes) -> Funding:
        """Return the fee that an account would pay for an execution, and the account's refunds."""
        return await self.schedules.quote_funding(account, workflow)

    async def latest_table(self, operator_set: OperatorSetId) -> TableId:
        """Return the table that a new execution would use. Its timestamp is 0 if the set has no table."""
        tables = (await self.chain.visible_head_with_state()).state.tables.get(operator_set)
        return TableId(operator_set, tables[-1].reference_timestamp if tables else ReferenceTimestamp(0))
