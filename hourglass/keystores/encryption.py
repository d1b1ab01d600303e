"""Keystore encryption: AES-128-CTR with a key derived from a password by scrypt or PBKDF2.

A keystore is untrusted input. Extreme key derivation parameters could exhaust memory or time before the password is
even checked. Each parameter therefore has a limit.

The ciphers are imported where they are used. They load a C parser, which a process with an unencrypted key or a remote
signer never needs.
"""

import hashlib
import hmac
from collections.abc import Mapping
from enum import Enum
from typing import Any, cast

from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.settings.usage_errors import unusable_key_error

SCRYPT_N = 2**18
SCRYPT_R = 8
SCRYPT_P = 1
MAX_SCRYPT_P = 16
MAX_SCRYPT_MEMORY = 1024 * 1024 * 1024
"""The scrypt memory limit, four times what most wallets and tools use."""
SCRYPT_OVERHEAD = 1024 * 1024
SCRYPT_BLOCK_BYTES = 128
MAX_PBKDF2_ROUNDS = 10_000_000
KEY_BYTES = 32
CIPHER_KEY_BYTES = 16
SALT_BYTES = 32
IV_BYTES = 16
MAX_SALT_BYTES = 64
MAX_DERIVED_BYTES = 64
"""The longest derived key. Some writers derive more than the 32 bytes that are used."""
MAX_SECRET_BYTES = 128
"""The maximum plaintext size. DevKit stores keys as up to 78 decimal digits."""
MAX_KEYSTORE_BYTES = 64 * 1024
CIPHER = "aes-128-ctr"
PBKDF2_FUNCTION = "hmac-sha256"
MALFORMED_ERRORS = (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError)
"""The exceptions that reading a field of untrusted JSON may raise."""


class Checksum(Enum):
    """The checksum that detects a wrong password. It covers the second half of the derived key and the ciphertext."""

    SHA256 = "sha256"
    KECCAK = "keccak256"

    def compute(self, key: bytes, ciphertext: bytes) -> bytes:
        """Return the 32-byte checksum."""
        data = key[CIPHER_KEY_BYTES:KEY_BYTES] + ciphertext
        return hashlib.sha256(data).digest() if self is Checksum.SHA256 else bytes(keccak(data))


def parse_keystore_json(data: bytes) -> Mapping[str, Any]:
    """Parse a keystore file as a JSON object. Raises ConfigError(KEY_UNUSABLE)."""
    if len(data) > MAX_KEYSTORE_BYTES:
        raise unusable_key_error(
            f"A keystore must have at most {MAX_KEYSTORE_BYTES} bytes, but the file has {len(data)}."
        )
    try:
        document = parse_json(data)
    except MALFORMED_ERRORS as error:
        raise unusable_key_error("The file is not a keystore: it is not JSON.") from error
    if not isinstance(document, dict):
        raise unusable_key_error("The file is not a keystore: it is not a JSON object.")
    return document


def decrypt(
    kdf: str,
    parameters: Mapping[str, Any],
    iv: str,
    ciphertext: str,
    checksum: tuple[Checksum, str],
    password: bytes,
) -> bytes:
    """Decrypt the secret. Raises ConfigError(KEY_UNUSABLE), or one of `MALFORMED_ERRORS` for a malformed field."""
    # Some writers treat the iv as a number, and lose its leading zeros.
    encrypted = from_hex(ciphertext)
    iv_bytes = from_hex(iv).rjust(IV_BYTES, b"\0")
    if not 0 < len(encrypted) <= MAX_SECRET_BYTES or len(iv_bytes) != IV_BYTES:
        raise ValueError("the ciphertext or iv has an invalid length")
    key = derive_key(kdf, parameters, password)
    kind, stored = checksum
    if not hmac.compare_digest(kind.compute(key, encrypted), from_hex(stored)):
        raise unusable_key_error("The password is wrong.")
    return aes_128_ctr(key, iv_bytes, encrypted)


