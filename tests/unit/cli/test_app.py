"""What the command says of itself, and where it can't do what it was asked for."""

import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from support.closed_port import CLOSED_ADDRESS

from hourglass.cli.app import main

FULL = Path("/dev/full")


@pytest.mark.processes
@pytest.mark.skipif(not FULL.exists(), reason="this system has no disk that is always full")
def test_a_full_disk_is_no_bug() -> None:
    with FULL.open("w") as disk:
        command = [sys.executable, "-m", "hourglass.cli", "config", "schema", "network"]
        result = subprocess.run(command, stdout=disk, stderr=subprocess.PIPE, text=True, check=False)
    assert result.returncode == 1
    assert result.stderr == "Error: The disk is full, so the output is incomplete. → Free some space.\n"


@pytest.fixture
def hourglass(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Callable[..., tuple[int, str, str]]:
    """Run the command here, in a folder of its own: exit code, standard output, standard error."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "200")

    def run(*arguments: str) -> tuple[int, str, str]:
        monkeypatch.setattr(sys, "argv", ["hourglass", *arguments])
        with pytest.raises(SystemExit) as ended:
            main()
        return int(ended.value.code or 0), *capsys.readouterr()

    return run


@pytest.mark.parametrize(
    "arguments",
    [
        (),
        ("agent", "run"),
        ("aggregator", "run"),
        ("workflow", "register"),
        ("workflow", "execute"),
        ("status",),
        ("keys", "new"),
        ("keys", "import"),
        ("keys", "show"),
        ("bench", "certify"),
        ("bench", "phase"),
        ("bench", "delivery"),
        ("bench", "gas"),
        ("bench", "overhead"),
        ("dev",),
        ("demo",),
    ],
    ids=" ".join,
)
def test_every_command_explains_itself(
    hourglass: Callable[..., tuple[int, str, str]], arguments: tuple[str, ...]
) -> None:
    code, said, _ = hourglass(*arguments, "--help")
    assert code == 0
    assert "Usage:" in said


def test_errors_say_what_to_do_and_never_show_a_traceback(
    hourglass: Callable[..., tuple[int, str, str]], tmp_path: Path
) -> None:
    execution, network = "0x" + "00" * 32, tmp_path / "network.yaml"

    def refused(code: int, *arguments: str) -> str:
        ended, said, complaint = hourglass(*arguments)
        assert ended == code, complaint
        assert said == ""
        assert "Traceback" not in complaint
        return complaint

    assert "start a local network with `hourglass dev`" in refused(2, "status", execution)
    chain = f"chain_id: 1, state_machine: '0x{'11' * 20}'"
    network.write_text(f"chain: {{rpc_url: 'http://user:hunter2@{CLOSED_ADDRESS}/key', {chain}}}\n")
    unreachable = refused(3, "status", execution, "-n", str(network))
    assert "hunter2" not in unreachable
    assert "/key" not in unreachable
    refused(2, "status", "0x1234", "-n", str(network))
    network.write_text("chain: {rpc_url: 1}\nmoon: full\n")
    invalid = refused(2, "status", execution, "-n", str(network))
    assert "chain.chain_id" in invalid
    assert "moon" in invalid
    refused(2, "workflow", "register")


def test_a_taken_port_is_named_before_anything_starts(hourglass: Callable[..., tuple[int, str, str]]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        code, _, complaint = hourglass("dev", "--chain-port", str(port))
    assert code == 2
    assert f"--chain-port {port} is not available" in complaint


def test_cover_buy_names_execute_cover(hourglass: Callable[..., tuple[int, str, str]]) -> None:
    code, _, error = hourglass("cover", "buy", "0x" + "11" * 32, "0.5")
    assert code == 2
    assert "workflow execute NAME --cover 0.5" in error
    assert "--cover" in error.partition("→")[2]
    assert "timeout" not in error
