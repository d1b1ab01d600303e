"""Accounts from key files: every form is read, and what is refused is named without its content."""

import json
import os
import time
from pathlib import Path
from typing import Any

import pytest
from eth_account import Account as EthAccount
from support.effort import PATIENCE

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.transactions.account import load_account, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.errors import ConfigError
from hourglass.keystores.ethereum import write_ethereum_keystore
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Digest

SECRET = bytes(range(1, 33))
QUICK = 16
KEYSTORE: dict[str, Any] = json.loads(
    write_ethereum_keystore(SECRET, "pass word", bytes(32), bytes(16), QUICK)
)


def written(tmp_path: Path, text: str, password: str | None = None) -> KeyConfig:
    """Settings for a key file with this text."""
    (tmp_path / "key").write_text(text)
    if password is None:
        return KeyConfig(file=tmp_path / "key")
    (tmp_path / "password").write_text(password)
    return KeyConfig(file=tmp_path / "key", password_file=tmp_path / "password")


@pytest.mark.parametrize(
    ("text", "password"),
    [
        (SECRET.hex(), None),
        ("0x" + SECRET.hex().upper() + "\n", None),
        (json.dumps(KEYSTORE), "pass word"),
        ("\n" + json.dumps(KEYSTORE), "pass word\n"),
        (json.dumps(EthAccount.encrypt(SECRET, "pass word", "pbkdf2", 10)), "pass word"),
    ],
)
async def test_each_form_is_the_same_account(tmp_path: Path, text: str, password: str | None) -> None:
    config = written(tmp_path, text, password)
    account = load_account(config)
    assert account.address == address_of(SECRET)
    assert account.sign(Digest(bytes(32))) == (await open_account(config)).sign(Digest(bytes(32)))
    assert SECRET.hex() not in f"{account!r} {account}"


@pytest.mark.parametrize(
    ("text", "password", "said"),
    [
        ("", None, "neither a keystore nor 64 hexadecimal digits"),
        ("5ec2e7" * 11, None, "neither a keystore nor 64 hexadecimal digits"),
        ("5ec2e7" * 10 + "zzzz", None, "neither a keystore nor 64 hexadecimal digits"),
        ("00" * 32, None, "not a valid secp256k1 private key"),
        ("ff" * 32, None, "not a valid secp256k1 private key"),
        ("{", None, "not JSON"),
        (json.dumps(KEYSTORE), "hunter2", "password is wrong"),
        (json.dumps(KEYSTORE), None, "password is wrong"),
        (json.dumps(KEYSTORE | {"address": "11" * 20}), "pass word", "address is"),
        (json.dumps({"crypto": {"kdf": {}}, "pubkey": ""}), None, "not a keystore of an Ethereum account"),
    ],
)
def test_invalid_key_file_is_rejected_by_name_only(
    tmp_path: Path, text: str, password: str | None, said: str
) -> None:
    with pytest.raises(ConfigError, match=said) as caught:
        load_account(written(tmp_path, text, password))
    assert caught.value.reason is Reason.KEY_UNUSABLE
    assert str(tmp_path / "key") in caught.value.detail
    for secret in (text if len(text) > 30 else "", password):
        assert not secret or secret not in str(caught.value)


def test_a_keystore_that_asks_for_a_terabyte_is_rejected_at_once(tmp_path: Path) -> None:
    bomb = json.loads(json.dumps(KEYSTORE))
    bomb["crypto"]["kdfparams"]["n"] = 2**40
    started = time.process_time()
    with pytest.raises(ConfigError, match="memory"):
        load_account(written(tmp_path, json.dumps(bomb), "pass word"))
    assert time.process_time() - started < 5 * PATIENCE


def test_files_that_cannot_be_read_are_named(tmp_path: Path) -> None:
    (tmp_path / "binary").write_bytes(b"pass\nw\xf6rd")
    (tmp_path / "long").write_bytes(b"0" * (2 * 1024 * 1024))
    for name, said in (
        ("nowhere", "No such file"),
        ("binary", "line 2 is not UTF-8"),
        ("long", "too large"),
        (".", "directory"),
    ):
        with pytest.raises(ConfigError, match=said):
            load_account(KeyConfig(file=tmp_path / name))


def test_a_password_comes_by_the_environment_and_no_child_inherits_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PASSWORD_OF_A_TEST", "pass word")
    (tmp_path / "key").write_text(json.dumps(KEYSTORE))
    config = KeyConfig(file=tmp_path / "key", password_env="PASSWORD_OF_A_TEST")
    assert load_account(config).address == address_of(SECRET)
    assert "PASSWORD_OF_A_TEST" not in os.environ
    # Another key may have the same password.
    assert load_account(config).address == address_of(SECRET)


def test_password_opens_the_keystore_from_every_source(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "key").write_text(json.dumps(KEYSTORE))
    ways = ("pass word", "pass word\n", "pass word\r\n", "\ufeffpass word")
    for number, text in enumerate(ways):
        monkeypatch.setenv(f"WAY_{number}", text)
        config = KeyConfig(file=tmp_path / "key", password_env=f"WAY_{number}")
        assert load_account(config).address == address_of(SECRET)
    for data in (*(text.encode() for text in ways), "pass word\r\n".encode("utf-16")):
        (tmp_path / "password").write_bytes(data)
        config = KeyConfig(file=tmp_path / "key", password_file=tmp_path / "password")
        assert load_account(config).address == address_of(SECRET)


def test_a_secret_that_has_not_arrived_is_no_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EMPTY", "\n")
    (tmp_path / "empty").touch()
    (tmp_path / "key").write_text(json.dumps(EthAccount.encrypt(SECRET, "", "pbkdf2", 10)))
    for config in (
        KeyConfig(file=tmp_path / "key", password_file=tmp_path / "empty"),
        KeyConfig(file=tmp_path / "key", password_env="EMPTY"),
    ):
        with pytest.raises(ConfigError, match="is empty"):
            load_account(config)
    assert load_account(KeyConfig(file=tmp_path / "key")).address == address_of(SECRET)


def test_a_variable_that_is_not_there_is_named(tmp_path: Path) -> None:
    (tmp_path / "key").write_text(json.dumps(KEYSTORE))
    with pytest.raises(ConfigError, match="NOT_THERE is not set"):
        load_account(KeyConfig(file=tmp_path / "key", password_env="NOT_THERE"))


def test_a_password_is_in_one_place() -> None:
    with pytest.raises(ValueError, match="use either password_file or password_env"):
        KeyConfig(file=Path("key"), password_file=Path("password"), password_env="PASSWORD")
