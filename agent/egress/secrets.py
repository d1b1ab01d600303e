"""Holds an author's secrets, and removes their values from responses.

Only whole values are recognized, here and in the process-wide registry. If a part of a secret were redacted too, a
handler could have a server echo guesses and recover the secret part by part.
"""

import re
from base64 import b64decode
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent.egress.config import SecretBinding, SecretConfig
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.cpu_budget import Steps
from hourglass.secrets.files import decode_secret_text, read_key_file
from hourglass.secrets.known import KNOWN, MIN_DISTINCT, MIN_LENGTH_IN_RESULTS, KnownSecrets, Secret
from hourglass.workflow.permissions import covers, placeholder_for

MAX_LENGTH = 4_096
MAX_BACKSLASHES = 2
"""Each backslash can be escaped in several ways, and their combinations multiply the cost of a search."""
MAX_MATCHES = 10_000
"""The limit on matches in one text. An echo may match in several encodings."""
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
        known: The registry against which the author's results are checked. None for a secret that is not real.
    """

    def __init__(
        self, name: str, binding: SecretBinding, read: Callable[[], str], known: KnownSecrets | None = None
    ) -> None:
        self.name, self.binding = name, binding
        self._read, self._known = read, known
        self._values: list[str] = []
        self.echoes = KnownSecrets()
        """The forms in which a server may echo the secret."""

    @classmethod
    def from_config(cls, name: str, config: SecretConfig, known: KnownSecrets) -> "BoundSecret":
        """Return the secret that is stored in the operator's file."""
        return cls(name, config, partial(_read_file, config.file), known)

    def is_bound_to(self, host: str, port: int | None) -> bool:
        """Return True if the host may receive the secret."""
        return covers(self.binding.hosts, host, port)

    def value(self) -> str:
        """Return the current value, which `scrub` removes from now on. Raises ConfigError."""
        value = self._read()
        if [value] != self._values[:1]:
            self._values = [*dict.fromkeys([value, *self._values])][:VALUES_KEPT]
            self.echoes.register(self.name, [form for kept in self._values for form in _variants(kept)])
            if self._known is not None:
                source = f"egress.secrets.{self.name}"
                self._known.register(source, map(Secret, self._values))
                if self._known is not KNOWN and isinstance(self.binding, SecretConfig):
                    # Only for logs. An author may have chosen the value, so it must not block others' results.
                    hidden = [Secret(kept, blocks_results=False) for kept in self._values]
                    KNOWN.register(f"{source} in {self.binding.file}", hidden)
        return value


def scrub(text: str, secrets: Sequence[BoundSecret]) -> Steps[str]:
    """Replace the secrets, in their usual encodings, with their placeholders. Raises RefusedError.

    All are searched in the original text, because replacing one would hide a longer one that contains it.
    """
    found: list[tuple[int, int, str]] = []
    for secret in secrets:
        for spans in secret.echoes.search(text):
            found += [(start, end, secret.name) for start, end in spans]
            if len(found) > MAX_MATCHES:
                raise RefusedError(Reason.HTTP_LIMIT_EXCEEDED, "The response repeats a secret too often.")
            yield
    parts, position = [], 0
    for start, end, name in sorted(found, key=lambda span: (span[0], -span[1])):
        if start >= position:
            parts += [text[position:start], placeholder_for(name)]
        position = max(position, end)
    return "".join([*parts, text[position:]])


def _variants(value: str) -> Iterator[Secret]:
    """Yield the forms of a value that servers produce, beyond the encodings that `KnownSecrets` derives."""
    token = SCHEME.sub("", value)
    yield Secret(token, may_wrap=True)
    yield from map(Secret, (token.lower(), token.upper()))
    with suppress(ValueError):
        # A server decodes the credentials of Basic authentication. Some APIs leave the user or password empty.
        credentials = b64decode(token + "=" * (-len(token) % 4), validate=True).decode()
        if ":" in credentials and credentials.isprintable() and credentials.count("\\") <= MAX_BACKSLASHES:
            yield Secret(credentials.strip(":"))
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
    if value.count("\\") > MAX_BACKSLASHES:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path} has more than {MAX_BACKSLASHES} backslashes.")
    return value
