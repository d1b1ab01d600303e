"""Switches workflows to an announced release.

The steps are: propose the definitions to their consumers' trust policies, wait until the policies admit them and enough
operators are ready, register the new workflow versions, and move running streams to those versions.
"""

import asyncio
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import typer

from hourglass.bus.port import StreamReader
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note
from hourglass.cli.insurance.executions import print_fee
from hourglass.cli.policy.admission import Proposal, open_admission, resume_advice
from hourglass.cli.release.handover import Handover, StreamMover
from hourglass.cli.release.readiness import Readiness, operators_of, read_agent_notes, read_quorums
from hourglass.client.registration import Registration, is_already_registered, register
from hourglass.extensions.delivery.contracts.consumers import deliveries_client_or_none
from hourglass.extensions.delivery.contracts.remote_consumers import reports_client_or_none
from hourglass.operations.payer import Payer
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address

FIRST_POLL_S, MAX_POLL_S = 0.25, 5.0
TABLE_REFRESH_S = 60.0
"""How often the operator tables are read again during a wait, which can last for days."""
HANDOVER_TIMEOUT_S = 120.0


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


@dataclass(slots=True)
class Switch:
    """The outcome of a switch to a release."""

    project: str
    digest: bytes
    readiness: Readiness | None = None
    """How ready the operators were to run the release. The value is None if the bus was not read."""
    registrations: dict[str, Registration] = field(default_factory=dict)
    """The outcome of each workflow's registration, by workflow name. Empty if too few operators were ready."""
    proposals: list[Proposal] = field(default_factory=list)
    """The proposals whose delay has not ended."""
    handovers: list[Handover] = field(default_factory=list)
    schedules: list[dict[str, Any]] = field(default_factory=list)

    def exit_code(self, options: SwitchOptions) -> Exit:
        """Return FAILED if a stream's replacement did not start, or TIMEOUT if a wait ended too early."""
        if any(step.state == "failed" for step in self.handovers):
            return Exit.FAILED
        is_late = options.wait and not self.registrations
        return (
            Exit.TIMEOUT if is_late or any(step.state == "waiting" for step in self.handovers) else Exit.FINE
        )


async def switch_to(
    payer: Payer,
    bus: StreamReader | None,
    switch: Switch,
    definitions: Sequence[WorkflowDefinition],
    options: SwitchOptions,
) -> None:
    """Register a release's definitions once a quorum is ready and their consumers' policies admit them.

    Records the outcome in `switch`. Raises ChainError, BusError, or ConfigError(FEE_NOT_MET | VERSION_NOT_TRUSTED).
    """
    chain, network = payer.chain, payer.network
    before = [await chain.latest_workflow(payer.address, definition.name) for definition in definitions]
    is_current = all(
        latest is not None and is_already_registered(latest, definition, latest.authorized_triggers)
        for latest, definition in zip(before, definitions, strict=True)
    )
    needs_quorum = not is_current and not options.force
    timeout_s = options.timeout_s if options.wait else 0.0
    async with open_admission(
        payer, () if options.skips_policies else definitions, options.force
    ) as admission:
        # Propose first, so that the policies' delays run while operators review the release.
        await admission.propose()
        if bus is not None:
            waiting = _wait_for_quorum(
                payer, bus, switch.digest, definitions, timeout_s if needs_quorum else 0.0
            )
            switch.readiness = await await_with_progress("Waiting for operators", waiting)
        lacks_quorum = needs_quorum and not (switch.readiness and switch.readiness.has_quorum)
        switch.proposals = await admission.wait(0.0 if lacks_quorum else timeout_s)
    if lacks_quorum or switch.proposals:
        return
    for definition in definitions:
        # Read again, because the trigger sources may have changed during a long wait.
        latest = await chain.latest_workflow(payer.address, definition.name)
        kept_sources = () if latest is None else latest.authorized_triggers
        registering = register(
            chain,
            payer.sender,
            definition,
            kept_sources if options.trigger_sources is None else options.trigger_sources,
            options.max_fee,
            tell=print_fee,
            deliveries=await deliveries_client_or_none(definition, chain, network.chain),
            reports=await reports_client_or_none(definition, chain, network.chain),
            other_chains=[destination.chain_id for destination in network.chains],
        )
        switch.registrations[definition.name] = await await_with_progress("Registering", registering)
    for registration in switch.registrations.values():
        if (latest := await chain.workflow(registration.workflow_id)) is not None:
            mover = StreamMover(payer, latest, options.max_fee)
            switch.handovers += await mover.move(min(options.timeout_s, HANDOVER_TIMEOUT_S))


