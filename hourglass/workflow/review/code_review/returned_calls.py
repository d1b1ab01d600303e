"""Finds the functions whose calls a handler returns, as far as its source names them."""

import ast
from collections.abc import Iterator
from types import FunctionType
from typing import NamedTuple

from hourglass.workflow.encoding.abi_signatures import FunctionSignature
from hourglass.workflow.encoding.calls import Call, ContractFunction
from hourglass.workflow.identifiers import Address, to_address
from hourglass.workflow.review.code_review.contract_uses import constant_of
from hourglass.workflow.review.code_review.names import FUNCTIONS, NameResolver, ResolvedName
from hourglass.workflow.review.code_review.review import ReadSource, SourceCache


class ReturnedCall(NamedTuple):
    """A call in a handler's return value."""

    line: str
    """The file and line, for a message."""
    target: Address
    chain_id: int | None
    functions: tuple[FunctionSignature, ...]
    """The overloads that the call may mean."""


def find_returned_calls(handler: object, read: ReadSource) -> Iterator[ReturnedCall]:
    """Follow return values through variables, lists and the author's functions. Reads are omitted."""
    if (first := ResolvedName("", handler).python_function()) is None:
        return
    sources = SourceCache(read)
    pending = [first]
    seen = set[FunctionType]()
    while pending:
        function = pending.pop()
        if function in seen or (node := sources.find_user_function(function, first)) is None:
            continue
        seen.add(function)
        names = NameResolver(function, node)
        file = function.__code__.co_filename.rpartition("/")[2]
        for value in _returned_values(node):
            line = f"{file}, line {value.lineno}"
            if isinstance(call := constant_of(value, names), Call) and call.function is not None:
                yield ReturnedCall(line, call.to, call.chain_id, (call.function,))
            elif not isinstance(value, ast.Call):
                continue
            elif isinstance(member := constant_of(value.func, names), ContractFunction):
                yield ReturnedCall(
                    line, to_address(member.contract), member.contract._chain_id, member.functions
                )
            elif (callee := names.resolve(value.func).python_function()) is not None:
                pending.append(callee)


def _returned_values(function: ast.AST) -> Iterator[ast.expr]:
    """Yield the expressions that the function may return, alone or in a list."""
    nodes = list(own_nodes(function))
    followed = set[str]()
    pending = [node.value for node in nodes if isinstance(node, ast.Return) and node.value]
    while pending:
        match value := pending.pop():
            case ast.IfExp(body=left, orelse=right) | ast.BinOp(left=left, op=ast.Add(), right=right):
                pending += [left, right]
            case ast.BoolOp(values=items) | ast.List(elts=items):
                pending += items
            case (
                ast.ListComp(elt=inner)
                | ast.GeneratorExp(elt=inner)
                | ast.Await(value=inner)
                | ast.Starred(value=inner)
                | ast.Subscript(value=inner, slice=ast.Slice())
                | ast.Call(func=ast.Name(id="list") | ast.Attribute(attr="omit_failing"), args=[inner])
            ):
                pending.append(inner)
            case ast.Name(id=name) if name not in followed:
                followed.add(name)
                pending += _last_values(nodes, name) or [value]
            case _:
                yield value


def _last_values(nodes: list[ast.AST], variable: str) -> list[ast.expr]:
    """Return what is added to a variable, and its last assignment. An earlier one may be a call that is only read."""
    assigned = list[ast.expr]()
    added = list[ast.expr]()
    for node in nodes:
        match node:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ) if name == variable:
                assigned.append(value)
            case (
                ast.AugAssign(target=ast.Name(id=name), value=value)
                | ast.Call(
                    func=ast.Attribute(value=ast.Name(id=name), attr="append" | "extend"), args=[value]
                )
            ) if name == variable:
                added.append(value)
    return [*assigned[-1:], *added]


def own_nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Yield a function's nodes in source order, without those of nested functions."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, FUNCTIONS):
            yield child
            yield from own_nodes(child)
