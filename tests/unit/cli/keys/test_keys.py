"""`hourglass keys`, in this process: what it reads, writes, prints, and what it never prints."""

import errno
import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.servers.cerberus_server import API_KEY, PASSWORD, Cerberus, serving
from support.vectors import load
from typer.testing import CliRunner, Result

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.certificate.digests import ecdsa_key_registration_digest
from hourglass.certificate.ecdsa import address_of, recover_signer
from hourglass.chain.transactions.signature_checks import EthAccount
from hourglass.cli.common import key_files
from hourglass.cli.keys.app import app
from hourglass.errors import ConfigError
from hourglass.keystores.bn254 import Bn254Keystore, detect_keystore_format, read_keystore
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId

QUICK = 16
REGISTRATION: dict[str, Any] = load("digests_and_typehashes")["bn254_key_registration"]
DEVKIT: dict[str, Any] = load("bn254_keystores")["keystores"][2]
ETHEREUM = bytes(range(1, 33))
G2 = "public key G2 (128 bytes, imaginary first)"

CALL = "registerKey(address,(address,uint32),bytes,bytes)"


@pytest.fixture(autouse=True)
def _cheap(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """scrypt costs nothing here, and every path is below an empty folder."""
    for name in ("write_keystore", "write_ethereum_keystore"):
        monkeypatch.setattr(key_files, name, partial(getattr(key_files, name), scrypt_n=QUICK))
    monkeypatch.chdir(tmp_path)
    Path("password").write_text("correct horse\n")


def run(*arguments: str, typed: str | None = None) -> Result:
    return CliRunner().invoke(app, arguments, input=typed)


def answer(*arguments: str) -> dict[str, Any]:
    """What a command that went well printed."""
    result = run(*arguments, "--password-file", "password", "-o", "json")
    if result.exception is not None:
        raise result.exception
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def refusal(*arguments: str) -> str:
    """Why a command refused."""
    result = run(*arguments, "--password-file", "password")
    assert isinstance(result.exception, ConfigError)
    assert result.stdout == ""
    return str(result.exception)


@pytest.mark.parametrize(("kind", "form"), [("bn254", "eip2335"), ("ecdsa", "ethereum")])
def test_a_new_key_is_the_owners_alone_and_shown_again(kind: str, form: str) -> None:
    made = answer("new", "key.json", "--kind", kind)
    assert made["form"] == form
    assert Path("key.json").stat().st_mode & 0o777 == 0o600
    assert answer("show", "key.json") == made
    assert answer("new", "other.json", "--kind", kind) | {"keystore": "key.json"} != made


@pytest.mark.parametrize("kind", ["bn254", "ecdsa"])
def test_a_new_keystore_has_the_standard_scrypt_cost(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("write_keystore", "write_ethereum_keystore"):
        monkeypatch.setattr(key_files, name, getattr(key_files, name).func)
    costs = []

    def record(_password: bytes, *, n: int, r: int, p: int, dklen: int, **_: object) -> bytes:
        costs.append((n, r, p))
        return bytes(dklen)

    monkeypatch.setattr("hashlib.scrypt", record)
    answer("new", "key.json", "--kind", kind)
    assert set(costs) == {(2**18, 8, 1)}


def test_nothing_is_ever_written_over_a_key() -> None:
    answer("new", "key.json")
    before = Path("key.json").read_bytes()
    assert "key.json exists" in refusal("new", "key.json")
    assert "key.json exists" in refusal(
        "import", "key.json", "--from", "key.json", "--from-password-file", "password"
    )
    exported = ("--to", "key.json", "--form", "legacy", "--to-password-file", "password")
    assert "key.json exists" in refusal("export", "key.json", *exported)
    assert Path("key.json").read_bytes() == before


def test_no_key_is_shown_that_is_not_on_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever registers a key that a power cut takes away has stake on a key that nobody has."""

    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("hourglass.cli.common.key_files.sync_file", full)
    assert "key: No space left on device." in refusal("new", "key")
    assert not Path("key").exists()


def test_devkits_key_is_imported_and_goes_back() -> None:
    """Back as the scalar's bytes, which DevKit reads as it reads its own digits: bytes, big-endian, modulo r."""
    Path("devkit.json").write_text(json.dumps(DEVKIT["keystore"]))
    Path("theirs").write_text(DEVKIT["password"])
    imported = answer("import", "mine.json", "--from", "devkit.json", "--from-password-file", "theirs")
    assert imported[G2] == "0x" + DEVKIT["pubkey_hex"]
    assert imported["form"] == "eip2335"
    back = answer(
        "export", "mine.json", "--to", "back.json", "--form", "legacy", "--to-password-file", "theirs"
    )
    assert back == imported | {"keystore": "back.json", "form": "legacy"}
    written = Path("back.json").read_bytes()
    assert detect_keystore_format(json.loads(written)) is Bn254Keystore.LEGACY
    opened = read_keystore(written, DEVKIT["password"], default_backend())
    assert opened.scalar == int(DEVKIT["effective_scalar"])


def test_an_account_of_ethereum_is_imported_and_goes_back() -> None:
    Path("geth.json").write_text(json.dumps(EthAccount.encrypt(ETHEREUM, "correct horse", "scrypt", QUICK)))
    imported = answer("import", "mine.json", "--from", "geth.json", "--from-password-file", "password")
    assert imported["address"] == str(address_of(ETHEREUM))
    back = ("--to", "back.json", "--form", "ethereum", "--to-password-file", "password")
    assert answer("export", "mine.json", *back)["address"] == str(address_of(ETHEREUM))
    assert bytes(EthAccount.decrypt(Path("back.json").read_text(), "correct horse")) == ETHEREUM


@pytest.mark.parametrize(
    ("text", "kind", "shown"),
    [
        ("69", "bn254", SecretKey(69).public_key(default_backend()).g2.to_bytes().hex()),
        ("0x45\n", "bn254", SecretKey(69).public_key(default_backend()).g2.to_bytes().hex()),
        ("0x" + ETHEREUM.hex(), "ecdsa", str(address_of(ETHEREUM))),
        (ETHEREUM.hex() + "\n", "ecdsa", str(address_of(ETHEREUM))),
        ("00" * 31 + "4a", "bn254", SecretKey(74).public_key(default_backend()).g2.to_bytes().hex()),
        (str(2**255 + 1), "ecdsa", str(address_of((2**255 + 1).to_bytes(32, "big")))),
    ],
)
def test_raw_key_is_imported_as_the_stated_kind(text: str, kind: str, shown: str) -> None:
    Path("bare").write_text(text)
    assert shown in json.dumps(answer("import", "key.json", "--from", "bare", "--kind", kind))


def test_explicit_kind_overrides_detection() -> None:
    """eigensdk-rs writes BLS keystores in the shape of an account's, and names no public key."""
    answer("new", "mine.json")
    answer("export", "mine.json", "--to", "legacy.json", "--form", "legacy", "--to-password-file", "password")
    theirs = json.loads(Path("legacy.json").read_text())
    bare = {"crypto": theirs["crypto"], "id": theirs["uuid"], "version": 3}
    Path("theirs.json").write_text(json.dumps(bare))
    source = ("--from", "theirs.json", "--from-password-file", "password")
    assert answer("import", "again.json", *source, "--kind", "bn254")[G2] == answer("show", "mine.json")[G2]
    answer("new", "account.json", "--kind", "ecdsa")
    for file, kind in (("mine.json", "ecdsa"), ("account.json", "bn254")):
        said = refusal(
            "import", "no.json", "--from", file, "--from-password-file", "password", "--kind", kind
        )
        assert file in said
        assert "key" in said
    assert not Path("no.json").exists()


def test_an_empty_password_has_to_be_asked_for() -> None:
    Path("empty").touch()
    assert run("new", "key.json", "--password-file", "empty").exit_code != 0
    assert not Path("key.json").exists()
    assert run("new", "key.json", "--no-password").exit_code == 0
    assert run("show", "key.json", "--no-password").exit_code == 0


@pytest.mark.parametrize("kind", ["bn254", "ecdsa"])
def test_a_key_is_imported_from_a_pipe_and_need_never_lie_on_the_disk(kind: str) -> None:
    """As the shell makes one of `--from <(vault read …)`."""
    Path("bare").write_text("0x" + "02" * 32)
    made = answer("import", "key.json", "--from", "bare", "--kind", kind)
    for name in ("bare", "key.json"):
        read, write = os.pipe()
        os.write(write, Path(name).read_bytes())
        os.close(write)
        piped = ("--from", f"/dev/fd/{read}", "--from-password-file", "password", "--kind", kind)
        assert answer("import", f"of-{name}", *piped) == made | {"keystore": f"of-{name}"}
        os.close(read)


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        *((text, "bn254") for text in ("0", "-1", "1" * 90, "secret", "")),
        *((text, "ecdsa") for text in ("00" * 32, "ff" * 32, "12" * 31, "secret", "")),
    ],
)
def test_invalid_key_is_rejected_and_not_shown(text: str, kind: str) -> None:
    Path("bare").write_text(text)
    said = refusal("import", "key.json", "--from", "bare", "--kind", kind)
    assert "bare has neither a keystore nor" in said
    assert len(text) < 5 or text not in said
    assert not Path("key.json").exists()


