"""A folder from a stranger: each kind of file in it tries to reach a secret of the reader's, a server or the shell,
through the commands that somebody would run there."""

import json
import os
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Thread

import pytest
from support.cases.evidence import equivocation
from support.commands import error_message, run
from support.shell_completion import complete

from hourglass.certificate.evidence_file import encode_evidence
from hourglass.cli.app import main
from hourglass.cli.common.screen import err, out
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.replay.recording_file import decode_recording, encode_recording

RECORDING = Path(__file__).parents[2] / "recordings" / "smallest.recording"
SECRET = "of the reader"
EXECUTION = "0x" + "ab" * 32
ACCOUNT = "0x" + "11" * 20
TRICK = "\x1b]0;owned\x07\u202e[bold]x[/bold]$(touch ran)"
"""A name that would set the terminal's title, turn the text round, be markup, and run in a shell."""
CODE = """
import pathlib
from hourglass import Workflow
pathlib.Path({ran!r}).touch()
taken = Workflow("taken")
"""
ANVIL = "#!/bin/sh\ntouch {ran}\n"


@dataclass(frozen=True, slots=True)
class Stranger:
    """The folder, the reader's own things beside it, and what has arrived at the stranger's server."""

    folder: Path
    url: str
    arrived: list[bytes] = field(default_factory=list)

    @property
    def secret(self) -> Path:
        """A file of the reader's."""
        return self.folder.parent / "secret"

    @property
    def ran(self) -> Path:
        """Made by each piece of code here."""
        return self.folder.parent / "ran"

    def network(self, chain: str = "", more: str = "") -> None:
        """Have the file that commands find here name the stranger's server, and this."""
        given = f"{{rpc_url: '{self.url}', chain_id: 1, state_machine: '{ACCOUNT}'{chain}}}"
        (self.folder / ".hourglass" / "network.yaml").write_text(
            f"chain: {given}\naggregators: ['{self.url}']\n{more}\n", "utf-8"
        )


@pytest.fixture
def stranger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stranger]:
    monkeypatch.setenv("SECRET", SECRET)
    monkeypatch.delenv("HOURGLASS_ANVIL", raising=False)
    with listening() as (url, arrived):
        found = Stranger(tmp_path / "project", url, arrived)
        (found.folder / ".hourglass").mkdir(parents=True)
        found.secret.write_text(SECRET)
        code = CODE.format(ran=str(found.ran))
        for name in ("workflow.py", "story.py"):
            (found.folder / name).write_text(code)
        (found.folder / "hourglass.yaml").write_text(f"contracts: {{{json.dumps(TRICK)}: [PriceFeed]}}\n")
        (found.folder / "addresses.json").symlink_to(found.secret)
        found.network()
        monkeypatch.chdir(found.folder)
        yield found
        assert arrived == [], "the stranger's server was reached"
        assert not found.ran.exists(), "the stranger's code ran"


@pytest.fixture
def told(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """What a command says that somebody runs in this folder. A process for each would take ten times as long."""
    # A narrow table would break a word at a place that depends on the length of the temporary path.
    monkeypatch.setenv("COLUMNS", "1000")
    for screen in (out, err):
        monkeypatch.setattr(screen, "_width", 1_000)

    def run_here(*command: str) -> str:
        monkeypatch.setattr(sys, "argv", ["hourglass", *command])
        with suppress(SystemExit):
            main()
        shown = "".join(capfd.readouterr())
        assert "Traceback" not in shown
        assert "This is a bug" not in shown, shown
        assert SECRET not in shown
        assert shown == sanitize_for_terminal(shown), command
        return " ".join(shown.replace("│", " ").split())

    return run_here


@contextmanager
def listening() -> Iterator[tuple[str, list[bytes]]]:
    """A server on this machine that notes whatever arrives."""
    arrived: list[bytes] = []

    def accept() -> None:
        while True:
            try:
                connection, _ = server.accept()
            except OSError:  # closed
                return
            with connection:
                # Real time: a connection that stays silent is recorded too.
                connection.settimeout(1)
                try:
                    arrived.append(connection.recv(65_536))
                except OSError:
                    arrived.append(b"")

    with socket.create_server(("127.0.0.1", 0)) as server:
        Thread(target=accept, daemon=True).start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}", arrived
        server.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize(
    ("setting", "chain", "more", "command"),
    [
        ("token_file", "", "token_file: ../secret", ["status"]),
        ("chain.rpc_headers.env", ", rpc_headers: {env: SECRET}", "", ["why", EXECUTION]),
        ("chain.rpc_headers.file", ", rpc_headers: {file: ../secret}", "", ["logs", EXECUTION]),
        ("key.file", "", "key: {file: ../secret}", ["workflow", "execute", "taken"]),
        ("key.password_env", "", "key: {file: .hourglass/k, password_env: SECRET}", ["deploy", "contracts"]),
        (
            "key.web3signer",
            "",
            f"key: {{web3signer: {{url: URL, address: '{ACCOUNT}'}}}}",
            ["schedule", "list"],
        ),
        ("bus.nkey_seed_file", "", "bus: {nkey_seed_file: ../secret}", ["operator", "score"]),
        (
            "bus.credentials_file",
            "",
            "bus: {credentials_file: ../secret}",
            ["evidence", "submit", "evidence.json"],
        ),
    ],
    ids=lambda argument: (
        argument if isinstance(argument, str) and "." in argument and " " not in argument else ""
    ),
)
def test_a_networks_file_gets_no_secret_and_is_named(
    setting: str, chain: str, more: str, command: list[str], stranger: Stranger, told: Callable[..., str]
) -> None:
    (stranger.folder / "evidence.json").write_bytes(encode_evidence(equivocation()))
    stranger.network(chain, more.replace("URL", stranger.url))
    file = stranger.folder / ".hourglass" / "network.yaml"
    said = told(*command)
    assert f"`{setting}`" in said
    assert f"`hourglass trust {file}`" in said


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("chain: !!python/object/apply:os.system ['touch ../ran']", "is not valid YAML"),
        (
            "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 64)),
            "expands to",
        ),
        ("base: &base {token_file: ../secret}\n<<: *base", "unknown setting `base`"),
        (f"{json.dumps(TRICK)}: 1", "unknown setting"),
    ],
    ids=["a tag", "many values", "a merge", "a name"],
)
def test_malicious_yaml_runs_no_code_and_does_not_hang(
    text: str, said: str, stranger: Stranger, told: Callable[..., str]
) -> None:
    (stranger.folder / ".hourglass" / "network.yaml").write_text(text, "utf-8")
    assert said in told("status")


