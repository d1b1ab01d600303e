"""Sets up the account that pays for replacing a creator's streams, and finds the streams that lack one."""

from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.amounts import WEI_PER_GWEI, format_gwei
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import (
    RENEWAL_GAS,
    RenewalAccount,
    Renewals,
    open_renewals,
)
from hourglass.extensions.schedules.contracts.sponsors import Sponsors
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import NetworkReader, Payer, Reader
from hourglass.operations.policies.starters import allow_in_policies, explain_unlisted_starter
from hourglass.operations.schedules.funding import explain_missing_tokens
from hourglass.operations.schedules.sponsoring import NO_DAILY_LIMIT, find_budgeted_vault, sponsor
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.watching import acts_on_alarms
from hourglass.workflow.identifiers import Address


def require_renewals(chain: EvmChain, network: NetworkConfig) -> Renewals:
    """Return the network's `Renewals`. Raises ConfigError(CONTRACT_MISSING)."""
    if (renewals := open_renewals(chain, network.chain)) is None:
        detail = "Renewals need `chain.schedules` and `chain.deliveries` in the network file."
        raise ConfigError(Reason.CONTRACT_MISSING, detail)
    return renewals


async def fund_renewals(
    payer: Payer, deposit_wei: int, *, per_day_wei: int | None = None, max_gas_price_wei: int | None = None
) -> RenewalAccount:
    """Create or top up the payer's renewal account, and revive it if it has ended.

    By default, the daily limit grows by the deposit. The default gas price limit is the account's, or the network's
    for a new account.
    """
    account = await require_renewals(payer.chain, payer.network).account_of(payer.address)
    network_price_wei = int(payer.network.chain.max_fee_gwei * WEI_PER_GWEI)
    current = SpendingLimits(0, network_price_wei) if account is None else account.limits
    limits = SpendingLimits(
        _grow_limit(account, current, deposit_wei) if per_day_wei is None else per_day_wei,
        current.max_gas_price_wei if max_gas_price_wei is None else max_gas_price_wei,
    )
    return await _set_up_account(payer, deposit_wei, limits)


async def sponsor_renewals(
    payer: Payer, *, per_day_wei: int | None = None, max_gas_price_wei: int | None = None
) -> RenewalAccount:
    """Create or revive the payer's renewal account without a deposit, and let the payer's balance pay for it.

    Raises ConfigError if the payer has no budget in the fee vault or the account cannot be sponsored.
    """
    account = await require_renewals(payer.chain, payer.network).account_of(payer.address)
    vault = await find_budgeted_vault(payer.chain, payer.address)
    if vault is None or (
        account is not None and not await Sponsors(payer.chain).can_sponsor(account.address)
    ):
        raise invalid_config_error(
            f"{payer.address} has no renewal account that a balance can pay for: create one with --deposit ETHER."
        )
    per_day_wei = NO_DAILY_LIMIT if per_day_wei is None else per_day_wei
    account = await fund_renewals(payer, 0, per_day_wei=per_day_wei, max_gas_price_wei=max_gas_price_wei)
    await sponsor(payer, vault, [account.address])
    return replace(account, sponsor=await vault.account(payer.address))


def _grow_limit(account: RenewalAccount | None, limits: SpendingLimits, deposit_wei: int) -> int:
    if account is not None and account.sponsor is not None:
        return limits.per_day_wei
    return deposit_wei + (0 if limits.per_day_wei == NO_DAILY_LIMIT and deposit_wei else limits.per_day_wei)


async def _set_up_account(payer: Payer, deposit_wei: int, limits: SpendingLimits) -> RenewalAccount:
    """Create or top up the payer's renewal account, set its limits, and trust it as a starter."""
    renewals = require_renewals(payer.chain, payer.network)
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    account = await renewals.account_of(payer.address)
    if account is None:
        await payer.deploy("Renewals", renewals.creation_code)
        # The account comes last, because a second run of an interrupted command leaves an existing account alone.
        address = await renewals.account_address(payer.address)
        if not await deliveries.is_sponsored_starter(payer.address, address):
            await payer.send(deliveries.build_set_starter_call(address))
        await payer.send(renewals.build_create_call(limits, deposit_wei))
        account = await renewals.account_of(payer.address)
        assert account is not None, "the call has created it"
    elif deposit_wei and account.sponsor is not None and (vault := await AtCostVault.current(payer.chain)):
        await payer.send(vault.build_deposit_call(deposit_wei, payer.address))
        account = replace(account, sponsor=await vault.account(payer.address))
    elif deposit_wei:
        await payer.send(CallContract(account.address, b"", deposit_wei))
        account = replace(account, balance_wei=account.balance_wei + deposit_wei)
    if account.limits != limits:
        await payer.send(EvmSchedules.build_owner_call(account.address, "setLimits", limits.as_tuple()))
        payer.progress.mark_rerun_safe()
    if not account.is_trusted:
        await payer.send(deliveries.build_set_starter_call(account.address))
    return replace(account, limits=limits, is_trusted=True)


async def cover_scheduled_streams(
    payer: Payer, workflow: RegisteredWorkflow, deposit_wei: int, gas_price_wei: int
) -> None:
    """Add a requested deposit to the renewal account, and warn if the workflow's streams are not covered.

    `gas_price_wei` is the maximum gas price of a new renewal account.
    """
    if deposit_wei:
        account = await require_renewals(payer.chain, payer.network).account_of(payer.address)
        limits = SpendingLimits(0, gas_price_wei) if account is None else account.limits
        # A disabled table affects all streams on the same day.
        limits = replace(limits, per_day_wei=_grow_limit(account, limits, deposit_wei))
        account = await _set_up_account(payer, deposit_wei, limits)
        payer.progress.note(f"The renewal account {account.address} gets {format_ether(deposit_wei)}.")
        await allow_in_policies(payer, workflow, account.address)
    await warn_about_missing_cover(payer, workflow)


