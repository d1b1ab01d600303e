"""Validates the hosts, secrets and chains that a workflow declares. Operators review them in each release."""

import re
from collections.abc import Iterable
from ipaddress import IPv4Address

from hourglass.errors import DefinitionError

MAX_HOST_LENGTH = 253
MAX_PORT = 65_535
MAX_CHAINS = 32
MAX_CHAIN_ID = 2**53 - 1
"""The largest integer that every JSON parser reads exactly."""

_LABEL = r"[a-z0-9_][a-z0-9_-]{0,62}"
_HOST = re.compile(rf"(?P<name>(?:{_LABEL}\.)*{_LABEL})(?::(?P<port>[1-9][0-9]{{0,4}}))?")
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")
_SECRET_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")


def is_host(text: str) -> bool:
    """Return True for a lower-case DNS name or a dotted IPv4 address, with an optional `:port`."""
    match = _HOST.fullmatch(text)
    if match is None or len(match["name"]) > MAX_HOST_LENGTH or int(match["port"] or 0) > MAX_PORT:
        return False
    # Resolvers read names such as `0x7f.1` and `2130706433` as addresses, which would mislead a reviewer.
    if _NUMBER.fullmatch(match["name"].rpartition(".")[2]):
        try:
            IPv4Address(match["name"])
        except ValueError:
            return False
    return True


def is_secret_name(text: str) -> bool:
    """Return True for an ASCII identifier of at most 64 characters."""
    return _SECRET_NAME.fullmatch(text) is not None


def parse_hosts(hosts: object, where: str) -> tuple[str, ...]:
    """Return the hosts in lower case, sorted and without duplicates. Raises DefinitionError."""
    given = _strings(hosts, "hosts", where)
    for host in given:
        if not (host.isascii() and is_host(host.lower())):
            raise DefinitionError(
                f'{where}: {host!a} is not a valid host. Write a name such as "api.example.com" or '
                '"api.example.com:8443", in ASCII and without a scheme, path or wildcard.'
            )
    return tuple(sorted({host.lower() for host in given}))


def parse_secret_names(secrets: object, where: str) -> tuple[str, ...]:
    """Return the names sorted and without duplicates. Raises DefinitionError."""
    given = _strings(secrets, "secrets", where)
    for index, name in enumerate(given):
        if not is_secret_name(name):
            # Do not quote the entry: it may be the secret's value.
            raise DefinitionError(
                f'{where}: secrets[{index}] is not a valid name. Write a name such as "API_KEY", with at most 64 '
                "letters, digits and underscores. Operators supply the value."
            )
    return tuple(sorted(set(given)))


def is_chain_id(value: object) -> bool:
    """Return True for a positive integer up to MAX_CHAIN_ID."""
    return type(value) is int and 0 < value <= MAX_CHAIN_ID


def parse_chains(chains: object, where: str) -> tuple[int, ...]:
    """Return the chain IDs sorted and without duplicates. Raises DefinitionError."""
    if (
        isinstance(chains, list | tuple | set | frozenset)
        and len(chains) <= MAX_CHAINS
        and all(map(is_chain_id, chains))
    ):
        return tuple(sorted(set(chains)))
    # Do not quote the value: it may be an endpoint's URL.
    raise DefinitionError(
        f"{where}: `chains` must be a list of at most {MAX_CHAINS} chain IDs, such as [1, 8453]. Operators supply the "
        "endpoints."
    )


def _strings(values: object, option: str, where: str) -> list[str]:
    if isinstance(values, Iterable) and not isinstance(values, str):
        entries = list(values)
        if all(isinstance(entry, str) for entry in entries):
            return entries
    raise DefinitionError(f"{where}: `{option}` must be a list of strings.")
