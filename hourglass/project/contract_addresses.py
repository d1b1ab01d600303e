"""Looks up a project's contract addresses by name and chain in `addresses.json`, next to `hourglass.yaml`.

    {"31337": {"PriceFeed": "0x…"}, "17000": {"PriceFeed": "0x…"}}

The file is distributed with the code, so operators and the workflow's creator use the same addresses.
"""

import json
import os
import stat
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from hourglass.common.bounded_json import parse_json
from hourglass.common.file_presence import is_present, is_regular_file
from hourglass.common.keccak import keccak
from hourglass.errors import DefinitionError
from hourglass.project.trusted_files import require_trusted_owner
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.addresses import author_address
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

PROJECT = "hourglass.yaml"
ADDRESSES = "addresses.json"
CHAIN = "HOURGLASS_PROJECT_CHAIN"
"""Environment variable with the chain ID for address lookups. Commands and agents set it automatically."""
LOCAL_CHAIN = 31_337
"""The chain ID of local networks, and the default chain ID."""
FORK_CHAIN = 31_339
"""The chain ID of a local network that forks another chain. Its addresses thereby replace those of no other network."""
LOCAL_SOURCE_CHAINS = (LOCAL_CHAIN, FORK_CHAIN)
"""The IDs that a local network can have. They prove nothing, because rehearsals and devnets also use 31337."""
requested_contracts: set[tuple[Path, str]] = set()
"""The (project folder, contract name) pairs that the most recently loaded workflow looked up."""

_returned_addresses: dict[Address, tuple[Path, str, int]] = {}
"""Maps each address that `contract_address` has returned to its project folder, contract name and chain ID."""


def contract_address(name: str, *, chain_id: int | None = None) -> Address:
    """Return the address of one of the project's contracts on the current chain.

    Addresses come from `addresses.json`, next to the project's `hourglass.yaml`. `hourglass dev` and `hourglass deploy
    contracts` write that file, and you can also edit it. On a local chain and in tests, a contract that is not deployed
    yet gets a unique placeholder address.

    Args:
        name: The contract's name in `addresses.json`.
        chain_id: The ID of a destination chain, for one of the project's `destination_contracts`.

    Raises:
        DefinitionError: The contract has no address on a non-local chain, or the file is malformed.
        ConfigError: A project file in a parent or world-writable folder belongs to another user and is not trusted.
    """
    # Locate the project from the caller's file, as importlib.resources.files does.
    folder = find_caller_project(sys._getframe(1).f_globals.get("__file__"))
    return author_address(look_up_address(folder, name, chain_id))


def find_caller_project(caller_file: str | None) -> Path:
    """Return the project folder of a module's file. Raises ConfigError if its files are not trusted."""
    code = Path(caller_file).resolve() if caller_file else None
    start = code.parent if code else Path.cwd()
    folder = project_folder(start)
    if folder != start or (start.is_dir() and start.stat().st_mode & stat.S_IWOTH):
        files = (folder / PROJECT, folder / ADDRESSES)
        # Code in an archive has no file of its own.
        source_file = code if code and code.is_file() else None
        require_trusted_owner((path for path in files if is_present(path)), allow=folder, beside=source_file)
    return folder


def look_up_address(folder: Path, name: str, chain_id: int | None) -> Address:
    """Return a contract's address as `contract_address` does, and record the lookup. Raises DefinitionError."""
    requested_contracts.add((folder, name))
    current = int(os.environ.get(CHAIN, LOCAL_CHAIN))
    chain_id = current if chain_id is None else chain_id
    if (known := read_addresses(folder, chain_id).get(name)) is not None:
        # On a destination chain, only a placeholder depends on the current chain, and is recorded.
        return _record_lookup(known, folder, name, current) if chain_id == current else known
    if current not in LOCAL_SOURCE_CHAINS:
        option = "" if chain_id == current else f" --chain {chain_id}"
        raise DefinitionError(
            f"{folder / ADDRESSES} has no address of {name!r} on chain {chain_id}: deploy the contract with "
            f"`hourglass deploy contracts{option}`, or add its address to the file."
        )
    label = name if chain_id == current else f"{name} on chain {chain_id}"
    return _record_lookup(placeholder_address(label), folder, label, current)


def placeholder_address(name: str) -> Address:
    """Return the address that stands for an undeployed contract on a local chain."""
    return Address(keccak(f"hourglass contract {name}".encode())[-ADDRESS_BYTES:])


def requested_names(folder: Path, address: Address, chain_id: int | None, names: Iterable[str]) -> set[str]:
    """Return those of the names for which `contract_address` returns this address, here or for a destination chain."""
    chain_ids = {LOCAL_CHAIN, int(os.environ.get(CHAIN, LOCAL_CHAIN)), chain_id or LOCAL_CHAIN}
    recorded = [read_addresses(folder, chain) for chain in chain_ids]
    return {
        name
        for name in names
        if address in (placeholder_address(name), placeholder_address(f"{name} on chain {chain_id}"))
        or any(addresses.get(name) == address for addresses in recorded)
    }


def check_addresses_match_chain(data: bytes, chain_id: int) -> None:
    """Raise ConfigError if `data` contains an address that `contract_address` returned for a different chain."""
    for address, (folder, name, lookup_chain_id) in _returned_addresses.items():
        if lookup_chain_id == chain_id or data.find(address) < 0:
            continue
        if read_addresses(folder, chain_id).get(name) == address:
            continue
        raise invalid_config_error(
            f"The workflow was loaded for chain {lookup_chain_id}, where {name!r} is {address}, but this "
            f"is chain {chain_id}: "
            f"set {CHAIN}={chain_id} before the program imports the workflow."
        )


