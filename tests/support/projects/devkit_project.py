"""A project from the DevKit template, whose scripts run as DevKit runs them."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from forked import hourglass_program
from support.chain.foundry import COMPILER, forge
from support.closed_port import CLOSED_URL
from support.folders import ROOT
from support.leftover_processes import is_running
from support.vectors import load
from support.waiting import TIMEOUT_S

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.keystores.bn254 import Bn254Keystore, write_keystore
from hourglass.keystores.ethereum import write_ethereum_keystore

TEMPLATE = ROOT / "deploy" / "devkit"
HOURGLASS = Path(sys.executable).parent / "hourglass"
AVS = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8"
KEYS = (
    "0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80",
    "0x59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d",
    "0x5de4111afa1a4b94908f83103eb1f1706367c2e68ca870fc3fb9a804cdab365a",
    "0x7c852118294e51e653712a81e05800f419141751be58f605c371e15141b007a6",
    "0x47e179ec197488593b187f80a00eb0da91f1b9d0b13f8733639f19c30a34926a",
    "0x8b3a350cf5c34c9194ca85829a2df0ec3153be0318b5e2d3348e872092edffba",
    "0x92db14e403b83dfe3df233f83dfa3a0d7096f21ca9b0d6d6b8d88b2b4ec1564e",
    "0x4bbbf85ce3377467afe5d46f804f221813b2bb87f24d81f60f1fcdbf7cbf4356",
)
"""Anvil's first eight keys: for the deployer, the AVS, the application and five operators."""
OPERATORS = (
    "0x90F79bf6EB2c4f870365E785982E1f101E93b906",
    "0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65",
    "0x9965507D1a55bcC2695C58ba16FB37d819B0A4dc",
    "0x976EA74026E726554dB657fA54763abd0C3a0aa9",
    "0x14dC79964da2C08b23698B3D3cc7Ca32193d9955",
)
PASSWORD, SALT, IV = "testpass", bytes(32), bytes(16)
LIGHT_SCRYPT_N = 2**4
KINDS = ("bls", "ecdsa")


def context(rpc_url: str = CLOSED_URL, **changes: Any) -> dict[str, Any]:
    """Return a new project's context of version 0.1.2, with both chains at one endpoint."""
    chain = {"chain_id": 31337, "rpc_url": rpc_url, "fork": {"block": 1, "url": "", "block_time": 3}}
    operators = [
        {
            "address": address,
            "ecdsa_key": KEYS[number + 2],
            "keystores": [
                {
                    "avs": AVS,
                    "operatorSet": operator_set,
                    "ecdsa_keystore_path": f"keystores/operator{number}.ecdsa.keystore.json",
                    "ecdsa_keystore_password": "testpass",
                    "bls_keystore_path": f"keystores/operator{number}.bls.keystore.json",
                    "bls_keystore_password": "testpass",
                }
                for operator_set in (0, 1)
            ],
            "allocations": [],
        }
        for number, address in enumerate(OPERATORS, start=1)
    ]
    made: dict[str, Any] = {
        "name": "devnet",
        "chains": {"l1": chain, "l2": chain},
        "transporter": {"schedule": "0 */2 * * *", "active_stake_roots": []},
        "deployer_private_key": KEYS[0],
        "app_private_key": KEYS[2],
        "stakers": [],
        "operators": operators,
        "avs": {"address": AVS, "avs_private_key": KEYS[1], "metadata_url": "", "registrar_address": ""},
        "eigenlayer": {"l1": {}, "l2": {}},
        "deployed_l1_contracts": [],
        "deployed_l2_contracts": [],
        "operator_sets": [],
        "operator_registrations": [],
        "artifact": {"artifactId": "", "component": "", "digest": "", "registry": "", "version": ""},
    }
    return made | changes


def with_keys_for_sets(made: dict[str, Any], operator: int, keystores: dict[int, int]) -> dict[str, Any]:
    """Give an operator, by its index, keys in further sets: each set's ID maps to the number of a keystore."""
    listed = made["operators"][operator]["keystores"]
    for operator_set, number in keystores.items():
        paths = {
            f"{kind}_keystore_path": f"keystores/operator{number}.{kind}.keystore.json" for kind in KINDS
        }
        listed.append(listed[0] | paths | {"operatorSet": operator_set})
    return made


