"""Warns if a schedule's deposit or spending limits are too low, before the user pays."""

from collections.abc import Iterator

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import balance_of, read_currency
from hourglass.chain.fees.vault import FeeVault, Price
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.common.amounts import format_gwei
from hourglass.errors import RevertedError
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.extensions.schedules.contracts.budget import (
    START_GAS,
    count_starts_without_actions,
    count_worst_case_starts,
)
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.project.contract_addresses import PROJECT
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import Schedule


async def find_funding_warnings(
    chain: EvmChain,
    workflow: RegisteredWorkflow,
    initiator: Address,
    schedule: Schedule | None,
    limits: SpendingLimits,
    deposit_wei: int,
    *,
    is_declared: bool = False,
) -> list[str]:
    """Return the `funding_warnings` at the chain's current prices."""
    start_wei, gas_price_wei = await estimate_start(chain, workflow, initiator, schedule, limits)
    starts_per_day = count_starts_without_actions(workflow.definition, schedule)
    peak = count_worst_case_starts(workflow.definition, schedule) if is_declared else 0
    return list(
        funding_warnings(starts_per_day, start_wei, gas_price_wei, limits, deposit_wei, is_declared, peak)
    )


def describe_allowance(starts: int) -> str:
    """Describe a daily limit by the starts that it allows. An alarm or event takes one start for each action."""
    return f"about {starts:,} {'start or action' if starts == 1 else 'starts or actions'} a day"


async def estimate_start(
    chain: EvmChain,
    workflow: RegisteredWorkflow,
    initiator: Address,
    schedule: Schedule | None,
    limits: SpendingLimits,
) -> tuple[int, int]:
    """Return the wei that one start counts against the daily limit, and the current gas price."""
    gas_price_wei = (await chain.fees()).price_wei
    fee_wei = await quote_ether_fee(chain, workflow, initiator, b"" if schedule is None else schedule.payload)
    tariff = Tariff(await read_storage_prices_or_default(chain.rpc), has_vault=bool(fee_wei))
    gas = max(START_GAS, tariff.start_gas(is_for_event=schedule is None))
    return gas * min(gas_price_wei, limits.max_gas_price_wei) + fee_wei, gas_price_wei


async def quote_ether_fee(
    chain: EvmChain, workflow: RegisteredWorkflow, initiator: Address, payload: bytes
) -> int:
    """Return the wei of an execution's fee, or 0 if it is unknown or in a token. The version may be a planned one."""
    if (vault := await FeeVault.find(chain)) is None:
        return 0
    try:
        price = await vault.quote(workflow.workflow_id, initiator, payload, len(workflow.definition.phases))
    except RevertedError:
        return 0  # A pricer may reject this account but accept the schedule.
    if price.token is not None:
        return 0
    if await chain.workflow(workflow.workflow_id) is not None:
        return price.amount
    # The vault cannot price the streams of a version that is not registered yet.
    if (at_cost := await AtCostVault.at(chain, vault.address)) is not None:
        return price.amount + (await at_cost.terms()).most_tick_fees(workflow.definition)
    if meter := await StreamMeter.of_vault(vault):
        return price.amount + (await meter.rate(None)).deposit_for(workflow.definition)
    return price.amount


async def find_fee_token(chain: EvmChain) -> Address | None:
    """Return the token in which new executions pay, or None if they pay in ether or are free."""
    vault = await FeeVault.find(chain)
    return None if vault is None else (await vault.fee_schedule()).token


async def explain_missing_tokens(vault: FeeVault, account: Address, fee: Price) -> str:
    """Return why a schedule or a renewal account cannot pay a fee in a token, or "". Its refunds count too."""
    chain = vault.chain
    token = fee.token
    if token is None:
        return ""
    if await balance_of(chain, token, account) + await vault.credit(token, account) >= fee.amount:
        return ""
    amount = (await read_currency(chain, token)).format_amount(fee.amount)
    return f"cannot pay the fee of {amount}. Transfer the tokens to it"


async def find_token_shortfall(account: ScheduleAccount, overview: ScheduleOverview) -> str:
    """Return a warning if a schedule lacks the tokens for its workflow's fee, or ""."""
    chain = account.chain
    address = overview.schedule
    if (vault := await FeeVault.find(chain)) is None:
        return ""
    if (workflow := await chain.latest_workflow(overview.creator, overview.workflow)) is None:
        return ""
    payload = (await account.schedules.view(address)).schedule.payload if overview.is_timed else b""
    try:
        fee = await vault.quote(workflow.workflow_id, address, payload, len(workflow.definition.phases))
    except RevertedError:
        return ""  # More tokens would not help, and the start reports the pricer's error.
    shortfall = await explain_missing_tokens(vault, address, fee)
    return shortfall and f"Schedule {address} of {overview.workflow} {shortfall}."


