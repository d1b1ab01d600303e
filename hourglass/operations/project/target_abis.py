"""Finds what a project knows about a contract's ABI: its workflows' declarations, and its compiled artifact."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.settings import ProjectConfig, contract_name, is_forwarder
from hourglass.project.contract_addresses import read_all_addresses, requested_names
from hourglass.project.contract_objects import loaded_abis
from hourglass.workflow.encoding.abi_json import read_abi
from hourglass.workflow.encoding.contract_abi import ContractAbi


def find_abis(
    name: str, folder: Path, project: ProjectConfig, is_source: bool
) -> Iterator[tuple[object, ContractAbi, bool]]:
    """Yield the ABIs that `contract` has loaded for a target and then its compiled one, each with True for a mock's."""
    pairs = [(f"${key}", str(at).lower()) for book in read_all_addresses(folder) for key, at in book.items()]
    spellings = {name, name.lower()}.union(*(pair for pair in pairs if name in pair or name.lower() in pair))
    names = [spelling[1:] for spelling in spellings if spelling.startswith("$")]
    for (file, *_), (address, chain_id, abi, members) in loaded_abis.items():
        if Path(file).resolve().is_relative_to(folder.resolve()) and (
            str(address).lower() in spellings or requested_names(folder, address, chain_id, names)
        ):
            yield abi, members, False
    for key, spec in (project.all_contracts if is_source else project.destination_contracts).items():
        if key in names and not is_forwarder(spec):
            with suppress(ValueError):  # It has no members, or is not compiled, which the deployment reports.
                abi = compiled_contract(folder, contract_name(spec)).contract.abi
                yield abi, ContractAbi.of(read_abi(abi)), key in project.stand_ins
