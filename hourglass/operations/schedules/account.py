"""Combines a paying account with the network's `Schedules` contract."""

from dataclasses import dataclass
from typing import Any

from hourglass.chain.builds import find_earlier_deployments
from hourglass.chain.calls import Receipt
from hourglass.chain.fees.tokens import balance_of
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.pay.credit import find_reachable_vaults, read_credits
from hourglass.operations.pay.schedule_refunds import collect_schedule_refund
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import is_running, recent_starts, recent_versions
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId

WITHDRAW_ALL = 2**256 - 1


@dataclass(frozen=True, slots=True)
class ScheduleAccount(Payer):
    """An account that creates and pays for schedules."""

    schedules: EvmSchedules

    async def send_owner_call(self, schedule: Address, function: str, *arguments: Any) -> Receipt:
        """Send an owner-only call to a schedule."""
        return await self.send(self.schedules.build_owner_call(schedule, function, *arguments))

    async def withdraw_tokens(self, schedule: Address) -> None:
        """Withdraw a schedule's balance and refunds in every token of the current fee vault. Raises ChainError."""
        if (vault := await FeeVault.find(self.chain)) is None:
            return
        for token in filter(None, await vault.tokens()):
            if await balance_of(self.chain, token, schedule) or await vault.credit(token, schedule):
                await self.send_owner_call(schedule, "withdrawToken", str(token))

    async def cancel_executions(self, schedule: Address) -> list[ExecutionId]:
        """Cancel every running execution that a schedule started, and return their IDs. Raises ChainError."""
        chain, overview = self.chain, await self.schedules.get_overview(schedule)
        latest = await chain.latest_workflow(overview.creator, overview.workflow)
        if latest is None:
            return []
        starts = recent_starts(chain, await recent_versions(chain, latest), self.progress)
        cancelled = []
        for execution_id in [start.execution_id async for _, start in starts if start.initiator == schedule]:
            if not await is_running(chain, execution_id):
                continue
            try:
                await self.send_owner_call(schedule, "cancel", execution_id)
            except RevertedError:
                if await is_running(chain, execution_id):
                    raise
                continue  # It ended before the cancellation was mined.
            self.progress.mark_rerun_safe()
            cancelled.append(execution_id)
        return cancelled

    async def find_abandoned(self) -> list[ScheduleOverview]:
        """Return the account's funded schedules in earlier `Schedules` contracts that the network file does not name.

        Finds only contracts that were deployed with CREATE2. Raises ChainError.
        """
        earlier = await find_earlier_deployments(self.chain, "Schedules", str(self.chain.state_machine))
        found: list[ScheduleOverview] = []
        for address in earlier.values():
            if address != self.schedules.address:
                schedules = EvmSchedules(self.chain, address)
                found += (*await schedules.list_timed_overviews(), *await schedules.list_event_overviews())
        return [overview for overview in found if overview.owner == self.address and overview.balance_wei]


async def return_deposit(payer: Payer, account: Address) -> None:
    """Withdraw the ether of a schedule or renewal account, with its refunds in replaced vaults. Raises ChainError."""
    current = await FeeVault.find(payer.chain)
    vaults = await find_reachable_vaults(payer)
    replaced = [each for each in vaults if not current or each.address != current.address]
    for credit in await read_credits(replaced, account):
        if credit.token is None:
            await collect_schedule_refund(payer, credit)
    await payer.send(EvmSchedules.build_owner_call(account, "withdraw", WITHDRAW_ALL))


async def open_schedule_account(payer: Payer) -> ScheduleAccount:
    """Connect a payer to the network's `Schedules` contract.

    Raises ConfigError(CONTRACT_MISSING) if the network file has no `chain.schedules`.
    """
    schedules = await open_schedules(payer.chain, payer.network.chain)
    if schedules is None:
        raise ConfigError(Reason.CONTRACT_MISSING, "The network file has no `chain.schedules`.")
    return ScheduleAccount(payer.network, payer.chain, payer.sender, schedules, project=payer.project)
