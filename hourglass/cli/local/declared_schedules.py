"""Creates and starts the schedules that a workflow's code declares, on a local network."""

from math import inf
from typing import Any

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.schedule_rows import schedule_row
from hourglass.cli.common.sending import open_silent_payer
from hourglass.operations.feeds.known_feeds import check_known_feeds
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.operations.registration import register
from hourglass.operations.review.forecast import Service
from hourglass.operations.review.funding_review import forecast_on_network
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    WorkflowStartRules,
    parse_limits,
    parse_sponsored_limits,
)
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.release import release_of, with_release


async def start_declared_schedules(
    network: NetworkConfig, workflow: Workflow, ether: str
) -> list[dict[str, Any]]:
    """Register a workflow with the network file's account, and create the schedules that its code declares.

    `ether` is the deposit of each schedule. If the fee vault has balances, it is the account's whole balance instead.
    Each timed schedule also starts one execution immediately. Raises ConfigError if a feed would reject or misread
    the workflow's values.
    """
    async with open_silent_payer(network) as payer:
        definition = workflow.compile()
        await check_known_feeds(payer, None, definition)
        account = await open_schedule_account(payer)
        latest = await payer.chain.latest_workflow(payer.address, workflow.name)
        if latest is not None and with_release(latest.definition, None) == definition:
            # Schedules need no new version, so keep the release that the latest version may name.
            definition = with_release(definition, release_of(latest.definition))
        await register(payer, definition, policy_timeout_s=inf)
        if (vault := await AtCostVault.current(payer.chain)) is None:
            terms = parse_limits(network, ether, None, None)
            creator = ScheduleCreator(account, account.address, workflow.name, *terms)
        else:
            await _fund_balance(payer, vault, workflow, ETHER.parse_amount(ether))
            limits = parse_sponsored_limits(network)
            creator = await ScheduleCreator.for_balance(account, account.address, workflow.name, limits)
        created = (await creator.create(WorkflowStartRules.from_workflow(workflow), again=True)).schedules
        for schedule in created[: len(workflow.schedules)]:
            # Start now, so that someone trying the project does not have to wait for the first occurrence.
            await account.send_owner_call(schedule.address, "startNow")
        return [schedule_row(schedule.overview) for schedule in created]


async def _fund_balance(payer: Payer, vault: AtCostVault, workflow: Workflow, deposit_wei: int) -> None:
    """Raise the budget by what the workflow needs. The first workflow also pays the deposit."""
    budget = (await vault.account(payer.address)).budget
    advised = (await forecast_on_network(vault, [Service.of(workflow)])).advised_budget
    await payer.send(vault.build_set_budget_call(budget + advised, 0 if budget else deposit_wei))
