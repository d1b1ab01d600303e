"""Prints the outcome of `release publish` and `release rollback`."""

from typing import Any

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.schedule_rows import schedule_row
from hourglass.cli.common.screen import print_note
from hourglass.operations.releases.handover import Handover
from hourglass.operations.releases.restarts import Restart
from hourglass.operations.releases.switching import Switch, SwitchOptions
from hourglass.operations.review.exposure import Exposure


def switch_exit_code(switch: Switch, options: SwitchOptions) -> Exit:
    """Return FAILED if a replacement did not start, TIMEOUT if a wait ended too early, or PENDING for a blocker."""
    if switch.has_failed:
        return Exit.FAILED
    if switch.has_timed_out(options):
        return Exit.TIMEOUT
    return Exit.PENDING if switch.blockers else Exit.FINE


def show_switch(switch: Switch, output: Format) -> None:
    """Print the outcome of a switch, and what remains to be done."""
    fields: dict[str, Any] = {"project": switch.project, "digest": f"0x{switch.digest.hex()}"}
    if output is Format.json:
        show_record(output, fields | _json_fields(switch))
    elif switch.is_dry_run:
        show_record(output, fields | {"planned steps": len(switch.declared.steps)})
    else:
        versions = ", ".join(
            f"{name} version {registration.version}{'' if registration.is_new else ' (unchanged)'}"
            for name, registration in switch.registrations.items()
        )
        fields["registered"] = versions or "not yet"
        if replaced := [step for step in switch.handovers if step.state == "replaced"]:
            fields["streams handed over"] = len(replaced)
        for state in ("restarted", "cancelled"):
            if count := sum(step.state == state for step in switch.restarts):
                fields[f"waiting executions {state}"] = count
        if switch.schedules:
            fields["schedules"] = ", ".join(str(schedule.address) for schedule in switch.schedules)
        for feed in switch.declared.feeds:
            fields[f"feed {feed.name} on chain {feed.chain_id}"] = str(feed.address)
        if switch.declared.started:
            fields["started"] = ", ".join(f"0x{execution.hex()}" for execution in switch.declared.started)
        show_record(output, fields)
    for line in switch.remaining_steps():
        print_note(line)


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
    return {
        "registered": bool(switch.registrations),
        "dry run": switch.is_dry_run,
        "readiness": None if switch.readiness is None else switch.readiness.as_json(),
        "proposals": [proposal.as_json() for proposal in switch.proposals],
        "pending proposals": switch.declared.pending_proposals,
        "workflows": workflows,
        "streams": [_move_row(step) for step in switch.handovers],
        "waiting executions": [_move_row(step) for step in switch.restarts],
        "schedules": [schedule_row(schedule.overview) for schedule in switch.schedules],
        "plan": [
            {"chain id": step.chain_id, "step": step.description, "wei": str(step.wei)}
            for step in switch.declared.steps
        ],
        "feeds": [
            {
                "name": feed.name,
                "chain id": feed.chain_id,
                "feed": str(feed.address),
                "policy": str(feed.policy),
            }
            for feed in switch.declared.feeds
        ],
        "forecast": None if switch.declared.funding is None else switch.declared.funding.as_json(),
        "owner can take": None
        if switch.declared.exposure is None
        else _exposure_fields(switch.declared.exposure),
        "blockers": [
            {"detail": blocker.detail, "commands": list(blocker.commands)} for blocker in switch.blockers
        ],
        "started": [f"0x{execution.hex()}" for execution in switch.declared.started],
    }


def _exposure_fields(exposure: Exposure) -> dict[str, str | bool]:
    return {
        "balance": str(exposure.total_balance),
        "per day": str(exposure.total_per_day),
        "is capped": exposure.is_capped,
    }


def _move_row(step: Handover | Restart) -> dict[str, str | None]:
    return {
        "execution": f"0x{step.old.hex()}",
        "state": step.state,
        "replacement": None if step.new is None else f"0x{step.new.hex()}",
        "detail": step.detail,
    }
