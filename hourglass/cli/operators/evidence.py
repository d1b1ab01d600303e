"""`hourglass evidence`: verifies and submits evidence of offences, and manages slashes and operator commitments."""

from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from agent.config import AgentConfig
from agent.signer.keys import operator_address
from agent.signer.opening import open_signer
from hourglass.avs.history import LogCache
from hourglass.avs.slashing.enforcing import (
    commit_operator,
    execute_due_slashes,
    require_cross_round_support,
    submit_evidence,
    veto_slashes,
)
from hourglass.avs.slashing.slashed_set import Payout, SlashedSet, SlashRecord
from hourglass.bls.signatures import default_backend
from hourglass.certificate.evidence import Equivocation, Statement, is_covered_by_commitment
from hourglass.certificate.evidence_file import MAX_FILE_BYTES, decode_evidence
from hourglass.certificate.slots import format_round
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.contracts.slashing import ExecutedSlash, read_leave_deadline
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.cli.common.arguments import parse_address_argument, parse_operator_set, read_file
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.output import Format, Output, YesOption, require_consent, show_record
from hourglass.cli.common.pending_check import CheckOption, IgnoreOption, parse_ignored, require_complete_view
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.operators.signers import signers
from hourglass.cli.operators.slashed_set import connect_slashed_set, slash_fields, stake_payer
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.loading import load_node_settings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

app = typer.Typer()

EvidenceFile = Annotated[Path, typer.Argument(metavar="FILE", help="Evidence file written by an aggregator.")]
JudgeOption = Annotated[
    str | None,
    typer.Option(
        "--judge", help="Address of the EquivocationJudge contract. Default: `judge` in the network file."
    ),
]


async def slashes(
    context: AccountContext,
    operator_set: Annotated[str, typer.Argument(metavar="AVS/NUMBER", help="The operator set.")],
    veto: Annotated[
        list[str] | None,
        typer.Option(metavar="ID", help="As the vetoer, cancel this slash for good. Repeatable."),
    ] = None,
    execute: Annotated[
        bool,
        typer.Option(
            "--execute",
            help="Execute each slash whose veto window has ended, and pay out or burn the stake. Any account may.",
        ),
    ] = False,
    check: CheckOption = False,
    ignore: IgnoreOption = None,
    yes: YesOption = False,
) -> None:
    """List an operator set's slashes and its slashing terms, and veto or execute slashes.

    A slash takes nothing unless someone executes it before it expires. With --execute, the command exits with 1 if
    EigenLayer rejected a slash or a payout, which you can then retry. EigenLayer's payout delay may be zero:
    the command lists each payout's date, from which --execute pays it out.

    The command also lists the last 30 days' executed slashes and changes of slasher, whoever the slasher was. For
    --check, these are pending: a slash that can still be vetoed or executed, a due payout, and a pending slasher.
    If a slasher cannot be read completely, a listing shows the rest, and exits with 1.
    """
    ignored = parse_ignored(ignore)
    # With --safe, the chain is a simulation, whose logs must not be cached.
    cache = None if is_for_safe() else LogCache.of_user(print_note)
    slashed = await connect_slashed_set(context, parse_operator_set(operator_set), cache)
    if veto:
        await _veto(context, slashed, veto, yes)
    failed = await execute_due_slashes(stake_payer(context, slashed), slashed) if execute else []
    rejections = [{"step": rejection.step, "error": rejection.error} for rejection in failed]
    listing = await _read_listing(slashed)
    _show_listing(context, listing, rejections)
    if rejections:
        raise typer.Exit(Exit.FAILED)
    if check:
        await _require_nothing_pending(slashed, listing, ignored)
    # A veto or an execution must succeed regardless, or a Safe would get no batch.
    if slashed.unreadable and (check or not (veto or execute)):
        raise typer.Exit(Exit.FAILED)


@dataclass(frozen=True, slots=True)
class _Listing:
    """The output of `hourglass evidence slashes`."""

    fields: dict[str, Any]
    slashes: list[dict[str, Any]]
    payouts: list[dict[str, Any]]
    executed: list[dict[str, Any]]
    changes: list[dict[str, Any]]
    """The changes of slasher."""
    first_block: int
    """The block from which EigenLayer's record was searched."""


async def _read_listing(slashed: SlashedSet) -> _Listing:
    """Read the set's slashes. Raises ConfigError if there is nothing to list, and the slasher has no known terms."""
    proposed, now = await slashed.read()
    fields = {
        "slasher": str(slashed.exposure.slasher.address),
        "allocated stake": " ".join(exposure.describe() for exposure in slashed.exposures),
    }
    rows = [slash_fields(slash, now) for slash in proposed]
    payouts = [_payout_fields(payout) for payout in await slashed.payouts()]
    record = await slashed.record()
    executed = list(map(_executed_fields, record.slashes))
    changes = await _change_rows(slashed, record)
    if not (executed or changes or payouts or slashed.unreadable):
        slashed.require_terms()
    return _Listing(fields, rows, payouts, executed, changes, record.first_block)


