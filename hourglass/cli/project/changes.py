"""Finds contracts of a project that are not what its code and settings say now."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.create2 import address_of_creation
from hourglass.cli.project.contracts import creation_of, salt_of
from hourglass.cli.project.settings import load_project
from hourglass.errors import ConfigError
from hourglass.project.contract_addresses import (
    ADDRESSES,
    LOCAL_CHAIN,
    PROJECT,
    contracts_asked_for,
    read_addresses,
)
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.definition_warnings import Finding, Severity
from hourglass.workflow.identifiers import Address


def changed_contracts(
    folder: Path, chain_id: int, creator: Address | None, deliveries: Address | None
) -> dict[str, Address]:
    """The deployed contracts whose compiled code or arguments have changed since, by name.

    Those that can't be judged are left out, such as one that was never compiled here.
    """
    if not (folder / PROJECT).is_file():
        return {}
    known = read_addresses(folder, chain_id)
    named: Mapping[str, Address | None] = {"creator": creator, "deliveries": deliveries, **known}
    project, changed = load_project(folder), {}
    # Elsewhere the real ones stand in the place of stand-ins.
    contracts = project.all_contracts if chain_id == LOCAL_CHAIN else project.contracts
    for name, (contract, *arguments) in contracts.items():
        with suppress(ConfigError):
            code = creation_of(folder, str(contract), arguments, {k: v for k, v in named.items() if v})
            if name in known and address_of_creation(code, salt_of(name)) != known[name]:
                changed[name] = known[name]
    return changed


def in_words(name: str, address: Address) -> str:
    """What to do about a contract that has changed."""
    return (
        f"{name} at {address} was deployed from other code or arguments than the project has now. To replace it, "
        f"delete its address from {ADDRESSES}, run `hourglass deploy contracts`, and register the workflow again."
    )


async def review_contracts(
    chain: EvmChain, definition: WorkflowDefinition, creator: Address | None, deliveries: Address | None
) -> tuple[Finding, ...]:
    """Warnings about the contracts that a workflow has asked for: consumers, events' sources, what handlers call."""
    found = []
    phases = {one.account: index for index, one in definition.consumers.items()}
    for folder, contracts in contracts_asked_for(chain.chain_id).items():
        changed = changed_contracts(folder, chain.chain_id, creator, deliveries)
        for name, address in contracts.items():
            if name in changed:
                rule, text = "changed_contract", in_words(name, address)
            elif not await chain.has_code(address):
                rule, text = "missing_contract", f"{name} is not at {address} on chain {chain.chain_id}."
            else:
                continue
            found.append(Finding(Severity.WARNING, rule, text, phases.get(address)))
    return tuple(found)
