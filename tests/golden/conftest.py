"""Commands that read the stored network, in this process.

`GOLDEN=write pytest tests/golden` stores their answers as the expected ones: for a new case, after `python -m golden`,
or where a sentence was reworded on purpose. Fields of `-o json`, recordings and records are released: they must not
change.
"""

import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml
from golden.stored import DATA, StoredBus, aggregator, chain
from support.waiting import TIMEOUT_S

from hourglass.bus.nats import NatsBus
from hourglass.cli.app import main
from hourglass.cli.common.output import UNLIMITED_WIDTH
from hourglass.cli.common.screen import out
from hourglass.monitoring import status_client

EXPECTED = Path(__file__).parent / "expected"

Ask = Callable[..., str]
"""Runs a command with the stored network; gives what it prints. `code`: its exit code."""
Same = Callable[[str, bytes], None]
"""Holds bytes against the expected file of this name."""


@pytest.fixture(scope="session")
def executions() -> dict[str, str]:
    """Ids of the stored executions and tasks."""
    found: dict[str, str] = json.loads((DATA / "executions.json").read_bytes())
    return found


@pytest.fixture(scope="session")
def network_file(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Its chain and its aggregator answer; nodes' logs lie beside it."""
    folder = tmp_path_factory.mktemp("network")
    for log in DATA.glob("*/log.jsonl"):
        (folder / log.parent.name).mkdir()
        (folder / log.parent.name / log.name).write_bytes(log.read_bytes())
    settings = yaml.safe_load((DATA / "network.yaml").read_bytes())
    with chain() as anvil, aggregator() as api_url:
        settings["chain"]["rpc_url"] = anvil.rpc_url
        key = folder / "user.key"
        key.write_text(anvil.accounts[0].secret.hex(), "utf-8")
        settings |= {"aggregators": [api_url], "bus": {}, "key": {"file": str(key)}}
        file = folder / "network.yaml"
        file.write_text(yaml.safe_dump(settings), "utf-8")
        yield file


@pytest.fixture
def ask(network_file: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Ask:
    monkeypatch.setattr(NatsBus, "connect", lambda _: nullcontext(StoredBus()))
    monkeypatch.setenv("COLUMNS", str(UNLIMITED_WIDTH))
    monkeypatch.setattr(out, "width", UNLIMITED_WIDTH)
    # A busy machine must not look like a silent aggregator.
    monkeypatch.setattr(status_client, "API_TIMEOUT_S", TIMEOUT_S)

    def asked(*arguments: str, code: int = 0) -> str:
        monkeypatch.setattr(sys, "argv", ["hourglass", *arguments])
        monkeypatch.setenv("HOURGLASS_NETWORK", str(network_file))
        with pytest.raises(SystemExit) as ended:
            main()
        said = capsys.readouterr()
        assert (ended.value.code or 0) == code, said
        return said.out

    return asked


@pytest.fixture
def same() -> Same:
    def compared(name: str, found: bytes) -> None:
        file = EXPECTED / name
        if os.environ.get("GOLDEN") == "write":
            EXPECTED.mkdir(exist_ok=True)
            file.write_bytes(found)
        assert found == file.read_bytes()

    return compared
