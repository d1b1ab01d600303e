"""Finds the events and functions that a workflow uses, each with the contract at which it uses them.

An ABI may declare far more than a workflow uses, and a mock implements only what is used.
"""

import ast
import inspect
import linecache
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from hourglass.project.contract_addresses import contract_address, placeholder_address
from hourglass.project.contract_objects import loaded_abis
from hourglass.project.stated_rules import PACKAGE_FOLDERS
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding.abi_signatures import (
    EventSignature,
    FunctionSignature,
    parse_event_signature,
    parse_function_signature,
)
from hourglass.workflow.encoding.calls import Contract, ContractFunction, chain_of
from hourglass.workflow.identifiers import Address, to_address
from hourglass.workflow.review.code_review.names import FUNCTIONS, NOTHING

TAKES_EVENT = ("on_event", "chain_event", "events")
"""The functions whose first two arguments are a contract and an event's signature."""
TAKES_FUNCTION = ("call", "call_returns_true")
"""The functions whose first two arguments are a contract and a function's signature."""
COMPREHENSIONS = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp


class AbiUse(NamedTuple):
    """A use of an event, or of one of a function's overloads."""

    place: str
    address: Address
    chain_id: int | None
    members: tuple[EventSignature | FunctionSignature, ...]
    filter_count: int = 0
    """The number of an event's topics, after the first, that the use needs."""
    is_bound: bool = True
    """False for an event without its emitter, which a factory's ABI may declare for the contracts that it creates."""


def find_abi_uses(workflow: Workflow, folder: Path) -> list[AbiUse]:
    """Return the uses that the project's source spells out, and then those of the triggers and stored conditions."""
    uses = list[AbiUse]()
    for file, namespace in _find_modules(workflow, folder.resolve()).items():
        with suppress(SyntaxError):  # The file has changed since it was loaded.
            uses += _Scope(file.name, namespace).visit(ast.parse("".join(linecache.getlines(str(file)))))
    spelled = {
        (use.address, member.signature): member for use in uses if use.is_bound for member in use.members
    }
    for use in _find_stored_uses(workflow):
        # A stored filter has only the topic, so it may come from another declaration than the contract object's.
        (event,) = use.members
        if spelled.get((use.address, event.signature), event).declaration == event.declaration:
            uses.append(use)
    return uses


def _find_stored_uses(workflow: Workflow) -> Iterator[AbiUse]:
    conditions = [phase.trigger_condition for phase in workflow.phases]
    for address, chain_id, _, abi in loaded_abis.values():
        for event in chain(*abi.events.values()):
            for trigger in workflow.awaited:
                if (trigger.emitter, trigger.topics[0]) == (address, event.topic):
                    yield AbiUse("A trigger", address, chain_id, (event,), len(trigger.topics) - 1)
            if any(bytes(address) in condition and event.topic in condition for condition in conditions):
                yield AbiUse("A wait", address, chain_id, (event,))


def _find_modules(workflow: Workflow, folder: Path) -> dict[Path, Mapping[str, Any]]:
    """Return the globals of the handlers' files, and of the project's files whose modules or functions they import."""
    pending: list[object] = [inspect.unwrap(phase.handler) for phase in workflow.phases]
    modules: dict[Path, Mapping[str, Any]] = {}
    for value in pending:
        if isinstance(value, FunctionType | ModuleType):
            namespace = value.__globals__ if isinstance(value, FunctionType) else vars(value)
            file = Path(namespace.get("__file__") or "")
            if file not in modules and file.suffix == ".py" and _is_own(file, folder):
                modules[file] = namespace
                pending += namespace.values()
    return modules


def _is_own(file: Path, folder: Path) -> bool:
    return set(file.parts).isdisjoint(PACKAGE_FOLDERS) and file.resolve().is_relative_to(folder)


@dataclass(frozen=True, slots=True)
class _Scope:
    file: str
    namespace: Mapping[str, Any]
    hidden: frozenset[str] = frozenset()
    """The local names, which hide the globals."""

    def visit(self, node: ast.AST) -> Iterator[AbiUse]:
        if isinstance(node, ast.Call | ast.Attribute | ast.Subscript):
            with suppress(ValueError):  # The review of the code reports an invalid signature.
                yield from self._read_use(node)
        scope = self
        if isinstance(node, FUNCTIONS | COMPREHENSIONS):
            scope = replace(self, hidden=self.hidden.union(_bound_names(node)))
        for child in ast.iter_child_nodes(node):
            yield from scope.visit(child)

    def _read_use(self, node: ast.expr) -> Iterator[AbiUse]:
        place = f"{self.file}, line {node.lineno}"
        match node:
            case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name), args=[owner, second, *filters]):
                if name not in (*TAKES_EVENT, *TAKES_FUNCTION):
                    return
                target = self._evaluate(owner)
                signature = self._evaluate(second)
                if isinstance(target, Contract | bytes | str) and isinstance(signature, str | EventSignature):
                    member = (
                        parse_function_signature(signature)
                        if isinstance(signature, str) and name in TAKES_FUNCTION
                        else parse_event_signature(signature)
                    )
                    set_filters = (
                        at for at, argument in enumerate(filters, 1) if self._evaluate(argument) is not None
                    )
                    count = max(set_filters, default=0)
                    yield AbiUse(place, to_address(target), chain_of(target), (member,), count)
            case ast.Attribute(value=owner) | ast.Subscript(value=owner):
                if isinstance(target := self._evaluate(owner), Contract):
                    use = AbiUse(place, to_address(target), chain_of(target), ())
                    if isinstance(member := self._evaluate(node), ContractFunction):
                        yield use._replace(members=member.functions)
                    elif isinstance(member, EventSignature):
                        yield use._replace(members=(member,), is_bound=False)

    def _evaluate(self, node: ast.expr) -> Any:
        """Return an expression's value without running the author's code, or NOTHING. Raises ValueError."""
        match node:
            case ast.Constant(value=value):
                return value
            case ast.Name(id=name) if name not in self.hidden:
                return self.namespace.get(name, NOTHING)
            case (
                ast.Attribute(value=left, attr=name)
                | ast.Subscript(value=left, slice=ast.Constant(str(name)))
            ):
                if isinstance(owner := self._evaluate(left), Contract):
                    return owner if name == "address" else owner[name]
                return vars(owner).get(name, NOTHING) if isinstance(owner, ModuleType) else NOTHING
            case ast.Call(func=function, args=arguments, keywords=keywords):
                if isinstance(called := self._evaluate(function), EventSignature):
                    return called
                if called is contract_address and len(arguments) == 1 and not keywords:
                    given = self._evaluate(arguments[0])
                    return placeholder_address(given) if isinstance(given, str) else NOTHING
        return NOTHING


def _bound_names(scope: ast.AST) -> Iterator[str]:
    for node in ast.walk(scope):
        match node:
            case ast.arg(arg=name) | ast.Name(id=name, ctx=ast.Store()):
                yield name
