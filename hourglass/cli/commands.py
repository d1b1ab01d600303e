"""Registry of the top-level commands, which are imported lazily.

Lazy imports let a command start without loading other commands' dependencies, and keep shell completion fast.
"""

import inspect
import re
from collections.abc import Container, Iterator, Mapping
from contextlib import nullcontext
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple

import typer
from typer._click import Context
from typer.core import TyperCommand, TyperGroup

SOFT_BREAK = re.compile(r"(?<=\S)\n(?![\s*-]|\d+\. )")
"""Matches a line break inside a paragraph, except before a list item or an indented line."""


class CommandEntry(NamedTuple):
    """A top-level command or command group."""

    target: str
    """The function or Typer app, as `module:attribute`."""
    summary: str
    """The command's one-line description in help pages.

    If `target` is a function, this text must equal the first paragraph of the function's docstring.
    """


SECTIONS = {
    "Workflow authors": {
        "new": CommandEntry(
            "hourglass.cli.project.new:new",
            "Create a project with a workflow, tests, and a schedule or trigger.",
        ),
        "solidity": CommandEntry(
            "hourglass.cli.project.solidity:solidity",
            "Install or update the Solidity library in a Foundry project's lib/hourglass.",
        ),
        "dev": CommandEntry(
            "hourglass.cli.local.dev:dev",
            "Run a local network until Ctrl-C: chain, message bus, contracts, operators and aggregator.",
        ),
        "demo": CommandEntry(
            "hourglass.cli.local.demo:demo",
            "Run an example service on a local network of five operators, one of them faulty.",
        ),
        "workflow": CommandEntry(
            "hourglass.cli.workflow.app:app",
            "Check a workflow with `workflow validate`. Draw, register, execute, trigger or cancel it.",
        ),
        "release": CommandEntry(
            "hourglass.cli.release.app:app",
            "Send your code to operators with `release publish`. Build or verify a release.",
        ),
        "schedule": CommandEntry(
            "hourglass.cli.schedule.app:app", "Run workflows on a schedule or on events, and list past runs."
        ),
        "deploy": CommandEntry(
            "hourglass.cli.deploy.app:app",
            "Deploy contracts that consume results or start executions, and upgrade the state machine. Existing "
            "deployments are reused.",
        ),
        "consumer": CommandEntry(
            "hourglass.cli.consumer.app:consumer",
            "Inspect a consumer contract: a feed's answer, a forwarder's or guard's calls, or a starter's workflow.",
        ),
        "policy": CommandEntry(
            "hourglass.cli.policy.app:app",
            "Inspect a consumer's trust policy, propose versions to it, and manage its proposer and starters.",
        ),
        "stream": CommandEntry(
            "hourglass.cli.executions.stream:stream",
            'Print each new value of a `keep="latest"` phase until Ctrl-C.',
        ),
        "gas": CommandEntry(
            "hourglass.cli.fees.gas:app",
            "Pay for feed updates and destination-chain deliveries from a deposit on each chain.",
        ),
        "fees": CommandEntry(
            "hourglass.cli.fees.app:app",
            "Show workflow prices, claim and withdraw earned fees, and fund deliveries.",
        ),
        "cover": CommandEntry(
            "hourglass.cli.insurance.app:app", "Insure executions against failure or a missed deadline."
        ),
        "trust": CommandEntry(
            "hourglass.cli.project.trust:trust",
            "Trust a discovered file or folder that belongs to another user or references external secrets.",
        ),
    },
    "Owners and guardians": {
        "avs": CommandEntry(
            "hourglass.cli.avs.app:app", "Launch and change an AVS from one file, or join and leave one."
        ),
        "admin": CommandEntry(
            "hourglass.cli.admin.app:app",
            "Pause the state machine, and manage roles, trusted starters and timelock operations.",
        ),
        "guardian": CommandEntry(
            "hourglass.cli.admin.guardian:app",
            "Stop and resume deliveries and feeds on every chain, and veto new versions.",
        ),
    },
    "Node operators": {
        "agent": CommandEntry(
            "hourglass.cli.nodes.agent:app", "Run an operator's agent, and review the releases it runs."
        ),
        "aggregator": CommandEntry(
            "hourglass.cli.nodes.aggregator:app", "Run an aggregator, and rotate its account."
        ),
        "signer": CommandEntry(
            "hourglass.cli.nodes.signer:app", "Run a remote signer that holds an operator's keys."
        ),
        "performer": CommandEntry(
            "hourglass.cli.nodes.performer:app", "Serve Python handlers as a gRPC performer."
        ),
        "keys": CommandEntry(
            "hourglass.cli.keys.app:app",
            "Create, import, export, inspect, register and rotate operator keys.",
        ),
        "journal": CommandEntry(
            "hourglass.cli.nodes.journal:app",
            "Inspect or migrate an operator's journal (its slashing-protection database).",
        ),
        "bus": CommandEntry(
            "hourglass.cli.bus.app:app", "Manage the message bus's keys, TLS certificates and permissions."
        ),
        "network": CommandEntry(
            "hourglass.cli.local.network_init:app", "Set up a network whose nodes are started separately."
        ),
        "config": CommandEntry(
            "hourglass.cli.config.app:app", "Validate a node's settings, and show the source of each value."
        ),
        "alerts": CommandEntry("hourglass.cli.nodes.alerts:app", "Test the alert webhook."),
        "evidence": CommandEntry(
            "hourglass.cli.operators.evidence:app",
            "Verify evidence of an offence, and slash the operators.",
        ),
    },
    "Diagnostics": {
        "status": CommandEntry(
            "hourglass.cli.executions.status:status",
            "Show whether a project's services work and list executions, or show one execution's phases.",
        ),
        "why": CommandEntry(
            "hourglass.cli.executions.why:why",
            "Explain why a phase is stalled or failed, and why operators did not sign.",
        ),
        "logs": CommandEntry(
            "hourglass.cli.executions.execution_logs:logs",
            "Show the events of an execution or a workflow in causal order.",
        ),
        "debug": CommandEntry(
            "hourglass.cli.executions.debug:debug",
            "Explain timed-out phase attempts, optionally for one execution, task or workflow.",
        ),
        "export": CommandEntry(
            "hourglass.cli.executions.export:export",
            "Export an execution's chain events and bus messages to a file for `hourglass replay`.",
        ),
        "replay": CommandEntry(
            "hourglass.cli.executions.replay:replay",
            "Replay a recorded execution offline, and compare the outcome with the recording.",
        ),
        "health": CommandEntry(
            "hourglass.cli.nodes.health:health",
            "Check whether a node is ready. If not, print the failing checks and exit with 1.",
        ),
        "doctor": CommandEntry(
            "hourglass.cli.doctor.app:doctor", "Diagnose a running or stopped node, and suggest fixes."
        ),
        "operator": CommandEntry("hourglass.cli.operators.score:app", "Show operators' participation."),
    },
    "Contributors and tooling": {
        "sim": CommandEntry(
            "hourglass.devtools.simulator.command:sim",
            "Run the nodes in a deterministic simulation with fault injection, and check invariants at every "
            "step.",
        ),
        "bench": CommandEntry(
            "hourglass.devtools.bench.app:app",
            "Benchmark certificates, phases, deliveries, gas, the web console, RPC endpoints and monitoring "
            "overhead.",
        ),
        "devkit": CommandEntry(
            "hourglass.cli.devkit.app:app",
            "Set up a DevKit project, and run its scripts for `devkit avs`.",
        ),
    },
}
"""The commands, grouped by the kind of user that needs them."""
COMMANDS = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
EVERYDAY_COMMANDS = {
    "Build a service": ("new", "dev", "workflow", "release"),
    "Follow its executions": ("status", "why", "logs"),
    "Go further": ("demo", "schedule", "deploy", "fees"),
    "Own an AVS, or operate a node (start with `avs join`)": ("avs", "agent", "doctor"),
}
"""The commands that `hourglass --help` describes, an author's first. It lists only the names of the others."""
AUTHOR_SUBCOMMANDS = {"validate": "workflow", "publish": "release"}
"""The group of each subcommand that authors may expect at the top level."""
NODE_COMMANDS = frozenset({"agent", "aggregator"})
DEVTOOLS = "hourglass.devtools"
"""The developer tools package, which an installation may omit."""