async def _wait_for_quorum(
    payer: Payer,
    bus: StreamReader,
    digest: bytes,
    definitions: Sequence[WorkflowDefinition],
    timeout_s: float,
) -> Readiness:
    """Poll the agents' reports until a quorum is ready or the time is up, and print each change."""
    clock = asyncio.get_running_loop().time
    deadline, delay_s, shown, refresh_at = clock() + timeout_s, FIRST_POLL_S, "", clock() + TABLE_REFRESH_S
    quorums = await read_quorums(payer.chain, definitions)
    while True:
        if clock() >= refresh_at:
            quorums, refresh_at = await read_quorums(payer.chain, definitions), clock() + TABLE_REFRESH_S
        notes = await read_agent_notes(bus, operators_of(quorums))
        readiness = Readiness.of(quorums, notes, payer.address, digest)
        text = "\n  ".join([f"{readiness.stake_text()}.", *readiness.waiting_lines(payer.network.names)])
        if text != shown:
            print_note(shown := text)
        if readiness.has_quorum or clock() >= deadline:
            return readiness
        await asyncio.sleep(min(delay_s, deadline - clock()))
        delay_s = min(1.1 * delay_s, MAX_POLL_S)


def show_switch(switch: Switch, output: Format) -> None:
    """Print the outcome of a switch, and what remains to be done."""
    fields: dict[str, Any] = {"project": switch.project, "digest": f"0x{switch.digest.hex()}"}
    if output is Format.json:
        typer.echo(json.dumps(fields | _json_fields(switch), indent=2))
    else:
        versions = ", ".join(
            f"{name} version {registration.version}{'' if registration.is_new else ' (unchanged)'}"
            for name, registration in switch.registrations.items()
        )
        fields["registered"] = versions or "not yet"
        if replaced := [step for step in switch.handovers if step.state == "replaced"]:
            fields["streams handed over"] = len(replaced)
        if switch.schedules:
            fields["schedules"] = ", ".join(row["schedule"] for row in switch.schedules)
        show_record(output, fields)
    for step in switch.handovers:
        if step.state != "replaced":
            print_note(f"! The stream 0x{step.old.hex()} continues on its own version: {step.detail}.")
        if step.state == "waiting" and step.new is not None:
            print_note(f"→ hourglass why 0x{step.new.hex()}, then run this command again.")
        elif step.state == "failed":
            print_note("→ Remove the cause, then run this command again.")
    if any(step.state != "replaced" for step in switch.handovers):
        print_note("! Readers that start now get no values from those streams, only from the latest version.")
    lacks_quorum = switch.readiness is not None and not switch.readiness.has_quorum
    if switch.proposals:
        print_note(resume_advice(switch.proposals))
    if not switch.registrations and (lacks_quorum or not switch.proposals):
        print_note(
            "No quorum is ready, so nothing was registered. → Follow it with `hourglass release status`, and run "
            "this command again to finish."
        )


def _json_fields(switch: Switch) -> dict[str, Any]:
    workflows = [
        {
            "workflow": name,
            "version": registration.version,
            "new": registration.is_new,
            "workflow id": f"0x{registration.workflow_id.hex()}",
            "definition hash": f"0x{registration.definition_hash.hex()}",
            "gas used": registration.gas_used,
            "fee": registration.fee,
        }
        for name, registration in switch.registrations.items()
    ]
    streams = [
        {
            "execution": f"0x{step.old.hex()}",
            "state": step.state,
            "replacement": None if step.new is None else f"0x{step.new.hex()}",
            "detail": step.detail,
        }
        for step in switch.handovers
    ]
    return {
        "registered": bool(switch.registrations),
        "readiness": None if switch.readiness is None else switch.readiness.as_json(),
        "proposals": [proposal.as_json() for proposal in switch.proposals],
        "workflows": workflows,
        "streams": streams,
        "schedules": switch.schedules,
    }
