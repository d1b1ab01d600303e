"""What slither finds in the contracts, held against the findings that contracts/slither.toml explains."""

import json
import subprocess
import tempfile
import tomllib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from proofs.tools import COMMANDS, CONTRACTS, say, settings

EXPLAINED = CONTRACTS / "slither.toml"
NOT_OURS = "node_modules/|/local/"
"""Contracts of local networks guard nothing."""
EVERYWHERE = "everywhere"
"""The table of detectors whose findings say nothing in these contracts."""


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that slither warns of."""

    detector: str
    place: str
    """`Contract.function`, or the contract alone."""
    statement: str
    description: str


def compiled() -> dict[str, Any]:
    """The syntax trees of contracts/src, as Foundry's `--build-info` writes them.

    Slither needs no bytecode, which would take minutes.
    """
    project = tomllib.loads((CONTRACTS / "foundry.toml").read_text("utf-8"))["profile"]["default"]
    # Foundry runs the scripts, which never reach a chain.
    sources = {*CONTRACTS.glob("src/**/*.sol")} - {*CONTRACTS.glob("src/scripts/**/*.sol")}
    paths = [str(path.relative_to(CONTRACTS)) for path in sorted(sources)]
    question = {
        "language": "Solidity",
        "sources": {path: {"urls": [path]} for path in paths},
        "settings": {
            "evmVersion": project["evm_version"],
            "remappings": project["remappings"],
            "outputSelection": {"*": {"*": ["abi"], "": ["ast"]}},
        },
    }
    answer = json.loads(_solc("--standard-json", json.dumps(question)))
    if errors := [
        error["formattedMessage"] for error in answer.get("errors", ()) if error["severity"] == "error"
    ]:
        raise ValueError("\n".join(errors))
    nothing = {"object": "", "sourceMap": ""}
    for contracts in answer["contracts"].values():
        for contract in contracts.values():
            contract["evm"] = {"bytecode": nothing, "deployedBytecode": nothing}
    version = _solc("--version").partition("Version: ")[2].partition("+")[0]
    return {"solcVersion": version, "input": question, "output": answer}


def _solc(option: str, question: str = "") -> str:
    command = (str(CONTRACTS / "solc"), option)
    return subprocess.check_output(command, cwd=CONTRACTS, input=question, text=True)


def found() -> list[Finding]:
    """All that slither warns of, but for matters of style."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "contracts.json").write_text(json.dumps(compiled()), "utf-8")
        report = Path(folder) / "report" / "findings.json"
        report.parent.mkdir()
        command = [
            str(COMMANDS / "slither"),
            ".",
            "--ignore-compile",
            "--foundry-build-info-directory",
            folder,
        ]
        command += ["--filter-paths", NOT_OURS, "--exclude-informational", "--exclude-optimization"]
        command += ["--fail-none", "--json", str(report)]
        finished = subprocess.run(
            command, cwd=CONTRACTS, env=settings(), capture_output=True, text=True, check=False
        )
        if not report.exists():
            raise ChildProcessError(finished.stderr)
        answer = json.loads(report.read_text("utf-8"))
    if not answer["success"]:
        raise ChildProcessError(answer["error"])
    return sorted({_finding(detector) for detector in answer["results"]["detectors"]}, key=str)


def _finding(told: Mapping[str, Any]) -> Finding:
    statement = " ".join(entry["name"] for entry in told["elements"][:2])
    return Finding(told["check"], _place(told["elements"][0]), statement, told["description"].strip())


def _place(element: Mapping[str, Any] | None) -> str:
    names: list[str] = []
    while element is not None:
        if element["type"] in {"function", "contract"}:
            names.insert(0, element["name"])
        element = element.get("type_specific_fields", {}).get("parent")
    return ".".join(names)


def differences(findings: Iterable[Finding], explained: Mapping[str, Mapping[str, str]]) -> list[str]:
    """A paragraph for each place of which slither reports something else than what is explained."""
    descriptions: dict[tuple[str, str], dict[str, str]] = {}
    for finding in findings:
        if finding.detector not in explained.get(EVERYWHERE, {}):
            descriptions.setdefault((finding.detector, finding.place), {})[finding.statement] = (
                finding.description
            )
    there = {
        (detector, place if len(statements) == 1 else f"{place} ({len(statements)})"): statements.values()
        for (detector, place), statements in descriptions.items()
    }
    known = {
        (detector, entry)
        for detector, entries in explained.items()
        if detector != EVERYWHERE
        for entry in entries
    }
    new = [
        "\n".join((f'new: [{detector}] "{entry}"', *there[detector, entry]))
        for detector, entry in sorted(there.keys() - known)
    ]
    return new + [f'gone: [{detector}] "{entry}"' for detector, entry in sorted(known - there.keys())]


def main() -> int:
    """Print what is new or gone; 1 if anything is."""
    say("slither reads the contracts")
    findings = found()
    different = differences(findings, tomllib.loads(EXPLAINED.read_text("utf-8")))
    for entry in different:
        say(entry)
    say(f"slither: {len(findings)} findings; {len(different)} differences from contracts/{EXPLAINED.name}")
    return int(bool(different))