class _WrappedHelp:
    """A mixin that wraps a command's help text to the width of the terminal."""

    help: str | None

    def format_help(self: Any, ctx: Any, formatter: Any) -> None:
        """Print the help page."""
        for parameter in self.get_params(ctx):
            # Since 0.29, Typer shows `<bool>` after flags, as if they took a value.
            if getattr(parameter, "is_flag", False):
                parameter.metavar = ""
        # Typer reflows only a docstring's first paragraph. The generated reference needs the original.
        original = self.help
        self.help = SOFT_BREAK.sub(" ", inspect.cleandoc(original or ""))
        try:
            super().format_help(ctx, formatter)  # type: ignore[misc]
        finally:
            self.help = original


class Command(_WrappedHelp, TyperCommand):
    """A command whose help is wrapped to the terminal."""


class Group(_WrappedHelp, TyperGroup):
    """A group of commands whose help is wrapped to the terminal."""


class LazyCommands(Mapping[str, Any]):
    """A mapping of command names to commands that imports each command on first access."""

    def __getitem__(self, name: str) -> Any:
        """Return the command with this name, importing it if necessary. Raises KeyError for an unknown name."""
        return _load_command(name, COMMANDS[name])

    def __iter__(self) -> Iterator[str]:
        return iter(COMMANDS)

    def __len__(self) -> int:
        return len(COMMANDS)


