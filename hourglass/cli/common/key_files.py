"""Reads and writes key files. The format is detected from a file's content, not its name."""

import os
import secrets
from collections.abc import Callable, Iterable
from enum import Enum
from pathlib import Path

from hourglass.bls.curve import SUBGROUP_ORDER
from hourglass.bls.signatures import ENTROPY_BYTES, SecretKey, default_backend
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.progress import show_progress
from hourglass.errors import ConfigError
from hourglass.keystores.bn254 import (
    Bn254Keystore,
    detect_keystore_format,
    parse_scalar,
    read_keystore,
    write_keystore,
)
from hourglass.keystores.encryption import IV_BYTES, SALT_BYTES, parse_keystore_json
from hourglass.keystores.ethereum import (
    is_ethereum_keystore,
    parse_secret,
    read_ethereum_keystore,
    write_ethereum_keystore,
)
from hourglass.runtime.disk_sync import sync_file, sync_folder
from hourglass.secrets.files import read_key_file
from hourglass.secrets.slow_keystores import warn_if_slow
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import WORD_BYTES

KeyPair = SecretKey | Account
"""A BN254 or a secp256k1 key."""


class KeyType(Enum):
    """The curve of a new or unencrypted key."""

    bn254 = "bn254"
    ecdsa = "ecdsa"


class KeystoreFormat(Enum):
    """The format of a keystore file."""

    eip2335 = "eip2335"
    """A BN254 key in the EIP-2335 format that Hourglass uses."""
    legacy = "legacy"
    """A BN254 key in DevKit's format, which is modelled on Ethereum keystore v3."""
    ethereum = "ethereum"
    """A secp256k1 key in the Ethereum keystore v3 format."""


KEY_TYPE_BY_FORMAT = {
    KeystoreFormat.eip2335: KeyType.bn254,
    KeystoreFormat.legacy: KeyType.bn254,
    KeystoreFormat.ethereum: KeyType.ecdsa,
}
DEFAULT_FORMAT = {KeyType.bn254: KeystoreFormat.eip2335, KeyType.ecdsa: KeystoreFormat.ethereum}
BN254_FORMATS = {KeystoreFormat.eip2335: Bn254Keystore.EIP2335, KeystoreFormat.legacy: Bn254Keystore.LEGACY}


def new_key(kind: KeyType) -> KeyPair:
    """Generate a key with the operating system's secure random number generator."""
    if kind is KeyType.bn254:
        return SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES))
    while True:
        secret = secrets.token_bytes(WORD_BYTES)
        try:
            return Account(address_of(secret), secret)
        except ValueError:  # zero, or not below the group order; the probability is about 2⁻¹²⁸
            continue


def detect_format(data: bytes, kind: KeyType | None = None) -> KeystoreFormat:
    """Detect the format of a keystore.

    Some files, such as those from eigensdk-rs, do not show which type of key they hold. `kind` then decides. Raises
    ConfigError(KEY_UNUSABLE) if the data is not a keystore, or if the key is not of type `kind`.
    """
    keystore = parse_keystore_json(data)
    is_account_keystore = is_ethereum_keystore(keystore) and "pubKey" not in keystore
    if is_account_keystore and (kind is not KeyType.bn254 or keystore.get("address")):
        form = KeystoreFormat.ethereum
    else:
        form = (
            KeystoreFormat.eip2335
            if detect_keystore_format(keystore) is Bn254Keystore.EIP2335
            else KeystoreFormat.legacy
        )
    if kind not in (None, KEY_TYPE_BY_FORMAT[form]):
        raise unusable_key_error(
            f"The file holds a key of kind {KEY_TYPE_BY_FORMAT[form].value}, not {kind.value}: omit --kind."
        )
    return form


def read_key(path: Path, password: Callable[[], str]) -> tuple[KeystoreFormat, KeyPair]:
    """Read and decrypt a keystore file. Calls `password` only if the file is a keystore.

    Raises ConfigError(KEY_UNUSABLE) with the file's name.
    """
    return decrypt_keystore(path, read_key_file(path), password)


def decrypt_keystore(
    path: Path, data: bytes, password: Callable[[], str], kind: KeyType | None = None
) -> tuple[KeystoreFormat, KeyPair]:
    """Decrypt keystore data that was read from `path`, optionally requiring a key type.

    Raises ConfigError(KEY_UNUSABLE) with the file's name.
    """
    try:
        form = detect_format(data, kind)
        given = password()
        with warn_if_slow(path):
            if form is KeystoreFormat.ethereum:
                secret = read_ethereum_keystore(data, given)
                return form, Account(address_of(secret), secret)
            return form, read_keystore(data, given, default_backend(), is_named=kind is None)
    except ConfigError as error:
        raise ConfigError(error.reason, f"{path}: {error.detail}") from error


def parse_unencrypted_key(path: Path, text: str, kind: KeyType) -> KeyPair:
    """Parse an unencrypted key: 64 hexadecimal digits, with or without 0x, or a decimal number.

    Raises ConfigError(KEY_UNUSABLE), which names the file but never includes its content.
    """
    try:
        if kind is KeyType.ecdsa:
            secret = parse_secret(text)
            return Account(address_of(secret), secret)
        if 0 < (scalar := parse_scalar(text)) < SUBGROUP_ORDER:
            return SecretKey(scalar)
    except ValueError, OverflowError:
        pass
    upper_bound = "r - 1" if kind is KeyType.bn254 else "n - 1"
    raise unusable_key_error(
        f"{path} has neither a keystore nor a {kind.value} key: {2 * WORD_BYTES} hexadecimal digits, or a number "
        f"from 1 to {upper_bound}."
    )


def encrypt_keystore(key: KeyPair, form: KeystoreFormat, password: str) -> bytes:
    """Encrypt the key as a keystore. Raises ConfigError(KEY_UNUSABLE) if the format is for another curve."""
    salt = secrets.token_bytes(SALT_BYTES)
    iv = secrets.token_bytes(IV_BYTES)
    match key, form:
        case SecretKey(), KeystoreFormat.eip2335 | KeystoreFormat.legacy:
            with show_progress("Encrypting the key"):
                return write_keystore(key, password, salt, iv, default_backend(), kind=BN254_FORMATS[form])
        case Account(secret=secret), KeystoreFormat.ethereum:
            with show_progress("Encrypting the key"):
                return write_ethereum_keystore(secret, password, salt, iv)
        case _:
            expected_type = KEY_TYPE_BY_FORMAT[form].value
            raise unusable_key_error(f"Format {form.value} is only for {expected_type} keys.")


def write_private_file(path: Path, data: bytes | Iterable[bytes]) -> None:
    """Create a file that only its owner can read, and flush it to disk.

    Never overwrites an existing file, because an overwritten key cannot be recovered. Raises
    ConfigError(INVALID_CONFIG).
    """
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError as error:
        raise invalid_config_error(f"{path} exists already. Choose another name.") from error
    except OSError as error:
        raise invalid_config_error(f"{path}: {error.strerror}.") from error
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.writelines([data] if isinstance(data, bytes) else data)
            file.flush()
            sync_file(file.fileno())
        sync_folder(path.parent)
    except OSError as error:
        path.unlink()
        raise invalid_config_error(f"{path}: {error.strerror}.") from error
    except BaseException:
        path.unlink()
        raise
