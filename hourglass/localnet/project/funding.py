"""Applies a project's `funding` on a local network that charges fees."""

from collections.abc import Sequence

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.extensions.costs.loads import Service
from hourglass.localnet.project.feeds import apply_locally
from hourglass.operations.declared.feed import DeclaredFeed, with_feeds
from hourglass.operations.declared.gas import find_covered, plan_gas
from hourglass.operations.declared.needs import find_needs
from hourglass.operations.declared.plan import Plan
from hourglass.operations.declared.split import destination_budget, split_funding
from hourglass.operations.feeds.site import open_site
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import ProjectConfig
from hourglass.operations.review.funding_review import forecast_on_network
from hourglass.workflow.authoring.workflow import Workflow


async def fund_workflow(
    payer: Payer,
    vault: AtCostVault,
    workflow: Workflow,
    project: ProjectConfig,
    feeds: Sequence[DeclaredFeed],
    default_wei: int,
) -> None:
    """Fund the creator's balance and the gas deposits, split as by `release publish`. Deposits are paid once.

    Without a declared deposit, the balance gets `default_wei`. Without a declared budget, each workflow raises the
    budget by what it needs. Raises ConfigError or ChainError.
    """
    funding = project.funding
    definitions = [with_feeds(workflow.compile(), feeds)]
    needs = find_needs(definitions, payer.chain.chain_id, bool(project.feeds))
    split = split_funding(funding, needs, payer.chain.chain_id)
    budget = await vault.budget(payer.address)
    estimate = await forecast_on_network(vault, [Service.of(workflow)])
    deposit_wei = default_wei
    per_day = budget + estimate.advised_budget
    if split.balance is not None:
        deposit_wei = split.balance.deposit
        per_day = split.balance.per_day or per_day
    await payer.send(vault.build_set_budget_call(per_day, 0 if budget else deposit_wei))

    destinations = {
        other.chain_id: destination_budget(funding, other.chain_id) for other in payer.network.chains
    }
    for chain_id, gas in {payer.chain.chain_id: split.gas, **destinations}.items():
        if gas is None:
            continue
        async with open_site(payer, chain_id) as site:
            plan = Plan()
            if covered := await find_covered(site, definitions, feeds):
                await plan_gas(plan, site, gas, covered, advised_per_day=estimate.feed_advised_budget)
            await apply_locally(plan, payer)
