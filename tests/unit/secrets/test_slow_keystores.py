"""Keystores that take long to open, by their own parameters: whoever waits is told why, and a node works on."""

import asyncio
import io
import sys
from collections.abc import Callable
from pathlib import Path
from threading import Semaphore
from typing import Any

import pytest
from structlog.testing import capture_logs
from support.waiting import TIMEOUT_S, eventually

from agent.signer.config import SignerConfig
from agent.signer.keys import open_keys
from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.chain.transactions.account import load_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.common.key_files import read_key
from hourglass.keystores import encryption
from hourglass.keystores.bn254 import write_keystore
from hourglass.keystores.ethereum import write_ethereum_keystore
from hourglass.secrets import slow_keystores

QUICK = 16
SALT, IV = bytes(32), bytes(16)


@pytest.fixture
def keys(tmp_path: Path) -> tuple[Path, Path]:
    """An operator's two keystores."""
    account, bls = tmp_path / "account.json", tmp_path / "bls.json"
    account.write_bytes(write_ethereum_keystore(bytes(range(1, 33)), "", SALT, IV, QUICK))
    bls.write_bytes(write_keystore(SecretKey(7), "", SALT, IV, default_backend(), QUICK))
    return account, bls


@pytest.fixture
def told(keys: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch) -> Semaphore:
    """Each keystore opens once this is released."""
    scrypt, told = encryption._scrypt, Semaphore(0)

    def slowly(*given: Any) -> bytes:
        assert told.acquire(timeout=TIMEOUT_S), "nobody was told, or could work meanwhile"
        return scrypt(*given)

    monkeypatch.setattr(encryption, "_scrypt", slowly)
    monkeypatch.setattr(slow_keystores, "WARN_AFTER_S", 0.0)
    monkeypatch.setattr(slow_keystores, "_warning_handler", [*slow_keystores._warning_handler])
    return told


async def test_a_node_works_on_while_a_keystore_is_opened_and_logs_why_it_takes_long(
    told: Semaphore, keys: tuple[Path, Path], tmp_path: Path
) -> None:
    account, bls = map(str, keys)
    slow_keystores.log_slow_keystores()
    operator_set = {"avs": "0x" + "11" * 20, "number": 1, "bls_key": {"keystore": bls}}
    settings = {
        "operator_key": {"file": account},
        "operator_sets": [operator_set],
        "chain_id": 1,
        "state_machine": "0x" + "11" * 20,
        "journal": str(tmp_path / "journal"),
        "listen": {"socket": str(tmp_path / "socket")},
    }

    async def work(logs: list[Any]) -> None:
        for number in (1, 2):
            await eventually(lambda number=number: len(logs) >= number)
            told.release()

    with capture_logs() as logs:
        working = asyncio.create_task(work(logs))
        async with open_keys(SignerConfig.model_validate(settings), default_backend()) as opened:
            assert len(opened.bls) == 1
        working.cancel()
    assert [(entry["log_level"], entry["file"]) for entry in logs] == [("warning", account), ("warning", bls)]
    assert "scrypt" in logs[0]["cause"]


@pytest.mark.parametrize(
    "open_it",
    [lambda file: load_account(KeyConfig(file=file)), lambda file: read_key(file, lambda: "")],
    ids=["the account that pays", "keys show"],
)
def test_a_command_says_which_keystore_takes_long_and_why(
    told: Semaphore,
    keys: tuple[Path, Path],
    monkeypatch: pytest.MonkeyPatch,
    open_it: Callable[[Path], object],
) -> None:
    class Screen(io.StringIO):
        def flush(self) -> None:
            told.release()

    monkeypatch.setattr(sys, "stderr", Screen())
    open_it(keys[0])
    said = sys.stderr.getvalue()  # type: ignore[attr-defined]
    assert said.startswith(f"Opening '{keys[0]}' takes long: its scrypt or PBKDF2 parameters")
    assert "A keystore that `hourglass` wrote needs no action" in said
    assert said.count("\n") == 1


def test_usual_keystores_are_opened_without_a_word(
    keys: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    load_account(KeyConfig(file=keys[0]))
    assert capsys.readouterr() == ("", "")
