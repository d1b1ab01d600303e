"""Reads operators' keys from DevKit's keystores."""

from pathlib import Path
from typing import Literal

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.cli.devkit.context import DevkitOperator
from hourglass.keystores.bn254 import read_keystore
from hourglass.keystores.ethereum import read_ethereum_keystore
from hourglass.secrets.files import read_key_file
from hourglass.secrets.slow_keystores import warn_if_slow
from hourglass.settings.usage_errors import unusable_key_error


def find_keystore(
    operator: DevkitOperator, operator_set: int, kind: Literal["bls", "ecdsa"]
) -> tuple[Path, str]:
    """Return the keystore path and password of an operator's key for an operator set.

    Raises ConfigError(KEY_UNUSABLE) if the context lists no such keystore.
    """
    owner = f"of operator {operator.address} for operator set {operator_set}"
    keystore = next((entry for entry in operator.keystores if entry.operatorSet == operator_set), None)
    if keystore is None:
        raise unusable_key_error(f"The context has no keystores {owner}.")
    path = keystore.bls_keystore_path if kind == "bls" else keystore.ecdsa_keystore_path
    if path is None:
        raise unusable_key_error(f"The context has no {kind}_keystore_path {owner}.")
    password = keystore.bls_keystore_password if kind == "bls" else keystore.ecdsa_keystore_password
    return path, password.get_secret_value()


def decrypt_bls_key(operator: DevkitOperator, operator_set: int) -> SecretKey:
    """Decrypt an operator's BLS key for an operator set.

    Raises ConfigError(KEY_UNUSABLE) if the keystore is missing, the password is wrong, or the key is of another type.
    """
    path, password = find_keystore(operator, operator_set, "bls")
    with warn_if_slow(path):
        return read_keystore(read_key_file(path), password, default_backend())


def decrypt_ecdsa_key(operator: DevkitOperator, operator_set: int) -> bytes:
    """Decrypt an operator's ECDSA key for an operator set. Raises ConfigError(KEY_UNUSABLE) on failure."""
    path, password = find_keystore(operator, operator_set, "ecdsa")
    with warn_if_slow(path):
        return read_ethereum_keystore(read_key_file(path), password)
