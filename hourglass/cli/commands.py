"""All commands, imported only when needed.

So a command starts without the libraries of the others, and shell completion is fast.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import Any

import typer
from typer.core import TyperCommand, TyperGroup

from hourglass.cli.common.help_pages import Command, Group

COMMANDS = {
    "new": "hourglass.cli.project.new:new",
    "status": "hourglass.cli.executions.status:status",
    "why": "hourglass.cli.executions.why:why",
    "stream": "hourglass.cli.executions.stream:stream",
    "health": "hourglass.cli.nodes.health:health",
    "doctor": "hourglass.cli.doctor.app:doctor",
    "logs": "hourglass.cli.executions.execution_logs:logs",
    "export": "hourglass.cli.executions.export:export",
    "debug": "hourglass.cli.executions.debug:debug",
    "replay": "hourglass.cli.executions.replay:replay",
    "sim": "hourglass.devtools.simulator.command:sim",
    "dev": "hourglass.cli.local.dev:dev",
    "demo": "hourglass.cli.local.demo:demo",
    "agent": "hourglass.cli.nodes.agent:app",
    "aggregator": "hourglass.cli.nodes.aggregator:app",
    "bus": "hourglass.cli.bus.app:app",
    "network": "hourglass.cli.nodes.network_init:app",
    "performer": "hourglass.cli.nodes.performer:app",
    "signer": "hourglass.cli.nodes.signer:app",
    "operator": "hourglass.cli.operators.score:app",
    "workflow": "hourglass.cli.workflow.app:app",
    "deploy": "hourglass.cli.deploy.app:app",
    "consumer": "hourglass.cli.consumer.app:consumer",
    "schedule": "hourglass.cli.schedule.app:app",
    "fees": "hourglass.cli.fees.app:app",
    "cover": "hourglass.cli.insurance.app:app",
    "keys": "hourglass.cli.keys.app:app",
    "journal": "hourglass.cli.nodes.journal:app",
    "evidence": "hourglass.cli.operators.evidence:app",
    "config": "hourglass.cli.config.app:app",
    "trust": "hourglass.cli.project.trust:trust",
    "alerts": "hourglass.cli.nodes.alerts:app",
    "bench": "hourglass.devtools.bench.app:app",
    "devkit": "hourglass.cli.devkit.app:app",
}
"""The commands in the order of `--help`: module and attribute."""
SUMMARIES = {
    "new": "Create a new service: a workflow, its contracts with source code, tests, and a schedule "
    "or trigger.",
    "status": "List executions, or show one as a tree of phases: states, stake, who has signed, time "
    "left, transactions.",
    "why": "Say in one sentence why a phase stalls or has failed, and why operators missed it, with "
    "the proof.",
    "stream": 'Show each new value of a phase with `keep="latest"`, until Ctrl-C.',
    "health": "Ask a node whether it is ready. Otherwise print each check that fails, and exit with 1.",
    "doctor": "Check a node, running or not, and show what is wrong and how to fix it.",
    "logs": "Show what happened to an execution, or to all of a workflow's, in causal order.",
    "export": "Write everything that chain and bus have about one execution to a file, for `hourglass "
    "replay`.",
    "debug": "Explain the phase attempts that timed out: of one execution or plain task, of a "
    "workflow, or of all.",
    "replay": "Replay a recorded execution offline with the code of agents and aggregators, and "
    "compare every bit.",
    "sim": "Run the production nodes on in-memory copies of bus, chain and disks, and check every "
    "guarantee at every step.",
    "dev": "Run a local network until Ctrl-C: chain, bus, contracts, operators and aggregator.",
    "demo": "Watch a service on a local network of five operators, one of them faulty.",
    "agent": "Run an operator's agent.",
    "aggregator": "Run an aggregator, and change its account.",
    "bus": "Secure the message bus: keys, certificates, permissions.",
    "network": "Set up networks whose nodes you start one by one.",
    "performer": "Serve Python handlers as a gRPC performer.",
    "signer": "Keep an operator's keys in a separate process.",
    "operator": "See how operators do their part.",
    "workflow": "Check, draw, register, execute, trigger and cancel workflows.",
    "deploy": "Deploy contracts that act on results or start executions, and upgrade the state machine. "
    "Contracts that exist are found and reused.",
    "consumer": "Show a consumer contract: a price feed's latest answer, a guard's call, or the workflow "
    "that a starter executes.",
    "schedule": "Run workflows automatically, and see what ran.",
    "fees": "Show prices of workflows, claim and withdraw earned fees, and pay for deliveries.",
    "cover": "Insure executions: the buyer is paid if one fails or misses its deadline.",
    "keys": "Create, import, export, show, list, register and change operators' keys.",
    "journal": "Show an operator's journal, and move it to another machine.",
    "evidence": "Check proof that an operator signed twice, and submit it to the judge.",
    "config": "Check a node's settings, and see where each comes from.",
    "trust": "Let commands use a file or folder that they find, although it is another user's or names "
    "secrets elsewhere.",
    "alerts": "Test the webhook for alerts.",
    "bench": "Measure certificates, phases, deliveries, gas, the web console, endpoints and the cost "
    "of being watched.",
    "devkit": "Run the scripts of a DevKit project. Called by `devkit avs`, not by users.",
}
"""The first sentences of their help, for `--help`, which imports none of them. Groups have no other."""


class OnDemand(Mapping[str, Any]):
    """Imports each command at its first use."""

    def __getitem__(self, name: str) -> Any:
        """Raises KeyError for an unknown command."""
        return _made(name, COMMANDS[name])

    def __iter__(self) -> Iterator[str]:
        return iter(COMMANDS)

    def __len__(self) -> int:
        return len(COMMANDS)


@cache
def _made(name: str, place: str) -> Any:
    # The list of commands loads none of what they share.
    from hourglass.cli.common.context import with_options

    module, _, attribute = place.partition(":")
    found = getattr(import_module(module), attribute)
    alone = typer.Typer(rich_markup_mode="rich")
    if isinstance(found, typer.Typer):
        for command in found.registered_commands:
            command.callback, command.cls = with_options(command.callback), Command
        alone.add_typer(found, name=name, cls=Group, help=SUMMARIES[name], no_args_is_help=True)
    else:
        alone.command(name=name, cls=Command)(with_options(found))
    return typer.main.get_group(alone).commands[name]


class Root(Group):
    """The `hourglass` command itself."""

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands: Any = OnDemand()

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """List the commands by their summaries."""
        whole = self.commands
        self.commands = {name: TyperCommand(name, help=text) for name, text in SUMMARIES.items()}
        try:
            super().format_help(ctx, formatter)
        finally:
            self.commands = whole

    def shell_complete(self, ctx: Any, incomplete: str) -> list[Any]:
        """Complete names only: descriptions would need every command's import."""
        from typer._click.shell_completion import CompletionItem

        found = [CompletionItem(name) for name in COMMANDS if name.startswith(incomplete)]
        return found + super(TyperGroup, self).shell_complete(ctx, incomplete)
