"""Switches workflows to an announced release.

The steps are: propose the definitions to their consumers' trust policies, wait until the policies admit them and enough
operators are ready, register the new workflow versions, and move running streams and waiting executions to those
versions.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field

from hourglass.bus.nats import NatsBus
from hourglass.bus.port import StreamReader
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.errors import BusError, ChainError
from hourglass.operations.declared.plan import Blocker, Plan
from hourglass.operations.payer import Payer
from hourglass.operations.policies.admission import PolicyProposal, open_admission, resume_advice
from hourglass.operations.registration import (
    Registration,
    check_registration_fee,
    is_already_registered,
    register,
)
from hourglass.operations.releases.handover import Handover, hand_over_streams
from hourglass.operations.releases.readiness import Readiness, operators_of, read_agent_notes, read_quorums
from hourglass.operations.releases.restarts import MAX_PER_BATCH, Restart, Restarter
from hourglass.operations.releases.waiting import MAX_SHOWN
from hourglass.operations.safe_mode import is_for_safe, is_simulated
from hourglass.operations.schedules.creating import CreatedSchedule
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address

FIRST_POLL_S = 0.25
MAX_POLL_S = 5.0
TABLE_REFRESH_S = 60.0
"""How often the operator tables are read again during a wait, which can last for days."""
HANDOVER_TIMEOUT_S = 120.0
BLOCKERS_HEADING = WarningLine("The release is registered, but the service cannot act as declared:")


@dataclass(frozen=True, slots=True)
class SwitchOptions:
    """The options that `release publish` and `release rollback` share."""

    wait: bool = True
    timeout_s: float = 600.0
    """The time limit for a quorum to become ready, and again for the trust policies' delays."""
    force: bool = False
    """Register the workflows even if too few operators report that they are ready."""
    trigger_sources: tuple[Address, ...] | None = None
    """The addresses that may trigger conditional phases. With None, each workflow keeps the addresses of its latest
    version.
    """
    max_fee: str | None = None
    skips_policies: bool = False
    """Register without proposing the definitions to their consumers' trust policies, or waiting for them."""

    def sources_after(self, latest: RegisteredWorkflow | None) -> tuple[Address, ...]:
        """Return the trigger sources of the version that follows `latest`."""
        kept = () if latest is None else latest.authorized_triggers
        return kept if self.trigger_sources is None else self.trigger_sources


@dataclass(slots=True)
class Switch:
    """The outcome of a switch to a release."""

    project: str
    digest: bytes
    readiness: Readiness | None = None
    """How ready the operators were to run the release. The value is None if the bus was not read."""
    registrations: dict[str, Registration] = field(default_factory=dict)
    """The outcome of each workflow's registration, by workflow name. Empty if too few operators were ready."""
    proposals: list[PolicyProposal] = field(default_factory=list)
    """The proposals whose delay has not ended."""
    handovers: list[Handover] = field(default_factory=list)
    restarts: list[Restart] = field(default_factory=list)
    schedules: list[CreatedSchedule] = field(default_factory=list)
    declared: Plan = field(default_factory=Plan)
    """The plan of a publication. It has been applied exactly if there are registrations."""
    is_dry_run: bool = False
    blockers: list[Blocker] = field(default_factory=list)
    """The reasons why the registered workflows cannot act yet."""

    @property
    def has_failed(self) -> bool:
        """True if the replacement of a stream or of a waiting execution did not start."""
        return any(step.state == "failed" for step in self.handovers) or any(
            step.state == "failed" for step in self.restarts
        )

    def has_timed_out(self, options: SwitchOptions) -> bool:
        """Return True if a wait for operators, a trust policy or a stream's first value ended too early."""
        is_late = options.wait and not self.registrations and not self.is_dry_run
        return is_late or any(step.state == "waiting" for step in self.handovers)

    def remaining_steps(self) -> list[Line]:
        """Return messages that say what the switch left undone, and how to continue."""
        if self.is_dry_run:
            pending = self.declared.pending_proposals
            unchanged = "The plan has no steps." if pending else "Nothing differs."
            outcome = "The plan has not been applied." if self.declared.steps else unchanged
            return [
                *map(WarningLine, pending),
                f"This was a dry run, so nothing was sent or uploaded. {outcome}",
            ]
        steps: list[Line] = []
        for step in self.handovers:
            if step.state != "replaced":
                steps.append(
                    WarningLine(f"The stream 0x{step.old.hex()} continues on its own version: {step.detail}.")
                )
            if step.state == "waiting" and step.new is not None:
                steps.append(f"→ hourglass why 0x{step.new.hex()}, then run this command again.")
            elif step.state == "failed":
                steps.append("→ Remove the cause, then run this command again.")
        if any(step.state != "replaced" for step in self.handovers):
            steps.append(
                WarningLine(
                    "Readers that start now get no values from those streams, only from the latest version."
                )
            )
        steps += self._remaining_restarts()
        lacks_quorum = self.readiness is not None and not self.readiness.has_quorum
        if self.proposals:
            steps.append(resume_advice(self.proposals))
        if not self.registrations and (lacks_quorum or not self.proposals):
            steps.append(
                "No quorum is ready, so nothing was registered. → Follow it with `hourglass release status`, and run "
                "this command again to finish."
            )
        if self.blockers:
            steps.append(BLOCKERS_HEADING)
            steps += ["\n    ".join((f"→ {blocker.detail}", *blocker.commands)) for blocker in self.blockers]
            steps.append("Then run this command again.")
        return steps

    def _remaining_restarts(self) -> list[Line]:
        failed = [step for step in self.restarts if step.state == "failed"]
        kept = [step for step in self.restarts if step.state == "kept"]
        steps: list[Line] = [
            WarningLine(f"The execution 0x{step.old.hex()} was not restarted: {step.detail}.")
            for step in failed
        ]
        steps += [
            WarningLine(f"The execution 0x{step.old.hex()} continues on its own version: {step.detail}.")
            for step in kept[:MAX_SHOWN]
        ]
        if len(kept) > MAX_SHOWN:
            steps.append(
                WarningLine(f"So do {len(kept) - MAX_SHOWN:,} more executions, which `-o json` lists.")
            )
        if kept:
            steps.append("→ Whoever started such an execution can end it with `hourglass workflow cancel`.")
        return steps


