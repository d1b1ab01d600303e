"""Holds an author's secrets, and removes their values from responses.

Only complete secret values are redacted, both here and in the process-wide list of secrets. Redacting parts would be
unsafe. A handler could make a server repeat guesses, see which guesses are redacted, and so recover the secret piece by
piece.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent.egress.config import SecretConfig
from agent.egress.secret_history import MAX_BACKSLASHES, SCHEME, SecretHistory, WireForm
from hourglass.common.file_presence import is_regular_file
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.cpu_budget import Steps
from hourglass.secrets.files import decode_secret_text, read_key_file
from hourglass.secrets.known import KNOWN, MIN_DISTINCT, MIN_LENGTH_IN_RESULTS, KnownSecrets, Secret
from hourglass.settings.secret_binding import SecretBinding
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.handler.permissions import covers, placeholder_for

MAX_LENGTH = 4_096
MAX_SYMBOLS = 256
"""Maximum number of special characters in a secret. Servers may escape each one, which makes the secret's search
pattern slower to compile. Compiling blocks the agent.
"""
SYMBOL = re.compile(r"[^0-9A-Za-z]|fj")
REPEAT_LENGTH = 8
MAX_REPEATS = 32
"""Maximum number of times that the same `REPEAT_LENGTH` characters occur in a secret. Occurrences of a repetitive
secret can overlap, and the search confirms each of them.
"""
MAX_MATCHES = 10_000
"""Maximum number of secret matches in one text. One occurrence of a secret can count several times, once per encoding.
"""
PRINTABLE = re.compile(r"[\x20-\x7e]+")

OnNewValue = Callable[[str, str], None]


class BoundSecret:
    """A secret with the hosts and places where it may be used.

    Args:
        name: The name that workflows declare.
        binding: The allowed hosts and places.
        read: Returns the current value. Raises ConfigError if there is none.
        known: The registry against which the author's results are checked. None for a secret that is not real.
        history: The secret's history under earlier settings.
        on_new_value: Receives the secret's name and value whenever the value has changed.
    """

    def __init__(
        self,
        name: str,
        binding: SecretBinding,
        read: Callable[[], str],
        known: KnownSecrets | None = None,
        history: SecretHistory | None = None,
        on_new_value: OnNewValue = lambda *_: None,
    ) -> None:
        self.name = name
        self.binding = binding
        self.history = history or SecretHistory(name)
        self._read = read
        self._known = known
        self._on_new_value = on_new_value
        self._registered: set[str] = set()

    @property
    def is_real(self) -> bool:
        """False for a stand-in, such as the test kit's."""
        return self._known is not None

    def is_bound_to(self, host: str, port: int | None) -> bool:
        """Return True if the host may receive the secret."""
        return covers(self.binding.hosts, host, port)

    def wire_forms(self) -> Mapping[WireForm, str]:
        """Read the secret and return the encodings in which it may be sent.

        From now on, `scrub` removes these encodings from responses. Any problem with the secret's file raises
        ConfigError.
        """
        try:
            return self.admit(self._read())
        except ConfigError:
            raise
        except Exception as error:
            # The error's text may quote the value.
            detail = f"The value of {self.name} cannot be scrubbed from responses ({type(error).__name__})."
            raise unusable_key_error(detail) from None

    def admit(self, value: str) -> Mapping[WireForm, str]:
        """Add a value to the history and the registry, and return its encodings. Raises ValueError."""
        is_new = value != next(iter(self.history.values), None)
        forms = self.history.admit(value, self.binding, verify=self._known is not None)
        self._register()
        if is_new:
            self._on_new_value(self.name, value)
        return forms

    def _register(self) -> None:
        texts = {text for value, forms in self.history.values.items() for text in (value, *forms)}
        if self._known is None or texts == self._registered:
            return
        source = f"egress.secrets.{self.name}"
        self._known.register(source, map(Secret, texts))
        if self._known is not KNOWN and isinstance(self.binding, SecretConfig):
            # Only for logs. An author may have chosen the value, so it must not block others' results.
            hidden = [Secret(text, blocks_results=False) for text in texts]
            KNOWN.register(f"{source} in {self.binding.file}", hidden)
        self._registered = texts


def bind_secrets(
    configs: Mapping[str, SecretConfig],
    known: KnownSecrets,
    histories: dict[str, SecretHistory],
    on_new_value: OnNewValue = lambda *_: None,
) -> dict[str, BoundSecret]:
    """Return the secrets that are stored in the operator's files. Missing histories are added to `histories`."""
    return {
        name: BoundSecret(
            name,
            config,
            partial(_read_file, config.file),
            known,
            histories.setdefault(name, SecretHistory(name)),
            on_new_value,
        )
        for name, config in configs.items()
    }


def refresh_secrets(secrets: Iterable[BoundSecret]) -> None:
    """Reread the secrets, so that their current values are removed from responses. Unreadable secrets are skipped."""
    for secret in secrets:
        with suppress(ConfigError):
            secret.wire_forms()


def scrub(text: str, secrets: Sequence[SecretHistory]) -> Steps[str]:
    """Replace the secrets, in their usual encodings, with their placeholders. Raises RefusedError.

    All secrets are located before any is replaced. Otherwise, replacing a short secret could hide a longer secret that
    contains it.
    """
    matches: list[tuple[int, int, str]] = []
    for secret in secrets:
        for spans in (spans for echoes in secret.searches() for spans in echoes.search(text)):
            matches += [(start, end, secret.name) for start, end in spans]
            if len(matches) > MAX_MATCHES:
                raise RefusedError(Reason.HTTP_LIMIT_EXCEEDED, "The response repeats a secret too often.")
            yield
    parts = []
    position = 0
    for start, end, name in sorted(matches, key=lambda span: (span[0], -span[1])):
        if start >= position:
            parts += [text[position:start], placeholder_for(name)]
        position = max(position, end)
    return "".join([*parts, text[position:]])


def _read_file(path: Path) -> str:
    try:
        is_file = is_regular_file(path)  # opening a pipe would block the agent
    except OSError as error:
        raise unusable_key_error(f"{path}: {error.strerror}.") from None
    if not is_file:
        raise unusable_key_error(f"{path} does not exist or is not a regular file.")
    value = decode_secret_text(path, read_key_file(path))
    if not MIN_LENGTH_IN_RESULTS <= len(value) <= MAX_LENGTH or not PRINTABLE.fullmatch(value):
        raise unusable_key_error(
            f"{path} must contain one line of {MIN_LENGTH_IN_RESULTS} to {MAX_LENGTH:,} printable ASCII characters."
        )
    if len(set(SCHEME.sub("", value).lower())) < MIN_DISTINCT:
        raise unusable_key_error(f"{path} has fewer than {MIN_DISTINCT} distinct characters.")
    if value.count("\\") > MAX_BACKSLASHES:
        raise unusable_key_error(f"{path} has more than {MAX_BACKSLASHES} backslashes.")
    if len(SYMBOL.findall(value)) > MAX_SYMBOLS:
        raise unusable_key_error(f"{path} has more than {MAX_SYMBOLS} punctuation characters.")
    parts = Counter(value[start : start + REPEAT_LENGTH].lower() for start in range(len(value)))
    if max(parts.values()) > MAX_REPEATS:
        raise unusable_key_error(
            f"{path} repeats the same {REPEAT_LENGTH} characters more than {MAX_REPEATS} times. Use a random key."
        )
    return value
