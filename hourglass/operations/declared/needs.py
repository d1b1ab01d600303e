"""Reads what a project must pay for on the source chain."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.renewals import open_renewals
from hourglass.extensions.schedules.contracts.sponsors import Sponsors
from hourglass.operations.consumer_lookup import consumer_slots
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.split import Needs
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import WorkflowStartRules
from hourglass.operations.schedules.renewals import can_reject_tables
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import acts_on_alarms
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.series import sends_calls


def find_needs(
    definitions: Sequence[WorkflowDefinition], chain_id: int, declares_feeds: bool, schedules: int = 1
) -> Needs:
    """Return the needs that follow from a project's files, on a source chain whose balances pay for schedules.

    `declares_feeds` is True if the project file gives a stream a feed on that chain.
    """
    streams = [
        definition.phases[index]
        for definition in definitions
        for index, consumer_chain in consumer_slots(definition, chain_id)
        if consumer_chain == chain_id and definition.phases[index].is_stream
    ]
    feeds = declares_feeds or not all(map(sends_calls, streams))
    return Needs(schedules, feeds=feeds, forwarders=any(map(sends_calls, streams)))


async def read_needs(
    payer: Payer,
    workflows: Sequence[Workflow],
    definitions: Sequence[WorkflowDefinition],
    feeds: Sequence[DeclaredFeed],
) -> Needs:
    """Return the needs of a project's workflows. Raises ConfigError or ChainError."""
    chain = payer.chain
    vault = await FeeVault.find(payer.chain)
    schedules = sum(len(WorkflowStartRules.from_workflow(workflow).distinct()) for workflow in workflows)
    renewals = open_renewals(chain, payer.network.chain)
    account = None if renewals is None else await renewals.account_of(payer.address)
    # A watcher's own schedule restarts it.
    has_streams = any(flow.has_only_streams and not acts_on_alarms(flow) for flow in definitions)
    deliveries = find_deliveries(payer, definitions, feeds)
    declares_feeds = any(feed.chain_id == chain.chain_id and feed.is_stream for feed in feeds)
    return replace(
        find_needs(definitions, chain.chain_id, declares_feeds, schedules),
        renewals=has_streams and renewals is not None and await can_reject_tables(chain, payer.network),
        deliveries=deliveries is not None
        and vault is not None
        and await vault.allowance(payer.address, deliveries) is not None,
        has_budgets=await AtCostVault.current(chain) is not None,
        can_sponsor_schedules=not schedules
        or await (await open_schedule_account(payer)).schedules.can_sponsor_new(),
        can_sponsor_renewals=account is None or await Sponsors(chain).can_sponsor(account.address),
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
