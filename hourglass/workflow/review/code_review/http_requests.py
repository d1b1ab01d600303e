"""Finds the requests of `ctx.http` whose URL names a host that the workflow does not declare."""

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from hourglass.workflow.handler.permissions import covers
from hourglass.workflow.review.code_review.contract_uses import Violation
from hourglass.workflow.review.code_review.names import NameResolver
from hourglass.workflow.review.code_review.rules import CONTEXT_TYPES, HTTP_VERBS, UNDECLARED_HOST

URL_START = re.compile(r"(?P<scheme>https?)://(?P<host>[a-z0-9_.-]*[a-z0-9])(:(?P<port>\d+))?($|[/?#])")
DEFAULT_PORTS = {"http": 80, "https": 443}
UNKNOWN_TEXT = "\0"
"""Stands for a computed part of a URL. `URL_START` does not match a host that contains it."""


def find_undeclared_hosts(
    function: ast.AST, names: NameResolver, hosts: Sequence[str]
) -> Iterator[Violation]:
    """Yield the requests that the agent would refuse in every run."""
    for node in ast.walk(function):
        if not isinstance(node, ast.Call) or not _is_request(node.func, names):
            continue
        for url in (*node.args, *(keyword.value for keyword in node.keywords if keyword.arg == "url")):
            found = URL_START.match(_known_text(url, names).lower())
            if found and not covers(hosts, found["host"], found["port"] or DEFAULT_PORTS[found["scheme"]]):
                yield node, replace(UNDECLARED_HOST, remedy=UNDECLARED_HOST.remedy.format(found["host"]))


def _is_request(method: ast.expr, names: NameResolver) -> bool:
    if isinstance(method, ast.Attribute) and method.attr in (*HTTP_VERBS, "stream"):
        match names.follow_assignments(method.value):
            case ast.Attribute(value=owner, attr="http" | "httpx2"):
                return ast.unparse(owner) == "ctx" or names.resolve(owner).qualified_name in CONTEXT_TYPES
    return False


def _known_text(node: ast.expr, names: NameResolver) -> str:
    match names.follow_assignments(node):
        case ast.JoinedStr(values=parts):
            return "".join(_known_text(part, names) for part in parts)
        case ast.BinOp(left=left, op=ast.Add(), right=right):
            return _known_text(left, names) + _known_text(right, names)
        case ast.FormattedValue(value=value):
            return _known_text(value, names)
    return text if isinstance(text := names.resolve_constant(node), str) else UNKNOWN_TEXT