@cache
def _load_command(name: str, entry: CommandEntry) -> Any:
    # Imported here so that listing the commands does not load their shared code.
    from hourglass.runtime.library_imports import importing_node

    module, _, attribute = entry.target.partition(":")
    with importing_node() if name in NODE_COMMANDS else nullcontext():
        target = getattr(import_module(module), attribute)
    wrapper = typer.Typer(rich_markup_mode="rich")
    if isinstance(target, typer.Typer):
        for command in target.registered_commands:
            command.callback = to_callback(command.callback)
            command.cls = Command
        wrapper.add_typer(target, name=name, cls=Group, help=entry.summary, no_args_is_help=True)
    else:
        wrapper.command(name=name, cls=Command)(to_callback(target))
    return typer.main.get_group(wrapper).commands[name]


def to_callback(command: Any) -> Any:
    """Return a command as Typer can call it. Only an async command needs a wrapper."""
    if not inspect.iscoroutinefunction(command):
        return command
    # Imported here so that the signer does not load the code with which other commands reach a network.
    from hourglass.cli.common.context import wrap_command

    return wrap_command(command)


def _list_other_commands(described: Container[str]) -> str:
    """Return the end of the root help page, with a paragraph of command names for each section."""
    sections = (
        f"{title}: {', '.join(name for name in section if name not in described)}"
        for title, section in SECTIONS.items()
    )
    return "\n\n".join(("More commands. `hourglass COMMAND --help` describes each one.", *sections))


class RootGroup(Group):
    """The root command group of the `hourglass` CLI."""

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands: Any = LazyCommands()

    def get_command(self, ctx: Context, cmd_name: str) -> TyperCommand | TyperGroup | None:
        """Import a command. Fail with a usage error for a subcommand's name, or for a missing developer tool."""
        if cmd_name in AUTHOR_SUBCOMMANDS and not ctx.resilient_parsing:
            ctx.fail(
                f"No such command {cmd_name!r}. Run `hourglass {AUTHOR_SUBCOMMANDS[cmd_name]} {cmd_name}`."
            )
        try:
            command: TyperCommand | TyperGroup | None = self.commands.get(cmd_name)
        except ModuleNotFoundError as error:
            if error.name != DEVTOOLS:
                raise
            ctx.fail(
                f"`hourglass {cmd_name}` requires the package {DEVTOOLS}, which this installation lacks. "
                "Reinstall hourglass-workflow, or run the command from a full checkout."
            )
        return command

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Describe each role's everyday commands and name the others, without importing any."""
        lazy_commands = self.commands
        self.commands = {
            name: TyperCommand(name, help=COMMANDS[name].summary, rich_help_panel=role)
            for role, names in EVERYDAY_COMMANDS.items()
            for name in names
        }
        self.epilog = _list_other_commands(described=self.commands)
        try:
            super().format_help(ctx, formatter)
        finally:
            self.commands = lazy_commands

    def shell_complete(self, ctx: Any, incomplete: str) -> list[Any]:
        """Complete command names without descriptions, which would require importing every command."""
        from typer._click.shell_completion import CompletionItem

        items = [CompletionItem(name) for name in COMMANDS if name.startswith(incomplete)]
        return items + super(TyperGroup, self).shell_complete(ctx, incomplete)
