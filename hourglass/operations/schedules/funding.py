"""Warns if a schedule's deposit or spending limits are too low, before the user pays."""

from collections.abc import Iterator
from contextlib import suppress

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.amounts import format_gwei
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.overviews import START_GAS
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import DAY_S, Overlap, Schedule, occurrences_per_day


async def warn_about_funding(
    payer: Payer,
    workflow: RegisteredWorkflow,
    initiator: Address,
    schedule: Schedule | None,
    limits: SpendingLimits,
    deposit_wei: int,
) -> None:
    """Report a warning for each limit or deposit that is too low. `schedule` is None for an event-driven schedule."""
    start_wei, gas_price_wei = await estimate_start(payer.chain, workflow, initiator, schedule, limits)
    starts_per_day = expected_starts_per_day(workflow.definition, schedule)
    for warning in funding_warnings(starts_per_day, start_wei, gas_price_wei, limits, deposit_wei):
        payer.progress.note(f"! {warning}")


def expected_starts_per_day(definition: WorkflowDefinition, schedule: Schedule | None) -> float:
    """Return the usual number of starts. Unless executions overlap, a stream holds off the next until its timeout."""
    if schedule is None:
        return 1.0
    busy_s = max((phase.timeout_s for phase in definition.phases if phase.is_stream), default=0)
    if schedule.overlap is Overlap.START or not busy_s:
        return occurrences_per_day(schedule)
    return min(occurrences_per_day(schedule), DAY_S / busy_s)


async def estimate_start(
    chain: EvmChain,
    workflow: RegisteredWorkflow,
    initiator: Address,
    schedule: Schedule | None,
    limits: SpendingLimits,
) -> tuple[int, int]:
    """Return the wei that one start counts against the daily limit, and the current gas price."""
    fees, vault, fee_wei = await chain.fees(), await FeeVault.find(chain), 0
    gas_price_wei = fees.base_fee_wei + fees.priority_fee_wei
    if vault is not None:
        payload = b"" if schedule is None else schedule.payload
        with suppress(RevertedError):  # a pricer may reject this account but accept the schedule
            price = await vault.quote(
                workflow.workflow_id, initiator, payload, len(workflow.definition.phases)
            )
            fee_wei = price.amount if price.token is None else 0
    return START_GAS * min(gas_price_wei, limits.max_gas_price_wei) + fee_wei, gas_price_wei


async def warn_about_new_limits(
    account: ScheduleAccount, schedule_address: Address, limits: SpendingLimits
) -> None:
    """Report funding warnings for an existing schedule, assuming the given new limits."""
    overview = await account.schedules.get_overview(schedule_address)
    workflow = await account.chain.latest_workflow(overview.creator, overview.workflow)
    if workflow is not None and limits.runs:
        terms = None if overview.is_for_events else (await account.schedules.view(schedule_address)).schedule
        await warn_about_funding(account, workflow, schedule_address, terms, limits, overview.balance_wei)


def funding_warnings(
    starts_per_day: float, start_wei: int, gas_price_wei: int, limits: SpendingLimits, deposit_wei: int
) -> Iterator[str]:
    """Yield a warning for each limit or deposit that is too low for the expected starts. Does no I/O."""
    per_day_wei, start_cost = limits.per_day_wei, format_ether(start_wei)
    if gas_price_wei > limits.max_gas_price_wei:
        current, limit = format_gwei(gas_price_wei, 3), format_gwei(limits.max_gas_price_wei)
        yield (
            f"The schedule starts nothing while gas costs {current}: it pays at most {limit} "
            "(--max-gas-price)."
        )
    if deposit_wei < start_wei:
        yield f"The deposit of {format_ether(deposit_wei)} may not pay for a start, which costs about {start_cost}."
    if per_day_wei < start_wei:
        yield (
            f"The schedule may spend {format_ether(per_day_wei)} a day (--per-day), but a start costs "
            f"about {start_cost}."
        )
    elif per_day_wei < starts_per_day * start_wei:
        yield (
            f"The schedule may spend {format_ether(per_day_wei)} a day (--per-day), which pays for about "
            f"{per_day_wei // start_wei:,} of {starts_per_day:,.0f} starts. The others wait for the next day (UTC)."
        )