async def warn_about_new_limits(
    account: ScheduleAccount, schedule_address: Address, limits: SpendingLimits
) -> None:
    """Report funding warnings for an existing schedule, assuming the given new limits."""
    overview = await account.schedules.get_overview(schedule_address)
    workflow = await account.chain.latest_workflow(overview.creator, overview.workflow)
    if overview.sponsor is not None:
        if limits.per_day_wei != (overview.limits and overview.limits.per_day_wei):
            account.progress.note(
                "The owner's balance pays for this schedule, so its own daily limit counts only the gas of its starts. "
                f"The balance's daily budget of {format_ether(overview.sponsor.budget)} limits everything. To change "
                "that, run `hourglass fees deposit 0 --per-day ETHER`."
            )
    elif workflow is not None and limits.runs:
        terms = (await account.schedules.view(schedule_address)).schedule if overview.is_timed else None
        warnings = await find_funding_warnings(
            account.chain, workflow, schedule_address, terms, limits, overview.balance_wei
        )
        account.progress.warn(*warnings)


async def warn_about_used_limit(account: ScheduleAccount, address: Address) -> None:
    """Report if today's limit leaves no room for a start, because more ether does not restart such a schedule."""
    if await account.schedules.owner_of(address) == address:
        return  # A renewal account takes deposits too.
    overview = await account.schedules.get_overview(address)
    usage = overview.usage
    start_wei = overview.start_wei
    if overview.sponsor is not None:
        if overview.obstacle:
            account.progress.warn(
                f"The schedule still cannot start: {overview.obstacle} To add ether or raise the daily budget, its "
                "owner runs `hourglass fees deposit ETHER --per-day ETHER`."
            )
        return
    if usage is None or start_wei is None:
        return
    if overview.spent_today_wei + start_wei > usage.per_day_wei:
        account.progress.warn(
            f"The daily limit of {format_ether(usage.per_day_wei)} allows no further start today (UTC). To continue "
            f"at once, run `hourglass schedule limit {address} --per-day ETHER`."
        )


def funding_warnings(
    starts_per_day: float,
    start_wei: int,
    gas_price_wei: int,
    limits: SpendingLimits,
    deposit_wei: int,
    is_declared: bool = False,
    peak: int = 0,
) -> Iterator[str]:
    """Yield a warning for each limit or deposit that is too low for the expected starts. Does no I/O.

    `is_declared` is True if the limits come from the project file, which would override `hourglass schedule limit`.
    `peak` is the number of starts that alarms or events can cause on a busy day.
    """

    def remedy(setting: str) -> str:
        if is_declared:
            return f"To raise the limit, set `funding.schedules.{setting}` in {PROJECT}."
        return f"To raise the limit, use `hourglass schedule limit --{setting.replace('_', '-')}`."

    per_day_wei = limits.per_day_wei
    start_cost = format_ether(start_wei)
    if gas_price_wei > limits.max_gas_price_wei:
        current = format_gwei(gas_price_wei, 3)
        limit = format_gwei(limits.max_gas_price_wei)
        yield (
            f"The schedule starts nothing while gas costs {current}: it pays at most {limit}. "
            f"{remedy('max_gas_price')}"
        )
    if deposit_wei < start_wei:
        yield f"The deposit of {format_ether(deposit_wei)} may not pay for a start, which costs about {start_cost}."
    if per_day_wei < start_wei:
        yield (
            f"The schedule may spend {format_ether(per_day_wei)} a day, but a start costs about {start_cost}. "
            f"{remedy('per_day')}"
        )
    elif per_day_wei < starts_per_day * start_wei:
        yield (
            f"The schedule may spend {format_ether(per_day_wei)} a day, which pays for about "
            f"{per_day_wei // start_wei:,} of {starts_per_day:,.0f} starts. The others wait for the next day (UTC). "
            f"{remedy('per_day')}"
        )
    elif per_day_wei < peak * start_wei:
        yield (
            f"The daily limit of {format_ether(per_day_wei)} allows {describe_allowance(per_day_wei // start_wei)}, "
            f"but a busy day can take {peak:,}, or {format_ether(peak * start_wei)}. At the limit, nothing starts "
            f"until the next day (UTC). {remedy('per_day')}"
        )
