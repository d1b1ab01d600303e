"""Finds settings that are valid, but probably not what their author meant.

Earlier releases accepted these values, so they keep their meaning and get a warning. No file expands variables: a file
that someone else wrote, such as an invitation, could otherwise send the reader's secrets to any server.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, get_args

from pydantic import BaseModel, BeforeValidator

from hourglass.common.amounts import parse_number
from hourglass.settings.model_fields import SettingPath, annotation_at, format_safe_path, iter_setting_values
from hourglass.settings.quantities import parse_amount, parse_duration_with_unit, parse_stake
from hourglass.settings.raw_settings import RawSettings, iter_leaves
from hourglass.settings.variables import variable_name

VARIABLE_REFERENCE = re.compile(r"\$\{|\$\([A-Z_]+\)|[/=:]\$[A-Z_]{3}|^\$[A-Z_]+(?:/|$(?<=_URL))")
"""Matches `${NAME}`, Kubernetes' `$(NAME)`, and a shell's `$NAME` as a URL or in one. Others name contracts."""
SMALLEST_TOKEN = 10**6
"""One whole token with 6 decimals, such as USDC. A lower stake protects nothing."""
MAX_DOUBTS = 10


def find_doubts(given: RawSettings, settings: BaseModel) -> list[str]:
    """Return a warning for each doubtful setting, up to `MAX_DOUBTS`. No warning quotes a text, which may be secret."""
    leaves = dict(iter_leaves(given.values))
    problems = [
        (path, explain_variable_reference(given, type(settings), path))
        for path, value in leaves.items()
        if has_variable_reference(value)
    ]
    for path, parsers, value in _iter_parsed(settings):
        if path in leaves and (problem := _explain_bare_number(path, parsers, leaves[path], value)):
            problems.append((path, problem))
    return [
        f"{given.nearest_origin(path)}: `{format_safe_path(path)}` {problem}."
        for path, problem in problems[:MAX_DOUBTS]
    ]


def has_variable_reference(value: object) -> bool:
    """Return True if the value is a text that seems to refer to an environment variable."""
    return isinstance(value, str) and VARIABLE_REFERENCE.search(value) is not None


def explain_variable_reference(given: RawSettings, model: type[BaseModel], path: SettingPath) -> str:
    """Return the cause and remedy for a setting that refers to a variable, as a sentence without its subject."""
    remedy = "write the value itself"
    is_nameable = annotation_at(model, path) is not None and "…" not in format_safe_path(path)
    if given.allows_overrides and is_nameable and path not in given.variables:
        remedy += f", or set {variable_name(model, path)} to the whole value"
    elif any(str(part).endswith(("rpc_url", "rpc_urls")) for part in path[-2:]):
        remedy += ", or pass an API key in a header with `rpc_headers.env`"
    return f"refers to a variable, which is not expanded: {remedy}"


def ends_in_unit(written: object) -> bool:
    """Return True if a valid amount or duration is written with a unit."""
    return str(written).rstrip()[-1:].isalpha()


def _explain_bare_number(
    path: SettingPath, parsers: set[Callable[..., Any]], written: object, value: object
) -> str:
    if not isinstance(value, int):
        return ""
    is_bare = not ends_in_unit(written)
    is_stake = parse_stake in parsers or (parse_amount in parsers and path[-1] == "min_stake")
    if is_stake and is_bare and 0 < value < SMALLEST_TOKEN:
        return (
            f"has no unit, so it is only {value} wei: write `{value} ether` for {value} tokens with 18 decimals, "
            f"or `{value} wei` to keep it"
        )
    return explain_bare_duration(str(written)) if parse_duration_with_unit in parsers else ""


def explain_bare_duration(text: str) -> str:
    """Return the warning for a duration such as 70, or a rate such as 10%/5, without its subject. Otherwise ""."""
    share, slash, period = text.rpartition("/")
    seconds, unit = parse_number(period.strip().replace("_", "")) or (0, "")
    if not seconds or unit:
        return ""
    written = f"{share}{slash}{seconds}"
    return f"has no unit, so it counts seconds: add the unit that you mean, or write `{written}s` to keep it"


def _iter_parsed(settings: BaseModel) -> Iterator[tuple[SettingPath, set[Callable[..., Any]], object]]:
    """Yield each setting's path, the functions that parsed it, and its value."""
    for path, section in iter_setting_values(settings):
        if isinstance(section, BaseModel):
            for name in sorted(section.model_fields_set & type(section).model_fields.keys()):
                field = type(section).model_fields[name]
                yield (
                    (*path, name),
                    set(_iter_parsers(field.annotation, *field.metadata)),
                    getattr(section, name),
                )


def _iter_parsers(*annotations: object) -> Iterator[Callable[..., Any]]:
    for annotation in annotations:
        if isinstance(annotation, BeforeValidator):
            yield annotation.func
        yield from _iter_parsers(*get_args(annotation))
