"""Checks the signatures, arguments and filters that a handler writes out, with the code that runs them later."""

import ast
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Any

from hourglass.workflow.conditions.event_filters import build_event_filter
from hourglass.workflow.conditions.trigger_conditions import TriggerError
from hourglass.workflow.encoding.abi_signatures import (
    EventSignature,
    FunctionSignature,
    parse_event_signature,
    parse_function_signature,
)
from hourglass.workflow.encoding.argument_errors import check_argument
from hourglass.workflow.encoding.calls import Contract, ContractFunction, bind_call
from hourglass.workflow.review.code_review.names import NOTHING, NameResolver
from hourglass.workflow.review.code_review.rules import INVALID_CALL, NEVER_MATCHES, CodeRule

Violation = tuple[ast.expr, CodeRule]


def find_contract_misuse(names: NameResolver) -> Iterator[Violation]:
    """Yield the uses of contracts that would fail in every run, and the filters that can never match."""
    for node in ast.walk(names.node):
        if isinstance(node, ast.Call | ast.Attribute | ast.Subscript):
            try:
                _check_use(node, names)
            except _FilterError as error:
                yield node, replace(NEVER_MATCHES, explanation=f"can never match, because {error}")
            except ValueError as error:
                yield node, replace(INVALID_CALL, explanation=f"always fails ({error})")


def chain_method(node: ast.AST, names: NameResolver) -> str:
    """Return the name of the method of `ctx.chain` that a node calls, or an empty string."""
    match node:
        case ast.Call(func=ast.Attribute(value=ast.Attribute(attr="chain"), attr=method)):
            return method
        case ast.Call(func=ast.Attribute(value=owner, attr=method)):
            return method if names.resolve(owner).qualified_name == "hourglass.ChainReader" else ""
    return ""


def constant_of(node: ast.expr, names: NameResolver) -> Any:
    """Return the constant or the member of a contract object that an expression names, or else NOTHING."""
    node = names.follow_assignments(node)
    try:
        member = _member(node, names)
    except ValueError:
        return NOTHING
    return names.resolve_constant(node) if member is NOTHING else member


class _FilterError(ValueError):
    """An event's filters can never match."""


def _check_use(node: ast.Call | ast.Attribute | ast.Subscript, names: NameResolver) -> None:
    """Raise the ValueError that the expression would raise at run time."""
    if not isinstance(node, ast.Call):
        _member(node, names)
        return
    # Only what precedes a star has a known position.
    positional = takewhile(lambda argument: not isinstance(argument, ast.Starred), node.args)
    values = [constant_of(argument, names) for argument in positional]
    named = {keyword.arg: constant_of(keyword.value, names) for keyword in node.keywords if keyword.arg}
    is_complete = len(values) == len(node.args) and len(named) == len(node.keywords)
    called = constant_of(node.func, names)
    if isinstance(called, ContractFunction) and is_complete:
        _check_call(called.functions, values, named)
    elif isinstance(called, EventSignature):
        _check_filters(called, values, named)
    elif len(values) > 1 and values[1] is not NOTHING:
        _check_signature_use(node, names, values[1], values[2:], is_complete)
    match node.func, values:
        case ast.Attribute(attr="args"), [str(signature)] if "(" in signature:
            parse_event_signature(signature)


def _check_signature_use(
    node: ast.Call, names: NameResolver, signature: Any, values: list[Any], is_complete: bool
) -> None:
    method = chain_method(node, names)
    name = names.resolve(node.func).qualified_name
    if method == "call" or name == "hourglass.call_returns_true":
        function = parse_function_signature(signature)
        if is_complete:
            _check_call([function], values, {})
    elif method == "events":
        _check_filters(parse_event_signature(signature), values, {})
    elif name == "hourglass.chain_event":
        parse_event_signature(signature)
        try:
            doubt = build_event_filter(signature, [_or_any(value) for value in values]).doubt
        except TriggerError as error:
            doubt = error.detail.rstrip(".")
        if doubt:
            raise _FilterError(doubt)


def _member(node: ast.expr, names: NameResolver) -> Any:
    """Return the member of a contract object that an expression names. Raises ValueError if it has none."""
    match node:
        case ast.Attribute(value=owner, attr=name) if not hasattr(Contract, name):
            pass
        case ast.Subscript(value=owner, slice=ast.Constant(value=str(name))):
            pass
        case _:
            return NOTHING
    target = names.resolve_constant(owner)
    return target[name] if isinstance(target, Contract) else NOTHING


def _check_call(functions: Sequence[FunctionSignature], values: list[Any], named: dict[str, Any]) -> None:
    problems = []
    for function in functions:
        try:
            arguments = bind_call(function, tuple(values), named)
            for position, parameter in enumerate(function.declaration.inputs):
                if arguments[position] is not NOTHING:
                    check_argument(parameter, arguments[position], position)
        except ValueError as error:
            problems.append(str(error))
    if len(problems) == len(functions):
        raise ValueError("; ".join(problems))


def _check_filters(event: EventSignature, values: list[Any], named: dict[str, Any]) -> None:
    try:
        event(*map(_or_any, values), **{name: _or_any(value) for name, value in named.items()})
    except ValueError as error:
        raise _FilterError(str(error)) from error


def _or_any(value: Any) -> Any:
    return None if value is NOTHING else value
