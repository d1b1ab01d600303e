"""Reads a feed's decimals from its constructor's arguments in `hourglass.yaml`: a number, or a phase's."""

import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from hourglass.errors import ConfigError, HourglassError
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.named_arguments import find_stated, setting_name
from hourglass.operations.project.settings import contract_name, is_forwarder, load_project, resolve_spec
from hourglass.project.contract_addresses import LOCAL_CHAIN, PROJECT, read_addresses, unrecorded_lookups
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

REFERENCE = re.compile(r"decimals\((.+):([^:]+)\)")


def read_stated_decimals(folder: Path, text: str) -> int | None:
    """Return the referenced phase's decimals, or None if the text is not a reference. Raises ConfigError."""
    if (match := REFERENCE.fullmatch(text)) is None:
        return None
    spec, name = match.groups()
    try:
        # The workflow names the feed, which has no address yet. Only the local chain has placeholders.
        with fresh_imports(folder, LOCAL_CHAIN), unrecorded_lookups():
            phases = load_workflow(resolve_spec(folder.resolve(), spec)).phases
    except HourglassError as error:
        raise invalid_config_error(f"`{text}` in {PROJECT}: {error.detail}") from error
    stated = {phase.name: phase.decimals for phase in phases if phase.decimals is not None}
    if name not in stated:
        raise invalid_config_error(
            f"`{text}` in {PROJECT}: {spec} has no phase {name!r} with `decimals=`. Name one of these: "
            f"{', '.join(stated) or 'there is none'}."
        )
    return stated[name]


class LiteralDecimals(NamedTuple):
    """The number that the project file passes to the constructor of the contract `name`."""

    name: str
    decimals: int


def read_literal_decimals(folder: Path, chain_id: int, *, is_source: bool) -> dict[Address, LiteralDecimals]:
    """Return the decimals that the project file now gives its deployed contracts, which may have others.

    A contract that was never compiled here is skipped, and so is an unusable project file.
    """
    try:
        project = load_project(folder)
    except ConfigError:
        return {}
    contracts = project.contracts if is_source else project.destination_contracts
    literals = {}
    for name, address in read_addresses(folder, chain_id).items():
        if name not in contracts or is_forwarder(contracts[name]):
            continue
        spec = contracts[name]
        with suppress(ConfigError):
            parameters = compiled_contract(folder, contract_name(spec)).contract.constructor_inputs
            if not isinstance(spec, dict):
                spec = dict(zip(map(setting_name, parameters), spec[1:], strict=False))
            if (argument := str(find_stated(parameters, spec, "decimals"))).isdecimal():
                literals[address] = LiteralDecimals(name, int(argument))
    return literals
