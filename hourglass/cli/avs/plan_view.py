"""Describes a plan for the terminal and as JSON."""

from pathlib import Path
from typing import Any

import typer

from hourglass.avs.applying import SentChange, UnsignedBatch, Wait, next_turn
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.networks import TRANSPORTER_WARNING
from hourglass.avs.planning.changes import Change
from hourglass.avs.planning.costs import estimate_costs
from hourglass.avs.planning.discovery import list_modules
from hourglass.avs.planning.permanent_choices import list_permanent_choices
from hourglass.avs.planning.preflight import check_applicable
from hourglass.avs.steps import AvsPlan, make_plan
from hourglass.avs.steps.fees import describe_newer_vault
from hourglass.avs.steps.own_tables import plan_upkeep
from hourglass.avs.transporter import LATE_ROOT_ADVICE, list_late_roots
from hourglass.cli.avs.files import describe_misread_numbers
from hourglass.cli.common.output import print_wrapped
from hourglass.common.amounts import ETHER_DECIMALS, format_gwei, format_units
from hourglass.common.terminal_text import WarningLine, sanitize_for_terminal
from hourglass.common.timestamps import format_timestamp

NO_AGGREGATOR_URLS = (
    "`aggregator_urls` is empty, so authors and payers need an archive endpoint to read a BN254 operator table once "
    "stake has changed. Add the URL of each aggregator's status API."
)


async def review_plan(deployment: AvsDeployment, file: Path) -> tuple[AvsPlan, dict[str, Any]]:
    """Check, plan and simulate. Return the plan and its JSON fields. Raises ConfigError or ChainError."""
    await check_applicable(deployment)
    plan = await make_plan(deployment)
    chains = []
    notes = note_fields(plan)
    notes["notes"] += [
        {"chain": deployment.source.chain_id, "detail": text} for text in describe_misread_numbers(file)
    ]
    if not deployment.config.has_own_tables and not deployment.config.aggregator_urls:
        notes["notes"].append({"chain": deployment.source.chain_id, "detail": NO_AGGREGATOR_URLS})
    if text := await _warn_of_transporter(deployment):
        notes["notes"].append({"chain": deployment.source.chain_id, "detail": text})
    notes["notes"] += [
        {"chain": root.chain_id, "detail": f"{root.describe()} {LATE_ROOT_ADVICE}"}
        for root in await list_late_roots(deployment)
    ]
    if text := await describe_newer_vault(deployment):
        notes["notes"].append({"chain": deployment.source.chain_id, "detail": text})
    for site in deployment.sites.values():
        changes = plan.changes_on(site.chain_id)
        contracts = site.contracts.model_dump(exclude_none=True) | list_modules(site)
        choices = await list_permanent_choices(deployment, site)
        permanent = [{"setting": setting, "value": value} for setting, value in choices.items()]
        row = {"chain": site.chain_id, "contracts": contracts, "permanent": permanent}
        chains.append(row | await _cost_fields(site, changes))
        if changes and (turn := await next_turn(site, changes)).ready_at:
            first = "" if turn.held == len(changes) else f"the first {turn.held} "
            text = f"These changes are scheduled, and {first}can be executed from {format_timestamp(turn.ready_at)}."
            notes["waiting"].insert(0, {"chain": site.chain_id, "for": "timelock", "detail": text})
    upkeep = [
        {"chain": change.chain_id, "change": change.description, "wei": change.call.value_wei}
        for change in await plan_upkeep(deployment)
    ]
    fields = {"avs": str(deployment.avs), "complete": not plan.changes, "chains": chains, "upkeep": upkeep}
    return plan, fields | notes


async def _warn_of_transporter(deployment: AvsDeployment) -> str | None:
    """Return a warning for a launch with EigenLayer's tables, which cannot change afterwards, or None."""
    config = deployment.config
    site = deployment.source
    if (
        config.has_own_tables
        or not config.operator_sets
        or await site.chain.has_code(site.addresses["state_machine"])
    ):
        return None
    return f"{TRANSPORTER_WARNING} Set `tables: own` to need no such service."