@pytest.mark.parametrize(("kind", "form"), [("bn254", "ethereum"), ("ecdsa", "eip2335"), ("ecdsa", "legacy")])
def test_a_key_has_no_form_of_the_other_curve(kind: str, form: str) -> None:
    answer("new", "key.json", "--kind", kind)
    said = refusal(
        "export", "key.json", "--to", "other.json", "--form", form, "--to-password-file", "password"
    )
    assert f"Format {form} is only for" in said
    assert not Path("other.json").exists()


def test_wrong_password_error_names_the_file() -> None:
    for kind in ("bn254", "ecdsa"):
        answer("new", f"{kind}.json", "--kind", kind)
    Path("password").write_text("wrong")
    for kind in ("bn254", "ecdsa"):
        assert f"{kind}.json: The password is wrong." in refusal("show", f"{kind}.json")


def test_a_password_that_is_not_in_a_file_is_asked_for_and_not_shown() -> None:
    result = run("new", "key.json", typed="hidden word\nhidden word\n")
    assert result.exit_code == 0
    assert "hidden word" not in result.output
    Path("password").write_text("hidden word")
    answer("show", "key.json")


def test_output_stays_machine_readable_with_a_password_prompt() -> None:
    answer("new", "key.json")
    result = run("show", "key.json", "-o", "json", typed="correct horse\n")
    assert json.loads(result.stdout) == answer("show", "key.json")
    assert "Password of key.json" in result.stderr


