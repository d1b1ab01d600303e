"""Starts a workflow's declared schedules at once, and restarts its streams after a code change."""

from collections.abc import Sequence, Set
from pathlib import Path
from typing import assert_never

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.localnet.project.funding import fund_workflow
from hourglass.operations.cancelling import cancel
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import ProjectConfig, load_project
from hourglass.operations.releases.handover import StreamMover
from hourglass.operations.schedules.account import ScheduleAccount, open_schedule_account
from hourglass.operations.schedules.creating import CreatedSchedule, ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.limit_options import parse_limits, parse_sponsored_limits
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind


async def start_schedules(
    account: ScheduleAccount,
    workflow: Workflow,
    ether: str,
    folder: Path | None,
    feeds: Sequence[DeclaredFeed],
) -> Sequence[CreatedSchedule]:
    """Create a registered workflow's schedules, and start one execution of each timed schedule.

    `ether` is the deposit of each schedule. If the fee vault has balances, it is the account's whole balance instead,
    unless the project in `folder` declares its `funding`. Raises ConfigError or ChainError.
    """
    if (vault := await AtCostVault.current(account.chain)) is None:
        terms = parse_limits(account.network, ether, None, None)
        creator = ScheduleCreator(account, account.address, workflow.name, *terms)
    else:
        config = ProjectConfig() if folder is None else load_project(folder)
        await fund_workflow(account, vault, workflow, config, feeds, ETHER.parse_amount(ether))
        limits = parse_sponsored_limits(account.network)
        creator = await ScheduleCreator.for_balance(account, account.address, workflow.name, limits)
    starts = WorkflowStartRules.from_workflow(workflow)
    created = await creator.create(starts, again=True)
    for schedule in created[: len(starts.timings)]:
        # Start now, so that someone trying the project does not have to wait for the first occurrence.
        await account.send_owner_call(schedule.address, "startNow")
    return created


async def restart_workflow_streams(payer: Payer, name: str, schedules: Set[Address]) -> None:
    """Cancel the streams of a workflow's earlier versions, and start its timed schedules now. Raises HourglassError."""
    if (latest := await payer.chain.latest_workflow(payer.address, name)) is None:
        return
    running = await StreamMover(payer, latest).list_running()
    for stream in running:
        if stream.version.version != latest.version and stream.starter != "other":
            await cancel(payer.chain, payer.sender, stream.start.execution_id)
    started = {stream.start.initiator for stream in running if stream.version.version == latest.version}
    account = await open_schedule_account(payer)
    for schedule in schedules - started:
        overview = await account.schedules.get_overview(schedule)
        match overview.kind:
            case ScheduleKind.TIMED:
                await account.send_owner_call(schedule, "startNow")
            case ScheduleKind.EVENT:
                pass  # Only an event starts its executions.
            case _:
                assert_never(overview.kind)
