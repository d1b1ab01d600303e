"""Resolves the tests of `dependency_groups` and `extras` in the markers of `pylock.toml` (PEP 751).

Agents know neither variable, so a manifest may keep only the tests of the platform. Those are kept as written, because
they are part of the digest and the normal form of `packaging` depends on its version.
"""

import re
from collections import deque
from collections.abc import Iterable, Mapping

from packaging.utils import canonicalize_name

_OPERAND = r"""(?:'[^']*'|"[^"]*"|\b[a-z_.]+\b)"""
_COMPARISON = re.compile(rf"({_OPERAND})\s*([<>=!~]+|\bin\b|\bnot\s+in\b)\s*({_OPERAND})")
_TOKEN = re.compile(rf"\b(?:and|or)\b|{_COMPARISON.pattern}|\S")

Selection = Mapping[str, set[str]]
"""The selected names, by marker variable."""


def resolve_groups(marker: str, default_groups: Iterable[str]) -> str | None:
    """Select the default groups and no extras, as an installer does by default.

    Returns:
        The rest of the marker, which is empty if the package is always needed, or None if the package is never needed.

    Raises:
        ValueError: The marker is malformed.
    """
    if "dependency_groups" not in marker and "extras" not in marker:
        return marker
    selection: Selection = {"dependency_groups": set(map(canonicalize_name, default_groups)), "extras": set()}
    tokens = deque(match[0] for match in _TOKEN.finditer(marker))
    rest = _disjunction(tokens, selection)
    if tokens:
        raise ValueError(f"Expected the end of the marker, not {tokens[0]!r}.")
    return rest


def _disjunction(tokens: deque[str], selection: Selection) -> str | None:
    terms = [_conjunction(tokens, selection)]
    while _consume(tokens, "or"):
        terms.append(_conjunction(tokens, selection))
    return "" if "" in terms else " or ".join(filter(None, terms)) or None


def _conjunction(tokens: deque[str], selection: Selection) -> str | None:
    terms = [_term(tokens, selection)]
    while _consume(tokens, "and"):
        terms.append(_term(tokens, selection))
    return None if None in terms else " and ".join(filter(None, terms))


def _term(tokens: deque[str], selection: Selection) -> str | None:
    if _consume(tokens, "("):
        inner = _disjunction(tokens, selection)
        if not _consume(tokens, ")"):
            raise ValueError("Expected a closing parenthesis.")
        return inner and f"({inner})"
    if not tokens or (comparison := _COMPARISON.fullmatch(tokens.popleft())) is None:
        raise ValueError("Expected a comparison.")
    left, operator, right = comparison.groups()
    if left not in selection and right not in selection:
        return comparison[0]
    if left[0] not in "'\"" or not operator.endswith("in"):
        raise ValueError(f"Expected a test such as `'name' in extras`, not {comparison[0]!r}.")
    return "" if (canonicalize_name(left[1:-1]) in selection[right]) == (operator == "in") else None


def _consume(tokens: deque[str], expected: str) -> bool:
    if is_next := bool(tokens) and tokens[0] == expected:
        tokens.popleft()
    return is_next
