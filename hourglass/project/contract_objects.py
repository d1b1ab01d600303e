"""`contract`, which combines an address with an ABI from a project's file or from the workflow's code."""

import os
import sys
from contextvars import ContextVar
from pathlib import Path

from hourglass.errors import DefinitionError
from hourglass.project.contract_addresses import find_caller_project, look_up_address
from hourglass.secrets.files import decode_text
from hourglass.workflow.encoding.abi_declarations import Declaration, Kind
from hourglass.workflow.encoding.abi_json import AbiSource, read_abi
from hourglass.workflow.encoding.calls import Contract, chain_of
from hourglass.workflow.encoding.contract_abi import ContractAbi
from hourglass.workflow.encoding.unread import check_not_unread
from hourglass.workflow.identifiers import Address, strip_chain_prefix, to_address

MAX_ABI_FILE_BYTES = 16 * 2**20
ABI_FILE_SUFFIXES = (".json", ".abi", ".sol")
requested_abi_files: set[Path] = set()
"""The files that the most recently loaded workflow read. A build checks that the bundle has them."""
loaded_declarations: dict[tuple[Kind, str], Declaration] = {}
"""Each declaration that `contract` has read, by kind and signature. Commands decode messages with them."""
loaded_abis: dict[tuple[str, int, str], tuple[Address, int | None, object, ContractAbi]] = {}
"""The address, chain, ABI and members of each contract, by its file, its line, and its name or address."""
is_loading_workflow = ContextVar("is_loading_workflow", default=False)


def contract(
    name_or_address: Contract | Address | bytes | str, abi: AbiSource | Path, *, chain_id: int | None = None
) -> Contract:
    """Return a contract object, whose functions create calls and whose events serve as signatures.

    Args:
        name_or_address: A name in `addresses.json`, as for `contract_address`, an address or a contract object.
        abi: The path of a file, relative to the project, or the ABI itself. The ABI may be JSON, a compiler's output,
            Etherscan's response, or Solidity declarations in a string or a list.
        chain_id: The ID of the contract's chain. Defaults to that of a contract object, or else to the source chain.

    Returns:
        The contract object. Creating it sends no request.

    Raises:
        DefinitionError: The address or the ABI is missing or invalid.
        ConfigError: A project file belongs to another user and is not trusted.

    Example:
        ```python
        weth = contract(token, abi="function balanceOf(address owner) external view returns (uint256)")
        call = weth.balanceOf(holder)
        ```
    """
    caller_file = sys._getframe(1).f_globals.get("__file__")
    label = f"contract {str(name_or_address)!r}"
    if chain_id is not None and (type(chain_id) is not int or chain_id < 1):
        raise DefinitionError(f"{label}: `chain_id` must be a number such as 8453, not {chain_id!r}.")
    if isinstance(name_or_address, str) and not strip_chain_prefix(name_or_address).startswith(("0x", "0X")):
        name = name_or_address
        address = look_up_address(find_caller_project(caller_file), name, chain_id)
    else:
        name = name_or_address._abi.contract_name if isinstance(name_or_address, Contract) else ""
        try:
            check_not_unread(name_or_address)
            address = to_address(name_or_address)
            chain_id = chain_of(name_or_address, chain_id)
        except ValueError as error:
            raise DefinitionError(f"contract(): {error}.") from error
    try:
        names = [name]
        if isinstance(abi, Path) or (isinstance(abi, str) and is_abi_path(abi)):
            label = f"{label}, file {str(abi)!r}"
            names.append(Path(abi).name.partition(".")[0])
            abi = _read_abi_file(find_caller_project(caller_file), Path(abi))
        members = ContractAbi.of(read_abi(abi, names), name)
    except ValueError as error:
        raise DefinitionError(f"{label}: {error}.") from error
    loaded_declarations.update((key, group[-1]) for key, group in members.declarations.items())
    if is_loading_workflow.get():  # a handler may create objects for any number of addresses
        key = caller_file or "", sys._getframe(1).f_lineno, name or str(address)
        loaded_abis[key] = address, chain_id, abi, members
    return Contract(address, members, chain_id)


def is_abi_path(text: str) -> bool:
    """Return True if an `abi` argument names a file, and False if it is the ABI itself."""
    return "\n" not in text and (text.lower().endswith(ABI_FILE_SUFFIXES) or set(text).isdisjoint("({[; "))


def _read_abi_file(folder: Path, path: Path) -> str:
    file = Path(os.path.normpath(folder / path))
    if not file.is_relative_to(folder):
        raise ValueError(
            f"the file is outside the project {folder}, so operators would lack it: copy it there"
        )
    if not file.is_file():
        raise ValueError(f"there is no such file in {folder}: add it, or correct the path")
    try:
        with file.open("rb") as stream:
            content = stream.read(MAX_ABI_FILE_BYTES + 1)
    except OSError as error:
        raise ValueError(f"the file cannot be read: {error.strerror}") from error
    if len(content) > MAX_ABI_FILE_BYTES:
        raise ValueError(f"the file exceeds {MAX_ABI_FILE_BYTES:,} bytes: keep only its `abi` list")
    requested_abi_files.add(file)
    return decode_text(content)