@dataclass(slots=True)
class Project:
    """A project's folder and its context, into which DevKit merges what scripts print."""

    folder: Path
    context: dict[str, Any]
    variables: dict[str, str] = field(default_factory=dict)
    """Further environment variables of every script."""

    @classmethod
    def create(
        cls, folder: Path, context: dict[str, Any], light_keystores: bool = True, **workflow: Any
    ) -> Project:
        """Write the template and keystores as `devkit avs create` does, with these `workflow` settings.

        Light keystores hold DevKit's keys, but are fast to decrypt.
        """
        shutil.copytree(TEMPLATE, folder, ignore=shutil.ignore_patterns("__pycache__"))
        (folder / "keystores").mkdir()
        for number, row in enumerate(_rows(), start=1):
            keystores = folder / "keystores"
            bls = _light(row) if light_keystores else json.dumps(row["keystore"]).encode()
            (keystores / f"operator{number}.bls.keystore.json").write_bytes(bls)
            secret = bytes.fromhex(KEYS[number + 2][2:])
            ecdsa = write_ethereum_keystore(secret, PASSWORD, SALT, IV, scrypt_n=LIGHT_SCRYPT_N)
            (keystores / f"operator{number}.ecdsa.keystore.json").write_bytes(ecdsa)
        project = cls(folder, context)
        project.change(workflow=workflow)
        return project

    def change(self, **sections: dict[str, Any]) -> None:
        """Change settings of the project, section by section."""
        path = self.folder / ".hourglass" / "context" / "devnet.yaml"
        settings = yaml.safe_load(path.read_text("utf-8"))
        for name, section in sections.items():
            settings[name] = settings[name] | section
        path.write_text(yaml.safe_dump(settings), "utf-8")

    def prepare_for_nodes(self, executors: int) -> None:
        """Keep only the first executors, and give the phases a timeout that suits a slow machine."""
        self.change(
            executor={"operators": [{"address": address, "weight": 100} for address in OPERATORS[:executors]]}
        )
        workflow = self.folder / "workflow.py"
        workflow.write_text(workflow.read_text("utf-8").replace("timeout=60", "timeout=600"), "utf-8")

    def add_operator_sets(self, curves: dict[int, str]) -> None:
        """Add operator sets that executors join, by ID."""
        path = self.folder / ".hourglass" / "context" / "devnet.yaml"
        settings = yaml.safe_load(path.read_text("utf-8"))
        first = settings["operatorSets"][0]
        settings["operatorSets"] += [
            first | {"id": key, "curve_type": curve} for key, curve in curves.items()
        ]
        settings["workflow"]["operator_sets"] = list(curves)
        path.write_text(yaml.safe_dump(settings), "utf-8")

    def use_foundry(self) -> None:
        """Let the scripts find this checkout's forge and compiler."""
        self.variables |= COMPILER | {"PATH": f"{forge().parent}:{os.environ['PATH']}"}

    def sign_on(self, curve: str) -> None:
        """Change the curve of all operator sets."""
        path = self.folder / ".hourglass" / "context" / "devnet.yaml"
        settings = yaml.safe_load(path.read_text("utf-8"))
        for operator_set in settings["operatorSets"]:
            operator_set["curve_type"] = curve
        path.write_text(yaml.safe_dump(settings), "utf-8")

    def command(self, script: str, *arguments: str) -> tuple[str, ...]:
        """Return a script's command line as DevKit runs it, relative to the project's folder."""
        return (f".devkit/scripts/{script}", *arguments)

    def environment(self, **more: str) -> dict[str, str]:
        """Return an environment in which scripts run this checkout's `hourglass`."""
        return {**os.environ, "HOURGLASS": hourglass_program(), "COLUMNS": "240", **self.variables, **more}

    def run(self, script: str, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
        """Run a script to its end."""
        return subprocess.run(
            self.command(script, *arguments),
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
            env=self.environment(**environment),
            check=False,
        )

    def with_context(self, script: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a script that takes the context first."""
        return self.run(script, self.context_json, *arguments)

    @property
    def context_json(self) -> str:
        """The context as DevKit passes it to a script."""
        return json.dumps({"context": self.context})

    def merge(self, script: str) -> dict[str, Any]:
        """Run a script, and merge its output into the context as DevKit does."""
        output: dict[str, Any] = printed(self.with_context(script))
        self.context |= output
        return output

    def call(self, **pairs: str) -> subprocess.CompletedProcess[str]:
        """Run the script of `devkit avs call -- key=value …`."""
        return self.with_context("call", json.dumps(pairs))


@dataclass(slots=True)
class Nodes:
    """A running `devkit avs run`, and its nodes' process IDs."""

    process: subprocess.Popen[str]
    pids: list[int]

    def alive(self) -> list[int]:
        """Return the process IDs of the nodes that still run."""
        return [pid for pid in self.pids if is_running(pid)]


def ignore_interrupts() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)


@contextmanager
def running(project: Project, *, is_forked: bool = False) -> Iterator[Nodes]:
    """Run `devkit avs run` in its own process group as DevKit does, and interrupt it when the context ends.

    The script starts with SIGINT ignored, like a shell's background job. A forked command saves its imports, but has
    neither that group nor the ignored signal.
    """
    process = subprocess.Popen(
        project.command("run", project.context_json, "go"),
        cwd=project.folder,
        env=project.environment() if is_forked else project.environment(HOURGLASS=str(HOURGLASS)),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
        preexec_fn=ignore_interrupts,
    )
    # The guard kills the group if this process dies.
    guard = subprocess.Popen(
        ["sh", "-c", f"read _; kill -KILL -{process.pid}"], stdin=subprocess.PIPE, start_new_session=True
    )
    try:
        assert process.stderr is not None
        output = ""
        for line in process.stderr:
            output += line
            if "All nodes are running" in line:
                break
        else:
            pytest.fail(f"it did not come up:\n{output}")
        yield Nodes(process, [int(pid) for pid in re.findall(r"process (\d+)", output)])
    finally:
        if process.poll() is None:
            process.send_signal(signal.SIGINT)
        process.communicate(timeout=2 * TIMEOUT_S)
        guard.kill()
        guard.communicate()


def printed(finished: subprocess.CompletedProcess[str]) -> Any:
    """Require that a script succeeded, and return its whole output as one JSON value."""
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return json.loads(finished.stdout)


def devkit_keys() -> list[SecretKey]:
    """Return the BLS keys of the keystores that DevKit puts into every project."""
    return [SecretKey(int(row["effective_scalar"])) for row in _rows()]


def _light(row: dict[str, Any]) -> bytes:
    secret, kind = SecretKey(int(row["effective_scalar"])), Bn254Keystore.LEGACY
    return write_keystore(secret, PASSWORD, SALT, IV, default_backend(), LIGHT_SCRYPT_N, kind)


def _rows() -> list[dict[str, Any]]:
    return [row for row in load("bn254_keystores")["keystores"] if "devkit" in row["file"]]
