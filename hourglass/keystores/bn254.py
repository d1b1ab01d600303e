"""Reads and writes BN254 keystores. Two formats exist: EIP-2335 version 4, and a legacy format based on Ethereum's
version 3.

The formats differ in their checksum and their plaintext. EIP-2335 stores the secret scalar as 32 bytes. Older DevKit
files store decimal digits in ASCII, but the key is not that decimal number. In both formats, the key is the plaintext
read as a big-endian integer, modulo the group order r.
"""

import json
import unicodedata
import uuid
from collections.abc import Mapping
from enum import Enum
from typing import Any

from hourglass.bls.curve import SUBGROUP_ORDER, Backend, compress_point
from hourglass.bls.signatures import PublicKey, SecretKey
from hourglass.errors import ConfigError
from hourglass.keystores.encryption import (
    CIPHER,
    KEY_BYTES,
    MALFORMED_ERRORS,
    SCRYPT_N,
    Checksum,
    aes_128_ctr,
    check_supported,
    decrypt,
    decrypt_v3,
    derive_key,
    encrypt_v3,
    parse_keystore_json,
    scrypt_parameters,
)
from hourglass.settings.usage_errors import unusable_key_error

CURVE = "bn254"
VERSION = 4
CONTROL_CODES = frozenset(range(0x20)) | {0x7F} | frozenset(range(0x80, 0xA0))
BLS12_381_KEY_DIGITS = (96, 192)
"""The lengths of BLS12-381 public keys in G1 and G2, in hex digits. BN254 keys have other lengths, so the length
reveals a key on the wrong curve.
"""


class Bn254Keystore(Enum):
    """The formats of a BN254 keystore, recognized by their fields."""

    EIP2335 = "eip2335"
    """The format of Hourglass and Cerberus, with a `pubkey` field and EIP-2335 modules in `crypto`."""
    LEGACY = "legacy"
    """The format of DevKit and older Hourglass releases. It has a `publicKey` field and a `crypto` object as in
    Ethereum's version 3.

    eigenlayer-cli names the field `pubKey` and writes a G1 point in decimal, as E([x,y]). eigensdk-rs omits the public
    key.
    """


def detect_keystore_format(keystore: Mapping[str, Any]) -> Bn254Keystore:
    """The keystore's format. Raises ConfigError(KEY_UNUSABLE) if it is not a BN254 keystore."""
    crypto = keystore.get("crypto")
    if not isinstance(crypto, dict):
        raise unusable_key_error("The file is not a BLS keystore: `crypto` is missing.")
    _check_curve(keystore)
    if "kdfparams" not in crypto:
        return Bn254Keystore.EIP2335
    if keystore.get("address") and "publicKey" not in keystore and "pubKey" not in keystore:
        raise unusable_key_error(
            "The file is a keystore of an Ethereum account (secp256k1), not of a BLS key."
        )
    return Bn254Keystore.LEGACY


def read_keystore(data: bytes, password: str, backend: Backend, is_named: bool = True) -> SecretKey:
    """Decrypt a BN254 keystore.

    The file must normally state its public key. With `is_named=False`, the public key may be missing, and the caller
    must verify the decrypted key.

    Raises ConfigError(KEY_UNUSABLE) if the file is not a BN254 keystore, the password is wrong, parameters are out of
    bounds, or the key does not match the file's public key.
    """
    keystore = parse_keystore_json(data)
    kind = detect_keystore_format(keystore)
    try:
        match kind:
            case Bn254Keystore.EIP2335:
                plaintext = _decrypt_eip2335(keystore["crypto"], password)
                stored = keystore.get("pubkey")
            case Bn254Keystore.LEGACY:
                plaintext = decrypt_v3(keystore["crypto"], password)
                stored = keystore.get("publicKey", keystore.get("pubKey"))
        secret = SecretKey(int.from_bytes(plaintext, "big") % SUBGROUP_ORDER)
        if stored is None and is_named:
            raise unusable_key_error(
                "The keystore does not include its public key: convert it with `hourglass keys import --kind "
                "bn254`."
            )
        if stored is not None:
            _check_public_key(stored, secret.public_key(backend))
    except ConfigError:
        raise
    except MALFORMED_ERRORS as error:
        raise unusable_key_error(
            "The file is not a readable BLS keystore: a field is missing or damaged."
        ) from error
    return secret