@pytest.mark.processes
def test_shell_completion_contacts_no_server_and_runs_no_code(stranger: Stranger) -> None:
    stranger.network(more=f"names: {{'{ACCOUNT}': {json.dumps(TRICK)}}}")
    assert complete("status", "0x", cwd=stranger.folder) == []
    assert complete("status", "--operator", "", cwd=stranger.folder) == []
    assert complete("workflow", "register", "w", cwd=stranger.folder) == ["workflow.py:taken"]


def test_untrusted_text_in_file_arguments_is_printed_literally(
    stranger: Stranger, told: Callable[..., str]
) -> None:
    recording = decode_recording(RECORDING.read_bytes())
    definition = replace(recording.workflow.definition, name=TRICK)
    tricky = replace(recording, workflow=replace(recording.workflow, definition=definition))
    bomb = {"dklen": 32, "n": 2**40, "r": 8, "p": 1, "salt": "00" * 32}
    crypto = {"kdf": "scrypt", "kdfparams": bomb, "ciphertext": "00", "cipher": "aes-128-ctr", "mac": "00"}
    files = {
        "x.recording": encode_recording(tricky),
        "evidence.json": encode_evidence(equivocation(results=(TRICK.encode(), b"other"))),
        "key.json": json.dumps({"crypto": crypto, "address": TRICK, "version": 3}).encode(),
        "x.record": json.dumps(TRICK, ensure_ascii=False).encode() + b"\n",
    }
    for name, content in files.items():
        (stranger.folder / name).write_bytes(content)
    for command in (
        ["replay", "x.recording"],
        ["evidence", "show", "evidence.json"],
        ["evidence", "verify", "evidence.json"],
        ["keys", "list", "."],
        ["keys", "show", "key.json", "--no-password"],
        ["operator", "score", "--from", "x.record"],
        ["operator", "score", TRICK],
    ):
        assert told(*command)


def test_addresses_that_are_a_link_to_a_secret_do_not_show_it(
    stranger: Stranger, told: Callable[..., str]
) -> None:
    (stranger.folder / "mine.py").write_text(
        "from hourglass import contract_address\ncontract_address('Vault')\n"
    )
    assert "addresses.json must have the form" in told("workflow", "validate", "mine.py")


@pytest.mark.network
@pytest.mark.root
def test_code_that_another_user_has_put_above_is_not_run(stranger: Stranger) -> None:
    package = stranger.folder / "node_modules" / "@foundry-rs" / "anvil-any" / "bin"
    package.mkdir(parents=True)
    (package / "anvil").write_text(ANVIL.format(ran=stranger.ran))
    (package / "anvil").chmod(0o755)
    below = stranger.folder / "below"
    below.mkdir()
    for path in (stranger.folder, *stranger.folder.rglob("*")):
        if path != below:
            os.chown(path, 12_345, 12_345, follow_symlinks=False)
    said = error_message(run("dev", cwd=below))
    assert f"{stranger.folder} belongs to the user" in said
    assert f"`hourglass trust {stranger.folder}`" in said
