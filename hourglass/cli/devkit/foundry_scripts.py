"""Runs a project's own Foundry scripts, with the arguments and files that the stock Hourglass template gives them."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.context import DevkitContext, Layer, ProjectSettings
from hourglass.common.bounded_json import parse_json
from hourglass.common.file_presence import is_present
from hourglass.project.foundry_output import foundry_output
from hourglass.secrets.known import KNOWN, Secret
from hourglass.secrets.redaction import redact
from hourglass.settings.hex_text import try_decode_hex
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

SCRIPTS_FOLDER = Path("contracts/script")
SCRIPTS: Mapping[Layer, Mapping[str, str]] = {
    "l1": {"DeployMyL1Contracts.s.sol": "deploy_custom_contracts_l1"},
    "l2": {
        "DeployMyContracts.s.sol": "deploy_custom_contracts",
        "DeployMyL2Contracts.s.sol": "deploy_custom_contracts_l2",
    },
}
"""Each chain's scripts in order, with the name of the file in which a script lists the contracts that it deployed."""
BROADCAST_OPTIONS = ("--broadcast", "--slow", "--skip-simulation", "--sig", "run(string,string)")
"""The endpoint must estimate the gas, because forge's own simulation lacks the Amsterdam fork's prices."""
SECRET_NAMES = ("_key", "password", "mnemonic", "url")


@dataclass(frozen=True, slots=True)
class FoundryScripts:
    """The project's compiled scripts for one chain."""

    root: Path | None
    """The folder in which forge runs, or None if the project's scripts are not run."""
    layer: Layer
    names: Sequence[str]

    @classmethod
    def compile(cls, project: ProjectSettings, layer: Layer) -> FoundryScripts:
        """Find and compile a chain's scripts, so that an error in one costs no gas. Raises ConfigError."""
        root = project.workflow.foundry_root
        names = [name for name in SCRIPTS[layer] if (SCRIPTS_FOLDER / name).is_file()]
        if root is None:
            for name in names:
                print_note(f"{SCRIPTS_FOLDER / name} is not run, because workflow.foundry_root is not set.")
            return cls(None, layer, ())
        for name in names:
            _run_forge(root, "build", name)
        return cls(root, layer, names)

    def broadcast(
        self,
        context: DevkitContext,
        deployed: list[dict[str, str]],
        inputs: Mapping[str, Mapping[str, Address]],
    ) -> list[dict[str, str]]:
        """Run the scripts, and return `deployed` followed by the contracts that they added. Raises ConfigError.

        `inputs` holds the files of addresses that stock scripts read, by name.
        """
        if self.root is None or not SCRIPTS_FOLDER.is_dir():
            return deployed
        KNOWN.register("DevKit's context", map(Secret, _secrets_in(context.document)))
        folder = self.root / "script" / context.name / "output"
        folder.mkdir(parents=True, exist_ok=True)
        for file, addresses in inputs.items():  # a script for L2 may also read those of L1
            listing = {"addresses": {key: str(address) for key, address in addresses.items()}}
            (folder / f"{file}_output.json").write_text(json.dumps(listing), "utf-8")
        for name in self.names:
            output = folder / f"{SCRIPTS[self.layer][name]}_output.json"
            output.unlink(missing_ok=True)  # an earlier devnet's addresses must not pass for this run's
            document = {"context": context.document | {f"deployed_{self.layer}_contracts": deployed}}
            options = ("--rpc-url", context.chain(self.layer).rpc_url, *BROADCAST_OPTIONS)
            _run_forge(self.root, "script", name, *options, context.name, json.dumps(document))
            known = {entry["name"]: entry["address"] for entry in deployed}
            for entry in _read_output(self.root, output):
                if entry["name"] not in known:
                    deployed = [*deployed, entry]
                elif entry["address"] != known[entry["name"]]:
                    print_note(
                        f"{entry['name']} at {entry['address']} is not recorded: give it another name."
                    )
        return deployed


def _read_output(root: Path, path: Path) -> list[dict[str, str]]:
    if not is_present(path):
        return []
    try:
        listed = parse_json(path.read_bytes())["addresses"]
        addresses = {name: Address.parse(address) for name, address in listed.items()}
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise invalid_config_error(
            f'{path} must list contracts as {{"addresses": {{"Name": "0x…"}}}}: correct the script that wrote it.'
        ) from error
    out, _ = foundry_output(root)
    return [
        {"name": name, "address": str(address), "abi": str(out / f"{name}.sol" / f"{name}.json")}
        for name, address in addresses.items()
    ]


def _secrets_in(value: object, name: str = "") -> Iterator[str]:
    """Yield a context's keys, passwords and RPC URLs. The trace of a failed script also shows keys in decimal."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _secrets_in(item, key)
    elif isinstance(value, list):
        for item in value:
            yield from _secrets_in(item, name)
    elif isinstance(value, str) and value and name.endswith(SECRET_NAMES):
        yield value
        if key_bytes := try_decode_hex(value):
            yield from (key_bytes.hex(), str(int.from_bytes(key_bytes)))


def _run_forge(root: Path, command: str, name: str, *options: str) -> None:
    """Run a forge command on one script. Its output goes to stderr, because stdout carries the result for DevKit."""
    script = SCRIPTS_FOLDER / name
    if (forge := shutil.which("forge")) is None:
        raise invalid_config_error(f"{script} needs forge, which is not on PATH: install Foundry.")
    if not root.is_dir():
        raise invalid_config_error(
            f"workflow.foundry_root, {root}, is not a folder: name the one with foundry.toml."
        )
    print_note(f"forge {command} {script}")
    # A script may lie outside the root, as in the stock template. forge then resolves its imports only from `.`.
    arguments = [forge, command, str(script.resolve()), "--lib-paths", ".", *options]
    with subprocess.Popen(
        arguments, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as process:
        for line in process.stdout or ():
            sys.stderr.write(redact(line))
    if code := process.returncode:
        raise invalid_config_error(
            f"`forge {command} {script}` failed with code {code}. The reason is above."
        )
