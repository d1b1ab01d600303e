"""Holds an author's secrets, and removes their values from responses.

Only whole values are recognized, here and in the process-wide registry. If a part of a secret were redacted too, a
handler could have a server echo guesses and recover the secret part by part.
"""

import re
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from agent.egress.config import SecretBinding, SecretConfig
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.files import decode_secret_text, read_key_file
from hourglass.secrets.known import KNOWN, MIN_DISTINCT, MIN_LENGTH_IN_RESULTS, KnownSecrets, Secret
from hourglass.workflow.permissions import covers, placeholder_for

MAX_LENGTH = 4_096
VALUES_KEPT = 4
"""How many values of a rotated secret are scrubbed. An earlier value may still be valid, or be in flight."""
PRINTABLE = re.compile(r"[\x20-\x7e]+")
SCHEME = re.compile(r"^[A-Za-z-]{1,20} (?=\S{8,}$)")
"""The start of a value such as `Bearer token`. A server may echo the token alone."""


class BoundSecret:
    """A secret with the hosts and places where it may be used.

    Args:
        name: The name that workflows declare.
        binding: The allowed hosts and places.
        read: Returns the current value. Raises ConfigError if there is none.
    """

    def __init__(self, name: str, binding: SecretBinding, read: Callable[[], str]) -> None:
        self.name, self.binding = name, binding
        self._read = read
        self._values: list[str] = []
        self._known = KnownSecrets()

    @classmethod
    def from_config(cls, name: str, config: SecretConfig) -> "BoundSecret":
        """Return the secret that is stored in the operator's file."""
        return cls(name, config, partial(_read_file, config.file))

    def is_bound_to(self, host: str, port: int | None) -> bool:
        """Return True if the host may receive the secret."""
        return covers(self.binding.hosts, host, port)

    def value(self) -> str:
        """Return the current value, which `scrub` removes from now on. Raises ConfigError."""
        value = self._read()
        if [value] != self._values[:1]:
            self._values = [*dict.fromkeys([value, *self._values])][:VALUES_KEPT]
            self._known.remember(self.name, [form for kept in self._values for form in _variants(kept)])
            if isinstance(self.binding, SecretConfig):
                KNOWN.remember(f"{self.name} in {self.binding.file}", map(Secret, self._values))
        return value

    def scrub(self, text: str) -> str:
        """Replace the secret, in its usual encodings, with its placeholder."""
        kept, position = [], 0
        for start, end in self._known.spans(text):
            kept.append(text[position:start])
            position = end
        return placeholder_for(self.name).join([*kept, text[position:]])


def _variants(value: str) -> Iterator[Secret]:
    """Yield the forms of a value that servers produce, beyond the encodings that `KnownSecrets` derives."""
    token = SCHEME.sub("", value)
    yield from map(Secret, (token, token.lower(), token.upper()))
    for escape in ("%{:02x}", "%{:02X}", "\\u{:04x}", "\\u{:04X}", "&#{};", "&#x{:x};"):
        yield Secret("".join(map(escape.format, token.encode())).encode())
    for encoding in ("utf-16-le", "utf-32-le"):
        # Without the last character's padding, the same bytes also occur in big-endian text.
        yield Secret(token.encode(encoding).rstrip(b"\0"))


def _read_file(path: Path) -> str:
    try:
        is_file = path.is_file()  # opening a pipe would block the agent
    except OSError as error:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path}: {error.strerror}.") from None
    if not is_file:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path} does not exist or is not a regular file.")
    value = decode_secret_text(path, read_key_file(path))
    if not MIN_LENGTH_IN_RESULTS <= len(value) <= MAX_LENGTH or not PRINTABLE.fullmatch(value):
        raise ConfigError(
            Reason.KEY_UNUSABLE,
            f"{path} must contain one line of {MIN_LENGTH_IN_RESULTS} to {MAX_LENGTH:,} printable ASCII characters.",
        )
    if len(set(SCHEME.sub("", value))) < MIN_DISTINCT:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path} has fewer than {MIN_DISTINCT} distinct characters.")
    return value
