"""Compares a workflow's phases with the forwarders in `hourglass.yaml`. It needs no network."""

import linecache
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from hourglass.errors import ConfigError
from hourglass.operations.project.allowed_calls import (
    CALLS_KEY,
    EXAMPLE,
    listed_functions,
    parse_allowed_calls,
)
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.policies import MACHINE_VIEWS
from hourglass.operations.project.settings import (
    ContractSpec,
    ProjectConfig,
    contract_name,
    find_workflow_project,
    is_forwarder,
    load_project,
)
from hourglass.operations.project.shared_forwarders import explain_conflict
from hourglass.project.contract_addresses import (
    ADDRESSES,
    PROJECT,
    placeholder_address,
    read_all_addresses,
    requested_contracts,
    requested_names,
)
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.token_calls import TOKEN_CALLS
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.review.code_review.returned_calls import ReturnedCall, find_returned_calls
from hourglass.workflow.streams.actions import ACTION, CALL, CALLS

FORWARDER_RULE = "wrong_forwarder"
NETWORK_CONTRACTS = {"state_machine", "deliveries", "guard", "owner", "creator", *MACHINE_VIEWS}
"""The references whose addresses only a network knows, so that any target may be one of them."""


def returns_calls(phase: Phase[Any]) -> bool:
    """Return True for a `watch`, and for a phase whose result is calls."""
    return any(phase.value_type is kind for kind in (ACTION, CALL, CALLS))


def consumers_of(phase: Phase[Any]) -> list[Consumer]:
    """Return a phase's consumers on all chains."""
    return [consumer for consumer in (phase.settings.consumer, *phase.settings.remote_consumers) if consumer]


def find_project_of(workflow: Workflow) -> tuple[Path, ProjectConfig] | None:
    """Return the project of a workflow that delivers to a contract. Other checks report a broken project file."""
    with suppress(ConfigError):
        if any(map(consumers_of, workflow.phases)) and (folder := find_workflow_project(workflow)):
            return folder, load_project(folder)
    return None


def entries_for(consumer: Consumer, folder: Path, project: ProjectConfig) -> dict[str, ContractSpec]:
    """Return the project's entries that a consumer refers to, by name."""
    specs = project.all_contracts if consumer.chain_id is None else project.destination_contracts
    return {
        name: specs[name]
        for name in sorted(requested_names(folder, consumer.account, consumer.chain_id, specs))
    }


def phases_delivering_to(name: str, workflow: Workflow, folder: Path) -> list[Phase[Any]]:
    """Return the phases that deliver to the contract with this name, on any chain."""
    return [
        phase
        for phase in workflow.phases
        if any(requested_names(folder, slot.account, slot.chain_id, [name]) for slot in consumers_of(phase))
    ]


def find_call_problems(
    workflow: Workflow, folder: Path, project: ProjectConfig
) -> Iterator[tuple[PhaseIndex, str]]:
    """Yield each phase whose values the contract in its `deliver_to` would always reject, with a message."""
    yield from _find_missing_entries(workflow, folder, project)
    lifetimes = {int(phase.index): phase.settings.calls_expire_s for phase in workflow.phases}
    specs = *project.all_contracts.items(), *project.destination_contracts.items()
    for name in sorted({name for name, spec in specs if is_forwarder(spec)}):
        indexes = [phase.index for phase in phases_delivering_to(name, workflow, folder)]
        if conflict := explain_conflict(workflow.compile(), indexes, lifetimes, workflow._payloads):
            yield indexes[-1], f"`{name}` in {PROJECT}: {conflict}."
    for phase in workflow.phases:
        for consumer in consumers_of(phase):
            for name, spec in entries_for(consumer, folder, project).items():
                if isinstance(spec, dict) and is_forwarder(spec):
                    problems = _compare_with_list(phase, name, spec, consumer.chain_id, folder, project)
                    yield from ((phase.index, text) for text in dict.fromkeys(problems))
                elif phase.value_type is ACTION and not _may_take_calls(folder, spec):
                    text = (
                        f"{phase.name!r} is a `watch`, whose calls only a forwarder takes, but {name} is a "
                        f"{contract_name(spec)}. In {PROJECT}, give {name} a list of `calls` and no `contract`."
                    )
                    yield phase.index, text


def _find_missing_entries(
    workflow: Workflow, folder: Path, project: ProjectConfig
) -> Iterator[tuple[PhaseIndex, str]]:
    """Yield the lines to paste for each forwarder that is neither declared nor has an address."""
    requested = {name for _, name in requested_contracts}
    for name in sorted(requested.difference(project.entry_names, *read_all_addresses(folder))):
        if phases := list(filter(returns_calls, phases_delivering_to(name, workflow, folder))):
            chain_id = consumers_of(phases[0])[0].chain_id
            known = _read_known_addresses(folder, project, chain_id, [f"${entry}" for entry in requested])
            calls = dict.fromkeys(
                _entry_of(call, known) for phase in phases for call in returned_calls(phase)
            )
            section = "contracts" if chain_id is None else "destination_contracts"
            lines = "".join(f"\n      - {call}" for call in calls or [EXAMPLE])
            where = f" under `{section}`:" if getattr(project, section) else f":\n{section}:"
            text = f"{PROJECT} lacks the forwarder {name}, with the calls that it may make. Add these lines{where}"
            yield phases[0].index, f"{text}\n  {name}:\n    {CALLS_KEY}:{lines}\n"