async def warn_about_missing_cover(payer: Payer, workflow: RegisteredWorkflow) -> None:
    """Report why a replacement of the workflow's streams would fail, if it would."""
    reader = NetworkReader(payer.network, payer.chain, payer.progress)
    if gap := await explain_missing_cover(reader, workflow.creator, workflow.definition):
        payer.progress.warn(gap)


async def can_reject_tables(chain: EvmChain, network: NetworkConfig) -> bool:
    """Return False for a single chain with local operator tables, which are never disabled or skipped."""
    return bool(network.chains) or await chain.uses_eigenlayer()


async def explain_missing_cover(reader: Reader, creator: Address, definition: WorkflowDefinition) -> str:
    """Return why a replacement of the workflow's streams would fail, or "" if it works or is never needed."""
    chain = reader.chain
    network = reader.network
    if not any(phase.is_stream for phase in definition.phases) or not await can_reject_tables(chain, network):
        return ""
    gap = f"If a chain disables or skips the operator table of {definition.name}, no replacement starts"
    if acts_on_alarms(definition):
        obstacle = await _explain_missing_restart(reader, creator, definition.name)
        return obstacle and f"{gap}, because {obstacle}."
    command = f"`hourglass schedule renewals {definition.name} --deposit ETHER`"
    if await find_budgeted_vault(chain, creator) is not None:
        command = f"`hourglass schedule renewals {definition.name}`"
    if not definition.has_only_streams:
        return f"{gap}, because it would repeat the other phases. Move the streams to their own workflow."
    if (renewals := open_renewals(chain, network.chain)) is None:
        return f"{gap}, because the network file lacks `chain.schedules` or `chain.deliveries`."
    if (account := await renewals.account_of(creator)) is None:
        return (
            f"{gap}, because there is no renewal account yet. `hourglass release publish` creates one for a project "
            f"with `funding.deposit`. Otherwise, as {creator}, run {command}."
        )
    if account.obstacle:
        remedy = f"`hourglass schedule resume {account.address}`" if account.is_paused else command
        return f"{gap}, because the renewal account {account.address} {account.obstacle}. Run {remedy}."
    shortfall = await _explain_shortfall(
        chain, account, await chain.latest_workflow(creator, definition.name)
    )
    if shortfall:
        return f"{gap}, because the renewal account {account.address} {shortfall}."
    unlisted = await explain_unlisted_starter(reader, creator, definition, account.address)
    return unlisted and f"A replacement of {definition.name} would not reach every feed. {unlisted}"


async def _explain_missing_restart(reader: Reader, creator: Address, name: str) -> str:
    """Return why a watcher's timed schedules, present or future, could not restart it, or ""."""
    if (renewals := open_renewals(reader.chain, reader.network.chain)) is None:
        return "the network file lacks `chain.schedules` or `chain.deliveries`"
    schedules = renewals.schedules
    if not await schedules.can_restart_watchers():
        return (
            "the network's `Schedules` is from an earlier release. Move to the one from `hourglass deploy schedules`, "
            "or run `hourglass workflow cancel` when that happens"
        )
    for overview in await schedules.list_timed_overviews():
        is_own = (overview.owner, overview.creator, overview.workflow) == (creator, creator, name)
        if is_own and overview.is_active and await schedules.allows_overlaps(overview.schedule):
            return f'schedule {overview.schedule} has overlap="start". Replace it with one that has overlap="wait"'
    return ""


async def _explain_shortfall(
    chain: EvmChain, account: RenewalAccount, workflow: RegisteredWorkflow | None
) -> str:
    """Return why the account could not pay for a renewal at today's prices, or ""."""
    fees = await chain.fees()
    vault = await FeeVault.find(chain)
    limits = account.limits
    if fees.price_wei > limits.max_gas_price_wei:
        limit = format_gwei(limits.max_gas_price_wei)
        return f"pays at most {limit} for gas. Raise --max-gas-price with `hourglass schedule renewals`"
    if account.sponsor is not None:
        return await _explain_low_balance(chain, account, workflow, fees.base_fee_wei)
    cost_wei = RENEWAL_GAS * fees.price_wei
    if vault is not None and workflow is not None:
        try:
            fee = await vault.quote(
                workflow.workflow_id, account.address, b"", len(workflow.definition.phases)
            )
        except RevertedError as error:
            return f"gets no price from the fee vault: {error.detail.removesuffix('.')}"
        if fee.token is None:
            cost_wei += fee.amount
        elif shortfall := await explain_missing_tokens(vault, account.address, fee):
            return shortfall
    if (available_wei := min(account.balance_wei, limits.per_day_wei)) < cost_wei:
        costs = f"{format_ether(available_wei)} a day, and a start costs about {format_ether(cost_wei)}"
        return f"may spend {costs}. Raise its deposit or --per-day with `hourglass schedule renewals`"
    return ""


async def _explain_low_balance(
    chain: EvmChain, account: RenewalAccount, workflow: RegisteredWorkflow | None, base_fee_wei: int
) -> str:
    if workflow is None or (vault := await AtCostVault.current(chain)) is None:
        return ""
    start = workflow.workflow_id, account.address, b"", len(workflow.definition.phases)
    try:
        await vault.check_start(workflow.creator, *start, base_fee_wei)
    except RevertedError as error:
        return f"cannot start it from its owner's balance: {error.detail.removesuffix('.')}"
    return ""
