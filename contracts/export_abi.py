"""Compiles the contracts and writes their ABIs and bytecode into the Python package. Run with `make abi`.

The script needs forge and solc (`npm ci` in this folder). Only the catalogue also needs the Python package.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from released_builds import UndecidedBuildError, bytecode_to_deploy

CONTRACTS = Path(__file__).resolve().parent
PACKAGE_DATA = CONTRACTS.parent / "hourglass" / "chain" / "abi"
FOR_PROJECTS = CONTRACTS.parent / "hourglass" / "templates" / "contracts"
"""Artifacts that `hourglass new` puts into projects."""
EXPORTED = (
    "WorkflowStateMachine",
    "WorkflowRegistry",
    "TriggerConditions",
    "Bn254AvsVerifier",
    "EcdsaAvsVerifier",
    "AtCostVault",
    "VaultStarts",
    "VaultRecounts",
    "VaultPayouts",
    "FeeVault",
    "StreamFeeVault",
    "StreamMeter",
    "FeeClaims",
    "Deliveries",
    "Reports",
    "Releases",
    "GasDeposits",
    "Guard",
    "TrustPolicy",
    "TimelockController",
    "RemoteDeliveries",
    "RemoteDeliveriesWithLimits",
    "GuardedDeliveries",
    "GuardedRemoteDeliveries",
    "Schedules",
    "TimedSchedule",
    "EventSchedule",
    "Renewals",
    "RenewalAccount",
    "LoadPricer",
    "ExecutionCover",
    "CoverAccount",
    "PriceFeed",
    "StreamFeed",
    "StreamFeedWithLimits",
    "KeyedFeedAdapter",
    "KeyedFeed",
    "GuardedStreamFeed",
    "StreamForwarder",
    "ResultForwarder",
    "GuardedFixedCall",
    "GuardedPriceFeed",
    "FixedCall",
    "RemotePriceFeed",
    "RemoteFixedCall",
    "RemoteWorkflowStarter",
    "WorkflowStarter",
    "Freezer",
    "Governor",
    "Treasury",
    "GuardedFreezer",
    "GuardedGovernor",
    "GuardedTreasury",
    "OperatorTable",
    "EcdsaOperatorTable",
    "KeyRegistrar",
    "WorkflowAVSRegistrar",
    "ERC1967Proxy",
    "TaskMailbox",
    "FlatFeeHook",
    "LocalCore",
    "LocalPermissionController",
    "LocalAllocationManager",
    "LocalKeyRegistrar",
    "LocalCrossChainRegistry",
    "TransportedTables",
    "EquivocationJudge",
    "AllocationManagerSlasher",
)
"""The bundled contracts. The catalogue, and with it every description of a call or an error, follows from this list."""
CONTRACTS_FOR_PROJECTS = (
    "consumers/GuardedPriceFeed",
    "consumers/GuardedFixedCall",
    "consumers/GuardedUpkeep",
    "services/GuardedFreezer",
    "services/GuardedGovernor",
    "services/GuardedTreasury",
    "services/local/Auctions",
    "services/local/Coin",
    "services/local/InterestVault",
    "services/local/PaperMarket",
    "services/local/Pool",
    "services/local/Vault",
)
"""The contracts that generated projects deploy. Their sources ship through the link hourglass/solidity."""
PROFILES = {
    "dense": ("Schedules", "earlier/StreamMeter"),
    "vault": ("fees/AtCostVault", "fees/VaultStarts", "fees/VaultRecounts", "fees/VaultPayouts"),
}
"""The contracts that are built with another profile of foundry.toml than the default, by their paths in src/."""
CALLED_THROUGH = {
    "WorkflowStateMachine": ("WorkflowRegistry",),
    "AtCostVault": ("VaultStarts", "VaultRecounts", "VaultPayouts"),
}
"""Delegate-call targets by contract. Their functions, events and errors are merged into the contract's ABI."""
ERRORS_THROUGH = {
    "WorkflowStateMachine": (
        "TriggerConditions",
        "FeeVault",
        "AtCostVault",
        "EquivocationJudge",
        "AllocationManagerSlasher",
    ),
    "AtCostVault": ("WorkflowStateMachine", "WorkflowRegistry", "OperatorTable", "EcdsaOperatorTable"),
    "StreamMeter": ("OperatorTable", "EcdsaOperatorTable"),
    "TaskMailbox": ("OperatorTable", "EcdsaOperatorTable"),
}
"""The contracts whose errors can bubble up through each contract. Those errors are merged into its ABI."""


class NoForgeError(RuntimeError):
    """Forge is not installed."""


def forge() -> Path:
    """Return the path of the forge binary that npm installed. Raises NoForgeError if there is none."""
    binaries = sorted(CONTRACTS.glob("node_modules/@foundry-rs/forge-*/bin/forge*"))
    if not binaries:
        raise NoForgeError("forge was not found: run `npm ci` in contracts/.")
    return binaries[0]