def find_placeholders(chain_id: int) -> list[str]:
    """Return the names for which `contract_address` has returned a placeholder, and that still have no address."""
    return [
        name
        for address, (folder, name, lookup_chain_id) in _returned_addresses.items()
        if lookup_chain_id == chain_id
        and address == placeholder_address(name)
        and (folder, name) in requested_contracts
        and name not in read_addresses(folder, chain_id)
    ]


def resolved_contract_addresses(chain_id: int) -> dict[Path, dict[str, Address]]:
    """Return the addresses that `contract_address` has returned for this chain, by project folder and name."""
    by_folder: dict[Path, dict[str, Address]] = {}
    for address, (folder, name, lookup_chain_id) in _returned_addresses.items():
        if lookup_chain_id == chain_id:
            by_folder.setdefault(folder, {})[name] = address
    return by_folder


@contextmanager
def unrecorded_lookups() -> Iterator[None]:
    """Forget the block's lookups afterwards, because its workflow is only inspected."""
    returned = dict(_returned_addresses)
    requested = set(requested_contracts)
    try:
        yield
    finally:
        _returned_addresses.clear()
        _returned_addresses.update(returned)
        requested_contracts.clear()
        requested_contracts.update(requested)


def _record_lookup(address: Address, folder: Path, name: str, chain_id: int) -> Address:
    _returned_addresses[address] = folder, name, chain_id
    return address


def project_folder(start: Path) -> Path:
    """Return the nearest folder at or above `start` that contains `hourglass.yaml`, or `start` if there is none."""
    return next((path for path in (start, *start.parents) if is_regular_file(path / PROJECT)), start)


def read_addresses(folder: Path, chain_id: int) -> dict[str, Address]:
    """The project's contracts on this chain. Raises DefinitionError for a file that can't be read."""
    path = folder / ADDRESSES
    if not is_present(path):
        return {}
    try:
        entries = parse_json(decode_text(path.read_bytes())).get(str(chain_id), {})
        return {name: Address.parse(address) for name, address in entries.items()}
    except (ValueError, AttributeError, TypeError) as error:
        raise DefinitionError(
            f'{path} must have the form {{"{chain_id}": {{"PriceFeed": "0x…"}}}}: {error}.'
        ) from error


def read_all_addresses(folder: Path, *, with_local: bool = True) -> list[dict[str, Address]]:
    """Return the project's contracts on each chain. Raises DefinitionError for a file that can't be read."""
    read_addresses(folder, LOCAL_CHAIN)  # This checks the file's form.
    chains = (
        parse_json(decode_text((folder / ADDRESSES).read_bytes())) if is_present(folder / ADDRESSES) else {}
    )
    ids = (int(key) for key in chains if key.isascii() and key.isdecimal())
    return [
        read_addresses(folder, chain) for chain in ids if with_local or not LOCAL_CHAIN <= chain <= FORK_CHAIN
    ]


@contextmanager
def temporary_addresses(
    folder: Path, chains: Mapping[int, dict[str, Address]], deployed: Collection[str]
) -> Iterator[None]:
    """Add entries to `addresses.json` for the duration of the block. Raises DefinitionError.

    `deployed` names the entries that the block writes itself. Afterwards, those and the added entries are as they
    were before. Every other entry stays, even if the user has written it in the meantime.
    """
    path = folder / ADDRESSES
    before = path.read_bytes() if is_present(path) else None
    written = {chain_id: read_addresses(folder, chain_id) for chain_id in chains}
    original = parse_json(decode_text(before)) if before else {}
    for chain_id, addresses in chains.items():
        if addresses or written[chain_id]:
            kept = {name: address for name, address in written[chain_id].items() if name not in deployed}
            write_addresses(folder, chain_id, kept | addresses)
    try:
        yield
    finally:
        with suppress(
            OSError, ValueError, AttributeError, DefinitionError
        ):  # the user may be editing the file
            entries = parse_json(decode_text(path.read_bytes()))
            for chain_id, addresses in chains.items():
                key = str(chain_id)
                now = read_addresses(folder, chain_id)
                started = written[chain_id] | addresses
                edited = {name for name in {*now, *started} if now.get(name) != started.get(name)}
                edited.difference_update(deployed)
                rest = {name: text for name, text in original.get(key, {}).items() if name not in edited}
                entries[key] = rest | {name: entries[key][name] for name in now if name in edited}
                if not entries[key] and key not in original:
                    del entries[key]
            if before is None and not entries:
                path.unlink()
            elif before and entries == original:
                path.write_bytes(before)  # a release's digest covers the file's exact bytes
            else:
                path.write_text(json.dumps(entries, indent=2) + "\n", "utf-8")


def write_addresses(folder: Path, chain_id: int, addresses: dict[str, Address]) -> None:
    """Replace all of this chain's entries in `addresses.json`."""
    path = folder / ADDRESSES
    before = path.read_bytes() if is_present(path) else b""
    known = parse_json(decode_text(before)) if before else {}
    known[str(chain_id)] = {name: str(address) for name, address in addresses.items()}
    text = json.dumps(known, indent=2) + "\n"
    if before != text.encode():
        path.write_text(text, "utf-8")