@asynccontextmanager
async def open_bus(payer: Payer, options: SwitchOptions) -> AsyncIterator[NatsBus | None]:
    """Yield a connection to the bus. Raises ConfigError or BusError if the bus is unavailable.

    With `options.force`, an unavailable bus yields None instead of an error.
    """
    config = payer.network.bus
    bus = None
    if config is None and not options.force:
        raise invalid_config_error(
            "The network file has no `bus` setting, so operators' readiness cannot be read. Add it, or pass --force "
            "to register without that check."
        )
    async with AsyncExitStack() as stack:
        try:
            if config is not None:
                bus = await stack.enter_async_context(NatsBus.connect(config))
        except BusError as error:
            if not options.force:
                raise
            payer.progress.note(f"Could not connect to the bus: {error}")
        yield bus


async def switch_to(
    payer: Payer,
    bus: StreamReader | None,
    switch: Switch,
    definitions: Sequence[WorkflowDefinition],
    options: SwitchOptions,
    last_check: Callable[[], Awaitable[None]] | None = None,
    after_registration: Callable[[], Awaitable[None]] | None = None,
) -> None:
    """Register a release's definitions once a quorum is ready and their consumers' policies admit them.

    `last_check` runs after the waits, and raises an exception to prevent the registrations. `after_registration`
    runs before the executions move, so that they move to the schedules that it creates. Records the outcome in
    `switch`. Raises ChainError, BusError, or ConfigError(FEE_NOT_MET | VERSION_NOT_TRUSTED).
    """
    if not await _wait_until_registrable(payer, bus, switch, definitions, options):
        return
    if last_check is not None:
        await last_check()
    chain = payer.chain
    for definition in definitions:
        # Read again, because the trigger sources may have changed during a long wait.
        sources = options.sources_after(await chain.latest_workflow(payer.address, definition.name))
        switch.registrations[definition.name] = await register(
            payer, definition, trigger_sources=sources, max_fee=options.max_fee
        )
    if after_registration is not None:
        await after_registration()
    registered = [await chain.workflow(entry.workflow_id) for entry in switch.registrations.values()]
    await _move_executions(payer, switch, [version for version in registered if version is not None], options)


