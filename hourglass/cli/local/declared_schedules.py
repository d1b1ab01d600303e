"""Creates and starts the schedules that a workflow's code declares, on a local network."""

from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.schedule_rows import schedule_row
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.feeds import register_with_feeds
from hourglass.cli.local.funding import fund_workflow
from hourglass.operations.cancelling import cancel
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.settings import ProjectConfig, load_project
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    WorkflowStartRules,
    parse_limits,
    parse_sponsored_limits,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.cli.local.project import LocalProject


async def start_declared_schedules(
    network: NetworkConfig, workflow: Workflow, ether: str, project: "LocalProject | None" = None
) -> list[dict[str, Any]]:
    """Register a workflow with the network file's account, and create the schedules that its code declares.

    `ether` is the deposit of each schedule. If the fee vault has balances, it is the account's whole balance instead,
    unless the project declares its `funding`. The project's feeds are connected first. Each timed schedule also starts
    one execution immediately. Raises ConfigError if a feed would reject or misread the workflow's values.
    """
    async with open_silent_payer(network) as payer:
        account = await open_schedule_account(payer)
        if project is None:
            feeds = await register_with_feeds(payer, workflow, None)
        else:
            feeds = await project.register(payer, workflow)
        if (vault := await AtCostVault.current(payer.chain)) is None:
            terms = parse_limits(network, ether, None, None)
            creator = ScheduleCreator(account, account.address, workflow.name, *terms)
        else:
            config = ProjectConfig() if project is None else load_project(project.folder)
            await fund_workflow(payer, vault, workflow, config, feeds, ETHER.parse_amount(ether))
            limits = parse_sponsored_limits(network)
            creator = await ScheduleCreator.for_balance(account, account.address, workflow.name, limits)
        created = (await creator.create(WorkflowStartRules.from_workflow(workflow), again=True)).schedules
        for schedule in created[: len(workflow.schedules)]:
            # Start now, so that someone trying the project does not have to wait for the first occurrence.
            await account.send_owner_call(schedule.address, "startNow")
        return [schedule_row(schedule.overview) for schedule in created]


async def restart_streams(network: NetworkConfig, name: str, schedules: Collection[str]) -> None:
    """Cancel the streams of a workflow's earlier versions, and start its timed schedules now. Raises HourglassError."""
    async with open_silent_payer(network) as payer:
        if (latest := await payer.chain.latest_workflow(payer.address, name)) is None:
            return
        running = await StreamMover(payer, latest).list_running()
        for stream in running:
            if stream.version.version != latest.version and stream.starter != "other":
                await cancel(payer.chain, payer.sender, stream.start.execution_id)
        started = {stream.start.initiator for stream in running if stream.version.version == latest.version}
        account = await open_schedule_account(payer)
        for schedule in {*map(Address.parse, schedules)} - started:
            if not (await account.schedules.get_overview(schedule)).is_for_events:
                await account.send_owner_call(schedule, "startNow")
