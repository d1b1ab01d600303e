"""Plans the creator's gas deposit on one chain: its ether, its limits and the contracts that it covers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from hourglass.chain.fees.gas_deposits import GasDeposits, GasTarget
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.amounts import WEI_PER_GWEI
from hourglass.operations.consumer_lookup import (
    consumer_slots,
)
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.plan import Plan, Step, describe_limits
from hourglass.operations.feeds.site import Site
from hourglass.operations.gas_deposits import (
    DEFAULT_FEED_INTERVAL_S,
    DEFAULT_GAS_PRICE_GWEI,
    DEFAULT_MAX_GAS,
    check_relayers,
    send_to_deposits,
    warn_about_unfunded_relayers,
)
from hourglass.operations.project.funding_settings import GasBudget
from hourglass.operations.schedules.creating import DEFAULT_DEPOSIT_DAYS
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Covered:
    """A contract whose calls the deposit must pay for."""

    label: str
    address: Callable[[], Address | None]
    """Returns None until an earlier step has deployed the contract."""
    is_feed: bool = True


def find_covered(
    site: Site, definitions: Sequence[WorkflowDefinition], feeds: Sequence[DeclaredFeed]
) -> list[Covered]:
    """Return the streams' feeds on a chain, and its deliveries contract if it is a destination of other results."""
    chain, by_name = site.target.chain, {definition.name: definition for definition in definitions}
    covered, has_results = [], False
    for feed in feeds:
        if feed.chain_id != chain.chain_id:
            continue
        if by_name[feed.workflow].phases[feed.phase].is_stream:
            covered.append(Covered(f"the updates of the feed {feed.name}", _address_of(feed)))
        else:
            has_results = True
    for definition in definitions:
        for (index, chain_id), consumer in consumer_slots(definition, site.source.chain.chain_id).items():
            if chain_id == chain.chain_id and definition.phases[index].is_stream:
                covered.append(Covered(f"the updates of {consumer.account}", _constant(consumer.account)))
            elif chain_id == chain.chain_id:
                has_results = True
    if has_results and site.destination_id is not None:
        covered.append(Covered("the deliveries of results", _constant(chain.state_machine), is_feed=False))
    return covered


def _address_of(feed: DeclaredFeed) -> Callable[[], Address | None]:
    return lambda: feed.address


def _constant(address: Address) -> Callable[[], Address]:
    return lambda: address


async def plan_gas(plan: Plan, site: Site, budget: GasBudget, covered: Sequence[Covered]) -> None:
    """Add the steps that a chain's deposit lacks. Raises ConfigError or ChainError."""
    payer, chain_id = site.target, site.target.chain.chain_id
    deposits = await GasDeposits.of_sponsor(payer.chain, payer.address)
    account = await deposits.account(payer.address)

    async def send(function: str, *arguments: object, value_wei: int = 0) -> None:
        await send_to_deposits(payer, deposits.address, function, *arguments, value_wei=value_wei)

    # The terms record that the deposit was paid. Only the creator can set them, and nothing is spent without them, so
    # until then the balance shows what an interrupted run has paid.
    if account.has_terms:
        command = f"hourglass gas deposit ETHER --chain {chain_id}"
        plan.note_shortfall(f"The gas deposit on chain {chain_id}", account.balance, budget.deposit, command)
    elif (wei := budget.deposit - account.balance) > 0:
        text = f"Pay {ETHER.format_amount(wei)} into the gas deposit, once."
        plan.steps.append(Step(chain_id, text, lambda: send("deposit", payer.address, value_wei=wei), wei))

    per_day = account.per_day if account.has_terms else budget.deposit // DEFAULT_DEPOSIT_DAYS
    limits = (
        per_day if budget.per_day is None else budget.per_day,
        budget.max_gas_price or account.max_gas_price or DEFAULT_GAS_PRICE_GWEI * WEI_PER_GWEI,
    )
    if limits != (account.per_day, account.max_gas_price):
        relayers, before = account.relayers, ""
        if account.has_terms:
            before = f", instead of {describe_limits(account.per_day, account.max_gas_price)}"
        else:
            relayers = check_relayers(await site.source.chain.aggregators())

        async def set_terms() -> None:
            await send("setTerms", *limits, relayers)
            if site.destination_id is not None:
                await warn_about_unfunded_relayers(payer, relayers)

        paid = ", ".join(map(str, relayers)) or "any account"
        text = f"Let the gas deposit pay {describe_limits(*limits)}{before}, to {paid}."
        plan.steps.append(Step(chain_id, text, set_terms))

    async def plan_cover(contract: Covered) -> None:
        address = contract.address()
        target = GasTarget() if address is None else await deposits.target(payer.address, address)
        max_gas, interval_s = budget.max_gas or target.max_gas or DEFAULT_MAX_GAS, target.interval_s
        if contract.is_feed and budget.interval_s is not None:
            interval_s = budget.interval_s
        elif contract.is_feed and not target.max_gas:
            interval_s = DEFAULT_FEED_INTERVAL_S
        if (max_gas, interval_s) != (target.max_gas, target.interval_s):
            text = f"Cover {contract.label}: up to {max_gas:,} gas each, at least {interval_s} s apart."
            plan.steps.append(
                Step(chain_id, text, lambda: send("setTarget", contract.address(), max_gas, interval_s))
            )

    for contract in covered:
        await plan_cover(contract)
