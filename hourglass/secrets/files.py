"""Reads and writes what holds secrets, files and environment variables, and never shows what is in them.

Each secret that is read here is added to `hourglass.secrets.known`, so that the process's output is redacted.
"""

import codecs
import os
import re
import ssl
import stat
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.secrets.known import KNOWN, Secret
from hourglass.secrets.settings import (
    names_secret_file,
    secrets_in_credential,
    secrets_in_environment,
    secrets_in_header,
)

MAX_BYTES = 1024 * 1024
POSIX = os.name == "posix"
HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
HEADER_VALUE = re.compile(r"[^\x00-\x08\x0a-\x1f\x7f]+")
"""The value of an HTTP header (RFC 9110, 5.5 and 5.6.2)."""


def read_sealed(path: Path) -> bytes:
    """A file whose secret is encrypted: a keystore. Raises ConfigError(KEY_UNUSABLE), naming the file only."""
    try:
        with path.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path}: {error.strerror}.") from error
    if len(data) > MAX_BYTES:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path} is far too large for a key.")
    return data


def read_open(path: Path) -> str:
    """The text of a file whose secret lies open: a password, an API key, a key in digits; without white space around.

    Raises ConfigError(KEY_UNUSABLE) as `read_sealed`.
    """
    text = text_in(path, read_sealed(path))
    KNOWN.remember(str(path), secrets_in_credential(text))
    return text


def remember_key(path: Path, key: bytes) -> None:
    """Add a private key from this file to the known secrets."""
    KNOWN.remember(f"the key in {path}", [Secret(key)])


def remember_file(path: Path) -> None:
    """Add the content of a file that a library or a handler reads. That code reports a file that is unusable."""
    with suppress(ConfigError, OSError):
        if path.is_file():  # reading a pipe would use up its content
            read_open(path)


def remember_environment(setting: str, environment: Mapping[str, str]) -> None:
    """Add the secrets in the variables for handlers or a performer, and in the secret files that they name."""
    for name, secrets in secrets_in_environment(environment).items():
        KNOWN.remember(f"{setting}.{name}", secrets)
        if names_secret_file(name, environment[name]):
            remember_file(Path(os.path.expanduser(environment[name])))


def text_in(path: Path, data: bytes) -> str:
    """The text in data that was read already, since a pipe gives it once. Raises ConfigError(KEY_UNUSABLE)."""
    try:
        return decoded(data).strip()
    except ValueError as error:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path}: {error}.") from None


def read_password(file: Path | None, variable: str | None) -> str:
    """A keystore's password, from this file or this environment variable; without either, the empty one.

    Raises ConfigError(KEY_UNUSABLE), for an empty file or variable, too: a secret that has not arrived looks like that.
    """
    found = _read(file, variable)
    if not found and (file or variable):
        raise ConfigError(
            Reason.KEY_UNUSABLE,
            f"{variable or file} is empty. If the keystore really has no password, name none.",
        )
    return found


def _read(file: Path | None, variable: str | None) -> str:
    """One secret gives one text, whichever way it comes."""
    if variable is not None:
        text = _taken(variable).strip("\ufeff").strip()
        KNOWN.remember(variable, secrets_in_credential(text))
        return text
    return "" if file is None else read_open(file)


def read_headers(file: Path | None, variable: str | None) -> dict[str, str]:
    """What a server wants to be shown with each request, from this file or this environment variable; without either,
    nothing. A line each: `Authorization: Bearer …`.

    Raises ConfigError(KEY_UNUSABLE), naming file or variable only.
    """
    lines = [line for line in _read(file, variable).splitlines() if line.strip()]
    headers = {name.strip(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    if not all(
        HEADER_NAME.fullmatch(name) and HEADER_VALUE.fullmatch(value) for name, value in headers.items()
    ):
        detail = f"{variable or file}: each line is a header's name, a colon, and its value."
        raise ConfigError(Reason.KEY_UNUSABLE, detail)
    if headers:
        secrets = [secret for name, value in headers.items() for secret in secrets_in_header(name, value)]
        KNOWN.remember(str(variable or file), secrets)
    return headers


@cache
def _taken(variable: str) -> str:
    # Kept here for the next key with this password, and out of what children inherit.
    try:
        return os.environ.pop(variable)
    except KeyError:
        raise ConfigError(Reason.KEY_UNUSABLE, f"The environment has no {variable}.") from None


def write_secret(path: Path, text: str) -> Path:
    """Write a file that only its owner may read, and return its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        file.write(text)
    return path


def client_tls(ca: Path | None, certificate: Path | None, key: Path | None) -> ssl.SSLContext:
    """TLS with a server of this authority, or of one that this machine trusts. A server that asks who calls is shown
    the certificate. Raises ConfigError(KEY_UNUSABLE), naming the files only."""
    try:
        context = ssl.create_default_context(cafile=ca)
        if certificate is not None and key is not None:
            # An empty password makes an encrypted key fail instead of prompting for one.
            context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as error:
        named = ", ".join(str(file) for file in (ca, certificate, key) if file is not None)
        why = getattr(error, "strerror", None) or type(error).__name__
        raise ConfigError(Reason.KEY_UNUSABLE, f"{named}: {why}.") from error
    return context


def share_as(path: Path, like: Path, but: int = 0) -> None:
    """Let those who may read `like` read this user's secret file, too. `but`: permission bits to leave out.

    Raises ConfigError(KEY_UNUSABLE) if this user can't give them access.
    """
    if not POSIX:
        return
    known, me = like.stat(), os.geteuid()
    mode = stat.S_IMODE(known.st_mode) & ~but
    if known.st_uid != me and me != 0:
        # Only root may give a file away, so its owner reads it by the group.
        mode |= stat.S_IRGRP
    try:
        os.chown(path, known.st_uid if me == 0 else -1, known.st_gid)
    except PermissionError:
        detail = f"{like} belongs to another user: run this command as that user, or as root."
        raise ConfigError(Reason.KEY_UNUSABLE, detail) from None
    path.chmod(mode)


def is_exposed(path: Path) -> bool:
    """May everybody on this machine read or write the file? Its group may: supervisors hand secrets over that way."""
    return POSIX and bool(path.stat().st_mode & (stat.S_IROTH | stat.S_IWOTH))


def decoded(data: bytes) -> str:
    """UTF-8, or UTF-16 that says so by its first bytes, as PowerShell writes; without byte order marks.

    Raises ValueError, naming the line and showing nothing of it.
    """
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        return data.decode(encoding).strip("\ufeff")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        # Without the cause: it holds the data.
        raise ValueError(f"line {line} is not UTF-8: save the file with that encoding") from None
