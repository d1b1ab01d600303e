"""Runs the authors' guides to writing, testing and publishing, with the files and commands taken from the pages."""

import asyncio
import hashlib
import json
import re
import shutil
import zipfile
from pathlib import Path

import pytest
from e2e.test_tutorial import Terminal, wait_for_output
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.localnet.development_chain import DevelopmentChain

WRITE = "docs/developers/write-a-workflow.md"
TEST = "docs/developers/test-a-workflow.md"
GUIDE = "docs/developers/releases.md"
BUNDLES = "docs/reference/releases.md"
FORBIDDEN = """
import os, socket, subprocess
from hourglass import Context, Workflow

service = Workflow("probe")


@service.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def denied(ctx: Context) -> str:
    attempts = {{
        "read": lambda: open({outside!r}).close(),
        "write": lambda: open(__file__ + ".txt", "w").close(),
        "socket": lambda: socket.socket().close(),
        "process": lambda: subprocess.run(["true"]),
        "variable": lambda: os.environ["PRICE_FEED_URL"],
    }}
    names = []
    for name, attempt in attempts.items():
        try:
            attempt()
        except (OSError, KeyError):
            names.append(name)
    return "denied: " + "+".join(names) + "."
"""
pytestmark = [pytest.mark.network, pytest.mark.timeout(15 * TIMEOUT_S)]


def add_dependency(project: Path, wheels: Path) -> None:
    """Lock a wheel that exists only in the local index, and use it in the handler."""
    wheel = wheels / "rate_units-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("rate_units.py", "UNITS = 1\n")
        archive.writestr(
            "rate_units-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: rate-units\nVersion: 1.0\n"
        )
        archive.writestr(
            "rate_units-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
        )
        archive.writestr("rate_units-1.0.dist-info/RECORD", "")
    locked = f"rate-units==1.0 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"
    (project / "requirements.txt").write_text(locked, "utf-8")
    source = (project / "workflow.py").read_text("utf-8")
    source = source.replace("    headers =", "    from rate_units import UNITS\n\n    headers =")
    (project / "workflow.py").write_text(source, "utf-8")


def price_in(output: str) -> int:
    """Return the result of the last phase that `workflow execute` printed."""
    (result,) = re.findall(r"^result +([\d,]+)", output, re.MULTILINE)
    return int(result.replace(",", ""))


async def advance_clock(rpc_url: str, seconds: int) -> None:
    async with DevelopmentChain.connect(rpc_url) as chain:
        await chain.increase_time(seconds)


def wait_for_scheduled_execution(terminal: Terminal, list_executions: str, rpc_url: str) -> None:
    """Wait for a completed execution beyond the four that the test has started."""

    def has_completed() -> bool:
        assert "running" in terminal.run("hourglass schedule list")
        listed = terminal.run(list_executions)
        if "RUNNING" not in listed:
            asyncio.run(advance_clock(rpc_url, 10))
        return listed.count("COMPLETED") > 4

    eventually_blocking(has_completed, "a scheduled execution", timeout_s=3 * TIMEOUT_S)


def test_guide_publishes_upgrades_rolls_back_and_verifies(tmp_path: Path) -> None:
    terminal, wheels = Terminal(tmp_path), tmp_path / "wheels"
    wheels.mkdir()
    (create, validate), (test, _fork), (verify,) = (blocks(page, "sh") for page in (WRITE, TEST, BUNDLES))
    serve, publish, status, upgrade, roll_back, schedule, list_executions, with_dependency, close = blocks(
        GUIDE, "sh"
    )
    terminal.run(create)
    terminal.save_files(WRITE)
    terminal.save_files(TEST)
    assert "0 errors" in terminal.run(validate)
    assert "3 passed" in terminal.run(test)
    with terminal.running(f"{serve.strip()} --operators 1 --index {wheels}") as network:
        rpc_url = wait_for_output(network, r"^ +chain +(http\S+)")[1]
        wait_for_output(network, "creator +0x")
        wait_for_output(network, "handlers +confined")
        assert round(price_in(terminal.run(publish)), -4) == 500_000
        assert re.search(r"rates v1 \(current\)\s+✓ [\d.]+ % of operator set 1", terminal.run(status))
        upgraded = terminal.run(upgrade)
        assert "3 passed" in upgraded
        assert round(price_in(upgraded), -4) == 550_000
        wait_for_output(network, r"workflow\.py has changed\. rates runs a published release")
        rolled_back = terminal.run(roll_back)
        assert round(price_in(rolled_back), -4) == 500_000  # although the local file has the new code
        assert "rates v1, rates v3 (current)" in rolled_back
        assert re.search(r"rates\W+60s\W.*running", terminal.run(schedule))
        add_dependency(terminal.folder, wheels)
        terminal.run(f"export PIP_INDEX_URL={wheels} XDG_CACHE_HOME={tmp_path}/cache\n{with_dependency}")
        assert round(price_in(terminal.run("hourglass workflow execute rates")), -2) == 5_500
        wait_for_scheduled_execution(terminal, list_executions, rpc_url)
        latest, previous, *_ = json.loads(terminal.run("hourglass release list -o json"))
        terminal.run(f"{close.rstrip()} --yes")
        assert "running" not in terminal.run("hourglass schedule list")
    checkout = Terminal(shutil.copytree(terminal.folder, tmp_path / "checkout"))
    checkout.run(verify.replace("0x…", latest["digest"]))
    assert checkout.run(f"{verify.strip().replace('0x…', previous['digest'])} || echo exit $?").endswith(
        "exit 1\n"
    )


@pytest.mark.parametrize("is_new", [True, False])
def test_dev_confines_only_new_projects_also_after_an_edit(is_new: bool, tmp_path: Path) -> None:
    terminal, outside = Terminal(tmp_path), tmp_path / "outside.txt"
    outside.touch()
    terminal.run(blocks(WRITE, "sh")[0])
    if not is_new:
        (terminal.folder / "hourglass.yaml").write_text("workflows: [workflow.py]\n", "utf-8")
    code, source = terminal.folder / "workflow.py", FORBIDDEN.format(outside=str(outside))
    code.write_text(source, "utf-8")
    with terminal.running("hourglass dev --operators 1") as network:
        wait_for_output(network, "handlers +confined" if is_new else "handlers +not confined")
        wait_for_output(network, "each saved change")
        code.write_text(source.replace("denied: ", "no "), "utf-8")
        wait_for_output(network, "run the new code")
        output = terminal.run("hourglass workflow register workflow.py && hourglass workflow execute probe")
    assert ("no read+write+socket+process+variable." if is_new else "no .") in output
