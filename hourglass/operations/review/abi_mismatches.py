"""Compares the events and functions that a workflow uses with the project's compiled contracts. It needs no network."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from hourglass.errors import ConfigError, DefinitionError
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.settings import (
    ProjectConfig,
    contract_name,
    find_workflow_project,
    is_forwarder,
    load_project,
)
from hourglass.operations.project.templates import is_template_mock
from hourglass.operations.review.abi_uses import AbiUse, find_abi_uses
from hourglass.project.contract_addresses import read_all_addresses, requested_contracts, requested_names
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding.abi import parse_type
from hourglass.workflow.encoding.abi_declarations import Declaration, Kind, Parameter
from hourglass.workflow.encoding.abi_json import read_abi
from hourglass.workflow.encoding.abi_signatures import EventSignature, FunctionSignature
from hourglass.workflow.encoding.contract_abi import ContractAbi
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.definition_warnings import Finding, Severity

ABI_RULE = "abi_mismatch"
REMEDY = "Correct the declaration, or correct the contract and compile it again."
INTEGER_SIZE = re.compile(r"(?<=int)\d+")


def review_declared_abis(workflow: Workflow) -> list[Finding]:
    """Return a warning for each used declaration that its contract's artifact contradicts."""
    places: dict[str, str] = {}
    with suppress(ConfigError, DefinitionError):  # Other checks report a broken project file.
        if folder := find_workflow_project(workflow):
            project = load_project(folder)
            uses = defaultdict[tuple[Address, int | None], list[AbiUse]](list)
            for use in find_abi_uses(workflow, folder):
                uses[use.address, use.chain_id].append(use)
            for target, own in uses.items():
                for compiled in _find_compiled(folder, project, *target):
                    for use in own if compiled.is_artifact_for(own) else ():
                        if all(problems := [compiled.explain(member, use) for member in use.members]):
                            places.setdefault(problems[0], use.place)
    return [Finding(Severity.WARNING, ABI_RULE, f"{place}: {text}") for text, place in places.items()]


@dataclass(frozen=True, slots=True)
class _Compiled:
    label: str
    abi: ContractAbi
    bytecode: bytes
    is_guess: bool
    """True for an artifact that merely has the contract's name, or for a mock that a template may have left."""

    def is_artifact_for(self, uses: Sequence[AbiUse]) -> bool:
        names = {member.declaration.name for use in uses for member in use.members}
        return not (self.is_guess and names.isdisjoint((*self.abi.functions, *self.abi.events)))

    def explain(self, member: EventSignature | FunctionSignature, use: AbiUse) -> str:
        """Return the message for a declaration that differs from the compiled one, or ""."""
        kind: Kind = "event" if isinstance(member, EventSignature) else "function"
        declared = member.declaration
        subject = f"`{_format(kind, declared)}` is declared, but {self.label}"
        if same := self.abi.declarations.get((kind, member.signature)):
            effect = (
                _compare_events(member, same[0], use.filter_count)
                if isinstance(member, EventSignature)
                else _compare_functions(declared, same[0])
            )
            return effect and f"{subject} has `{_format(kind, same[0])}`, so {effect}. {REMEDY}"
        # A proxy's ABI lacks its implementation's members. Before Solidity 0.8.20, an ABI lacked libraries' events.
        if "fallback" in self.abi.omitted or (
            isinstance(member, EventSignature) and member.topic in self.bytecode
        ):
            return ""
        others = {name: group for (own, name), group in self.abi.declarations.items() if own == kind}
        effect = "no log matches it" if kind == "event" else "every call reverts"
        if namesakes := [group[0] for group in others.values() if group[0].name == declared.name]:
            actual = " and ".join(f"`{_format(kind, namesake)}`" for namesake in namesakes)
            return f"{subject} has only {actual}, so {effect}. {REMEDY}"
        hint = "".join(f"Did you mean {name}? " for name in get_close_matches(member.signature, others, 1))
        return f"{subject} has no such {kind}, so {effect}. {hint}{REMEDY}" if use.is_bound else ""


def _find_compiled(
    folder: Path, project: ProjectConfig, address: Address, chain_id: int | None
) -> Iterator[_Compiled]:
    specs = project.all_contracts if chain_id is None else project.destination_contracts
    names = requested_names(folder, address, chain_id, {*specs, *(name for _, name in requested_contracts)})
    names.update(name for book in read_all_addresses(folder) for name, at in book.items() if at == address)
    for name in sorted(name for name in names if not is_forwarder(specs.get(name))):
        source = contract_name(specs[name]) if name in specs else name
        is_mock = chain_id is None and name in project.stand_ins and name not in project.contracts
        with suppress(ValueError):  # It has no members, or is not compiled, which the deployment reports.
            if not (built := compiled_contract(folder, source)).is_bundled or name in specs:
                label = (
                    f"the {'mock' if is_mock else 'artifact'} of {name}{f' ({source})' * (source != name)}"
                )
                is_guess = name not in specs or (is_mock and is_template_mock(source))
                yield _Compiled(
                    label, ContractAbi.of(read_abi(built.contract.abi)), built.contract.bytecode, is_guess
                )


def _compare_events(event: EventSignature, compiled: Declaration, filter_count: int) -> str:
    """Return the effect of the difference between two events of one signature, or ""."""
    if compiled.is_anonymous:
        return "no topic identifies its logs"
    indexed = [parameter.is_indexed for parameter in compiled.inputs]
    if event.is_marked and indexed != [parameter.is_indexed for parameter in event.arguments]:
        return "other arguments are indexed: filters miss its logs, and handlers cannot decode them"
    if not event.is_marked and not all(indexed[:filter_count]):
        return "the filtered arguments are not the indexed ones, and filters miss its logs"
    return _compare_names(event.arguments, compiled.inputs)


def _compare_functions(declared: Declaration, compiled: Declaration) -> str:
    """Return the effect of the difference between two functions of one signature, or ""."""
    read = declared.outputs or ()
    returned = compiled.outputs or ()
    # Only a read decodes its result, and it may omit the last values.
    if (declared.is_view or compiled.is_view) and (layout := _layout(read)) != _layout(returned)[
        : len(layout)
    ]:
        return "its result is misread"
    return _compare_names(declared.inputs, compiled.inputs) or _compare_names(read, returned)


def _compare_names(declared: Sequence[Parameter], compiled: Sequence[Parameter]) -> str:
    own, actual = (
        [parameter.name.strip("_") for parameter in parameters] for parameters in (declared, compiled)
    )
    moved = (
        name for name, other in zip(own, actual, strict=False) if name and name != other and name in actual
    )
    return next((f"`{name}` names another value" for name in moved), "")


def _layout(parameters: Sequence[Parameter]) -> list[str]:
    """Return the types without the differences that leave their encoding the same."""
    layout = []
    for parameter in parameters:
        if parameter.components and not parse_type(parameter.type).is_dynamic:
            layout += _layout(parameter.components)
        else:
            layout.append(INTEGER_SIZE.sub("", parameter.type).replace("string", "bytes"))
    return layout


def _format(kind: Kind, declaration: Declaration) -> str:
    inputs, outputs = (
        ", ".join(map(str, parameters or ())) for parameters in (declaration.inputs, declaration.outputs)
    )
    suffix = f" returns ({outputs})" if outputs else " anonymous" * declaration.is_anonymous
    return f"{kind} {declaration.name}({inputs}){suffix}"
