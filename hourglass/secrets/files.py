"""Reads and writes secrets in files and environment variables. Error messages never include the contents.

Each secret that is read here is registered in `hourglass.secrets.known`, so that it is redacted from all output.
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
    is_secret_file_variable,
    secrets_in_credential,
    secrets_in_environment,
    secrets_in_header,
)

MAX_BYTES = 1024 * 1024
POSIX = os.name == "posix"
HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
HEADER_VALUE = re.compile(r"[^\x00-\x08\x0a-\x1f\x7f]+")
"""The value of an HTTP header (RFC 9110, 5.5 and 5.6.2)."""


def read_key_file(path: Path) -> bytes:
    """Read an encrypted key file, such as a keystore. Raises ConfigError(KEY_UNUSABLE), which names only the path."""
    try:
        with path.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path}: {error.strerror}.") from error
    if len(data) > MAX_BYTES:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path} is far too large for a key.")
    return data


def read_plaintext_secret(path: Path) -> str:
    """Read a plaintext secret, such as a password or API key, strip whitespace, and register it for redaction.

    Raises ConfigError(KEY_UNUSABLE) like `read_key_file`.
    """
    text = decode_secret_text(path, read_key_file(path))
    KNOWN.register(str(path), secrets_in_credential(text))
    return text


def register_secret_key(path: Path, key: bytes) -> None:
    """Add a private key from this file to the known secrets."""
    KNOWN.register(f"the key in {path}", [Secret(key)])


def register_secret_file(path: Path) -> None:
    """Register the contents of a secret file that other code reads. Read errors are left for that code to report."""
    with suppress(ConfigError, OSError):
        if path.is_file():  # reading a pipe would use up its content
            read_plaintext_secret(path)


def register_environment_secrets(setting: str, environment: Mapping[str, str]) -> None:
    """Register the secrets in environment variables for redaction. Secret files that the variables point to are
    included.
    """
    for name, secrets in secrets_in_environment(environment).items():
        KNOWN.register(f"{setting}.{name}", secrets)
        if is_secret_file_variable(name, environment[name]):
            register_secret_file(Path(os.path.expanduser(environment[name])))


def decode_secret_text(path: Path, data: bytes) -> str:
    """Decode the contents of a secret file as text. Raises ConfigError(KEY_UNUSABLE).

    The caller passes the contents, because the file may be a pipe that can be read only once.
    """
    try:
        return decode_text(data).strip()
    except ValueError as error:
        raise ConfigError(Reason.KEY_UNUSABLE, f"{path}: {error}.") from None


def read_password(file: Path | None, variable: str | None) -> str:
    """Read a keystore password from a file or environment variable. Return an empty password if neither is given.

    Raises ConfigError(KEY_UNUSABLE) if the source is unreadable or empty, since an empty source usually means that the
    secret was not provisioned.
    """
    password = _read_secret(file, variable)
    if not password and (file or variable):
        raise ConfigError(
            Reason.KEY_UNUSABLE,
            f"{variable or file} is empty. If the keystore has no password, omit the password setting.",
        )
    return password


def _read_secret(file: Path | None, variable: str | None) -> str:
    """Read a secret from a variable or a file, stripping whitespace and byte order marks in both cases."""
    if variable is not None:
        text = read_secret_variable(variable).strip("\ufeff").strip()
        KNOWN.register(variable, secrets_in_credential(text))
        return text
    return "" if file is None else read_plaintext_secret(file)


def read_headers(file: Path | None, variable: str | None) -> dict[str, str]:
    """Read HTTP headers, one per line (`Authorization: Bearer …`), from a file or environment variable.

    Returns no headers if neither is given. Raises ConfigError(KEY_UNUSABLE), which names only the file or variable.
    """
    lines = [line for line in _read_secret(file, variable).splitlines() if line.strip()]
    headers = {name.strip(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    if not all(
        HEADER_NAME.fullmatch(name) and HEADER_VALUE.fullmatch(value) for name, value in headers.items()
    ):
        detail = f"{variable or file}: each line must have the form `Header-Name: value`."
        raise ConfigError(Reason.KEY_UNUSABLE, detail)
    if headers:
        secrets = [secret for name, value in headers.items() for secret in secrets_in_header(name, value)]
        KNOWN.register(str(variable or file), secrets)
    return headers


@cache
def read_secret_variable(variable: str) -> str:
    """Return a variable's value, and remove the variable so that child processes do not inherit it.

    Later calls return the same value. Raises ConfigError(KEY_UNUSABLE) if the variable is not set.
    """
    try:
        return os.environ.pop(variable)
    except KeyError:
        raise ConfigError(Reason.KEY_UNUSABLE, f"The environment variable {variable} is not set.") from None


def write_secret(path: Path, text: str) -> Path:
    """Write a file that only its owner may read, and return its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        file.write(text)
    return path


def create_tls_context(ca: Path | None) -> ssl.SSLContext:
    """Return a client context that trusts `ca`, or else the system trust store. Raises OSError or ValueError."""
    context = ssl.create_default_context(cafile=ca)
    if ca is not None:
        # Strict checking demands extensions that a private authority often lacks: `openssl req -x509` omits the key
        # usage. Signatures, dates, host names and basic constraints are checked in any case.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def build_client_tls_context(ca: Path | None, certificate: Path | None, key: Path | None) -> ssl.SSLContext:
    """Build a client TLS context that trusts `ca` (default: the system trust store), with an optional client
    certificate.

    Raises ConfigError(KEY_UNUSABLE), which names the files but not their contents.
    """
    try:
        context = create_tls_context(ca)
        if certificate is not None and key is not None:
            # An empty password makes an encrypted key fail instead of prompting for one.
            context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as error:
        paths = ", ".join(str(file) for file in (ca, certificate, key) if file is not None)
        cause = getattr(error, "strerror", None) or type(error).__name__
        raise ConfigError(Reason.KEY_UNUSABLE, f"{paths}: {cause}.") from error
    return context


def copy_permissions(path: Path, like: Path, but: int = 0) -> None:
    """Give a secret file the ownership and permissions of `like`, except for the permission bits in `but`.

    Raises ConfigError(KEY_UNUSABLE) if the current user may not change the ownership.
    """
    if not POSIX:
        return
    reference = like.stat()
    uid = os.geteuid()
    mode = stat.S_IMODE(reference.st_mode) & ~but
    if reference.st_uid != uid and uid != 0:
        # Only root can change a file's owner, so grant access through the group instead.
        mode |= stat.S_IRGRP
    try:
        os.chown(path, reference.st_uid if uid == 0 else -1, reference.st_gid)
    except PermissionError:
        detail = f"{like} belongs to another user: run this command as that user, or as root."
        raise ConfigError(Reason.KEY_UNUSABLE, detail) from None
    path.chmod(mode)


def is_world_accessible(path: Path) -> bool:
    """Return True if all users may read or write the file. Group permissions are ignored, because process supervisors
    need them.
    """
    return POSIX and bool(path.stat().st_mode & (stat.S_IROTH | stat.S_IWOTH))


def decode_text(data: bytes) -> str:
    """Decode UTF-8, or UTF-16 with a byte order mark (as PowerShell writes), and strip the byte order mark.

    Raises ValueError with the line number but none of the content.
    """
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        return data.decode(encoding).strip("\ufeff")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        # Do not chain the original error: it contains the data.
        raise ValueError(f"line {line} is not UTF-8: save the file with that encoding") from None
