"""Writes a project whose contract `Desk` has an artifact, without running a compiler."""

import json
from collections.abc import Sequence
from pathlib import Path
from textwrap import dedent, indent
from typing import Any

from hourglass.operations.review.offline import offline_findings
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.encoding.abi_declarations import Declaration
from hourglass.workflow.encoding.abi_json import read_declarations

WORKFLOW = """from hourglass import *

BOB = "0x" + "b2" * 20
desk = contract("Desk", abi={declared!r})
flow = Workflow("flow", operator_set=1, threshold="66.67%")


@flow.immediate(timeout="1m", deliver_to=contract_address("Forwarder"), calls_expire="never")
async def act(ctx: Context) -> Call | None:
{body}


{code}
"""


def _entry_of(declaration: Declaration) -> dict[str, Any]:
    inputs = [
        {"name": each.name, "type": each.type, "indexed": each.is_indexed} for each in declaration.inputs
    ]
    entry = {"type": declaration.kind, "name": declaration.name, "inputs": inputs}
    if declaration.kind == "event":
        return entry | {"anonymous": declaration.is_anonymous}
    outputs = [{"name": each.name, "type": each.type} for each in declaration.outputs or ()]
    return entry | {"outputs": outputs, "stateMutability": "view" if declaration.is_view else "nonpayable"}


def write_artifact(folder: Path, name: str, compiled: str, *entries: object, code: bytes = b"\0") -> None:
    (out := folder / "out" / f"{name}.sol").mkdir(parents=True, exist_ok=True)
    abi = [*map(_entry_of, read_declarations(compiled)), *entries]
    (out / f"{name}.json").write_text(json.dumps({"abi": abi, "bytecode": {"object": f"0x{code.hex()}"}}))


def write_project(
    folder: Path,
    declared: str,
    compiled: str,
    code: str = "",
    body: str = "return None",
    calls: Sequence[str] = ("pay()",),
    entry: str = "stand_ins: {Desk: [Desk]}",
) -> None:
    """Write the project. `body` is that of its first phase, and `code` follows that phase."""
    write_artifact(folder, "Desk", compiled)
    listed = json.dumps([f"$Desk.{call}" for call in calls])
    (folder / "hourglass.yaml").write_text(f"{entry}\ncontracts:\n  Forwarder: {{calls: {listed}}}\n")
    source = WORKFLOW.format(declared=declared, code=dedent(code), body=indent(body, "    "))
    (folder / "workflow.py").write_text(source)


def find_warnings(folder: Path, *rules: str) -> list[str]:
    with fresh_imports(folder, LOCAL_CHAIN):
        workflow = load_workflow(str(folder / "workflow.py"))
        return [
            each.text for each in offline_findings(workflow, workflow.compile(), ()) if each.rule in rules
        ]
