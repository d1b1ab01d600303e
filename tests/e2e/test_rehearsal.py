"""`hourglass dev --rehearse` takes a new project through a real network's rules, with no file edited."""

import json
import re
import signal
import subprocess
from pathlib import Path

import pytest
from e2e.test_templates import EFFECTS
from e2e.test_tutorial import Terminal, wait_for_output
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S

GUIDE = "docs/developers/rehearse-a-release.md"
READY = "The rehearsal is running"
pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]


def read_until_ready(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    output = ""
    for line in process.stdout:
        output += line
        if READY in line:
            return output
    pytest.fail(output)


def test_a_new_guard_pauses_its_pool_under_a_real_networks_rules(tmp_path: Path) -> None:
    terminal, (start, second_terminal) = Terminal(tmp_path), blocks(GUIDE, "sh")
    *create, rehearse = start.splitlines(keepends=True)
    terminal.run("".join(create))
    written = {path: path.read_bytes() for path in terminal.folder.iterdir() if path.is_file()}
    with terminal.running(f"{rehearse.strip()} --operators 1") as network:
        output = read_until_ready(network)
        for text in (*EFFECTS["depeg-guard"], "multisig$ hourglass policy allow-starter"):
            assert text in output
        assert re.search(r"used [1-9][\d,]+ gas, and paid 0\.0*[1-9]", output)
        assert "Pool.pause()" in terminal.run(second_terminal)
        policy = json.loads((terminal.folder / "addresses.json").read_text())["31337"]["Policy"]
        terms = json.loads(terminal.run(f"hourglass policy show {policy} -o json"))
        assert terms["policy owner"] != terms["proposer"]
    assert network.returncode == 0
    assert {path: path.read_bytes() for path in written} == written
    assert not (terminal.folder / ".hourglass").exists()


@pytest.mark.soak
@pytest.mark.parametrize("template", sorted(EFFECTS.keys() - {"depeg-guard"}))
def test_every_template_reaches_its_effect(template: str, tmp_path: Path) -> None:
    terminal = Terminal(tmp_path)
    terminal.run(f"hourglass new service --template {template}\ncd service\n")
    with terminal.running("hourglass dev --rehearse --operators 2") as network:
        assert EFFECTS[template][-1] in read_until_ready(network)


@pytest.mark.soak
@pytest.mark.parametrize("step", ["avs apply", "avs join", "agent run", "release publish"])
def test_ctrl_c_during_a_step_leaves_no_file(step: str, tmp_path: Path) -> None:
    terminal = Terminal(tmp_path)
    terminal.run("hourglass new service --template keeper\ncd service\n")
    (temporary := tmp_path / "tmp").mkdir()
    with terminal.running(f"env TMPDIR={temporary} hourglass dev --rehearse --operators 1") as network:
        wait_for_output(network, step)
        network.send_signal(signal.SIGINT)
        assert network.wait(TIMEOUT_S) == 0
    assert not [path for path in temporary.glob("hourglass-*") if "lock" not in path.name]
