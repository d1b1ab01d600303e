"""Matches requests against declared hosts, and defines the placeholders that represent secrets in requests."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.workflow.handler.declarations import parse_hosts, parse_secret_names

PLACEHOLDER = re.compile(r"hourglass-secret--([A-Za-z0-9_]{1,64})--")
"""Matches the placeholder that stands for a secret in an HTTP request.

A placeholder uses only characters that URL and header encodings leave unchanged, so the agent can still recognize it.
"""


@dataclass(frozen=True, slots=True)
class Permissions:
    """The hosts that handlers may reach, the names of the secrets that they may use, and the chains they may read."""

    hosts: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    chains: tuple[int, ...] = ()

    @classmethod
    def parse(cls, hosts: object, secrets: object) -> Permissions:
        """Validate and normalize the declarations. Raises DefinitionError."""
        return cls(parse_hosts(hosts, "declarations"), parse_secret_names(secrets, "declarations"))


def covers(hosts: Iterable[str], host: str, port: int | str | None) -> bool:
    """Return True if `hosts` allows this host and port. An entry without a port allows every port. `host` must already
    be normalized.
    """
    return not {host, f"{host}:{port}"}.isdisjoint(hosts)


def overlap(first: Iterable[str], second: Iterable[str]) -> bool:
    """Return True if the two lists of hosts allow at least one common combination of host and port."""
    left = set(first)
    right = set(second)
    return any(
        entry in hosts or entry.partition(":")[0] in hosts
        for entries, hosts in ((left, right), (right, left))
        for entry in entries
    )


def placeholder_for(name: str) -> str:
    """Return the text that the agent replaces with a secret's value. Raises DefinitionError for an invalid name."""
    return f"hourglass-secret--{parse_secret_names([name], 'ctx.secret')[0]}--"
