"""Ethereum keystores (Web3 Secret Storage) for secp256k1 keys. Reads versions 1 and 3, and writes version 3."""

import hmac
import json
import uuid
from collections.abc import Mapping
from typing import Any

from hourglass.certificate.ecdsa import address_of
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.keystores.encryption import (
    CIPHER_KEY_BYTES,
    KEY_BYTES,
    MALFORMED_ERRORS,
    SCRYPT_N,
    Checksum,
    check_supported,
    decrypt_v3,
    derive_key,
    encrypt_v3,
    from_hex,
    lowercase_keys,
    parse_integer,
    parse_keystore_json,
)
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.identifiers import Address

VERSION = 3
FIRST_VERSION = "1"
"""The version string of geth's version 1 keystores. That format uses AES-CBC instead of AES-CTR."""
MIN_DECIMAL_DIGITS = 70
"""The minimum number of digits of a key written in decimal. Only one key in ten million is shorter. Shorter input is
probably a mistyped hexadecimal key.
"""


def is_ethereum_keystore(keystore: Mapping[str, Any]) -> bool:
    """Return True if the JSON object has the fields of an Ethereum account keystore."""
    crypto = keystore.get("crypto", keystore.get("Crypto"))
    return isinstance(crypto, dict) and "kdfparams" in lowercase_keys(crypto) and "publicKey" not in keystore


def read_ethereum_keystore(data: bytes, password: str) -> bytes:
    """Decrypt an Ethereum keystore and return the 32-byte secret key.

    Raises ConfigError(KEY_UNUSABLE) if the file is not an Ethereum keystore, the password is wrong, parameters are out
    of bounds, or the key does not match the file's address.
    """
    document = parse_keystore_json(data)
    if not is_ethereum_keystore(document):
        raise unusable_key_error("The file is not a keystore of an Ethereum account.")
    keystore = lowercase_keys(document)
    try:
        if keystore["version"] == FIRST_VERSION:
            secret = _decrypt_v1(keystore["crypto"], password)
        else:
            check_supported("version", parse_integer(keystore["version"]), VERSION)
            secret = decrypt_v3(keystore["crypto"], password)
        if len(secret) > KEY_BYTES:
            raise unusable_key_error(
                f"The keystore holds {len(secret)} bytes, but a secp256k1 key has {KEY_BYTES}."
            )
        # Old wallets stored keys without leading zeros.
        secret = secret.rjust(KEY_BYTES, b"\0")
        _check_address(keystore.get("address"), address_of(secret))
    except ConfigError:
        raise
    except MALFORMED_ERRORS as error:
        raise unusable_key_error(
            "The file is not a readable Ethereum keystore: a field is missing or damaged."
        ) from error
    return secret


def _decrypt_v1(crypto: Mapping[str, Any], password: str) -> bytes:
    from Crypto.Cipher import AES
    from Crypto.Util.Padding import unpad

    key = derive_key(crypto["kdf"], crypto["kdfparams"], password.encode("utf-8"))
    encrypted = from_hex(crypto["ciphertext"])
    if not hmac.compare_digest(Checksum.KECCAK.compute(key, encrypted), from_hex(crypto["mac"])):
        raise unusable_key_error("The password is wrong.")
    cipher = AES.new(
        keccak(key[:CIPHER_KEY_BYTES])[:CIPHER_KEY_BYTES],
        AES.MODE_CBC,
        from_hex(crypto["cipherparams"]["iv"]),
    )
    return bytes(unpad(cipher.decrypt(encrypted), AES.block_size))


def parse_secret(text: str) -> bytes:
    """Parse an unencrypted key: 64 hexadecimal digits (with or without 0x) or a decimal number.

    Raises ValueError or OverflowError for invalid input.
    """
    if text.isdecimal() and len(text) >= MIN_DECIMAL_DIGITS:
        return int(text).to_bytes(KEY_BYTES, "big")
    if len(text) != 2 * KEY_BYTES + (2 if text[:2] in ("0x", "0X") else 0):
        raise ValueError("the key has the wrong length; expected 64 hexadecimal digits")
    return from_hex(text)


def write_ethereum_keystore(
    secret: bytes, password: str, salt: bytes, iv: bytes, scrypt_n: int = SCRYPT_N
) -> bytes:
    """Encrypt a key as a version 3 keystore.

    `salt` (32 bytes) and `iv` (16 bytes) must be random. Other lengths raise ValueError.
    """
    keystore = {
        "address": bytes(address_of(secret)).hex(),
        "crypto": encrypt_v3(secret, password, salt, iv, scrypt_n),
        "id": str(uuid.UUID(bytes=salt[:16], version=4)),
        "version": VERSION,
    }
    return json.dumps(keystore, indent=2).encode()


def _check_address(stored: Any, computed: Address) -> None:
    declared = str(stored or "").removeprefix("0x").lower()
    if declared and declared != bytes(computed).hex():
        raise unusable_key_error(
            f"The keystore's address is 0x{declared}, but the key inside is that of {computed}."
        )