def returned_calls(phase: Phase[Any]) -> Iterable[ReturnedCall]:
    """Return the calls that a phase's handler returns, as far as its source names them."""
    return find_returned_calls(phase.handler, lambda file: "".join(linecache.getlines(file)))


def list_token_calls(
    workflow: Workflow, project: tuple[Path, ProjectConfig] | None
) -> frozenset[tuple[str, int | None, str]]:
    """Return the phase's name, the chain ID and the signature of each token function that a forwarder lists."""
    calls = set[tuple[str, int | None, str]]()
    for phase in filter(returns_calls, workflow.phases):
        for consumer in consumers_of(phase):
            specs = entries_for(consumer, *project).values() if project else ()
            lists = [spec[CALLS_KEY] for spec in specs if isinstance(spec, dict) and is_forwarder(spec)]
            signatures = {function.signature for listed in lists for function in listed_functions(listed)}
            # Outside a project's list, only the handler's source names the calls.
            for call in () if lists else returned_calls(phase):
                signatures.update(function.signature for function in call.functions)
            tokens = signatures.intersection(TOKEN_CALLS)
            calls.update((phase.name, consumer.chain_id, signature) for signature in tokens)
    return frozenset(calls)


def _entry_of(call: ReturnedCall, known: Mapping[str, set[Address]]) -> str:
    names = (f"${name}" for name, addresses in known.items() if call.target in addresses)
    return f"{min(names, default=call.target)}.{call.functions[0].signature}"


def _may_take_calls(folder: Path, spec: ContractSpec) -> bool:
    """Return False if a contract is known not to extend `StreamForwarder`."""
    with suppress(ConfigError):  # The deployment reports a contract that is not compiled.
        return compiled_contract(folder, contract_name(spec)).contract.has_function("actedInBlock")
    return True


def _compare_with_list(
    phase: Phase[Any],
    name: str,
    spec: Mapping[str, Any],
    chain_id: int | None,
    folder: Path,
    project: ProjectConfig,
) -> Iterator[str]:
    if not returns_calls(phase):
        yield (
            f"{phase.name!r} returns {phase.value_type.name}, but the forwarder {name} takes only calls. Declare that "
            "its handler returns `Call | None` or `list[Call]`, or deliver to a contract of your own."
        )
        return
    try:
        listed = parse_allowed_calls(spec[CALLS_KEY], CALLS_KEY)
    except ValueError as error:
        yield f"`{name}` in {PROJECT}: {error}."
        return
    known = _read_known_addresses(folder, project, chain_id, [target for target, _ in listed])
    for call in returned_calls(phase):
        signatures = [function.signature for function in call.functions]
        returned = f"{call.line}: {phase.name!r} returns a call of {' or '.join(signatures)}"
        if chain_id is not None and call.chain_id != chain_id:
            yield (
                f"{returned} for another chain than that of {name}. Declare the target with "
                f"`contract(…, chain_id={chain_id})`."
            )
            continue
        names = {label for label, addresses in known.items() if call.target in addresses}
        spellings = {f"${label}" for label in (*names, *NETWORK_CONTRACTS)}
        spellings |= {str(at).lower() for at in {call.target}.union(*(known[label] for label in names))}
        if not any(
            signature in signatures and not spellings.isdisjoint((target, target.lower()))
            for target, (signature, *_) in listed
        ):
            entry = _entry_of(call, known)
            advice = f"Add `{entry}` to its `calls` in {PROJECT}:\n      - {entry}\n"
            yield f"{returned}, which {name} may not make. {advice}"


def _read_known_addresses(
    folder: Path, project: ProjectConfig, chain_id: int | None, listed: Sequence[str]
) -> dict[str, set[Address]]:
    """Return each name's addresses on all chains. The code may have a name where the list has an address."""
    names = project.entry_names.union(target[1:] for target in listed if target[0] == "$")
    known = defaultdict[str, set[Address]](set, {name: set() for name in names})
    for addresses in read_all_addresses(folder):
        for name, address in addresses.items():
            known[name].add(address)
    for name, aliases in known.items():
        aliases |= {placeholder_address(name), placeholder_address(f"{name} on chain {chain_id}")}
    return known


def describe_missing_target(forwarder: str, listed: str, target: Address, chain_id: int) -> str:
    """Return the message for an entry of `calls` whose target has no code."""
    where = ADDRESSES if listed.startswith("$") else PROJECT
    return (
        f"{forwarder} lists a call of {listed}, but chain {chain_id} has no contract at {target}. Correct the address "
        f"in {where}, or deploy that contract first."
    )


def replacement_advice(name: str) -> str:
    """Return the steps that replace a project's forwarder."""
    return (
        f"A forwarder cannot be changed. Undo the edit, or replace it: delete {name} from {ADDRESSES}, run `hourglass "
        "deploy contracts`, and publish again. A target that accepts only its forwarder must admit the new address, "
        "and should revoke the old one once the new version runs."
    )