async def _cost_fields(site: AvsSite, changes: list[Change]) -> dict[str, Any]:
    if not changes:
        return {"changes": [], "gas": 0, "wei": 0, "simulated": True}
    costs = await estimate_costs(site, changes)
    senders = {None: "anyone", site.timelock: "timelock"}
    rows = [
        {"change": change.description, "by": senders.get(change.sender, str(change.sender)), "gas": gas}
        for change, gas in zip(changes, costs.gas, strict=True)
    ]
    total = sum(costs.gas)
    return {
        "changes": rows,
        "gas": total,
        "wei": total * costs.gas_price_wei,
        "simulated": costs.is_simulated,
    }


def sent_fields(change: SentChange) -> dict[str, Any]:
    """Return a mined change as JSON."""
    return {
        "chain": change.chain_id,
        "change": change.description,
        "gas": change.gas_used,
        "transaction": "0x" + change.transaction.hex(),
    }


def wait_fields(wait: Wait) -> dict[str, Any]:
    """Return a wait as JSON, with the fields of a plan's own waits."""
    return {"chain": wait.chain_id, "for": wait.waits_for, "detail": wait.detail}


def batch_fields(batch: UnsignedBatch) -> dict[str, Any]:
    """Return a batch's files as JSON."""
    return {
        "chain": batch.chain_id,
        "sender": str(batch.signer),
        "file": str(batch.file),
        "calldata file": str(batch.calldata_file),
        "caveats": list(batch.caveats),
    }


def note_fields(plan: AvsPlan) -> dict[str, Any]:
    """Return a plan's notes and waits as JSON fields."""
    return {
        "waiting": [
            {"chain": n.chain_id, "for": n.waits_for, "detail": n.text} for n in plan.notes if n.waits_for
        ],
        "notes": [{"chain": n.chain_id, "detail": n.text} for n in plan.notes if not n.waits_for],
    }


def print_plan(fields: dict[str, Any], to_stderr: bool = False) -> None:
    """Print the fields from `review_plan` as text. With `to_stderr`, omit what the AVS is waiting for."""
    lines = [f"AVS {fields['avs']}"]
    for chain in fields["chains"]:
        if not chain["changes"]:
            lines.append(f"\nChain {chain['chain']} matches the file.")
            continue
        basis = (
            "simulated" if chain["simulated"] else "a rough estimate, because the endpoint cannot simulate"
        )
        price = format_gwei(chain["wei"] // chain["gas"], 3)
        ether = format_units(chain["wei"], ETHER_DECIMALS, 3)
        cost = f"{chain['gas']:,} gas, about {ether} ether at {price} ({basis})"
        lines.append(f"\nChain {chain['chain']}: {cost}")
        lines += [f"  {row['gas']:>10,}  {row['by']:8}  {row['change']}" for row in chain["changes"]]
        if chain["permanent"]:
            lines.append("  These choices cannot change later:")
            lines += [f"    {row['setting']}: {row['value']}" for row in chain["permanent"]]
    if fields["upkeep"]:
        lines.append("\nUpkeep of the operator tables, which any account may send:")
        lines += [f"  {row['change']}" for row in fields["upkeep"]]
    typer.echo(sanitize_for_terminal("\n".join(lines)) + "\n", err=to_stderr)
    if to_stderr:
        for note in fields["notes"]:
            typer.echo(sanitize_for_terminal(_format_note(note)), err=True)
    else:
        print_notes(fields)


def _format_note(note: dict[str, Any]) -> str:
    return str(WarningLine(f"Chain {note['chain']}: {note['detail']}"))


def print_notes(fields: dict[str, Any]) -> None:
    """Print the notes, and the things that the AVS is waiting for."""
    for note in fields["notes"]:
        print_wrapped(_format_note(note))
    for wait in fields["waiting"]:
        print_wrapped(f"Waiting on chain {wait['chain']}: {wait['detail']}")
