"""`hourglass evidence`: verifies and submits evidence of offences, and manages operators' commitments."""

from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from agent.config import AgentConfig
from agent.signer.keys import operator_address
from agent.signer.opening import open_signer
from hourglass.avs.slashing.enforcing import (
    commit_operator,
    require_cross_round_support,
    submit_evidence,
)
from hourglass.bls.signatures import default_backend
from hourglass.certificate.evidence import Equivocation, Statement, is_covered_by_commitment
from hourglass.certificate.evidence_file import MAX_FILE_BYTES, decode_evidence
from hourglass.certificate.slots import format_round
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.cli.common.arguments import parse_address_argument, parse_operator_set, read_file
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.operators.signers import signers
from hourglass.cli.operators.slashes import slashes
from hourglass.common.timestamps import format_timestamp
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