def lowercase_keys(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Convert all field names in a JSON value to lower case. Some tools, such as MyEtherWallet, write `Crypto` instead
    of `crypto`.
    """
    return {
        name.lower(): lowercase_keys(value) if isinstance(value, dict) else value
        for name, value in fields.items()
    }


def decrypt_v3(crypto: Mapping[str, Any], password: str) -> bytes:
    """Decrypt the `crypto` object of an Ethereum version 3 keystore. Raises the same errors as `decrypt`."""
    check_supported("cipher", crypto["cipher"], CIPHER)
    return decrypt(
        crypto["kdf"],
        crypto["kdfparams"],
        crypto["cipherparams"]["iv"],
        crypto["ciphertext"],
        (Checksum.KECCAK, crypto["mac"]),
        password.encode("utf-8"),
    )


def encrypt_v3(secret: bytes, password: str, salt: bytes, iv: bytes, scrypt_n: int) -> dict[str, Any]:
    """Return the `crypto` object of an Ethereum version 3 keystore. Raises ValueError for a bad salt or IV length."""
    kdf = scrypt_parameters(salt, scrypt_n)
    key = derive_key("scrypt", kdf, password.encode("utf-8"))
    ciphertext = aes_128_ctr(key, iv, secret)
    return {
        "cipher": CIPHER,
        "ciphertext": ciphertext.hex(),
        "cipherparams": {"iv": iv.hex()},
        "kdf": "scrypt",
        "kdfparams": kdf,
        "mac": Checksum.KECCAK.compute(key, ciphertext).hex(),
    }


def derive_key(kdf: str, parameters: Mapping[str, Any], password: bytes) -> bytes:
    """Derive a key of at least 32 bytes from the password.

    Raises ConfigError(KEY_UNUSABLE) for parameters out of bounds, or one of `MALFORMED_ERRORS` for a malformed field.
    """
    salt = from_hex(parameters["salt"])
    length = _positive_int_parameter(parameters, "dklen")
    _check_bound("salt", len(salt), MAX_SALT_BYTES)
    _check_bound("derived key", length, MAX_DERIVED_BYTES)
    if length < KEY_BYTES:
        raise unusable_key_error(
            f"The keystore's derived key has {length} bytes; at least {KEY_BYTES} are required."
        )
    match kdf:
        case "scrypt":
            n, r, p = (_positive_int_parameter(parameters, name) for name in ("n", "r", "p"))
            return _scrypt(password, salt, n, r, p, length)
        case "pbkdf2":
            check_supported("pseudo-random function", parameters["prf"], PBKDF2_FUNCTION)
            rounds = _positive_int_parameter(parameters, "c")
            _check_bound("PBKDF2's rounds", rounds, MAX_PBKDF2_ROUNDS)
            return hashlib.pbkdf2_hmac("sha256", password, salt, rounds, length)
        case _:
            raise unusable_key_error(
                f"The keystore's key derivation is {kdf!r}, but this release only reads 'scrypt' and 'pbkdf2'."
            )


def _scrypt(password: bytes, salt: bytes, n: int, r: int, p: int, length: int) -> bytes:
    _check_bound("scrypt's p", p, MAX_SCRYPT_P)
    _check_bound("scrypt's memory", SCRYPT_BLOCK_BYTES * n * r, MAX_SCRYPT_MEMORY)
    if n < 2 or n & (n - 1):
        raise unusable_key_error(f"The keystore's scrypt parameter n is {n}, but must be a power of two.")
    if n >> 16 * r:
        # OpenSSL refuses an n of at least 2^(16 r), such as the 2^18 with r = 1 that eth-account once wrote.
        from Crypto.Protocol.KDF import scrypt

        return cast("bytes", scrypt(password.decode("latin-1"), salt.decode("latin-1"), length, n, r, p))
    limit = MAX_SCRYPT_MEMORY + SCRYPT_BLOCK_BYTES * r * (p + 2) + SCRYPT_OVERHEAD
    return hashlib.scrypt(password, salt=salt, n=n, r=r, p=p, maxmem=limit, dklen=length)


def scrypt_parameters(salt: bytes, n: int = SCRYPT_N) -> dict[str, Any]:
    """Return the standard scrypt parameters for this salt. Raises ValueError unless the salt has 32 bytes."""
    if len(salt) != SALT_BYTES:
        raise ValueError(f"a keystore needs {SALT_BYTES} bytes of salt, not {len(salt)}")
    return {"dklen": KEY_BYTES, "n": n, "r": SCRYPT_R, "p": SCRYPT_P, "salt": salt.hex()}


def aes_128_ctr(key: bytes, iv: bytes, data: bytes) -> bytes:
    """Encrypt or decrypt with AES-128-CTR. Raises ValueError unless the IV has 16 bytes."""
    # pycryptodome takes three times as long to import, because it loads a C parser.
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

    if len(iv) != IV_BYTES:
        raise ValueError(f"a keystore needs {IV_BYTES} bytes of iv, not {len(iv)}")
    cipher = Cipher(algorithms.AES128(key[:CIPHER_KEY_BYTES]), modes.CTR(iv)).encryptor()
    return cipher.update(data) + cipher.finalize()


def check_supported(part: str, value: Any, supported: str | int) -> None:
    """Raise ConfigError(KEY_UNUSABLE) unless a keystore field has the supported value."""
    if value != supported:
        raise unusable_key_error(
            f"The keystore's {part} is {value!r}, but this release only reads {supported!r}."
        )


def from_hex(text: str) -> bytes:
    """Decode hexadecimal text, with or without 0x. Raises one of `MALFORMED_ERRORS` for invalid input."""
    return bytes.fromhex(text.removeprefix("0x").removeprefix("0X"))


def parse_integer(value: Any) -> int:
    """Parse an integer written as 8192, 8192.0 or "8192". Raises ValueError."""
    number = int(value, 10) if isinstance(value, str) else value
    if isinstance(number, bool) or not isinstance(number, int | float) or number != int(number):
        raise ValueError("the value is not a whole number")
    return int(number)


def _positive_int_parameter(parameters: Mapping[str, Any], name: str) -> int:
    number = parse_integer(parameters[name])
    if number < 1:
        raise ValueError(f"{name} is not a positive integer")
    return number


def _check_bound(parameter: str, requested: int, limit: int) -> None:
    if requested > limit:
        raise unusable_key_error(
            f"The keystore's {parameter} would be {requested}, but the limit of this release is {limit}."
        )