def test_invalid_keystore_is_rejected_before_the_password_prompt() -> None:
    Path("key.json").write_text("{}")
    result = run("show", "key.json")
    assert isinstance(result.exception, ConfigError)
    assert "Password" not in result.output


def test_a_folders_keystores_are_listed_without_a_password() -> None:
    answer("new", "a.json")
    answer("new", "b.json", "--kind", "ecdsa")
    Path("c.json").write_text(json.dumps(DEVKIT["keystore"]))
    Path("of-eigenlayer.json").write_text(
        json.dumps({"pubKey": "E([1,2])", "crypto": DEVKIT["keystore"]["crypto"]})
    )
    Path("notes.txt").write_text("no key")
    Path("d.json").write_text('{"not": "a keystore"}')
    Path("folder").mkdir()
    listed = json.loads(run("list", ".", "-o", "json").stdout)
    assert [(row["file"], row["form"]) for row in listed] == [
        ("a.json", "eip2335"),
        ("b.json", "ethereum"),
        ("c.json", "legacy"),
        ("of-eigenlayer.json", "legacy"),
    ]
    assert listed[2]["public key, as the file says"] == DEVKIT["pubkey_hex"]
    assert listed[3]["public key, as the file says"] == "E([1,2])"


def where(**others: str) -> tuple[str, ...]:
    """The options of a registration, as the vector has it."""
    options = {
        "operator": REGISTRATION["operator"],
        "avs": REGISTRATION["avs"],
        "operator-set": str(REGISTRATION["operator_set_id"]),
        "chain-id": str(REGISTRATION["chain_id"]),
        "registrar": REGISTRATION["key_registrar"],
    }
    return tuple(part for name, value in (options | others).items() for part in (f"--{name}", value))


def test_the_registration_of_a_bn254_key_is_what_eigenlayers_contract_takes() -> None:
    Path("bare").write_text(REGISTRATION["sk"])
    answer("import", "key.json", "--from", "bare")
    printed = answer("registration", "key.json", *where())
    assert printed["digest"] == REGISTRATION["digest"]
    assert printed["key data"] == REGISTRATION["key_data"]
    assert printed["proof of possession"] == REGISTRATION["signature_64"]
    assert printed["call"].startswith(load("abi_identifiers")["contracts"]["KeyRegistrar"]["functions"][CALL])
    for part in ("key_data", "signature_64", "operator", "avs"):
        assert REGISTRATION[part][2:] in printed["call"]
    for changed in ({"operator": "0x" + "0c" * 20}, {"operator-set": "8"}, {"chain-id": "2"}):
        assert answer("registration", "key.json", *where(**changed))["digest"] != printed["digest"]


