"""`hourglass export --html`: the console's page as a file."""

import asyncio
import subprocess
from pathlib import Path

import pytest
import yaml
from console.scene import Scene
from support.closed_port import CLOSED_URL
from support.commands import error_message, run

pytestmark = [pytest.mark.processes, pytest.mark.asyncio(loop_scope="module")]


async def _export(folder: Path, aggregators: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
    chain = {"rpc_url": CLOSED_URL, "chain_id": 31_337, "state_machine": "0x" + "aa" * 20}
    network = folder / "network.yaml"
    network.write_text(yaml.safe_dump({"chain": chain, "aggregators": aggregators}))
    return await asyncio.to_thread(run, "export", "--html", *arguments, "--network", str(network), cwd=folder)


async def test_an_execution_is_saved_as_a_file_that_needs_nothing_else(shown: Scene, tmp_path: Path) -> None:
    execution = await shown.completed(b"ETH/USD")
    url = shown.url.removesuffix("/console/")
    # One that is down is passed over.
    finished = await _export(tmp_path, [CLOSED_URL, url], "0x" + execution.hex(), "saved.html")
    assert finished.returncode == 0, finished.stderr
    page = (tmp_path / "saved.html").read_text("utf-8")
    assert "ETH/USD=5001" in page
    assert "src=" not in page
    assert "http-equiv" in page


async def test_export_of_an_unknown_execution_fails_with_each_aggregators_response(
    shown: Scene, tmp_path: Path
) -> None:
    url = shown.url.removesuffix("/console/")
    said = error_message(await _export(tmp_path, [CLOSED_URL, url], "0x" + "00" * 32))
    assert f"{CLOSED_URL} is unreachable" in said
    assert f"{url} does not know this execution" in said
