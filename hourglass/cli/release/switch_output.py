"""Prints the outcome of `release publish` and `release rollback`."""

import json
from typing import Any

import typer

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.schedule_rows import schedule_row
from hourglass.cli.common.screen import print_note
from hourglass.operations.policies.admission import resume_advice
from hourglass.operations.releases.switching import Switch, SwitchOptions


def switch_exit_code(switch: Switch, options: SwitchOptions) -> Exit:
    """Return FAILED if a stream's replacement did not start, or TIMEOUT if a wait ended too early."""
    if any(step.state == "failed" for step in switch.handovers):
        return Exit.FAILED
    is_late = options.wait and not switch.registrations
    return Exit.TIMEOUT if is_late or any(step.state == "waiting" for step in switch.handovers) else Exit.FINE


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
            fields["schedules"] = ", ".join(str(schedule.address) for schedule in switch.schedules)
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
        "schedules": [schedule_row(schedule.overview) for schedule in switch.schedules],
    }