def test_the_registration_of_an_ecdsa_key_is_signed_by_it() -> None:
    Path("bare").write_text(ETHEREUM.hex())
    answer("import", "key.json", "--from", "bare", "--kind", "ecdsa")
    printed = answer("registration", "key.json", *where())
    key = address_of(ETHEREUM)
    assert printed["key data"] == "0x" + bytes(key).hex()
    digest = ecdsa_key_registration_digest(
        Address.parse(REGISTRATION["key_registrar"]),
        ChainId(REGISTRATION["chain_id"]),
        Address.parse(REGISTRATION["operator"]),
        OperatorSetId(Address.parse(REGISTRATION["avs"]), REGISTRATION["operator_set_id"]),
        key,
    )
    assert printed["digest"] == "0x" + digest.hex()
    assert recover_signer(digest, bytes.fromhex(printed["proof of possession"][2:])) == key


def agent_settings(operator_sets: list[dict[str, Any]]) -> None:
    """An agent's file, with these sets."""
    Path("operator").write_text(ETHEREUM.hex())
    settings = {
        "chain": {"rpc_url": "http://node", "chain_id": 5, "state_machine": REGISTRATION["avs"]},
        "bus": {},
        "operator_key": {"file": "operator"},
        "journal": "journal",
        "operator_sets": [
            {"avs": REGISTRATION["avs"], "number": REGISTRATION["operator_set_id"], **number}
            for number in operator_sets
        ],
        "workflows": ["workflow.py:it"],
    }
    Path("agent.yaml").write_text(json.dumps(settings))


def test_a_key_that_stays_with_a_remote_signer_proves_itself_for_its_registration() -> None:
    for name, secret in (("api-key", API_KEY), ("key-password", PASSWORD)):
        Path(name).write_text(secret)
    with serving(Cerberus(SecretKey(int(REGISTRATION["sk"])))) as server:
        cerberus = {
            "address": f"127.0.0.1:{server.port}",
            "public_key": REGISTRATION["key_data"],
            "api_key_file": "api-key",
            "password_file": "key-password",
            "plaintext": True,
        }
        agent_settings([{"bls_key": {"cerberus": cerberus}, "ecdsa_key": {"file": "operator"}}])
        printed = answer("registration", *where(), "--agent-config", "agent.yaml")
        assert printed["proof of possession"] == REGISTRATION["signature_64"]
        of_account = answer("registration", *where(), "--agent-config", "agent.yaml", "--kind", "ecdsa")
        assert of_account["key data"] == "0x" + bytes(address_of(ETHEREUM)).hex()
        another = where(**{"operator-set": "9"})
        assert "has no bn254 key" in refusal("registration", *another, "--agent-config", "agent.yaml")


def test_a_registration_is_of_one_key() -> None:
    answer("new", "key.json")
    for arguments in ((), ("key.json", "--agent-config", "agent.yaml")):
        assert run("registration", *where(), *arguments).exit_code == 2


def test_no_command_prints_a_secret() -> None:
    scalar = 0x1234_5678_9ABC_DEF0_1234_5678_9ABC_DEF0
    Path("bare").write_text(str(scalar))
    shown = "".join(
        json.dumps(answer(*arguments))
        for arguments in (
            ("import", "key.json", "--from", "bare"),
            ("show", "key.json"),
            (
                "export",
                "key.json",
                "--to",
                "other.json",
                "--form",
                "legacy",
                "--to-password-file",
                "password",
            ),
            ("registration", "key.json", *where()),
        )
    )
    for secret in (str(scalar), f"{scalar:x}", "correct horse"):
        assert secret not in shown


@pytest.mark.processes
def test_where_a_password_would_be_seen_none_is_asked_for() -> None:
    command = [sys.executable, "-m", "hourglass.cli", "keys", "new", "key.json"]
    result = subprocess.run(
        command, input="secret\n" * 2, capture_output=True, text=True, start_new_session=True
    )
    assert result.returncode == 2
    assert "use --password-file" in result.stderr
    assert "Warning" not in result.stderr
    assert not Path("key.json").exists()
