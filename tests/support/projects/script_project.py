"""A Foundry project with the example's script and the Solidity library, whose scripts run as DevKit runs them."""

import asyncio
import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support.chain.foundry import COMPILER, forge
from support.folders import ROOT
from support.projects.devkit_project import context

from hourglass.avs.direct.local_tables import ECDSA_TABLE
from hourglass.avs.direct.transactions import call_contract
from hourglass.cli.devkit.accounts import open_context_payer
from hourglass.cli.devkit.context import read_context
from hourglass.localnet.deployment import Deployment
from hourglass.operations.project.solidity import install_library
from hourglass.workflow.identifiers import Address

EXAMPLE = ROOT / "examples" / "existing_project"
SCRIPT = "script/DeployMyL2Contracts.s.sol"
OUTPUT = "script/devnet/output/deploy_custom_contracts_l2_output.json"
SETTINGS = '[profile.default]\nfs_permissions = [{ access = "read-write", path = "./" }]\n'
AGGREGATORS = (Address(b"\xa2" * 20), Address(b"\xa1" * 20))


@dataclass(frozen=True, slots=True)
class ScriptProject:
    """The root of the Foundry project."""

    root: Path

    @classmethod
    def create(cls, root: Path) -> ScriptProject:
        """Write the project into a folder."""
        shutil.copytree(EXAMPLE / "contracts", root, dirs_exist_ok=True)
        (root / "foundry.toml").write_text(SETTINGS, "utf-8")
        (root / OUTPUT).parent.mkdir(parents=True)
        install_library(root)
        return cls(root)

    async def forge(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run forge in a thread, so that the test's loop can serve an endpoint. All output is in `stdout`."""
        return await asyncio.to_thread(
            subprocess.run,
            [forge(), *arguments],
            cwd=self.root,
            env=os.environ | COMPILER,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    async def broadcast(
        self, made: dict[str, Any], *flags: str, script: str = SCRIPT, function: str = "run"
    ) -> subprocess.CompletedProcess[str]:
        """Run a script with a context, on the context's L2."""
        return await self.forge(
            *("script", str(self.root / script), "--lib-paths", ".", "--broadcast", *flags),
            *("--rpc-url", made["chains"]["l2"]["rpc_url"], "--sig", f"{function}(string, string)"),
            *("devnet", json.dumps({"context": made})),
        )

    def addresses(self) -> dict[str, Address]:
        """Return the contracts that the example's script has handed to DevKit."""
        written = json.loads((self.root / OUTPUT).read_text("utf-8"))
        return {name: Address.parse(address) for name, address in written["addresses"].items()}


async def example_context(rpc_url: str, deployed: Deployment, new_sets: tuple[int, ...]) -> dict[str, Any]:
    """Return a context whose verifiers are a local network's, after publishing the tables that the example lacks."""
    members = [(AGGREGATORS[0], 0), (Address(b"\xe1" * 20), 1), (AGGREGATORS[1], 0)]
    made = context(
        rpc_url,
        avs={"address": str(deployed.avs)},
        operator_registrations=[{"address": str(who), "operator_set_id": where} for who, where in members],
    )
    made["eigenlayer"]["l2"] = {
        "bn254_certificate_verifier": str(deployed.operator_table),
        "ecdsa_certificate_verifier": str(deployed.ecdsa_table),
    }
    parsed = read_context(json.dumps({"context": made}))
    async with open_context_payer(parsed.chains.l2, parsed.deployer_private_key, "deployer") as payer:
        for number in new_sets:
            key, operator = (str(deployed.avs), number), str(Address(bytes([0xE0 + number]) * 20))
            table = payer, ECDSA_TABLE, deployed.ecdsa_table
            await call_contract(*table, "configureOperatorSet", key, 0)
            await call_contract(*table, "publishTable", key, [(operator, operator, [1])])
    return made
