"""Runs `hourglass dev --rehearse`: plays a project's author on a new AVS, up to the service's first effect."""

import asyncio
import logging
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from math import ceil, inf
from shlex import quote
from typing import Any

import typer
from rich.markup import escape

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.network import load_network
from hourglass.cli.common.network_link import link_network_file
from hourglass.cli.common.screen import out, print_note
from hourglass.cli.local.dev_output import print_handler_text, print_with_time, warn
from hourglass.cli.local.event_messages import EventPrinter
from hourglass.cli.local.handler_output import print_handler_output
from hourglass.cli.local.plan import serve_example_prices
from hourglass.cli.local.project import LocalProject
from hourglass.cli.local.rehearsal_parties import Parties
from hourglass.common.bounded_json import parse_json
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.extensions.services.text import describe_service, describe_state
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import NetworkPlan, temporary_folder
from hourglass.localnet.node_files import new_account
from hourglass.localnet.rehearsal import MORE_ACCOUNTS, start_rehearsal
from hourglass.localnet.server_exits import supervise
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.rehearsed import OWNER_SLOT, POLICY_DELAY_S
from hourglass.operations.project.settings import load_project
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.switching import BLOCKERS_HEADING
from hourglass.operations.services.monitor import ServiceMonitor, list_declared_services
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import WORD_BYTES, Address

OWNER = MORE_ACCOUNTS["payer"]
"""The account that stands for the multisig in a project's `owners`. It has no other role in the AVS."""
OWNER_KEY = "payer/account.key"
"""The relative path of that account's key file."""
STORY_ACCOUNTS = 9
STORY_WEI = 10**22
POLL_S = 2.0
"""The interval between two checks of the services."""
PATIENCE_S = 30.0
"""A service has this long to recover from a problem, and to act after the story."""
PATIENCE_BLOCKS = 10
"""The number of block times that are added to `PATIENCE_S`."""


async def run_rehearsal(
    plan: Callable[[str], Awaitable[NetworkPlan]], project: LocalProject, required_stake: int
) -> None:
    """Rehearse the project, and report on it until cancelled. Exits with 1 if the service cannot act."""
    set_up_lazy_logs(logging.ERROR)
    print_note("Starting a rehearsal …")
    async with AsyncExitStack() as stack:
        resolved = await plan(await stack.enter_async_context(serve_example_prices(prices=project.prices)))
        folder = stack.enter_context(temporary_folder())
        rehearsal = await stack.enter_async_context(start_rehearsal(port=resolved.chain_port))
        parties = Parties(stack, folder, rehearsal, resolved)
        source = rehearsal.chains[0]
        bus = await parties.launch(required_stake)
        network = load_network(parties.network_file)
        first_block = await source.head_number()
        owner = OWNER.address.rjust(WORD_BYTES, b"\0")
        await source.request(
            "anvil_setStorageAt", network.chain.state_machine, OWNER_SLOT, f"0x{owner.hex()}"
        )
        story = await _deploy(parties, project)
        chains = await parties.start_nodes()
        async with supervise(chains, bus, parties.nodes, warn), asyncio.TaskGroup() as group:
            mining = group.create_task(rehearsal.keep_running(print_note, 0))
            logs = {node.name: (node.log, 0) for node in parties.nodes}
            group.create_task(print_handler_output(logs, print_handler_text))
            stack.enter_context(link_network_file(parties.network_file))
            deposits_wei = await _publish(parties, project)
            if block_s := resolved.block_s or 0:
                mining.cancel()
                group.create_task(rehearsal.keep_running(print_note, block_s))
            services = list_declared_services(project.folder, network)
            names = CallNames.of_loaded(project.folder, source.chain_id)
            printer = EventPrinter(network, [service.name for service in services], names, print_with_time)
            group.create_task(printer.run())
            playing = asyncio.create_task(project.run_hook("play", replace(story, block_s=ceil(block_s))))
            stack.callback(playing.cancel)
            monitor = ServiceMonitor(stack, network, services, names=names)
            healths = await await_effects(monitor, playing, PATIENCE_S + PATIENCE_BLOCKS * block_s)
            await printer.catch_up(await source.head_number())
            await _report(parties, project, healths, playing)
            await _print_cost(source, first_block, story.accounts, healths, deposits_wei)
            out.print("\nThe rehearsal is running. Press Ctrl-C to stop it.\n", style="bold green")
            out.print(f"  chain            {source.rpc_url} (id {source.chain_id})")
            out.print(f"  console          {network.aggregators[0]}/console/")
            out.print(f"  settings, logs   {folder}, a folder and a log for each party", soft_wrap=True)
            out.print(f"  policies' owner  --key {folder / OWNER_KEY}", soft_wrap=True)
            out.print("\nIn another terminal, from this folder:")
            out.print("  hourglass status\n  hourglass release publish")


async def _deploy(parties: Parties, project: LocalProject) -> LocalChain:
    """Deploy the project's contracts, run `prepare`, and return the story's chain."""
    config = load_project(project.folder)
    (source, destination) = parties.rehearsal.chains
    # anvil's own accounts belong to the parties, whose nonces a story must not use.
    accounts = (MORE_ACCOUNTS["author"].address, *(new_account().address for _ in range(STORY_ACCOUNTS)))
    for account in accounts:
        await source.fund(account, STORY_WEI)
        await source.request("anvil_impersonateAccount", str(account))
    print_with_time(
        "The author deploys the contracts. Mocks replace the `stand_ins`, and a key the `owners`."
    )
    has_others = parties.plan.chains > 1 and bool(config.destination_contracts or config.feeds)
    for option in ("", *[f" --chain {destination.chain_id}"] * has_others):
        _print_findings((await parties.run("author", f"deploy contracts{option}", project.folder))[1])
    story = LocalChain(source.rpc, accounts, project.say, feeds=project.feeds, prices=project.prices)
    await project.run_hook("prepare", story)
    return story