def _show_listing(context: AccountContext, listing: _Listing, rejections: list[dict[str, Any]]) -> None:
    if context.output is Format.json:
        context.show_record(
            {
                **listing.fields,
                "executed": listing.executed,
                "slasher changes": listing.changes,
                "slashes": listing.slashes,
                "payouts": listing.payouts,
                "rejected": rejections,
            }
        )
        return
    context.show_record(listing.fields)
    if not listing.slashes and not listing.executed:
        context.print_rows("There are no slashes.", [])
    for title, rows in (
        ("Slashes", listing.slashes),
        ("Executed by EigenLayer in the last 30 days", listing.executed),
        ("Changes of slasher", listing.changes),
        ("Payouts: run with --execute once they are due", listing.payouts),
        ("Rejected", rejections),
    ):
        if rows:
            context.print_rows(title, rows)


async def _require_nothing_pending(slashed: SlashedSet, listing: _Listing, ignored: Collection[str]) -> None:
    """Exit as `--check` does if something is pending, or if something could be pending unseen."""
    changes = [row for row in listing.changes if row["slasher"] not in ignored]
    if any(row["state"] in ("pending", "due") for row in (*listing.slashes, *listing.payouts, *changes)):
        raise typer.Exit(Exit.PENDING)
    await require_complete_view(slashed.chain, listing.first_block)
    if slashed.exposure.terms is None and not slashed.unreadable:
        print_warning(
            f"{slashed.exposure.slasher.address} can slash without a proposal that this command sees."
        )
        raise typer.Exit(Exit.FAILED)


async def _change_rows(slashed: SlashedSet, record: SlashRecord) -> list[dict[str, Any]]:
    rows = [
        {"slasher": str(change.slasher), "state": "done", "from block": change.effect_block, "leave by": ""}
        for change in record.changes
    ]
    for pending in slashed.exposures[1:]:
        slasher = pending.slasher
        head = await slashed.chain.head()
        _, time = await read_leave_deadline(slashed.chain, slasher.scope.manager, head, pending.from_block)
        rows.append(
            {
                "slasher": str(slasher.address),
                "state": "pending",
                "from block": pending.from_block,
                "leave by": format_timestamp(time),
            }
        )
    return rows


def _executed_fields(slash: ExecutedSlash) -> dict[str, Any]:
    return {
        "operator": str(slash.operator),
        "share of stake": f"{slash.share * 100:.4g}%",
        "block": slash.block,
        "transaction": "0x" + slash.transaction.hex(),
    }


async def _veto(context: AccountContext, slashed: SlashedSet, identifiers: list[str], yes: bool) -> None:
    proposed, now = await slashed.read()
    wanted = {text.lower() for text in identifiers}
    if unknown := sorted(wanted - {"0x" + slash.id.hex() for slash in proposed}):
        raise invalid_config_error(
            f"Operator set {slashed.key} has no slash {unknown[0]}: omit --veto to list them."
        )
    chosen = [slash for slash in proposed if "0x" + slash.id.hex() in wanted]
    await veto_slashes(stake_payer(context, slashed), slashed, chosen, now, partial(require_consent, yes=yes))


def _payout_fields(payout: Payout) -> dict[str, Any]:
    return {
        "slash": payout.number,
        "state": "due" if payout.is_due else "held",
        "from block": payout.first_block,
        "expected": format_timestamp(payout.expected_at),
    }


@app.command(name="show")
def show_(file: EvidenceFile, output: Output = Format.table) -> None:
    """Show the contents of an evidence file without verifying it."""
    show_record(output, _evidence_fields(_read_evidence(file)))


@app.command()
def verify(file: EvidenceFile, output: Output = Format.table) -> None:
    """Verify an evidence file offline.

    Exits with 2 if the evidence is invalid. For BN254 keys, the command prints the root of the operator table that
    contains the key.

    Two checks need the chain, so only `submit` makes them. First, the signing key must belong to the named operator.
    Second, evidence that spans rounds is valid only if the operator has opted in with `evidence commit`.
    """
    evidence = _read_evidence(file)
    evidence.check(default_backend())
    verdict = (
        "two digests in one slot, both signed with one key"
        if evidence.second_round is None
        else "two results across rounds, both signed with one key; an offence if the operator had committed"
    )
    show_record(output, {"verdict": verdict} | _evidence_fields(evidence))