def compile_contracts(process_group: int | None = None) -> None:
    """Build the contracts and their tests incrementally. Raises CalledProcessError after forge has printed its errors.

    forge and its compilers run in `process_group`, or by default in the caller's process group.
    """
    build = [str(forge()), "build", "--quiet"]
    subprocess.run(build, cwd=CONTRACTS, check=True, process_group=process_group)
    for profile, paths in PROFILES.items():
        subprocess.run(
            [*build, *(f"src/{path}.sol" for path in paths)],
            cwd=CONTRACTS,
            env=os.environ | {"FOUNDRY_PROFILE": profile},
            check=True,
            process_group=process_group,
        )


def output_folder(name: str) -> Path:
    """Return the folder with the build of a contract that is exported."""
    profiles = {Path(path).name: profile for profile, paths in PROFILES.items() for path in paths}
    return CONTRACTS / "out" / profiles.get(name, "")


def exported(name: str) -> str:
    """Return the JSON text of a contract's data file, which holds the ABI and the creation bytecode.

    The ABI includes the entries of delegate-call targets, and errors that bubble up from other contracts. The output is
    deterministic: the compiler appends no metadata, and the ABI keeps the compiler's order. The bytecode is
    that of a released build if builds.toml says so. Raises UndecidedBuildError.
    """
    artifact = _artifact(name)
    if artifact["bytecode"]["object"] == "0x":
        raise ValueError(
            f"{name}'s artifact has no code: another contract has its name, or contracts/out is stale."
        )
    abi = list(artifact["abi"])
    for other in CALLED_THROUGH.get(name, ()):
        abi += [entry for entry in _artifact(other)["abi"] if entry["type"] in {"function", "event", "error"}]
    for other in ERRORS_THROUGH.get(name, ()):
        abi += [entry for entry in _artifact(other)["abi"] if entry["type"] == "error"]
    abi = _each_once(abi)
    data = {"abi": abi, "bytecode": bytecode_to_deploy(name, abi, artifact["bytecode"]["object"])}
    return json.dumps(data, indent=1) + "\n"


def for_projects() -> dict[str, str]:
    """Return the compiled artifacts that `hourglass new` copies into projects, by path."""
    files: dict[str, str] = {}
    for name in CONTRACTS_FOR_PROJECTS:
        artifact = _artifact(Path(name).name)
        compiled = {"abi": artifact["abi"], "bytecode": {"object": artifact["bytecode"]["object"]}}
        files[f"{name}.json"] = json.dumps(compiled, indent=1) + "\n"
    return files


def documented() -> dict[str, dict[str, Any]]:
    """Return the exported contracts' artifacts, for their ABIs and NatSpec, which are the same in every profile."""
    return {name: _read_artifact(CONTRACTS / "out", name) for name in EXPORTED}


def _artifact(name: str) -> dict[str, Any]:
    return _read_artifact(output_folder(name), name)


def _read_artifact(folder: Path, name: str) -> dict[str, Any]:
    path = folder / f"{name}.sol" / f"{name}.json"
    artifact: dict[str, Any] = json.loads(path.read_text("utf-8"))
    return artifact


def _each_once(abi: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Remove duplicate ABI entries, such as an error that two contracts declare, and preserve the order."""
    seen: dict[str, dict[str, Any]] = {}
    for entry in abi:
        types = [_type(parameter) for parameter in entry.get("inputs", ())]
        seen.setdefault(f"{entry['type']} {entry.get('name', '')}({','.join(types)})", entry)
    return list(seen.values())


def _type(entry: dict[str, Any]) -> str:
    parts = ",".join(_type(part) for part in entry.get("components", ()))
    return f"{entry['type']}({parts})"


def main() -> int:
    """Compile the contracts, and write the package's ABI files, its catalogue and the project templates' contracts."""
    from export_catalogue import CATALOGUE, catalogue  # type: ignore[import-not-found,unused-ignore]

    compile_contracts()
    PACKAGE_DATA.mkdir(exist_ok=True)
    undecided = []
    for name in EXPORTED:
        try:
            (PACKAGE_DATA / f"{name}.json").write_text(exported(name), "utf-8")
            sys.stdout.write(f"{name}.json\n")
        except UndecidedBuildError as error:
            undecided.append(f"{error}\n")
    if undecided:
        sys.stderr.writelines(undecided)
        return 1
    CATALOGUE.write_text(catalogue(documented()), "utf-8")
    for path, text in for_projects().items():
        (FOR_PROJECTS / path).parent.mkdir(parents=True, exist_ok=True)
        (FOR_PROJECTS / path).write_text(text, "utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