def parse_scalar(text: str) -> int:
    """Parse an unencrypted key: 64 hexadecimal digits (with or without 0x) or a decimal number. Raises ValueError.

    A 64-character string of only decimal digits is read as decimal, the convention of BN254 tools.
    """
    is_hex = text[:2] in ("0x", "0X") or (len(text) == 2 * KEY_BYTES and not text.isdecimal())
    return int(text, 16 if is_hex else 10)


def write_keystore(
    secret: SecretKey,
    password: str,
    salt: bytes,
    iv: bytes,
    backend: Backend,
    scrypt_n: int = SCRYPT_N,
    kind: Bn254Keystore = Bn254Keystore.EIP2335,
) -> bytes:
    """Encrypt a key as a keystore. `salt` (32 bytes) and `iv` (16 bytes) must be random; other lengths raise
    ValueError.
    """
    plaintext = secret.scalar.to_bytes(KEY_BYTES, "big")
    public = secret.public_key(backend).g2.to_bytes().hex()
    match kind:
        case Bn254Keystore.EIP2335:
            crypto = _encrypt_eip2335(plaintext, password, salt, iv, scrypt_n)
            key_fields = {"pubkey": public, "path": ""}
        case Bn254Keystore.LEGACY:
            crypto = encrypt_v3(plaintext, password, salt, iv, scrypt_n)
            key_fields = {"publicKey": public}
    keystore = {
        "crypto": crypto,
        **key_fields,
        "uuid": str(uuid.UUID(bytes=salt[:16], version=4)),
        "version": VERSION,
        "curveType": CURVE,
    }
    return json.dumps(keystore, indent=2).encode()


def _encrypt_eip2335(secret: bytes, password: str, salt: bytes, iv: bytes, scrypt_n: int) -> dict[str, Any]:
    kdf = scrypt_parameters(salt, scrypt_n)
    key = derive_key("scrypt", kdf, _normalize_password(password))
    ciphertext = aes_128_ctr(key, iv, secret)
    checksum = Checksum.SHA256.compute(key, ciphertext).hex()
    return {
        "kdf": {"function": "scrypt", "params": kdf, "message": ""},
        "checksum": {"function": Checksum.SHA256.value, "params": {}, "message": checksum},
        "cipher": {"function": CIPHER, "params": {"iv": iv.hex()}, "message": ciphertext.hex()},
    }


def _decrypt_eip2335(crypto: Mapping[str, Any], password: str) -> bytes:
    cipher = crypto["cipher"]
    checksum = crypto["checksum"]
    kdf = crypto["kdf"]
    check_supported("cipher", cipher["function"], CIPHER)
    check_supported("checksum", checksum["function"], Checksum.SHA256.value)
    stored = (Checksum.SHA256, checksum["message"])
    return decrypt(
        kdf["function"],
        kdf["params"],
        cipher["params"]["iv"],
        cipher["message"],
        stored,
        _normalize_password(password),
    )


def _normalize_password(password: str) -> bytes:
    """Normalize a password as EIP-2335 requires: NFKD, with control codes removed."""
    text = unicodedata.normalize("NFKD", password)
    return "".join(character for character in text if ord(character) not in CONTROL_CODES).encode("utf-8")


def _check_curve(keystore: Mapping[str, Any]) -> None:
    declared = keystore.get("curveType") or keystore.get("curve")
    if declared is not None and declared != CURVE:
        raise unusable_key_error(
            f"The keystore's key is on the curve {declared!r}, but operators sign on {CURVE!r}."
        )
    public = keystore.get("pubkey") or keystore.get("publicKey")
    if isinstance(public, str) and len(public.removeprefix("0x")) in BLS12_381_KEY_DIGITS:
        raise unusable_key_error(
            f"The keystore's public key is on BLS12-381, like a validator's, but operators sign on {CURVE!r}."
        )


def _check_public_key(stored: str, computed: PublicKey) -> None:
    declared = stored.removeprefix("0x").lower()
    g1 = computed.g1.to_bytes().hex()
    g2 = computed.g2.to_bytes().hex()
    # The checksum does not cover the IV, so only this comparison detects a file that decrypts to the wrong key.
    in_decimal = f"e([{computed.g1.x},{computed.g1.y}])"
    if declared not in (g2, g1, computed.key_data.hex(), compress_point(computed.g1).hex(), in_decimal):
        raise unusable_key_error(
            f"The keystore's public key is {declared or 'missing'}, but the key inside has {g2}."
        )
