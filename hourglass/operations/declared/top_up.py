"""Tops up the accounts among which a project's `funding.deposit` was split, and changes their daily limits."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from hourglass.chain.calls import CallContract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount, open_renewals
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.connected import find_workflow_feeds
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.needs import find_deliveries, read_needs
from hourglass.operations.declared.split import destination_budget, find_shares, share_top_up
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import load_project
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.schedules.account import require_schedules
from hourglass.operations.schedules.owned import list_schedules
from hourglass.operations.schedules.sponsoring import is_meant_for_sponsorship
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class TopUp:
    """One account's top-up, in wei."""

    account: str
    deposited: int
    per_day: int | None
    """The account's new daily limit, or None if it stays."""


@dataclass(frozen=True, slots=True)
class _DeliveryCredit:
    vault: FeeVault
    deliveries: Address
    balance: int
    label = "credit for deliveries"

    async def top_up(self, payer: Payer, wei: int, per_day: int | None) -> None:
        if per_day is not None:
            await payer.send(self.vault.build_allow_call(self.deliveries, per_day))
        if wei:
            await payer.send(self.vault.build_deposit_call(wei, payer.address), "Depositing")


@dataclass(frozen=True, slots=True)
class _OwnDeposit:
    """A schedule or a renewal account that is not sponsored."""

    label: str
    address: Address
    limits: SpendingLimits
    balance: int

    async def top_up(self, payer: Payer, wei: int, per_day: int | None) -> None:
        if per_day not in (None, self.limits.per_day_wei):
            limits = replace(self.limits, per_day_wei=per_day or 0)
            await payer.send(EvmSchedules.build_owner_call(self.address, "setLimits", limits.as_tuple()))
        if wei:
            await payer.send(CallContract(self.address, b"", wei), "Depositing")


_Account = Part | _DeliveryCredit | _OwnDeposit


async def top_up_destination(
    site: DeploymentSite, folder: Path | None, wei: int, per_day: int | None
) -> list[TopUp]:
    """Top up the gas deposit on a destination chain. Raises ConfigError if it pays for nothing, and ChainError."""
    payer = site.target
    chain_id = site.target.chain.chain_id
    names = None
    if per_day and folder and destination_budget(load_project(folder).funding, chain_id):
        names = await _find_published(site.source, load_workflows(folder))
    if (part := await _find_gas_deposit(site, names or ())) is None:
        raise invalid_config_error(
            f"{payer.address} has no gas deposit on chain {chain_id}: declare `funding.chains.{chain_id}`, and run "
            "`hourglass release publish`."
        )
    # Outside a project that funds this chain, the limit is the whole account's.
    part = replace(part, others=0) if per_day and names is None else part
    return [TopUp(part.label, wei, await part.top_up(wei, per_day))]


async def top_up_project(payer: Payer, folder: Path, wei: int, per_day: int | None) -> list[TopUp]:
    """Top up a project's accounts on the source chain, so that they come near their shares of the deposit.

    Sends nothing and returns an empty list if the project has no such accounts yet. Raises ConfigError or ChainError.
    """
    if not (accounts := await _find_accounts(payer, folder)):
        return []
    parts = share_top_up(wei, [share for _, share, _ in accounts], [held.balance for held, *_ in accounts])
    budget_shares = sum(share for *_, share in accounts)
    done = []
    for (account, _, share), part in zip(accounts, parts, strict=True):
        limit = None if per_day is None or not share else per_day * share // budget_shares
        if isinstance(account, Part) and isinstance(account.contract, AtCostVault) and per_day and limit:
            # `fees show` prints only the balance's share, so a larger number can be meant as a raise.
            current = account.limit - account.others
            if limit < current <= per_day:
                payer.progress.warn(
                    f"This lowers the balance's daily budget from {ETHER.format_amount(current)} to "
                    f"{ETHER.format_amount(limit)}, because --per-day is split among the project's accounts. To set "
                    f"only the balance's budget, add `--vault {account.contract.address}`."
                )
        if isinstance(account, Part):
            limit = await account.top_up(part, limit)
        else:
            await account.top_up(payer, part, limit)
        done.append(TopUp(account.label, part, limit))
    return done


