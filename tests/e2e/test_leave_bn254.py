"""docs/operators/leave-bn254.md, walked by its own commands and settings on a network of real processes.

Step 2 and the transactions of step 3 go to EigenLayer; here the owner of the local table publishes what they lead to.
"""

import asyncio
import json
import re
import shlex
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from support import commands
from support.nodes.local_network_driver import LocalNetworkDriver
from support.servers.nats_reloads import reload_server

from hourglass.chain.calls import ExecuteWorkflow, SetBn254End
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.errors import RevertedError
from hourglass.localnet.deployment import ECDSA_TABLE, PUBLISH_GAS_PER_OPERATOR, SETUP_GAS, DeploymentScript
from hourglass.localnet.local_network import LocalNode, NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ChainTime, ExecutionId

pytestmark = [pytest.mark.network, pytest.mark.timeout(300)]

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "operators" / "leave-bn254.md").read_text("utf-8")
PAGE += (DOCS / "archive" / "networks.md").read_text("utf-8")  # Step 3 without an AVS file.
BLOCKS = re.findall(r"^```([^\n]*)\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
"""Fenced ones: how each is marked, and what it says."""
SHELL = "".join(text for marked, text in BLOCKS if marked == "sh").splitlines()
(SETTINGS,) = [text for marked, text in BLOCKS if not marked]
(NEW_LINE,) = [text for marked, text in BLOCKS if marked.startswith("python")]
STAKES = (400, 250, 150)
OLD_SET, NEW_SET = 1, 11
NOTICE_S = 60
"""Between naming the last second and that second."""
WORKFLOW = '''\
import asyncio
import os
from pathlib import Path

from hourglass import Context, Workflow

oracle = Workflow("price-oracle")


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def answer(ctx: Context) -> bytes:
    """The payload, once there is a file of that name."""
    while not await asyncio.to_thread(Path(os.environ["GATES"], ctx.payload.decode()).exists):
        await asyncio.sleep(0.05)
    return ctx.payload
'''


@dataclass(frozen=True)
class Walk:
    """The network, and the folder in which the commands are given."""

    play: LocalNetworkDriver
    folder: Path

    async def run(self, beginning: str, told: Mapping[str, str] | None = None, *more: str) -> Any:
        """Run the page's command that begins so, with these words in place of its own; its answer."""
        (line,) = {line for line in SHELL if line.startswith(beginning)}
        words = [(told or {}).get(word, word) for word in shlex.split(line)[1:]]
        finished = await asyncio.to_thread(commands.run, *words, *more, "-o", "json", cwd=self.folder)
        assert finished.returncode == 0, finished.stdout + finished.stderr
        return json.loads(finished.stdout)

    def open_gate(self, payload: str) -> None:
        """Let handlers answer this execution."""
        (self.folder / payload).touch()

    async def ends(self, execution: ExecutionId, status: ExecutionStatus = ExecutionStatus.COMPLETED) -> None:
        assert await self.play.until_ended(execution) is status


@pytest.fixture
async def walk(tmp_path: Path) -> AsyncIterator[Walk]:
    """Three operators in one set with BN254 keys."""
    (tmp_path / "workflow.py").write_text(WORKFLOW, "utf-8")
    spec = f"{tmp_path / 'workflow.py'}:oracle"
    operators = tuple(
        OperatorPlan(f"operator-{number}", stake, (spec,), {"GATES": str(tmp_path)})
        for number, stake in enumerate(STAKES, start=1)
    )
    pace = {"solicit_s": 0.5, "turn_s": 1.0, "resubmit_s": 0.5}
    async with start_local(NetworkPlan(operators, secured=True, pace=pace)) as network:
        (tmp_path / "network.yaml").symlink_to(network.network_file)
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            yield Walk(LocalNetworkDriver(network, chain, config), tmp_path)


async def test_an_avs_leaves_bn254_by_the_page(walk: Walk) -> None:
    play, network = walk.play, walk.play.network
    spec = f"{walk.folder / 'workflow.py'}:oracle"
    early, late, dropped = [await play.execute(spec, payload) for payload in (b"early", b"late", b"dropped")]
    old = await play.phase(early, 0)

    await publish_new_set(walk, [await join(walk, node) for node in network.agents])
    nats = network.nats
    options = (
        "--host",
        "localhost",
        "--host",
        "127.0.0.1",
        "--listen",
        "0.0.0.0",  # As the network began: a running server can't change it.
        "--port",
        str(nats.port),
        "--observer",
        "commands",
    )
    rows = await walk.run("hourglass bus init", {"/etc/nats": str(nats.folder)}, *options)
    assert {row["change"] for row in rows} == {"stays"}
    await reload_server(nats)
    with (walk.folder / "workflow.py").open("a", encoding="utf-8") as file:
        file.write(f"\n\n{NEW_LINE}")
    # Requests stop at a quorum. Every quorum needs the first agent, so if it restarts last, all get them again.
    for node in reversed(network.agents):
        await serve_both(walk, node)
    # A journal covers a new operator set only from the second after the restart.
    await network.anvil.increase_time(2)

    assert (await walk.run("hourglass workflow register workflow.py:on_ecdsa"))["version"] > 1
    walk.open_gate("ETH")
    ended = await walk.run("hourglass workflow execute", {"ETH/USD": "ETH"})
    assert ended["status"] == "COMPLETED"
    new = await play.phase(ExecutionId(bytes.fromhex(ended["execution"][2:])), 0)
    assert (old.operator_set.number, new.operator_set.number) == (OLD_SET, NEW_SET)

    running = await walk.run("hourglass status --state running")
    assert {row["execution"] for row in running} == {
        "0x" + execution.hex() for execution in (early, late, dropped)
    }
    example = re.findall(r"workflow cancel (0x\w+)", PAGE)[0]
    await walk.run("hourglass workflow cancel", {example: "0x" + dropped.hex()})
    await walk.ends(dropped, ExecutionStatus.CANCELLED)

    sender = TransactionSender(play.chain, play.admin)
    now = (await play.phase(late, 0)).as_of
    await sender.send(SetBn254End(ChainTime(now + NOTICE_S)))
    walk.open_gate("early")
    await walk.ends(early)
    await network.anvil.increase_time(NOTICE_S + 1)
    walk.open_gate("late")
    await play.until_signed(late, 0, len(STAKES))
    with pytest.raises(RevertedError) as refused:
        await sender.send(ExecuteWorkflow(old.workflow_id, b"too late"))
    assert refused.value.error_name == "Bn254Ended"

    async def explained() -> bool:
        named = ("why", "0x" + late.hex(), "-n", "network.yaml", "-o", "json")
        told = json.loads((await asyncio.to_thread(commands.run, *named, cwd=walk.folder)).stdout)
        return "no longer accepts signatures by BN254 keys" in told["sentence"]

    await play.until("the reason why the last one comes to no result", explained)
    assert (await walk.run("hourglass workflow execute", {"ETH/USD": "ETH"}))["status"] == "COMPLETED"


async def join(walk: Walk, node: LocalNode) -> str:
    """Step 3: an operator's new key, beside its old one; the address that it is registered by."""
    told = {
        "operator.set-11.json": str(walk.folder / node.name) + ".json",
        "set-11.password": str(walk.folder / "password"),
        "$OPERATOR": str(node.account.address),
        "$AVS": str(walk.play.network.deployment.avs),
        "$KEY_REGISTRAR": "0x" + "ab" * 20,
    }
    (walk.folder / "password").write_text("secret", "utf-8")
    key = await walk.run("hourglass keys new", told)
    if node is walk.play.network.agents[0]:
        registration = await walk.run("hourglass keys registration", told)
        assert registration["key data"] == key["address"].lower()
    return str(key["address"])


async def publish_new_set(walk: Walk, keys: list[str]) -> None:
    """What EigenLayer's table transport does."""
    network = walk.play.network
    which = (str(network.deployment.avs), NEW_SET)
    rows = [
        (str(node.account.address), key, [stake])
        for node, key, stake in zip(network.agents, keys, STAKES, strict=True)
    ]
    script = await DeploymentScript.for_account(network.anvil, network.deployment.admin)
    table, gas = network.deployment.ecdsa_table, SETUP_GAS + PUBLISH_GAS_PER_OPERATOR * len(rows)
    script.call(ECDSA_TABLE, table, SETUP_GAS, "configureOperatorSet", which, 0)
    script.call(ECDSA_TABLE, table, gas, "publishTable", which, rows)
    await script.run()


async def serve_both(walk: Walk, node: LocalNode) -> None:
    """Step 5: the page's settings beside those that stand there, looked at by `hourglass doctor`, and a restart."""
    shown = yaml.safe_load(SETTINGS)
    (added,) = shown["operator_sets"]
    added["avs"] = str(walk.play.network.deployment.avs)
    added["ecdsa_key"] = {
        "file": f"{walk.folder / node.name}.json",
        "password_file": str(walk.folder / "password"),
    }
    path = walk.play.network.folder / node.name / "config.yaml"
    settings = yaml.safe_load(path.read_text("utf-8"))
    settings["operator_sets"].append(added)
    settings["workflows"] += [f"{walk.folder}/{name}" for name in shown["workflows"]]
    path.write_text(yaml.safe_dump(settings), "utf-8")
    if node is walk.play.network.agents[0]:
        checks = json.dumps(await walk.run("hourglass doctor agent", {"agent.yaml": str(path)}))
        assert f"ECDSA key for {added['avs']}/{NEW_SET}" in checks
    await node.process.stop(at_once=True)  # The gated handlers would use up the whole grace period.
    await node.process.start()
