"""`hourglass dev --rehearse` takes a new project through a real network's rules, with no file edited."""

import asyncio
import json
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest
from e2e.test_templates import EFFECTS
from e2e.test_tutorial import Terminal, wait_for_output
from support.guides.pages import blocks
from support.rig_settings import differences, listed, read_nodes
from support.waiting import TIMEOUT_S

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.common.keccak import keccak
from hourglass.testing.story import LocalChain
from hourglass.workflow.review.timing_warnings import MIN_CONFIRMATIONS

GUIDE = "docs/developers/rehearse-a-release.md"
GUARD_GUIDE = "docs/developers/depeg-guard.md"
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
    same_start, status, test = blocks(GUARD_GUIDE, "sh")
    assert same_start == start
    *create, rehearse = start.splitlines(keepends=True)
    terminal.run("".join(create))
    written = {path: path.read_bytes() for path in terminal.folder.iterdir() if path.is_file()}
    with terminal.running(f"{rehearse.strip()} --operators 1") as network:
        output = read_until_ready(network)
        for text in (*EFFECTS["depeg-guard"], "multisig$ hourglass policy allow-starter"):
            assert text in output
        assert all(line in output for line in blocks(GUARD_GUIDE, "text")[0].splitlines())
        assert "Pool.pause()" in terminal.run(status)
        assert re.search(r"used [1-9][\d,]+ gas, and paid 0\.0*[1-9]", output)
        assert "Pool.pause()" in terminal.run(second_terminal)
        policy = json.loads((terminal.folder / "addresses.json").read_text())["31337"]["Policy"]
        terms = json.loads(terminal.run(f"hourglass policy show {policy} -o json"))
        assert terms["policy owner"] != terms["proposer"]
        parties = (terminal.folder / ".hourglass/network.yaml").resolve().parents[1]
        assert differences(read_nodes(parties)) == listed("Rehearsal")
    assert network.returncode == 0
    assert {path: path.read_bytes() for path in written} == written
    assert not (terminal.folder / ".hourglass").exists()
    assert "0 errors, 0 warnings" in terminal.run(test.splitlines()[-1])  # test_templates.py runs pytest


@pytest.mark.soak
@pytest.mark.timeout(1_200)
async def test_the_guard_pauses_two_blocks_after_its_event_is_confirmed(tmp_path: Path) -> None:
    """Run with -s to see the figures of docs/benchmarks.md."""
    terminal = Terminal(tmp_path)
    *create, rehearse = blocks(GUARD_GUIDE, "sh")[0].splitlines(keepends=True)
    terminal.run("".join(create))
    with terminal.running(f"{rehearse.strip()} --block-time 12") as network:
        await asyncio.to_thread(read_until_ready, network)
        async with EvmChain.connect(load_network(terminal.folder / ".hourglass/network.yaml").chain) as chain:

            async def find(event: str) -> list[dict[str, Any]]:
                query = {"fromBlock": "earliest", "topics": ["0x" + keccak(event.encode()).hex()]}
                return list(await chain.rpc.request("eth_getLogs", query))

            await LocalChain(chain.rpc, (), print).until_completed(2)
            (first, event), (paused,) = await find("LargeWithdrawal(uint256)"), await find("Paused()")
            numbers = range(int(first["blockNumber"], 16), (await chain.head()).number + 1)
            receipts = [r for n in numbers for r in await chain.rpc.request("eth_getBlockReceipts", hex(n))]
            executions = [log["topics"][1] for log in await find("WorkflowCompleted(bytes32)")]
    false_alarm, pause = (
        [int(r["gasUsed"], 16) for r in receipts if any(execution in log["topics"] for log in r["logs"])]
        for execution in executions
    )
    waited = int(paused["blockNumber"], 16) - int(event["blockNumber"], 16) - MIN_CONFIRMATIONS
    print(f"{waited} blocks. Gas: {sum(false_alarm):,} {false_alarm}, and {sum(pause):,} {pause}.")  # noqa: T201
    assert waited <= 2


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
