"""Remembers the secret values sent to hosts, so that they can be removed from responses.

The agent gets every secret text that it sends from `SecretHistory.admit`. That method first tests that the text would
be detected in a response. A secret that cannot be detected is therefore never sent.
"""

import re
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice
from urllib.parse import quote

from hourglass.secrets.known import KnownSecrets, Secret
from hourglass.settings.secret_binding import SecretBinding

MAX_BACKSLASHES = 2
"""Maximum number of backslashes in a secret. Each backslash can be escaped in several ways, which makes searching
responses for the secret slower.
"""
VALUES_KEPT = 4
"""Number of recent values of a secret that are removed from responses. After a rotation, an earlier value may still be
valid or in use by a request.
"""
SCHEME = re.compile(r"(?i)^(?:bearer|token|basic|key|apikey|api-key|bot) (?=\S.{7,}$)")
"""Matches the authentication scheme at the start of a secret, such as `Bearer `. A server may repeat the token without
the scheme. Any other first word is part of the secret.
"""

HistorySnapshot = tuple[tuple[str, ...], tuple[tuple[str, tuple[str, ...]], ...]]
"""A history as plain data: its hosts, and each value with the texts that were sent for it."""


class WireForm(Enum):
    """A way in which the agent writes a secret into a request."""

    HEADER = auto()
    BASIC_USER = auto()
    BASIC_PASSWORD = auto()
    QUERY = auto()
    PATH = auto()


@dataclass(slots=True, repr=False)
class SecretHistory:
    """The recent values of one secret, and every host that has been allowed to receive the secret."""

    name: str
    hosts: set[str] = field(default_factory=set)
    values: dict[str, dict[str, KnownSecrets]] = field(default_factory=dict)
    """The secret's recent values, latest first. Each maps the texts sent to servers to the patterns that find those
    texts in responses.
    """

    def admit(self, value: str, binding: SecretBinding, verify: bool = True) -> Mapping[WireForm, str]:
        """Register a value for removal from responses, and return the encodings in which it may be sent.

        Raises ValueError if one of the encodings would not be detected in a response.
        """
        forms = _wire_forms(value, binding)
        searches = dict(self.values.get(value, {}))
        for text in forms.values():
            # A server may drop the scheme and base64's padding, which are not secret.
            token = SCHEME.sub("", text) if text == value else text.rstrip("=")
            if token not in searches:
                searches[token] = echoes = _build_search(self.name, token, value)
                if verify and not any((0, len(token)) in spans for spans in echoes.search(token)):
                    raise ValueError("the scrubber does not find the value")
        others = [item for item in self.values.items() if item[0] != value]
        self.values = dict([(value, searches), *others][:VALUES_KEPT])
        self.hosts.update(binding.hosts)
        return forms

    def snapshot(self) -> HistorySnapshot:
        """Return the history in a form that another process can `merge`."""
        return tuple(self.hosts), tuple((value, tuple(tokens)) for value, tokens in self.values.items())

    def merge(self, snapshot: HistorySnapshot) -> None:
        """Add the hosts and values of another process's history. The latest value of this one stays the latest."""
        hosts, values = snapshot
        merged = {value: dict(searches) for value, searches in self.values.items()}
        for value, tokens in values:
            searches = merged.setdefault(value, {})
            searches |= {
                text: _build_search(self.name, text, value) for text in tokens if text not in searches
            }
        order = dict.fromkeys([*islice(self.values, 1), *(value for value, _ in values), *self.values])
        self.values = {value: merged[value] for value in islice(order, VALUES_KEPT)}
        self.hosts.update(hosts)

    def searches(self) -> list[KnownSecrets]:
        """Return the search patterns that find the secret's recent values in a response."""
        return [echoes for searches in self.values.values() for echoes in searches.values()]


def decoded_credentials(token: str) -> str | None:
    """Return the `user:password` that a token encodes, or None if it encodes none that the scrubber searches for."""
    with suppress(ValueError):
        credentials = b64decode(token + "=" * (-len(token) % 4), validate=True).decode()
        if ":" in credentials and credentials.isprintable() and credentials.count("\\") <= MAX_BACKSLASHES:
            return credentials
    return None


def _build_search(name: str, token: str, value: str) -> KnownSecrets:
    echoes = KnownSecrets()
    echoes.register(name, _echo_variants(token, is_value=token == SCHEME.sub("", value)))
    return echoes


def _wire_forms(value: str, binding: SecretBinding) -> dict[WireForm, str]:
    forms = {WireForm.HEADER: value, WireForm.BASIC_USER: b64encode(f"{value}:".encode()).decode()}
    if binding.basic_user is not None:
        forms[WireForm.BASIC_PASSWORD] = b64encode(f"{binding.basic_user}:{value}".encode()).decode()
    if binding.query:
        forms[WireForm.QUERY] = quote(value, safe="")
    if binding.path_prefix is not None:
        forms[WireForm.PATH] = quote(value, safe=":")
    return forms


def _echo_variants(token: str, is_value: bool) -> Iterator[Secret]:
    """Yield the extra encodings in which a server may repeat a token. `KnownSecrets` adds the common encodings."""
    yield Secret(token, may_wrap=True)
    yield from map(Secret, {token.lower(), token.upper()} - {token})
    if "fj" in token:  # the only letters with a name in HTML5, which PHP uses
        yield Secret(token.replace("fj", "&fjlig;"))
    if is_value and (credentials := decoded_credentials(token)) is not None:
        # A server decodes the credentials of Basic authentication. Some APIs leave the user or password empty.
        yield Secret(credentials.strip(":"))
    for escape in ("%{:02x}", "%{:02X}", "\\u{:04x}", "\\u{:04X}", "&#{};", "&#x{:x};", "&#x{:X};"):
        yield Secret("".join(map(escape.format, token.encode())), is_literal=True)
    for encoding in ("utf-16-le", "utf-32-le"):
        # Without the last character's padding, the same bytes also occur in big-endian text.
        yield Secret(token.encode(encoding).rstrip(b"\0"))
