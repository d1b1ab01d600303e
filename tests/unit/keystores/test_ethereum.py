"""Ethereum's keystores: written and read again, by eth-account too, and refused with a sentence otherwise."""

import copy
import hashlib
import json
from typing import Any

import pytest
from Crypto.Cipher import AES
from Crypto.Protocol.KDF import scrypt
from Crypto.Util.Padding import pad
from eth_hash.auto import keccak
from hypothesis import given, settings
from hypothesis import strategies as st

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.signature_checks import EthAccount
from hourglass.errors import ConfigError
from hourglass.keystores.encryption import aes_128_ctr
from hourglass.keystores.ethereum import read_ethereum_keystore, write_ethereum_keystore
from hourglass.reasons import Reason

SECRET = bytes(range(1, 33))
SALT, IV = bytes(range(32)), bytes(range(16))
QUICK = 16
KEYSTORE: dict[str, Any] = json.loads(write_ethereum_keystore(SECRET, "pw", SALT, IV, QUICK))


@settings(max_examples=50)
@given(st.binary(min_size=32, max_size=32).filter(any), st.text(max_size=20))
def test_keystore_round_trips(secret: bytes, password: str) -> None:
    if int.from_bytes(secret, "big") >= 2**255:
        secret = secret[::-1][:31].rjust(32, b"\1")
    data = write_ethereum_keystore(secret, password, SALT, IV, QUICK)
    assert read_ethereum_keystore(data, password) == secret


def test_others_read_ours_and_we_read_theirs() -> None:
    assert bytes(EthAccount.decrypt(KEYSTORE, "pw")) == SECRET
    for theirs in (
        EthAccount.encrypt(SECRET, "pw", "scrypt", QUICK),
        EthAccount.encrypt(SECRET, "pw", "pbkdf2", 10),
    ):
        assert read_ethereum_keystore(json.dumps(theirs).encode(), "pw") == SECRET


@pytest.mark.parametrize("iv", [bytes(16), bytes(8) + b"\xff" * 8, b"\xff" * 16])
def test_the_counter_carries_and_wraps_as_in_pycryptodome(iv: bytes) -> None:
    """Releases up to 0.8.0 wrote their keystores with pycryptodome."""
    expected = AES.new(SALT[:16], AES.MODE_CTR, nonce=b"", initial_value=iv).encrypt(SECRET * 3)
    assert aes_128_ctr(SALT, iv, SECRET * 3) == expected


def test_a_keystore_without_an_address_and_of_the_oldest_spelling_is_read() -> None:
    bare = {"Crypto": KEYSTORE["crypto"], "version": 3, "id": KEYSTORE["id"]}
    assert read_ethereum_keystore(json.dumps(bare).encode(), "pw") == SECRET


@pytest.mark.parametrize(
    "alter",
    [
        {"n": 16.0, "r": "8", "dklen": 32.0},
        {"salt": "0x" + SALT.hex().upper()},
        {"N": 16},
    ],
)
def test_older_spellings_are_accepted(alter: dict[str, Any]) -> None:
    kdfparams = {
        name: value for name, value in KEYSTORE["crypto"]["kdfparams"].items() if name.upper() not in alter
    }
    theirs = KEYSTORE | {"version": 3.0, "Crypto": KEYSTORE["crypto"] | {"kdfparams": kdfparams | alter}}
    del theirs["crypto"]
    assert read_ethereum_keystore(json.dumps(theirs).encode(), "pw") == SECRET


def sealed(secret: bytes, key: bytes, **crypto: Any) -> dict[str, Any]:
    """A keystore of version 3 under a key that is derived already."""
    ciphertext = aes_128_ctr(key, IV, secret)
    cipher = {"cipher": "aes-128-ctr", "cipherparams": {"iv": IV.hex()}, "ciphertext": ciphertext.hex()}
    return {"version": 3, "crypto": cipher | {"mac": keccak(key[16:32] + ciphertext).hex()} | crypto}