@app.command()
async def submit(context: AccountContext, file: EvidenceFile, judge: JudgeOption = None) -> None:
    """Submit evidence to the EquivocationJudge contract, which verifies it and proposes a slash.

    Any account can submit evidence, and pays the gas. The command verifies the evidence locally first. After the veto
    window, run `evidence slashes --execute`. Exits with 1 if the operator was already judged for this offence.
    """
    evidence = _read_evidence(file)
    evidence.check(default_backend())
    address = _judge_address(context, judge)
    payer = await context.payer()
    if (receipt := await submit_evidence(payer, address, evidence)) is None:
        context.show_record({"operator": str(evidence.operator), "judged": "before, for this very slot"})
        raise typer.Exit(Exit.FAILED)
    shown = {"operator": str(evidence.operator), "judged": "guilty"}
    context.show_record(shown | {"transaction": "0x" + receipt.tx_hash.hex(), "gas used": receipt.gas_used})


@app.command()
async def commit(
    context: AccountContext, config: ConfigFile = None, judge: JudgeOption = None, yes: YesOption = False
) -> None:
    """Opt your operator in to slashing for conflicting results across rounds. This cannot be undone.

    First upgrade every agent and signer of the operator, set `committed_to_judge: true` for each agent, and restart
    them. Pass an agent's settings file as `--config`, and the key of the operator's address as `--key`. The commitment
    applies to operator tables created after it.
    """
    settings = load_node_settings(config, AgentConfig)
    if not settings.committed_to_judge:
        raise invalid_config_error(
            "The agent's settings lack `committed_to_judge: true`, without which an honest operator could be "
            "slashed: add it, restart the agent, and run this command again."
        )
    operator = await _resolve_operator_address(settings)
    address = _judge_address(context, judge)
    payer = await context.payer()
    committed_at = await commit_operator(payer, address, operator, partial(require_consent, yes=yes))
    context.show_record(
        {"operator": str(operator), "committed": committed_at and format_timestamp(committed_at)}
    )


@app.command()
async def commitments(
    context: Context,
    operator_set: Annotated[str, typer.Argument(metavar="AVS/NUMBER", help="The operator set.")],
    judge: JudgeOption = None,
) -> None:
    """List the operators in a set's latest operator table, and whether each can be slashed for cross-round conflicts.

    An operator can be slashed if it ran `evidence commit` before the table's reference timestamp. Exits with 0 if this
    holds for every operator, and with 1 otherwise.
    """
    set_id = parse_operator_set(operator_set)
    address = _judge_address(context, judge)
    chain = await context.chain()
    contract = Judge(chain, address)
    await require_cross_round_support(contract)
    table = await require_table(chain, await operator_set_state(chain, set_id))
    if table is None:
        raise invalid_config_error(f"Operator set {set_id} has no operator table: check its AVS and number.")
    rows = []
    for member in table.operators:
        committed_at = await contract.committed_at(member.address)
        rows.append(
            {
                "operator": str(member.address),
                "stake": str(member.weights[0]),
                "committed": committed_at and format_timestamp(committed_at),
                "slashable": is_covered_by_commitment(table.reference_timestamp, committed_at),
            }
        )
    context.print_rows("Commitments", rows)
    if not all(row["slashable"] for row in rows):
        raise typer.Exit(Exit.FAILED)


app.command()(signers)
app.command()(slashes)


def _judge_address(context: Context, option: str | None) -> Address:
    address = option or context.network.judge
    if address is None:
        raise invalid_config_error("The network file has no `judge` setting: pass --judge ADDRESS.")
    return parse_address_argument(address)


async def _resolve_operator_address(settings: AgentConfig) -> Address:
    """Return the agent's operator address. Raises SignerError if the remote signer is from an earlier release."""
    if settings.signer is None:
        return await operator_address(settings)
    async with open_signer(settings, default_backend()) as signer:
        return signer.operator


def _read_evidence(file: Path) -> Equivocation:
    return read_file(file, decode_evidence, "an evidence file from an aggregator", MAX_FILE_BYTES + 1)


def _evidence_fields(evidence: Equivocation) -> dict[str, Any]:
    slot = evidence.slot
    first, second = evidence.digests
    rounds = {} if evidence.second_round is None else {"rounds": [slot.round, evidence.second_round]}
    return {
        "operator": str(evidence.operator),
        "operator set": str(evidence.operator_set),
        "chain": slot.chain_id,
        "contract": str(slot.state_machine),
        slot.kind.value: "0x" + slot.execution_id.hex(),
        "slot": f"phase {slot.phase_index}, attempt {slot.attempt}, tick {slot.tick}, {format_round(slot.round)}",
        **rounds,
        "first": _format_statement(evidence.first, first),
        "second": _format_statement(evidence.second, second),
    }


def _format_statement(statement: Statement, digest: bytes) -> str:
    root = "" if statement.membership is None else f", table root 0x{statement.membership.root.hex()}"
    shown = statement.result[:64].hex() + ("…" if len(statement.result) > 64 else "")
    return f"digest 0x{digest.hex()}, result 0x{shown}, table of {statement.reference_timestamp}{root}"
