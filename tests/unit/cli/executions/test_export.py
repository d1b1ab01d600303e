"""`hourglass export` keeps what was exported before."""

from pathlib import Path

import pytest
from support.closed_port import CLOSED_URL
from typer.testing import CliRunner

from hourglass.cli.app import app

NETWORK = f"chain: {{rpc_url: '{CLOSED_URL}', chain_id: 7, state_machine: '0x{'11' * 20}'}}\n"


@pytest.mark.parametrize(
    ("name", "given"), [("mine.recording", ["mine.recording"]), ("0a0a0a0a.recording", [])]
)
def test_a_recording_is_never_written_over(
    name: str, given: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "network.yaml").write_text(NETWORK, "utf-8")
    (tmp_path / name).write_text("precious")
    result = CliRunner().invoke(app, ["export", "0x" + "0a" * 32, *given, "--network", "network.yaml"])
    assert f"{name} exists" in str(result.exception)
    assert (tmp_path / name).read_text() == "precious"
