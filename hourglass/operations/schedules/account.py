"""Combines a paying account with the network's `Schedules` contract, and finds the schedules and funds of an owner."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.builds import find_earlier_deployments
from hourglass.chain.fees.tokens import balance_of
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ConfigError
from hourglass.extensions.schedules.contracts.client import EvmSchedules, ScheduleView, open_schedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.cancelling import cancel_if_running, find_running
from hourglass.operations.pay.credit import collect_schedule_refund, find_reachable_vaults, read_credits
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.owned import list_schedules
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

    async def cancel_executions(self, schedule: Address) -> list[ExecutionId]:
        """Cancel every running execution that a schedule started, and return their IDs. Raises ChainError."""
        overview = await self.schedules.get_overview(schedule)
        running = await find_running(self, overview.creator, overview.workflow, [schedule])
        return [execution_id for execution_id in running if await cancel_if_running(self, execution_id)]


async def find_abandoned(schedules: EvmSchedules, owner: Address) -> list[ScheduleOverview]:
    """Return the owner's funded schedules in earlier `Schedules` contracts that the network file does not name.

    Finds only contracts that were deployed with CREATE2. Raises ChainError.
    """
    chain = schedules.chain
    overviews = list[ScheduleOverview]()
    for address in (await find_earlier_deployments(chain, "Schedules", str(chain.state_machine))).values():
        if address != schedules.address:
            overviews += await list_schedules(EvmSchedules(chain, address))
    return [overview for overview in overviews if overview.owner == owner and overview.balance_wei]


async def read_funds(
    chain: EvmChain, vaults: Sequence[FeeVault], account: Address
) -> dict[Address | None, int]:
    """Return the deposit and refunds of a schedule or renewal account, by token. None is ether. Raises ChainError."""
    funds: dict[Address | None, int] = {None: await chain.balance(account)}
    for vault in vaults:
        for token in await vault.tokens():
            if token not in funds:
                funds[token] = await balance_of(chain, token, account)
            funds[token] += await vault.credit(token, account)
    return {token: amount for token, amount in funds.items() if amount}


async def return_deposit(
    payer: Payer, account: Address, vaults: Sequence[FeeVault] | None = None
) -> dict[Address | None, int]:
    """Withdraw the `read_funds` of a schedule or renewal account, and return them. Raises ChainError.

    `vaults` saves the search for the vaults that have been in use.
    """
    current = await FeeVault.find(payer.chain)
    vaults = await find_reachable_vaults(payer) if vaults is None else vaults
    funds = await read_funds(payer.chain, vaults, account)
    replaced = [vault for vault in vaults if not current or vault.address != current.address]
    for credit in await read_credits(replaced, account):
        await collect_schedule_refund(payer, credit)
    for token in funds:
        arguments = ("withdraw", WITHDRAW_ALL) if token is None else ("withdrawToken", str(token))
        await payer.send(EvmSchedules.build_owner_call(account, *arguments))
    return funds


async def require_schedules(chain: EvmChain, config: ChainConfig) -> EvmSchedules:
    """Return the network's `Schedules`. Raises ConfigError(CONTRACT_MISSING) without `chain.schedules`."""
    if (schedules := await open_schedules(chain, config)) is None:
        raise ConfigError(Reason.CONTRACT_MISSING, "The network file has no `chain.schedules`.")
    return schedules


async def open_schedule_account(payer: Payer) -> ScheduleAccount:
    """Connect a payer to the network's `Schedules` contract. Raises as `require_schedules` does."""
    schedules = await require_schedules(payer.chain, payer.network.chain)
    return ScheduleAccount(payer.network, payer.chain, payer.sender, schedules, project=payer.project)


async def find_successor(schedules: EvmSchedules, closed: ScheduleView) -> Address | None:
    """Return the owner's newest active schedule with the same workflow and payload, if any. Raises ChainError."""
    identity = closed.owner, closed.creator, closed.workflow
    for candidate in reversed(await schedules.list_timed_overviews()):
        if (
            (candidate.owner, candidate.creator, candidate.workflow) == identity
            and candidate.is_active
            and (await schedules.timing(candidate.schedule)).payload == closed.schedule.payload
        ):
            return candidate.schedule
    return None
