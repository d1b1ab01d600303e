"""What the proofs of `VaultFunds` assume about the rest of the vault, checked on the compiler's syntax trees."""

import json
import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from types import ModuleType
from typing import Any

import pytest
from support.folders import ROOT

from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak

pytestmark = [pytest.mark.processes, pytest.mark.timeout(900)]  # The first build on a fresh machine.

Node = dict[str, Any]
CONTRACTS = ROOT / "contracts"
FUNDS = "src/fees/VaultFunds.sol"
PAID_GAS = "src/fees/VaultPaidGas.sol"
GUARDED = {
    "Account": {"balance"},
    "Budget": {"perDay", "opening", "day"},
    "Escrow": {"fees", "gas"},
    "Report": {"withheld"},
    "Shared": {"aggregators", "rebate"},
    "Pool": {"operators", "aggregators", "protocol"},
    "Payout": {"pool"},
}
"""The fields that hold a debt or the daily bound, by struct."""
STORED_STRUCT = re.compile(r"struct \w+\.(\w+) storage (ref|pointer)")
RAW_WRITES = {"sstore", "tstore", "delegatecall", "callcode", "selfdestruct"}


@pytest.fixture(scope="module")
def trees(compiled: ModuleType) -> dict[str, Node]:
    """The syntax trees of the vault, its modules and all that they import from this project, by path."""
    folder = CONTRACTS / "out/vault"
    # The folder also keeps the artifacts of deleted contracts, which the cache's index omits.
    index = json.loads((CONTRACTS / "cache/vault/solidity-files-cache.json").read_text("utf-8"))
    return {
        path: json.loads((folder / build["path"]).read_text("utf-8"))["ast"]
        for path, source in index["files"].items()
        if path.startswith("src/")
        for versions in source["artifacts"].values()
        for profiles in versions.values()
        for build in profiles.values()
    }


def nodes_of(tree: Any, *kinds: str) -> Iterator[Node]:
    if isinstance(tree, dict) and tree.get("nodeType") in kinds:
        yield tree
    if isinstance(tree, dict | list):
        for child in tree.values() if isinstance(tree, dict) else tree:
            yield from nodes_of(child, *kinds)


def written_expressions(tree: Node) -> Iterator[Node]:
    for node in nodes_of(tree, "Assignment", "UnaryOperation"):
        if node["nodeType"] == "Assignment":
            yield from components_of(node["leftHandSide"])
        elif node["operator"] in ("++", "--", "delete"):
            yield from components_of(node["subExpression"])


def components_of(expression: Node) -> Iterator[Node]:
    if expression["nodeType"] != "TupleExpression":
        yield expression
        return
    for component in filter(None, expression["components"]):
        yield from components_of(component)


def guarded_writes(tree: Node) -> set[str]:
    """Return the guarded fields that a source writes, and the structs with such fields that it overwrites."""
    writes = set()
    for target in written_expressions(tree):
        whole = STORED_STRUCT.fullmatch(target["typeDescriptions"]["typeString"])
        # Assigning to a storage pointer changes only the pointer.
        if whole and whole[2] == "ref" and whole[1] in GUARDED:
            writes.add(whole[1])
        if target["nodeType"] == "MemberAccess":
            owner = STORED_STRUCT.fullmatch(target["expression"]["typeDescriptions"]["typeString"])
            if owner and target["memberName"] in GUARDED.get(owner[1], ()):
                writes.add(f"{owner[1]}.{target['memberName']}")
    return writes


def test_only_vault_funds_writes_a_debt_or_the_daily_bound(trees: dict[str, Node]) -> None:
    writes = {path: fields for path, tree in trees.items() if (fields := guarded_writes(tree))}
    every_field = {f"{struct}.{field}" for struct, fields in GUARDED.items() for field in fields}
    assert writes == {FUNDS: every_field - {"Payout.pool"}}


def test_no_code_reaches_the_storage_in_another_way(trees: dict[str, Node]) -> None:
    opcodes = {call["functionName"]["name"] for call in nodes_of(trees, "YulFunctionCall")}
    assert "call" in opcodes
    assert not opcodes & RAW_WRITES
    blocks = nodes_of(trees, "InlineAssembly")
    assert not [name for block in blocks for name in block["externalReferences"] if name["isSlot"]]
    delegating = [
        (path, function["kind"])
        for path, tree in trees.items()
        for function in nodes_of(tree, "FunctionDefinition")
        if any(access["memberName"] == "delegatecall" for access in nodes_of(function, "MemberAccess"))
    ]
    assert delegating == [("src/fees/AtCostVault.sol", "fallback")]


def test_every_function_of_the_vault_that_changes_state_stays_solvent(trees: dict[str, Node]) -> None:
    contracts = {contract["id"]: contract for contract in nodes_of(trees, "ContractDefinition")}
    (vault,) = (contract for contract in contracts.values() if contract["name"] == "AtCostVault")
    bases = [contracts[base] for base in vault["linearizedBaseContracts"] if base in contracts]
    unchecked = [
        function["name"] or function["kind"]
        for function in nodes_of(bases, "FunctionDefinition")
        if function["implemented"]
        and function["kind"] != "constructor"
        and function["visibility"] in ("public", "external")
        and function["stateMutability"] not in ("view", "pure")
        and "staysSolvent" not in [modifier["modifierName"]["name"] for modifier in function["modifiers"]]
    ]
    assert unchecked == ["receive"]  # It only reverts.


def test_only_the_record_of_paid_gas_computes_slots(trees: dict[str, Node]) -> None:
    """Its slots are hashes in transient storage, so they cannot be that of the debts' total."""
    imports = {
        (path, library)
        for path, tree in trees.items()
        for directive in nodes_of(tree, "ImportDirective")
        if "Slot" in (library := PurePosixPath(directive["file"]).stem)
    }
    assert imports == {(PAID_GAS, "SlotDerivation"), (PAID_GAS, "TransientSlot")}


def test_the_vault_recognizes_every_released_renewal_account_and_the_one_that_the_package_deploys() -> None:
    """A new build of `RenewalAccount` needs a new vault. Until then, its renewals would pay the aggregators.

    AtCostRenewals.t.sol checks the positions of the immutables, by renewing with each build.
    """
    source = (CONTRACTS / "src/libraries/RenewalAccounts.sol").read_text("utf-8")
    sizes = [int(size) for size in re.findall(r"CODE_BYTES_\d+ = ([\d_]+);", source)]
    hashes = set(re.findall(r"0x([0-9a-f]{64}),", source))
    released = (ROOT / "hourglass/chain/released").glob("*/Renewals.json")
    factories = {bytes.fromhex(json.loads(path.read_text("utf-8"))["bytecode"][2:]) for path in released}
    factories.add(load_contract("Renewals").bytecode)
    # A factory's creation code ends with the account's runtime code, whose immutables are still zero.
    recognized = [hashes & {keccak(code[-size:]).hex() for size in sizes} for code in factories]
    assert sorted(map(list, recognized)) == [[code_hash] for code_hash in sorted(hashes)]
