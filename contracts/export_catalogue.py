"""Builds the catalogue of the bundled contracts' functions, errors and roles, which `make abi` writes.

The package looks selectors up in the catalogue, to describe a transaction to its signers and to name a revert.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from hourglass.chain.encoding.codec import SELECTOR_BYTES, canonical_signature
from hourglass.common.keccak import keccak

Entry = dict[str, Any]
"""An entry of an ABI."""

CONTRACTS = Path(__file__).resolve().parent
PACKAGE = CONTRACTS.parent / "hourglass" / "chain"
CATALOGUE = PACKAGE / "catalogue.json"
SENTENCE_END = re.compile(r"\.(?: (?=[A-Z`])|$)")
NOTICES = {
    # OpenZeppelin's functions have no @notice.
    "acceptOwnership()": "Makes the caller the owner, if the ownership was offered to it",
    "cancel(bytes32)": "Cancels a pending timelock operation",
    "execute(address,uint256,bytes,bytes32,bytes32)": "Executes a timelock operation whose delay has passed",
    "executeBatch(address[],uint256[],bytes[],bytes32,bytes32)": "Executes a timelock operation whose delay has passed",
    "grantRole(bytes32,address)": "Grants a role to an account",
    "onERC1155BatchReceived(address,address,uint256[],uint256[],bytes)": "Acknowledges the receipt of ERC-1155 tokens",
    "onERC1155Received(address,address,uint256,uint256,bytes)": "Acknowledges the receipt of ERC-1155 tokens",
    "onERC721Received(address,address,uint256,bytes)": "Acknowledges the receipt of an ERC-721 token",
    "renounceOwnership()": "Leaves the contract without an owner, permanently",
    "renounceRole(bytes32,address)": "Removes a role from the caller",
    "revokeRole(bytes32,address)": "Revokes a role from an account",
    "schedule(address,uint256,bytes,bytes32,bytes32,uint256)": "Schedules a timelock operation, due in `delay` seconds",
    "scheduleBatch(address[],uint256[],bytes[],bytes32,bytes32,uint256)": (
        "Schedules a timelock operation, due in `delay` seconds"
    ),
    "transferOwnership(address)": "Hands the contract over to a new owner, who may first have to accept",
    "updateDelay(uint256)": "Sets the timelock's minimum delay, in seconds",
    "upgradeToAndCall(address,bytes)": "Replaces the proxy's code, then makes the call that is shown, if any",
    # ERC-20
    "approve(address,uint256)": "Lets `spender` take up to `amount` of the caller's tokens, in their smallest unit",
    "transfer(address,uint256)": "Sends `amount` of the caller's tokens, in their smallest unit",
}
"""Notices of the functions whose source is not in this repository, by signature."""
ERC20: list[Entry] = [
    {
        "type": "function",
        "name": name,
        "stateMutability": "nonpayable",
        "inputs": [{"name": account, "type": "address"}, {"name": "amount", "type": "uint256"}],
    }
    for name, account in (("approve", "spender"), ("transfer", "to"))
]


def catalogue(artifacts: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the catalogue's JSON text, given the compiler's artifacts by contract name.

    Raises ValueError if a state-changing function has no notice, or if two signatures share a selector.
    """
    functions = []
    for contract, artifact in {**artifacts, "ERC20": {"abi": ERC20, "userdoc": {}}}.items():
        notices = artifact["userdoc"].get("methods", {})
        functions += [
            entry | {"contract": contract, "notice": _notice(contract, entry, notices)}
            for entry in _entries([artifact], "function")
            if entry["stateMutability"] not in ("view", "pure")
        ]
    # Deployments of earlier releases still revert with their own errors.
    paths = *PACKAGE.glob("abi/*.json"), *PACKAGE.glob("released/*/*.json")
    packaged = [json.loads(path.read_bytes()) for path in paths]
    errors = _by_selector(_entries(packaged, "error"))
    names = {entry["name"] for entry in _entries(artifacts.values(), "function")}
    sections: dict[str, Mapping[str, object]] = {
        "functions": {
            selector: _merge(declarations) for selector, declarations in _by_selector(functions).items()
        },
        "errors": {
            selector: canonical_signature(declarations[0]) for selector, declarations in errors.items()
        },
        "roles": {
            "0x" + keccak(name.encode()).hex(): name
            for name in sorted(names - {"DEFAULT_ADMIN_ROLE"})
            if name.endswith("_ROLE")
        },
    }
    return "{\n" + ",\n".join(_format_section(*section) for section in sections.items()) + "\n}\n"


def _entries(artifacts: Iterable[Mapping[str, Any]], kind: str) -> Iterator[Entry]:
    return (entry for artifact in artifacts for entry in artifact["abi"] if entry["type"] == kind)


def _notice(contract: str, function: Entry, notices: Mapping[str, Any]) -> str:
    """Return the first sentence of a function's notice, without its period."""
    signature = canonical_signature(function)
    notice = notices.get(signature, {}).get("notice") or NOTICES.get(signature)
    if not notice:
        raise ValueError(
            f"{contract}.{signature} has no @notice. Add one that tells a signer what the call does."
        )
    return SENTENCE_END.split(" ".join(notice.split()))[0]


def _by_selector(entries: Iterable[Entry]) -> dict[str, list[Entry]]:
    """Group entries by selector, in the order of their signatures."""
    groups: dict[str, list[Entry]] = {}
    for entry in sorted(entries, key=canonical_signature):
        signature = canonical_signature(entry)
        group = groups.setdefault("0x" + keccak(signature.encode())[:SELECTOR_BYTES].hex(), [])
        if group and (other := canonical_signature(group[0])) != signature:
            raise ValueError(f"{signature} and {other} have the same selector. Rename one of them.")
        group.append(entry)
    return groups


def _merge(declarations: list[Entry]) -> Entry:
    """Merge the declarations of one signature. Calldata does not say which of the contracts it is meant for."""
    contracts_by_notice = defaultdict(list)
    for declaration in declarations:
        contracts_by_notice[declaration["notice"]].append(declaration["contract"])
    meanings = (f"{notice} ({', '.join(names)})" for notice, names in contracts_by_notice.items())
    is_unambiguous = len(contracts_by_notice) == 1
    return {
        "name": declarations[0]["name"],
        "notice": declarations[0]["notice"]
        if is_unambiguous
        else "Depending on the contract: " + ". Or: ".join(meanings),
        "inputs": _merge_parameters([declaration["inputs"] for declaration in declarations]),
    }


def _merge_parameters(parameter_lists: list[list[Entry]]) -> list[Entry]:
    merged = []
    for variants in zip(*parameter_lists, strict=True):
        names = dict.fromkeys(variant["name"].strip("_") for variant in variants if variant["name"])
        parameter = {"name": "/".join(names), "type": variants[0]["type"]}
        if "components" in variants[0]:
            parameter["components"] = _merge_parameters([variant["components"] for variant in variants])
        merged.append(parameter)
    return merged


def _format_section(name: str, entries: Mapping[str, object]) -> str:
    """Format a section with one entry on each line, which keeps diffs short."""
    lines = (f'  "{key}": {json.dumps(value, ensure_ascii=False)}' for key, value in entries.items())
    return f' "{name}": {{\n' + ",\n".join(lines) + "\n }"
