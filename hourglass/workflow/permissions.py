"""Matches requests against declared hosts, and defines the placeholders that represent secrets in requests."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.workflow.declarations import parse_hosts, parse_secret_names

PLACEHOLDER = re.compile(r"hourglass-secret--([A-Za-z0-9_]{1,64})--")
"""No URL or header encoding changes these characters, so a placeholder reaches the agent intact."""


@dataclass(frozen=True, slots=True)
class Permissions:
    """The hosts that handlers may reach, and the names of the secrets that they may use."""

    hosts: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()

    @classmethod
    def parse(cls, hosts: object, secrets: object) -> "Permissions":
        """Validate and normalize the declarations. Raises DefinitionError."""
        return cls(parse_hosts(hosts, "declarations"), parse_secret_names(secrets, "declarations"))


def covers(hosts: Iterable[str], host: str, port: int | str | None) -> bool:
    """Return True if `hosts` lists a normalized host with this port, or without a port."""
    return not {host, f"{host}:{port}"}.isdisjoint(hosts)


def overlap(first: Iterable[str], second: Iterable[str]) -> bool:
    """Return True if some host and port is covered by both lists."""
    one, other = set(first), set(second)
    return any(
        entry in hosts or entry.partition(":")[0] in hosts
        for entries, hosts in ((one, other), (other, one))
        for entry in entries
    )


def placeholder_for(name: str) -> str:
    """Return the text that the agent replaces with a secret's value. Raises DefinitionError for an invalid name."""
    return f"hourglass-secret--{parse_secret_names([name], 'ctx.secret')[0]}--"