async def _wait_until_registrable(
    payer: Payer,
    bus: StreamReader | None,
    switch: Switch,
    definitions: Sequence[WorkflowDefinition],
    options: SwitchOptions,
) -> bool:
    """Propose the definitions to their policies, and wait for operators and policies. Return True if both are ready."""
    before = [await payer.chain.latest_workflow(payer.address, definition.name) for definition in definitions]
    is_current = _are_registered(before, definitions)
    if not is_current:
        # A proposal starts the retirement of the current definitions, so their successors must be affordable.
        await check_registration_fee(payer, options.max_fee)
    needs_quorum = not is_current and not options.force
    timeout_s = options.timeout_s if options.wait else 0.0
    proposed = () if options.skips_policies else definitions
    async with open_admission(payer, proposed, options.force) as admission:
        # Propose first, so that the policies' delays run while operators review the release.
        await admission.propose()
        if bus is not None:
            await _record_readiness(payer, bus, switch, definitions, timeout_s, needs_quorum=needs_quorum)
        has_quorum = switch.readiness is not None and switch.readiness.has_quorum
        if has_quorum or not needs_quorum:
            switch.proposals = await admission.wait(timeout_s)
            return not switch.proposals
        switch.proposals = await admission.wait(0.0)
        if admission.proposals and not switch.proposals and any(before):
            payer.progress.warn(
                "A trust policy will retire the running version. `hourglass status` shows when."
            )
        return False


def _are_registered(
    versions: Sequence[RegisteredWorkflow | None], definitions: Sequence[WorkflowDefinition]
) -> bool:
    """Return True if each workflow's latest version has the corresponding definition."""
    return all(
        latest is not None and is_already_registered(latest, definition, latest.authorized_triggers)
        for latest, definition in zip(versions, definitions, strict=True)
    )


async def _record_readiness(
    payer: Payer,
    bus: StreamReader,
    switch: Switch,
    definitions: Sequence[WorkflowDefinition],
    timeout_s: float,
    *,
    needs_quorum: bool,
) -> None:
    """Set `switch.readiness`. Unless a quorum is needed, read it only once, and only warn if the read fails."""
    waiting = _wait_for_quorum(payer, bus, switch.digest, definitions, timeout_s if needs_quorum else 0.0)
    try:
        switch.readiness = await payer.progress.during("Waiting for operators", waiting)
    except ChainError as error:
        if needs_quorum:
            raise
        payer.progress.warn(f"The operators' readiness is unknown. {error}")


async def _move_executions(
    payer: Payer, switch: Switch, versions: Sequence[RegisteredWorkflow], options: SwitchOptions
) -> None:
    """Hand the running streams over to the registered versions, and restart the waiting executions on them."""
    postponement = ""
    if is_simulated():
        # A cancellation reverts once its execution has moved on, and must not take a registration with it.
        postponement = "run this command again after the Safe has executed the batch, to restart it"
    elif switch.readiness is not None and not switch.readiness.has_quorum:
        postponement = "no quorum is ready for the new version. Run this command again once one is"
    timeout_s = min(options.timeout_s, HANDOVER_TIMEOUT_S)
    switch.handovers += await hand_over_streams(
        payer, versions, options.max_fee, timeout_s, switch.declared.dropped
    )
    for latest in versions:
        moved = sum(step.state in ("restarted", "cancelled") for step in switch.restarts)
        limit = MAX_PER_BATCH - moved if is_for_safe() else None
        restarter = Restarter(payer, latest, options.max_fee, switch.declared.successors)
        switch.restarts += await restarter.restart(postponement, limit)


async def _wait_for_quorum(
    payer: Payer,
    bus: StreamReader,
    digest: bytes,
    definitions: Sequence[WorkflowDefinition],
    timeout_s: float,
) -> Readiness:
    """Poll the agents' reports until a quorum is ready or the time is up, and report each change."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    delay_s = FIRST_POLL_S
    shown = ""
    refresh_at = clock() + TABLE_REFRESH_S
    quorums = await read_quorums(payer.chain, definitions)
    while True:
        if clock() >= refresh_at:
            quorums = await read_quorums(payer.chain, definitions)
            refresh_at = clock() + TABLE_REFRESH_S
        notes = await read_agent_notes(
            bus, operators_of(quorums), [quorum.operator_set for quorum in quorums]
        )
        readiness = Readiness.of(quorums, notes, payer.address, digest)
        text = "\n  ".join([f"{readiness.stake_text()}.", *readiness.waiting_lines(payer.network.names)])
        if text != shown:
            payer.progress.note(shown := text)
        if readiness.has_quorum or clock() >= deadline:
            return readiness
        await asyncio.sleep(min(delay_s, deadline - clock()))
        delay_s = min(1.1 * delay_s, MAX_POLL_S)