async def _find_accounts(payer: Payer, folder: Path) -> list[tuple[_Account, int, int]]:
    """Return the existing accounts, each with its shares of the deposit and of the daily budget."""
    if (project := load_project(folder)).funding.deposit is None:
        return []
    workflows = load_workflows(folder)
    definitions = [workflow.compile() for workflow in workflows]
    feeds = [
        feed
        for workflow, definition in zip(workflows, definitions, strict=True)
        for feed in await find_workflow_feeds(payer, project, workflow, definition)
    ]
    needs = await read_needs(payer, workflows, definitions, feeds)
    names = [workflow.name for workflow in workflows]
    schedules = await _list_schedules(payer, names) if needs.schedules else []
    own = [view for view in schedules if view.sponsor is None and not is_meant_for_sponsorship(view.limits)]
    renewals = open_renewals(payer.chain, payer.network.chain)
    renewal = await renewals.account_of(payer.address) if renewals is not None and needs.renewals else None
    # Until the project is published again, its accounts stay as they were under a replaced vault.
    needs = replace(
        needs,
        can_sponsor_schedules=needs.can_sponsor_schedules and (not own or len(own) < len(schedules)),
        can_sponsor_renewals=renewal is None or renewal.sponsor is not None,
    )
    deposit, budget = find_shares(project.funding, needs, payer.chain.chain_id)
    published = await _find_published(payer, workflows)
    # The schedules divide one share.
    scale = max(1, len(own))
    accounts: list[tuple[_Account, int, int]] = []
    if deposit.balance and (balance := await _find_balance(payer, published, definitions, feeds)):
        accounts.append((balance, scale * deposit.balance, scale * budget.balance))
    if deposit.schedules:
        accounts += [(account, deposit.schedules, budget.schedules) for account in _list_own_deposits(own)]
    if deposit.renewals and (renewal_deposit := _find_renewal_deposit(renewal)):
        accounts.append((renewal_deposit, scale * deposit.renewals, 0))
    if deposit.gas and (gas := await _find_gas_deposit(DeploymentSite(payer, payer), published)):
        accounts.append((gas, scale * deposit.gas, scale * budget.gas))
    return accounts


async def _find_balance(
    payer: Payer,
    workflows: Sequence[str],
    definitions: Sequence[WorkflowDefinition],
    feeds: Sequence[DeclaredFeed],
) -> Part | _DeliveryCredit | None:
    """Return the project's balance. In a vault without budgets, it exists only if there are results to deliver."""
    if (vault := await AtCostVault.current(payer.chain)) is not None:
        part = await Part.read(DeploymentSite(payer, payer), vault, workflows)
        return await part.with_unmoved_projects()
    if (deliveries := find_deliveries(payer, definitions, feeds)) is None:
        return None
    earlier = await FeeVault.find_or_raise(payer.chain)
    return _DeliveryCredit(earlier, deliveries, await earlier.credit(None, payer.address))


def _list_own_deposits(schedules: Sequence[ScheduleOverview]) -> list[_OwnDeposit]:
    return [
        _OwnDeposit(f"schedule {view.schedule}", view.schedule, view.limits, view.balance_wei)
        for view in schedules
        if view.limits is not None
    ]


def _find_renewal_deposit(renewal: RenewalAccount | None) -> _OwnDeposit | None:
    if renewal is None or not renewal.limits.runs:
        return None
    return _OwnDeposit("renewal account", renewal.address, renewal.limits, renewal.balance_wei)


async def _find_published(payer: Payer, workflows: Sequence[Workflow]) -> list[str]:
    """Return the registered workflows' names. A part of an unpublished project would mark its deposit as paid."""
    return [flow.name for flow in workflows if await payer.chain.latest_workflow(payer.address, flow.name)]


async def _find_gas_deposit(site: DeploymentSite, workflows: Sequence[str]) -> Part | None:
    deposits = await GasDeposits.of_sponsor(site.target.chain, site.target.address)
    has_terms = (await deposits.account(site.target.address)).has_terms
    return await Part.read(site, deposits, workflows) if has_terms else None


async def _list_schedules(payer: Payer, names: Sequence[str]) -> list[ScheduleOverview]:
    """Return the payer's active schedules of these workflows."""
    return [
        own
        for own in await list_schedules(await require_schedules(payer.chain, payer.network.chain))
        if own.is_active and own.owner == own.creator == payer.address and own.workflow in names
    ]
