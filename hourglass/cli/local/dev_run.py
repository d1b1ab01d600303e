"""Runs the network of `hourglass dev`: creates its schedules, follows its events and reloads changed code."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from hourglass.cli.common.network import load_network
from hourglass.cli.common.network_link import link_network_file
from hourglass.cli.common.screen import err, out, print_note
from hourglass.cli.local.code_changes import ReloadWatcher
from hourglass.cli.local.dev_output import (
    describe_timing,
    print_handler_text,
    print_network_summary,
    print_with_time,
    warn,
)
from hourglass.cli.local.fork import ForkOptions, open_fork, warn_about_placeholders
from hourglass.cli.local.handler_output import print_handler_output
from hourglass.cli.local.lost_events import print_lost_events
from hourglass.cli.local.plan import (
    SCHEDULE_DEPOSIT_ETHER,
    serve_example_prices,
)
from hourglass.cli.local.project import LocalProject
from hourglass.project.contract_addresses import FORK_CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.streams.actions import ACTION

if TYPE_CHECKING:
    from hourglass.localnet.local_network import LocalNetwork, NetworkPlan
    from hourglass.workflow.authoring.workflow import Workflow


async def run_dev_network(
    plan: Callable[[str], Awaitable[NetworkPlan]],
    served: tuple[str, ...],
    project: LocalProject | None,
    fork: ForkOptions | None,
) -> None:
    """Start the network that `plan` returns for the example prices' URL, and report on it until cancelled."""
    from hourglass.localnet.local_network import start_local
    from hourglass.localnet.server_exits import supervise

    folder = None if project is None else project.folder
    prices = None if project is None else project.prices
    async with serve_example_prices(prices=prices) as feed_url, open_fork(fork, folder, warn) as upstream:
        resolved_plan = await plan(feed_url)
        if upstream is not None:
            resolved_plan = replace(resolved_plan, upstream=upstream, chain_id=FORK_CHAIN)
        print_note("Starting a local network …")
        async with (
            start_local(
                resolved_plan,
                lambda message: err.print(f"  {message}", style="dim"),
                None if project is None else project.prepare,
            ) as network,
            supervise(
                network.chains,
                network.nats,
                [node.process for node in (*network.aggregators, *network.agents)],
                warn,
            ),
        ):
            with link_network_file(network.network_file):
                logs = {
                    node.name: (node.process.log, node.process.log.stat().st_size) for node in network.agents
                }
                aggregator_log = network.aggregators[0].process.log
                # After the ready line, the user may be saving a file, so read the workflows before it.
                workflows = {spec: load_workflow(spec) for spec in served}
                if upstream is not None:
                    warn_about_placeholders(upstream.chain_id, warn)
                # An event starts nothing before its schedule exists, so create the schedules before the ready line.
                schedules, descriptions = await _create_schedules(network, workflows, project)
                deposit = None if resolved_plan.fees and schedules else SCHEDULE_DEPOSIT_ETHER
                changes = ReloadWatcher(network, workflows, schedules, deposit)
                print_network_summary(network, workflows, resolved_plan.sandbox is not None)
                for description in descriptions:
                    out.print(f"\n{description}")
                async with asyncio.TaskGroup() as group:
                    group.create_task(_print_workflow_events(network, workflows, project))
                    group.create_task(print_handler_output(logs, print_handler_text))
                    group.create_task(print_lost_events(aggregator_log, print_with_time))
                    group.create_task(changes.watch())
                    if project is not None:
                        group.create_task(project.watch_contracts(network))
                        # The story waits for the project's workflows, and times out if none of them is served.
                        if _files(served) & _files(project.specs):
                            group.create_task(project.try_run_story_script(network))


def _files(specs: Iterable[str]) -> set[str]:
    return {spec.partition(":")[0] for spec in specs}


async def _create_schedules(
    network: LocalNetwork, workflows: Mapping[str, Workflow], project: LocalProject | None
) -> tuple[dict[str, set[str]], list[str]]:
    """Create the schedules that the workflow files define, and the feeds that the project declares for them.

    Returns the schedules' addresses by workflow, and a sentence for the user about each schedule.
    """
    from hourglass.cli.common.sending import open_silent_payer
    from hourglass.cli.local.declared_schedules import start_declared_schedules

    schedules: dict[str, set[str]] = {}
    descriptions = []
    for spec, workflow in workflows.items():
        if workflow.runs_by_itself:
            schedules[spec] = set()
            is_keeper = any(phase.value_type is ACTION for phase in workflow.phases)
            verb = "keeps checking, and restarts" if is_keeper else "runs"
            for overview in await start_declared_schedules(
                load_network(network.network_file), workflow, SCHEDULE_DEPOSIT_ETHER, project
            ):
                schedules[spec].add(str(overview.schedule))
                descriptions.append(
                    f"{workflow.name} {verb} {describe_timing(overview)}, by schedule {overview.schedule}."
                )
        elif project is not None and project.has_feeds_for(workflow):
            async with open_silent_payer(load_network(network.network_file)) as payer:
                await project.register(payer, workflow)
    if project is not None and set(project.specs) <= workflows.keys():
        for name in project.missing_feeds():
            warn(f"The feed {name} is not deployed: check its `chains`, and the `workflow` of its policy.")
    return schedules, descriptions


async def _print_workflow_events(
    network: LocalNetwork, workflows: Mapping[str, Workflow], project: LocalProject | None
) -> None:
    """Print deliveries, actions and failures of executions while the network runs."""
    from hourglass.cli.local.event_messages import EventPrinter
    from hourglass.operations.project.call_names import CallNames

    known = CallNames.of_loaded() if project is None else project.call_names(network)
    names = [workflow.name for workflow in workflows.values()]
    await EventPrinter(load_network(network.network_file), names, known, print_with_time).run()
