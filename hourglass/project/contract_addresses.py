"""Where a project's own contracts are, by name and chain: `addresses.json` beside its `hourglass.yaml`.

    {"31337": {"PriceFeed": "0x…"}, "17000": {"PriceFeed": "0x…"}}

The file belongs to the code, so that operators and whoever registers the workflow read the same addresses.
"""

import json
import os
import stat
import sys
from pathlib import Path

from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, DefinitionError
from hourglass.project.trusted_files import require_own
from hourglass.reasons import Reason
from hourglass.secrets.files import decoded
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

PROJECT = "hourglass.yaml"
ADDRESSES = "addresses.json"
CHAIN = "HOURGLASS_PROJECT_CHAIN"
"""The chain that this process works for. Commands and agents set it by themselves."""
LOCAL_CHAIN = 31_337
"""The chain id of local networks, and where none is given."""
asked: set[tuple[Path, str]] = set()
"""The names that the workflow which was loaded last has asked for, each with its project's folder."""

_given: dict[Address, tuple[Path, str, int]] = {}
"""What `contract_address` has returned: the project, the contract's name and the chain."""


def contract_address(name: str) -> Address:
    """The address of one of the project's contracts, on the chain that this process works for.

    `hourglass dev` and `hourglass deploy contracts` write `addresses.json`, beside the project's `hourglass.yaml`; so
    may you. On a local chain, and in tests, a contract that is not there yet has an address that nobody else has.
    Raises DefinitionError on any other chain, and ConfigError for a file that another user has put above the code.
    """
    # As importlib.resources.files does it: a file of the project asks for the project's addresses.
    asking = sys._getframe(1).f_globals.get("__file__")
    code = Path(asking).resolve() if asking else None
    start = code.parent if code else Path.cwd()
    folder = project_folder(start)
    if folder != start or (start.is_dir() and start.stat().st_mode & stat.S_IWOTH):
        files = (folder / PROJECT, folder / ADDRESSES)
        # Code in an archive has no file of its own.
        its_file = code if code and code.is_file() else None
        require_own((one for one in files if one.exists()), allow=folder, beside=its_file)
    asked.add((folder, name))
    chain_id = int(os.environ.get(CHAIN, LOCAL_CHAIN))
    known = read_addresses(folder, chain_id).get(name)
    if known is not None:
        return _noted(known, folder, name, chain_id)
    if chain_id != LOCAL_CHAIN:
        raise DefinitionError(
            f"{folder / ADDRESSES} has no address of {name!r} on chain {chain_id}: "
            "`hourglass deploy contracts` deploys it, or write it there."
        )
    made_up = Address(keccak(f"hourglass contract {name}".encode())[-ADDRESS_BYTES:])
    return _noted(made_up, folder, name, chain_id)


def require_own_chain(data: bytes, chain_id: int) -> None:
    """Raises ConfigError if this data for a chain contains an address that `contract_address` gave for another one."""
    for address, (folder, name, other) in _given.items():
        if other == chain_id or data.find(address) < 0:
            continue
        if read_addresses(folder, chain_id).get(name) == address:
            continue
        raise ConfigError(
            Reason.INVALID_CONFIG,
            f"The workflow was loaded for chain {other}, where {name!r} is {address}, and this is chain {chain_id}: "
            f"set {CHAIN}={chain_id} before the program imports it.",
        )


def contracts_asked_for(chain_id: int) -> dict[Path, dict[str, Address]]:
    """What `contract_address` has returned on this chain, by project and name."""
    found: dict[Path, dict[str, Address]] = {}
    for address, (folder, name, other) in _given.items():
        if other == chain_id:
            found.setdefault(folder, {})[name] = address
    return found


def _noted(address: Address, folder: Path, name: str, chain_id: int) -> Address:
    _given[address] = folder, name, chain_id
    return address


def project_folder(start: Path) -> Path:
    """The nearest folder with a project's settings, here or above; this one if there is none."""
    return next((one for one in (start, *start.parents) if (one / PROJECT).is_file()), start)


def read_addresses(folder: Path, chain_id: int) -> dict[str, Address]:
    """The project's contracts on this chain. Raises DefinitionError for a file that can't be read."""
    path = folder / ADDRESSES
    if not path.is_file():
        return {}
    try:
        found = json.loads(decoded(path.read_bytes())).get(str(chain_id), {})
        return {name: Address.parse(address) for name, address in found.items()}
    except (ValueError, AttributeError, TypeError) as error:
        raise DefinitionError(
            f'{path}: write it as {{"{chain_id}": {{"PriceFeed": "0x…"}}}}: {error}.'
        ) from error


def write_addresses(folder: Path, chain_id: int, addresses: dict[str, Address]) -> None:
    """Put these in the place of all that it has on this chain."""
    path = folder / ADDRESSES
    before = path.read_bytes() if path.is_file() else b""
    known = json.loads(decoded(before)) if before else {}
    known[str(chain_id)] = {name: str(address) for name, address in addresses.items()}
    text = json.dumps(known, indent=2) + "\n"
    if before != text.encode():
        path.write_text(text, "utf-8")