def test_every_scrypt_and_a_longer_derived_key_are_read() -> None:
    """eth-keyfile once wrote r = 1 and p = 8 with n = 2^18, which OpenSSL does not compute."""
    for n, r, p, length in ((2**16, 1, 8, 32), (16, 8, 1, 64)):
        key = scrypt("pw", SALT.decode("latin-1"), length, n, r, p)
        assert isinstance(key, bytes)
        params = {"n": n, "r": r, "p": p, "dklen": length, "salt": SALT.hex()}
        theirs = sealed(SECRET, key, kdf="scrypt", kdfparams=params)
        assert read_ethereum_keystore(json.dumps(theirs).encode(), "pw") == SECRET


def test_a_key_that_was_sealed_without_its_zeros_in_front_is_read() -> None:
    key, params = hashlib.pbkdf2_hmac("sha256", b"pw", SALT, 9), {"c": 9, "prf": "hmac-sha256", "dklen": 32}
    theirs = sealed(SECRET[1:], key, kdf="pbkdf2", kdfparams=params | {"salt": SALT.hex()})
    assert read_ethereum_keystore(json.dumps(theirs).encode(), "pw") == b"\0" + SECRET[1:]


def test_geths_first_version_is_read() -> None:
    key = hashlib.scrypt(b"pw", salt=SALT, n=16, r=8, p=1, dklen=32)
    ciphertext = AES.new(keccak(key[:16])[:16], AES.MODE_CBC, IV).encrypt(pad(SECRET, 16))
    crypto = {
        "cipher": "aes-128-cbc",
        "ciphertext": ciphertext.hex(),
        "cipherparams": {"iv": IV.hex()},
        "kdf": "scrypt",
        "kdfparams": {"n": 16, "r": 8, "p": 1, "dklen": 32, "salt": SALT.hex()},
        "mac": keccak(key[16:32] + ciphertext).hex(),
        "version": "1",
    }
    theirs = {
        "address": bytes(address_of(SECRET)).hex(),
        "crypto": crypto,
        "id": KEYSTORE["id"],
        "version": "1",
    }
    assert read_ethereum_keystore(json.dumps(theirs).encode(), "pw") == SECRET


def test_another_address_beside_it_is_rejected_naming_both() -> None:
    other = address_of(b"\2" * 32)
    with pytest.raises(ConfigError) as caught:
        read_ethereum_keystore(json.dumps(KEYSTORE | {"address": bytes(other).hex()}).encode(), "pw")
    assert bytes(other).hex() in str(caught.value)
    assert str(address_of(SECRET)) in str(caught.value)


@pytest.mark.parametrize(
    ("alter", "said"),
    [
        ({"version": 1}, "version is 1"),
        ({"publicKey": "00"}, "not a keystore of an Ethereum account"),
        ({"crypto": None}, "not a keystore of an Ethereum account"),
        ({"crypto": KEYSTORE["crypto"] | {"cipher": "aes-256-gcm"}}, "aes-256-gcm"),
        ({"crypto": KEYSTORE["crypto"] | {"kdf": "argon2"}}, "argon2"),
        (
            {"crypto": KEYSTORE["crypto"] | {"kdfparams": KEYSTORE["crypto"]["kdfparams"] | {"n": 2**40}}},
            "memory",
        ),
        ({"crypto": KEYSTORE["crypto"] | {"mac": "00" * 32}}, "password is wrong"),
        ({"crypto": KEYSTORE["crypto"] | {"ciphertext": ""}}, "damaged"),
    ],
)
def test_unsupported_keystore_feature_is_named(alter: dict[str, Any], said: str) -> None:
    with pytest.raises(ConfigError, match=said) as caught:
        read_ethereum_keystore(json.dumps(KEYSTORE | alter).encode(), "pw")
    assert caught.value.reason is Reason.KEY_UNUSABLE


def test_a_wrong_password_is_said_to_be_wrong() -> None:
    with pytest.raises(ConfigError, match="password is wrong"):
        read_ethereum_keystore(json.dumps(KEYSTORE).encode(), "PW")


@settings(max_examples=300)
@given(st.data())
def test_whatever_byte_is_changed_it_opens_the_same_key_or_none(data: st.DataObject) -> None:
    raw = bytearray(json.dumps(copy.deepcopy(KEYSTORE)).encode())
    raw[data.draw(st.integers(0, len(raw) - 1))] = data.draw(st.integers(0, 255))
    try:
        assert read_ethereum_keystore(bytes(raw), "pw") == SECRET
    except ConfigError as error:
        assert error.reason is Reason.KEY_UNUSABLE
