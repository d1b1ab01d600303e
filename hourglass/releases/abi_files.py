"""Finds the ABI files that a module passes to `contract`, without running it.

A bundle includes them even from a folder that it omits by default, such as Foundry's `out`.
"""

import ast
from collections.abc import Iterator

from hourglass.project.contract_objects import ABI_FILE_SUFFIXES, is_abi_path


def find_abi_paths(source: bytes) -> Iterator[str]:
    """Yield the paths that are written in a call of `contract`, or in a variable that such a call uses."""
    if b"hourglass" not in source or b"contract" not in source:
        return
    try:
        nodes = list(ast.walk(ast.parse(source)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return  # Loading the file reports the cause.
    functions, constants = set(), {}
    for node in nodes:
        match node:
            case ast.ImportFrom(module="hourglass", names=names):
                functions |= {each.asname or "contract" for each in names if each.name == "contract"}
            case ast.Import(names=names):
                functions |= {
                    f"{each.asname or each.name}.contract" for each in names if each.name == "hourglass"
                }
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant(value=str(text))):
                constants[name] = text
    for node in nodes:
        if isinstance(node, ast.Call) and _dotted_name(node.func) in functions:
            for abi in (*node.args[1:2], *(each.value for each in node.keywords if each.arg == "abi")):
                path = abi.value if isinstance(abi, ast.Constant) else constants.get(_dotted_name(abi))
                if isinstance(path, str) and is_abi_path(path) and path.lower().endswith(ABI_FILE_SUFFIXES):
                    yield path


def _dotted_name(node: ast.expr) -> str:
    match node:
        case ast.Name(id=name):
            return name
        case ast.Attribute(value=ast.Name(id=owner), attr=name):
            return f"{owner}.{name}"
    return ""
