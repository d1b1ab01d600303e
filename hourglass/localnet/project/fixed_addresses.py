"""Deploys a project's contracts on anvil at predetermined addresses.

A test imports its workflow before any chain is running, so `contract_address` must return addresses in advance. This
module later runs each constructor at the promised address, like Foundry's `deployCodeTo`.
"""

import shutil
import subprocess
import warnings
from pathlib import Path

from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_address
from hourglass.client.progress import ClientProgress
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.project.contracts import read_local_references, resolve_locally
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.contracts import creation_code
from hourglass.operations.project.mocks import constructing_at
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import policy_code, with_project_references
from hourglass.operations.project.solidity import lacks_library
from hourglass.project.contract_addresses import ADDRESSES, LOCAL_CHAIN, placeholder_address, read_addresses
from hourglass.project.foundry_output import foundry_output
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


def compile_if_changed(folder: Path) -> None:
    """Run `forge build` if a Solidity source is newer than every artifact. Raises ConfigError if the build fails."""
    out, sources = foundry_output(folder)
    built_at = max((path.stat().st_mtime_ns for path in out.glob("**/*.json")), default=0)
    changed = [path for path in (out.parent / sources).rglob("*.sol") if path.stat().st_mtime_ns > built_at]
    if not changed:
        return
    if (forge := shutil.which("forge")) is None:
        warnings.warn(
            f"{changed[0]} is newer than {out}, and forge is not on PATH to rebuild it.", stacklevel=1
        )
        return
    build = subprocess.run([forge, "build"], cwd=out.parent, capture_output=True, text=True, check=False)
    if build.returncode:
        remedy = ". Install its imports with `hourglass solidity`" if lacks_library(folder) else ""
        raise invalid_config_error(
            f"`forge build` failed in {out.parent}{remedy}:\n{build.stdout}{build.stderr}"
        )


async def deploy_at_known_addresses(
    folder: Path, anvil: DevelopmentChain, deployment: Deployment
) -> dict[str, Address]:
    """Deploy the project's contracts and mocks, and return their addresses by name. Raises ConfigError."""
    recorded = read_addresses(folder, LOCAL_CHAIN)
    deployed = dict[str, Address]()
    resolved = await resolve_locally(folder, anvil, deployment, Outlines(folder, reuses_imports=True))
    project = resolved.config
    for name in (*project.policies, *project.all_contracts):
        # The tests have already looked up the address, so the contract cannot move.
        if name in recorded and await anvil.request("eth_getCode", str(recorded[name]), "latest") != "0x":
            raise invalid_config_error(
                f"{folder / ADDRESSES} lists {name} at {recorded[name]} on chain {LOCAL_CHAIN}, which is one of the "
                "local network's own contracts. Delete that entry."
            )
    references = with_project_references(project, await read_local_references(anvil, deployment), LOCAL_CHAIN)
    # Constructors see the same `msg.sender` as under `hourglass dev`: the creator for mocks, or else the proxy.
    await anvil.request("anvil_impersonateAccount", str(FACTORY))
    await anvil.fund(FACTORY, 10**21)
    warn = ClientProgress(warnings.warn).warn
    for name in resolved.deployable_policies(warn):
        deployed[name] = recorded.get(name) or placeholder_address(name)
        await _construct(anvil, name, deployed[name], policy_code(resolved.policy(name), references))
    for name, spec in resolved.deployable_contracts(project.all_contracts, warn).items():
        contract, arguments = resolved.contract(name, spec)
        for library in compiled_contract(folder, contract).libraries:
            await _construct(anvil, f"a library of {name}", compute_create2_address(library, SALT), library)
        code = creation_code(folder, contract, arguments, {**references, **deployed})
        deployed[name] = recorded.get(name) or placeholder_address(name)
        caller = deployment.admin.address if name in project.stand_ins else FACTORY
        await _construct(anvil, name, deployed[name], code, caller)
    await anvil.request("anvil_stopImpersonatingAccount", str(FACTORY))
    return deployed


async def _construct(
    anvil: DevelopmentChain, name: str, address: Address, creation: bytes, caller: Address = FACTORY
) -> None:
    async with constructing_at(anvil.rpc, name, address, creation, caller):
        receipt = await anvil.request("eth_sendTransactionSync", {"from": str(caller), "to": str(address)})
        if receipt["status"] != "0x1":
            raise invalid_config_error(f"The constructor of {name} reverted.")
