"""All settings of a node, with value and origin."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel

from hourglass.chain.endpoints.urls import masked, socket_path
from hourglass.cli.config.given_settings import GivenSettings, Line
from hourglass.cli.config.model_fields import SettingPath, name_of, spelled, values_in

HIDDEN = "(not shown)"
"""Shown instead of possible secrets: the environment of handlers and performers."""
DEFAULT = "default"


@dataclass(frozen=True, slots=True)
class Explained:
    """A setting in force."""

    setting: str
    value: object
    """The value as JSON. URLs are cut after the host, since a key may follow."""
    origin: str
    """`FILE:LINE`, a variable's name, or DEFAULT."""


def explained(settings: BaseModel, given: GivenSettings) -> Iterator[Explained]:
    """All settings, in the order of the documentation."""
    for path, value in values_in(settings):
        if isinstance(value, dict) and value:
            for name in value:
                yield Explained(spelled((*path, name)), HIDDEN, _told(given, (*path, name)))
        elif value == () or not isinstance(value, BaseModel | tuple):
            # The name decides, since a URL without its scheme may hold a secret, too.
            is_url = name_of(path).endswith(("url", "urls"))
            yield Explained(spelled(path), _shown(value, is_url), _told(given, path))


def _told(given: GivenSettings, path: SettingPath) -> str:
    match given.origin(path):
        case Line(file, place):
            return f"{file}:{place.line}" if place else str(file)
        case None:
            return DEFAULT
        case variable:
            return variable


def _shown(value: object, is_url: bool) -> object:
    match value:
        case str() if is_url or "://" in value:
            return ",".join(map(_masked, value.split(",")))
        case Path():
            return str(value)
        case _:
            return value


def _masked(url: str) -> str:
    try:
        return masked(url) if "://" in url or socket_path(url) else masked(f"//{url}").removeprefix("://")
    except ValueError:  # a port that is none
        return HIDDEN