async def _publish(parties: Parties, project: LocalProject) -> int:
    """Publish the release, take the steps that it leaves to others, and return the deposits in wei."""
    funding = load_project(project.folder).funding
    workflows = load_workflows(project.folder)
    line = "release publish --yes" + " --deposit 1" * (funding.deposit is None and funding.schedules is None)
    print_with_time(
        f"The author publishes. Policies admit the release after {POLICY_DELAY_S} s, not after their `delay`."
    )

    async def publish(*codes: Exit) -> tuple[Any, str]:
        output, messages = await parties.run("author", f"{line} --timeout 2m -o json", project.folder, codes)
        return parse_json(output), messages

    outcome, messages = await publish(Exit.FINE, Exit.PENDING)
    _print_findings(messages)
    key = quote(str(parties.folder / OWNER_KEY))
    for blocker in outcome["blockers"]:
        print_with_time(escape(blocker["detail"]))
        if not blocker["commands"]:
            warn("The rehearsal has failed, because the service cannot act.")
            raise typer.Exit(Exit.FAILED)
        for command in blocker["commands"]:
            words = command.removeprefix("hourglass ").replace("OWNER_KEY", key)
            await parties.run("multisig", words, project.folder)
    if outcome["blockers"]:
        await publish(Exit.FINE)
    project.feeds.update({feed["name"]: Address.parse(feed["feed"]) for feed in reversed(outcome["feeds"])})
    streams = {workflow.name for workflow in workflows if workflow.compile().has_only_streams}
    for row in (
        schedule
        for schedule in outcome["schedules"]
        if schedule["next"] and schedule["workflow"] not in streams
    ):
        print_with_time(f"The first execution starts now, not at {row['next']} UTC.")
        await parties.run("author", f"schedule run-now {row['schedule']}", project.folder)
    return sum(int(step["wei"]) for step in outcome["plan"])


def _print_findings(messages: str) -> None:
    """Print the plan and the warnings among a command's messages."""
    # The blockers come last, and are printed with their remedies.
    for line in messages.partition(str(BLOCKERS_HEADING))[0].splitlines():
        if line.startswith(("!", "Plan for", "  + ", "At a base fee")):
            out.print(f"            {line}", soft_wrap=True)


async def await_effects(
    monitor: ServiceMonitor, story: asyncio.Task[None], patience_s: float
) -> list[ServiceHealth]:
    """Return the verdicts once the story has ended and every service has acted, or the patience has run out."""
    clock = asyncio.get_running_loop().time
    blocked_at = inf
    ended_at = inf
    while True:
        await asyncio.sleep(POLL_S)
        has_ended = story.done()
        healths = await monitor.read()
        is_blocked = any(health.state is ServiceState.UNHEALTHY for health in healths)
        blocked_at = min(blocked_at, clock()) if is_blocked else inf
        # A failing first phase counts as a problem only after a while, and its timeout bounds this wait.
        is_starting = any(
            f.kind == "locked" for health in healths if not health.last_check for f in health.funds or ()
        )
        ended_at = min(ended_at, clock()) if has_ended and not is_starting else inf
        has_acted = all(health.last_effect or health.state is ServiceState.IDLE for health in healths)
        is_decided = has_ended and ((has_acted and not is_blocked) or story.exception())
        if is_decided or clock() > min(blocked_at, ended_at) + patience_s:
            return healths


async def _report(
    parties: Parties, project: LocalProject, healths: Sequence[ServiceHealth], story: asyncio.Task[None]
) -> None:
    """Print each service's verdict. Exit with 1, after the cause, if the story has failed or a service cannot act."""
    for health in healths:
        out.print(f"\n{health.name}: {describe_state(health.state)}", style="bold")
        for label, text in describe_service(health):
            out.print(f"  {label:16} {text}", soft_wrap=True)
    failure = story.exception() if story.done() else None
    blocked = [
        service_health
        for service_health in healths
        if service_health.state is ServiceState.UNHEALTHY
        or (service_health.state.needs_attention and not service_health.last_effect)
    ]
    if not (failure or blocked):
        return
    # The network ends with this command, so the user could not follow this advice.
    advice = " ".join(problem.advice for service_health in healths for problem in service_health.problems)
    for line in dict.fromkeys(re.findall(r"`hourglass (why 0x\w+)`", advice)):
        out.print((await parties.run("author", line, project.folder, tuple(Exit)))[0], soft_wrap=True)
    warn(
        f"The rehearsal has failed. {failure or f'{blocked[0].name} is {describe_state(blocked[0].state)}.'}"
    )
    raise typer.Exit(Exit.FAILED)


async def _print_cost(
    source: Anvil,
    first_block: int,
    accounts: Sequence[Address],
    healths: Sequence[ServiceHealth],
    deposits_wei: int,
) -> None:
    gas: Counter[Address] = Counter()
    for block in range(first_block + 1, await source.head_number() + 1):
        for receipt in await source.request("eth_getBlockReceipts", hex(block)):
            gas[Address.parse(receipt["from"])] += int(receipt["gasUsed"], 16)
    launch = gas[accounts[0]] + gas[OWNER.address]
    service = sum(used for sender, used in gas.items() if sender not in (*accounts, OWNER.address))
    left_wei = sum(
        wei for *_, wei in {(f.kind, f.chain_id, f.address, f.wei) for h in healths for f in h.funds or ()}
    )
    out.print(
        f"\nDeploying and publishing took {launch:,} gas. Since then, the service has used {service:,} gas, and "
        f"paid {format_ether(deposits_wei - left_wei)} for gas and fees at this chain's gas price.",
        soft_wrap=True,
    )
