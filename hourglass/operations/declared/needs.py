"""Reads what a project must pay for on the source chain."""

from collections.abc import Sequence

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.gas import find_covered
from hourglass.operations.declared.split import Needs
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import WorkflowStartRules
from hourglass.operations.schedules.renewals import can_reject_tables
from hourglass.operations.schedules.sponsoring import can_be_sponsored, can_sponsor_new
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import acts_on_alarms
from hourglass.workflow.identifiers import Address


async def read_needs(
    payer: Payer,
    workflows: Sequence[Workflow],
    definitions: Sequence[WorkflowDefinition],
    feeds: Sequence[DeclaredFeed],
) -> Needs:
    """Return the needs of a project's workflows. Raises ConfigError or ChainError."""
    chain, vault = payer.chain, await FeeVault.find(payer.chain)
    schedules = sum(len(WorkflowStartRules.from_workflow(workflow).distinct()) for workflow in workflows)
    renewals = open_renewals(chain, payer.network.chain)
    account = None if renewals is None else await renewals.account_of(payer.address)
    # A watcher's own schedule restarts it.
    has_streams = any(each.has_only_streams and not acts_on_alarms(each) for each in definitions)
    deliveries = find_deliveries(payer, definitions, feeds)
    covered = find_covered(DeploymentSite(payer, payer), definitions, feeds)
    return Needs(
        schedules,
        renewals=has_streams and renewals is not None and await can_reject_tables(chain, payer.network),
        deliveries=deliveries is not None
        and vault is not None
        and await vault.allowance(payer.address, deliveries) is not None,
        feeds=any(each.is_feed for each in covered),
        forwarders=any(each.actions for each in covered),
        has_budgets=await AtCostVault.current(chain) is not None,
        can_sponsor_schedules=not schedules
        or await can_sponsor_new((await open_schedule_account(payer)).schedules),
        can_sponsor_renewals=account is None or await can_be_sponsored(chain, account.address),
    )


def find_deliveries(
    payer: Payer, definitions: Sequence[WorkflowDefinition], feeds: Sequence[DeclaredFeed] = ()
) -> Address | None:
    """Return the Deliveries contract if it delivers results of these workflows."""
    fed = {(feed.workflow, feed.phase) for feed in feeds if feed.destination_id is None}
    has_results = any(
        not phase.is_stream and (phase.consumer is not None or (definition.name, index) in fed)
        for definition in definitions
        for index, phase in enumerate(definition.phases)
    )
    address = payer.network.chain.deliveries
    return Address.parse(address) if has_results and address is not None else None
