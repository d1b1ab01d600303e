"""`hourglass evidence`: shows, checks and submits proof that an operator signed two digests in one slot."""

from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.bls.signatures import default_backend
from hourglass.certificate.evidence import Equivocation, Statement
from hourglass.certificate.evidence_file import MAX_FILE_BYTES, decode_evidence
from hourglass.chain.equivocation_judge import Judge
from hourglass.cli.arguments import address_of, read_file
from hourglass.cli.context import AccountContext
from hourglass.cli.exit_codes import Exit
from hourglass.cli.output import Format, Output, show_one
from hourglass.cli.refusals import invalid_config
from hourglass.workflow.ahead import round_name

app = typer.Typer()

File = Annotated[Path, typer.Argument(metavar="FILE", help="The file of evidence that an aggregator wrote.")]
JudgeOption = Annotated[
    str | None, typer.Option("--judge", help="The judge's address. Default: the one in the network's file.")
]


@app.command(name="show")
def show_(file: File, output: Output = Format.table) -> None:
    """Show a file of evidence, without checking it."""
    show_one(output, _fields(_read(file)))


@app.command()
def verify(file: File, output: Output = Format.table) -> None:
    """Check a file of evidence offline.

    The file names the operator; only the chain can confirm that the key is the operator's, which `submit` checks. For
    BN254 keys the command prints the root of the operator table with the key. Exits with 2 if the evidence proves
    nothing.
    """
    evidence = _read(file)
    evidence.check(default_backend())
    show_one(output, {"verdict": "two digests in one slot, both signed with one key"} | _fields(evidence))


@app.command()
async def submit(
    context: AccountContext, file: File, judge: JudgeOption = None, output: Output = Format.table
) -> None:
    """Submit evidence to the judge on the chain, which checks it and slashes the operator.

    Anybody may do this, and pays the gas. The command checks the evidence first. Exits with 1 if the operator was
    already judged for this slot.
    """
    evidence = _read(file)
    evidence.check(default_backend())
    where = judge or context.network.judge
    if where is None:
        raise invalid_config("The network's file names no `judge`: give --judge ADDRESS.")
    address, payer = address_of(where), await context.payer()
    contract = Judge(payer.chain, address)
    if await contract.has_judged(evidence):
        show_one(output, {"operator": str(evidence.operator), "judged": "before, for this very slot"})
        raise typer.Exit(Exit.FAILED)
    call = contract.call(evidence)
    await contract.check_owner(evidence)
    receipt = await payer.send(call, "Submitting the evidence")
    shown = {"operator": str(evidence.operator), "judged": "guilty"}
    show_one(output, shown | {"transaction": "0x" + receipt.tx_hash.hex(), "gas used": receipt.gas_used})


def _read(file: Path) -> Equivocation:
    return read_file(file, decode_evidence, "a file of evidence by an aggregator", MAX_FILE_BYTES + 1)


def _fields(evidence: Equivocation) -> dict[str, Any]:
    slot = evidence.slot
    first, second = evidence.digests
    return {
        "operator": str(evidence.operator),
        "operator set": str(evidence.operator_set),
        "chain": slot.chain_id,
        "contract": str(slot.state_machine),
        slot.kind.value: "0x" + slot.execution_id.hex(),
        "slot": f"phase {slot.phase_index}, attempt {slot.attempt}, tick {slot.tick}, {round_name(slot.round)}",
        "first": _said(evidence.first, first),
        "second": _said(evidence.second, second),
    }


def _said(statement: Statement, digest: bytes) -> str:
    root = "" if statement.membership is None else f", table root 0x{statement.membership.root.hex()}"
    shown = statement.result[:64].hex() + ("…" if len(statement.result) > 64 else "")
    return f"digest 0x{digest.hex()}, result 0x{shown}, table of {statement.reference_timestamp}{root}"
