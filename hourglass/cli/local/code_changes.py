"""Reacts to edits of workflow code while `hourglass dev` is running.

The agents' logs show when the code was reloaded. This module reports each reload and updates the local network to
match.
"""

import asyncio
import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Any

from rich.markup import escape

from hourglass.cli.common.network import load_network
from hourglass.cli.common.screen import out
from hourglass.cli.local.dev_output import print_with_time
from hourglass.cli.local.handler_output import read_new_log_records
from hourglass.common.bounded_json import parse_json
from hourglass.errors import HourglassError
from hourglass.runtime.cli_command import CLI_COMMAND
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.release import release_of
from hourglass.workflow.review.code_review.rules import RULE_NAMES

if TYPE_CHECKING:
    from hourglass.localnet.local_network import LocalNetwork, LocalNode
    from hourglass.workflow.authoring.workflow import Workflow

POLL_INTERVAL_S = 0.25
MISSING_SET_RULE = "TableMissing"
"""The rule name under which `workflow validate` reports a missing operator set."""
CONTRACT_RULES = ("changed_contract", "missing_contract")
"""The rules under which it reports a contract that must be deployed again."""
NO_SCHEDULE_ERROR = "has no schedule"


@dataclass(slots=True)
class ReloadWatcher:
    """Watches for hot reloads of the workflows that a local network serves."""

    network: LocalNetwork
    served: Mapping[str, Workflow]
    """The workflows with which the network started, by spec (FILE.py:NAME)."""
    schedules: Mapping[str, set[str]]
    """Maps each workflow to the addresses of the schedules that `hourglass dev` created for it.

    When such a workflow is edited, it is registered again, and any schedule that changed is replaced.
    """
    deposit: str | None
    """The deposit of each schedule, in ether, or None if the creator's balance pays."""
    _consumers: dict[str, list[str | None]] = field(default_factory=dict)
    """The consumer address of each phase at the last check, by workflow."""
    _starts: dict[str, int] = field(default_factory=dict)
    """The number of schedules that each workflow declared at the last check."""
    _versions: dict[str, int] = field(default_factory=dict)
    """The registered version of each workflow after its last edit."""
    _running_versions: dict[str, set[str]] = field(default_factory=dict)
    """The names of the operators that have loaded each version of the code."""
    _failed_versions: set[str] = field(default_factory=set)
    """The code versions that failed to load and were already reported. This avoids printing the error once per
    operator.
    """

    def __post_init__(self) -> None:
        for spec, workflow in self.served.items():
            phases = workflow.compile().phases
            accounts = (None if phase.consumer is None else phase.consumer.account for phase in phases)
            self._consumers[spec] = [None if account is None else str(account) for account in accounts]

    async def watch(self) -> None:
        """Follow the agents' logs and report reloads until cancelled."""
        with ExitStack() as stack:
            logs = [(node, stack.enter_context(node.process.log.open("rb"))) for node in self.network.agents]
            for _, log in logs:
                log.seek(0, os.SEEK_END)
            while True:
                await asyncio.sleep(POLL_INTERVAL_S)
                for node, log in logs:
                    for record in read_new_log_records(log):
                        await self._handle_log_record(node, record)

    async def _handle_log_record(self, node: LocalNode, record: object) -> None:
        from agent.performers.code_files import NOT_RELOADED, RELOADED

        match record:
            case {"event": event, "code": code, "detail": detail} if event == NOT_RELOADED:
                if code not in self._failed_versions:
                    self._failed_versions.add(code)
                    print_with_time(f"[red]{escape(_relative_paths(detail))}[/red]")
                    print_with_time("Operators keep running the previous code until that is fixed.")
            case {"event": event, "code": code, "files": files, "redefined": redefined} if event == RELOADED:
                reloaded_by = self._running_versions.setdefault(code, set())
                reloaded_by.add(node.name)
                running = {agent.name for agent in self.network.agents if agent.process.is_running}
                if reloaded_by >= running:
                    # Forget this version, because a later edit may restore it.
                    del self._running_versions[code]
                    self._failed_versions.clear()
                    await self._announce_reload(files, redefined, len(reloaded_by))

    async def _announce_reload(self, files: Sequence[str], redefined: Sequence[str], operators: int) -> None:
        """Update the network to match an edit, and announce the edit once a new execution would run it."""
        print_with_time("[dim]Checking the edit, and updating the network …[/dim]")
        released = await self._released() if self.served else {}
        unregistered = [spec for spec in redefined if spec not in self.schedules and spec not in released]
        for spec in unregistered:
            print_with_time(
                "The workflow's definition has changed, and operators serve only the new definition. Register it:"
            )
            _print_register_command(spec)
        is_ready = self.served.keys().isdisjoint(unregistered)
        for spec in self.served:
            is_ready &= await self._apply_edit(spec, spec in redefined, spec in released)
        if is_ready:
            unreleased = [workflow.name for spec, workflow in self.served.items() if spec not in released]
            print_with_time(describe_reload(files, operators, list(released.values()), unreleased))
        else:
            print_with_time(
                "[yellow]Until that is resolved, running and new executions may stall or fail.[/yellow]"
            )

    async def _apply_edit(self, spec: str, is_redefined: bool, is_released: bool) -> bool:
        """Validate a workflow, and register it if it has schedules. Return False if the user must act."""
        report, rules = await self._validate(spec)
        before = self._consumers[spec]
        now = [phase["consumer"] for phase in report["phases"]]
        self._consumers[spec] = now
        lacks_schedule = self._report_new_schedule(spec, report["starts"], is_released)
        if is_released or MISSING_SET_RULE in rules:
            return is_released
        if spec in self.schedules:
            return await self._register(spec) and rules.isdisjoint(CONTRACT_RULES)
        if now and now != before and not is_redefined and not await self._has_current_consumers(spec):
            print_with_time("The workflow now delivers its results to another contract. Register the change:")
            _print_register_command(spec)
            return False
        return not lacks_schedule and rules.isdisjoint(CONTRACT_RULES)

    async def _released(self) -> dict[str, str]:
        """Return the workflows whose latest version runs a published release, as a map from spec (FILE.py:NAME) to
        name.
        """
        from hourglass.chain.client import EvmChain

        released = {}
        async with EvmChain.connect(load_network(self.network.network_file).chain) as chain:
            for spec, workflow in self.served.items():
                name = workflow.name
                latest = await chain.latest_workflow(self.network.deployment.admin.address, name)
                if latest is not None and release_of(latest.definition) is not None:
                    released[spec] = name
        return released

    async def _has_current_consumers(self, spec: str) -> bool:
        """Return True if the latest version already delivers to the contracts that the edited code names.

        Validation takes several seconds, in which the user may have registered the edit.
        """
        creator = self.network.deployment.admin.address
        return self._consumers[spec] == await read_consumers(
            self.network.network_file, creator, self.served[spec].name
        )

    async def _validate(self, spec: str) -> tuple[dict[str, Any], set[str]]:
        """Validate the edited workflow and print the findings. Return the report, and the rules of its findings."""
        _, stdout, _ = await self._run_command("workflow", "validate", spec)
        report: dict[str, Any] = parse_json(stdout) if stdout else {"phases": [], "starts": 0}
        phases = report["phases"]
        rules = {
            reported_finding["text"]: reported_finding["rule"]
            for part in (report, *phases)
            for reported_finding in part.get("findings", ())
        }
        for text, rule in rules.items():
            if rule in (*RULE_NAMES, *CONTRACT_RULES, "invalid_project"):
                print_with_time(f"[yellow]![/yellow] {escape(text)}")
        phases_without_set = [
            phase["name"]
            for phase in phases
            if any(finding["rule"] == MISSING_SET_RULE for finding in phase["findings"])
        ]
        if any(rule in CONTRACT_RULES for rule in rules.values()):
            print_with_time(
                "On this network, a restart of `hourglass dev` deploys the project's contracts again."
            )
        if phases_without_set:
            print_with_time(
                f"[red]✗[/red] This network lacks the operator set of {escape(', '.join(phases_without_set))}: restart "
                "`hourglass dev`."
            )
        return report, set(rules.values())

    def _report_new_schedule(self, spec: str, starts: int, is_released: bool) -> bool:
        """Print a command and return True if the edit declares a schedule that only the user can create."""
        before = self._starts.get(spec, 0)
        self._starts[spec] = starts
        if starts <= before or spec in self.schedules:
            return False
        command = f"schedule create {quote(_relative_paths(spec))}"
        if is_released and self.deposit is not None:
            command = "release publish"
        print_with_time(
            "The edit declares a new schedule. If it does not exist yet, this command creates it:"
        )
        if self.deposit is not None:
            command += f" --deposit {self.deposit}"
        out.print(f"  hourglass {command}", soft_wrap=True)
        return True

    async def _register(self, spec: str) -> bool:
        """Register the edited workflow, and move its schedules and executions to it. Return False after a failure."""
        failed, stdout, stderr = await self._run_command("workflow", "register", spec)
        if failed:
            print_with_time(f"[red]✗[/red] The edit could not be registered: {escape(stderr.strip())}")
            return False
        created = parse_json(stdout)
        name = escape(created["workflow"])
        version = created["version"]
        is_new = version != self._versions.get(spec, 1)
        self._versions[spec] = version
        if is_new:
            print_with_time(f"{name} is now registered as version {version}.")
        elif created["gas used"]:
            print_with_time(f"The results of {name} now go to the contracts that the new code names.")
        workflow = self.served[spec]
        needs_restart = is_new and (
            _needs_restart(workflow) or (await self._cancel_outdated(spec) and bool(workflow.schedules))
        )
        is_synced = await self._sync_schedules(spec)
        if needs_restart and self.schedules[spec]:
            await self._restart_streams(spec)
        return is_synced

    async def _cancel_outdated(self, spec: str) -> bool:
        """Cancel the executions that operators no longer serve, and return True if there were any."""
        from hourglass.cli.local.declared_schedules import cancel_outdated

        name = self.served[spec].name
        try:
            cancelled = await cancel_outdated(
                load_network(self.network.network_file), name, self.schedules[spec]
            )
        except HourglassError as error:
            print_with_time(escape(f"Executions of earlier versions of {name} may stall: {error}"))
            return False
        for execution in cancelled:
            print_with_time(
                f"[yellow]![/yellow] Execution 0x{execution.hex()[:8]} is cancelled: it started on an earlier "
                f"definition of {escape(name)}, which operators no longer serve."
            )
            if self.served[spec].awaited:
                out.print(
                    f"  To run its event again: hourglass workflow retry 0x{execution.hex()}", soft_wrap=True
                )
        return bool(cancelled)

    async def _sync_schedules(self, spec: str) -> bool:
        """Create the edited workflow's schedules, and delete its earlier ones. Return False after a failure."""
        own_schedules = self.schedules[spec]
        options = () if self.deposit is None else ("--deposit", self.deposit)
        failed, stdout, stderr = await self._run_command("schedule", "create", spec, *options)
        if failed and NO_SCHEDULE_ERROR not in stderr:
            print_with_time(f"The workflow's schedules could not be changed: {escape(stderr)}")
            return False
        created = {} if failed else {row["schedule"]: row for row in parse_json(stdout)}
        for schedule_address in own_schedules - created.keys():
            await self._run_command("schedule", "delete", schedule_address, as_json=False)
            print_with_time(f"Schedule {schedule_address} has ended: the new code does not have it.")
        for address in created.keys() - own_schedules:
            print_with_time(f"Schedule {address} is new. Every: {escape(created[address]['every'])}")
        own_schedules.clear()
        own_schedules.update(created)
        return True

    async def _restart_streams(self, spec: str) -> None:
        """Start the new version now. Operators no longer serve the running one, and its schedule may wait for days."""
        from hourglass.cli.local.declared_schedules import restart_streams

        name = self.served[spec].name
        try:
            await restart_streams(load_network(self.network.network_file), name, self.schedules[spec])
        except HourglassError as error:
            print_with_time(escape(f"{name} could not be restarted: {error}"))
        else:
            print_with_time(escape(f"{name} has restarted with the new version."))

    async def _run_command(self, *arguments: str, as_json: bool = True) -> tuple[bool, str, str]:
        """Run a `hourglass` command in a subprocess, so that the edited files are loaded afresh.

        Returns a tuple of a failure flag, stdout and stderr.
        """
        options = "-n", str(self.network.network_file), *(("-o", "json") if as_json else ())
        command = await asyncio.create_subprocess_exec(
            *CLI_COMMAND,
            *arguments,
            *options,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            stdout, stderr = await command.communicate()
        except asyncio.CancelledError:
            command.kill()
            raise
        return bool(command.returncode), stdout.decode(), stderr.decode(errors="replace")


async def read_consumers(network_file: Path, creator: Address, name: str) -> list[str | None]:
    """Return the consumer address of each phase of a workflow's latest version. Empty if none is registered."""
    from hourglass.chain.client import EvmChain
    from hourglass.extensions.delivery.contracts.consumers import require_deliveries

    config = load_network(network_file).chain
    async with EvmChain.connect(config) as chain:
        latest = await chain.latest_workflow(creator, name)
        if latest is None:
            return []
        deliveries = await require_deliveries(chain, config)
        consumers = [
            await deliveries.get_consumer(latest.workflow_id, PhaseIndex(index))
            for index in range(len(latest.definition.phases))
        ]
    return [None if consumer is None else str(consumer.account) for consumer in consumers]


def describe_reload(
    files: Sequence[str], operators: int, released: Sequence[str], unreleased: Sequence[str]
) -> str:
    """Return a message, in Rich markup, that says which workflows an edit affects.

    `released` names the workflows that run a published release, and `unreleased` names those that run the files.
    """
    changed = escape(f"{', '.join(map(_relative_paths, files))} has changed")
    reloaded = f"{changed}: all {operators} operators run the new code"
    if not released:
        return f"[green]{reloaded}.[/green]"
    opening = (
        f"[green]{reloaded} of {escape(', '.join(unreleased))}.[/green]" if unreleased else f"{changed}."
    )
    unaffected = (
        f"{escape(name)} runs a published release, which the edit does not affect." for name in released
    )
    return (
        f"{opening} {' '.join(unaffected)} Publish the edit with `hourglass release publish`, or return to your files "
        "with `hourglass workflow register FILE --without-release`."
    )


def _needs_restart(workflow: Workflow) -> bool:
    """Return True if the workflow's executions only end with time."""
    from hourglass.workflow.execution.watching import is_watcher

    return (definition := workflow.compile()).has_only_streams and not is_watcher(definition)


def _print_register_command(spec: str) -> None:
    out.print(f"  hourglass workflow register {quote(_relative_paths(spec))}", soft_wrap=True)


def _relative_paths(text: str) -> str:
    """Make the paths in the text relative to the current folder."""
    return text.replace(f"{Path.cwd()}/", "")
