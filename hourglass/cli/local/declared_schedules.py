"""Creates and starts the schedules that a workflow's code declares, on a local network."""

from collections.abc import Collection
from typing import TYPE_CHECKING

from hourglass.cli.common.sending import open_silent_payer
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.localnet.project.feeds import register_with_feeds
from hourglass.localnet.project.schedules import restart_workflow_streams, start_schedules
from hourglass.operations.cancelling import cancel_if_running, find_running
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address, ExecutionId

if TYPE_CHECKING:
    from hourglass.cli.local.project import LocalProject


async def start_declared_schedules(
    network: NetworkConfig, workflow: Workflow, ether: str, project: LocalProject | None = None
) -> list[ScheduleOverview]:
    """Register a workflow with the network file's account, and create the schedules that its code declares.

    The project's feeds are connected first, and `ether` is as for `start_schedules`. Raises ConfigError if a feed would
    reject or misread the workflow's values.
    """
    async with open_silent_payer(network) as payer:
        account = await open_schedule_account(payer)
        if project is None:
            feeds = await register_with_feeds(payer, workflow, None)
        else:
            feeds = await project.register(payer, workflow)
        folder = None if project is None else project.folder
        created = await start_schedules(account, workflow, ether, folder, feeds)
        return [schedule.overview for schedule in created]


async def cancel_outdated(network: NetworkConfig, name: str, schedules: Collection[str]) -> list[ExecutionId]:
    """Cancel and return the executions whose definition is not the workflow's latest. Raises HourglassError."""
    async with open_silent_payer(network) as payer:
        latest = await payer.chain.latest_workflow(payer.address, name)
        current = latest and latest.definition
        starters = {payer.address, *map(Address.parse, schedules)}
        outdated = await find_running(
            payer, payer.address, name, starters, lambda definition: definition != current
        )
        return [execution for execution in outdated if await cancel_if_running(payer, execution)]


async def restart_streams(network: NetworkConfig, name: str, schedules: Collection[str]) -> None:
    """Cancel the streams of a workflow's earlier versions, and start its timed schedules now. Raises HourglassError."""
    async with open_silent_payer(network) as payer:
        await restart_workflow_streams(payer, name, {*map(Address.parse, schedules)})
