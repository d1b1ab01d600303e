"""docs/developers/replace-an-operator.md, followed with two running streams on a secured bus.

The owner of the local table publishes what EigenLayer would after the page's `avs apply` steps.
"""

import asyncio
import json
import shlex
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any

import pytest
from support.guides.pages import blocks
from support.nodes.local_network_driver import LocalNetworkDriver
from support.servers.nats_reloads import reload_server
from typer.testing import CliRunner

from hourglass.bls.signatures import SecretKey
from hourglass.bus.node_keys import public_key
from hourglass.chain.client import EvmChain
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.localnet import deployment
from hourglass.localnet.deployment import PUBLISH_GAS_PER_OPERATOR, SETUP_GAS, TABLE, DeploymentScript
from hourglass.localnet.local_network import LocalNode, NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.identifiers import ExecutionId
from messages.subjects import agent_consumer_name

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

PAGE = "docs/developers/replace-an-operator.md"
WORKFLOW = """\
from hourglass import Context, Workflow

ticker = Workflow("ticker")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout="1d", interval="1s", keep="latest")
async def price(ctx: Context) -> int:
    return 500_100
"""


@dataclass
class Owner:
    play: LocalNetworkDriver
    notes: str = ""

    async def follow(self, section: str, *more: str, block: int = 0, **values: object) -> Any:
        """Run a block of the page, and return the output of its first command. `more` extends that command."""
        network, outputs = self.play.network, []
        for line in blocks(PAGE, "sh", section)[block].splitlines():
            if line.startswith("nats-server"):
                await reload_server(network.nats)
                continue
            words = shlex.split(Template(line.partition("#")[0]).substitute(values, SIGN=""))[1:]
            if words[:2] == ["bus", "init"]:
                words[2] = str(network.nats.folder)
            outputs.append(await self.run(*words, *(() if outputs else more)))
            if "prints $NEW" in line:
                values["NEW"] = outputs[0]["execution"]
        return outputs[0]

    async def run(self, *words: str) -> Any:
        arguments = *words, "--network", str(self.play.network.network_file), "-o", "json"
        ran = await asyncio.to_thread(CliRunner().invoke, app, arguments, catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        self.notes = ran.stderr
        return json.loads(ran.stdout)

    async def publish_table(self, node: LocalNode, key: SecretKey | None = None) -> None:
        """Publish a table that has this operator with `key`, or that lacks the operator if there is no key."""
        network = self.play.network
        await network.anvil.increase_time(1)
        script = await DeploymentScript.for_account(network.anvil, network.deployment.admin)
        table, operator_set = network.deployment.operator_table, network.deployment.operator_set_id(1)
        if key is None:
            script.call(TABLE, table, SETUP_GAS, "deregisterOperator", operator_set, node.account.address)
        else:
            deployment._register_operator(script, table, node.account.address, key, operator_set, (1,))
        script.call(TABLE, table, SETUP_GAS + 4 * PUBLISH_GAS_PER_OPERATOR, "publishTable", operator_set)
        await script.run()

    async def until_new_values(self, executions: list[str], signer: LocalNode) -> None:
        """Wait until each stream has a later value than now, signed by this operator."""

        async def health(execution: str) -> dict[str, Any]:
            known = await self.play.phase_report(ExecutionId(bytes.fromhex(execution[2:])), 0)
            return known.get("stream") or {"tick": 0, "signers": []}

        before = {execution: (await health(execution))["tick"] for execution in executions}

        async def have_advanced() -> bool:
            now = {execution: await health(execution) for execution in executions}
            return all(
                now[execution]["tick"] > tick + 1 and str(signer.account.address) in now[execution]["signers"]
                for execution, tick in before.items()
            )

        await self.play.until(f"new values with the signature of {signer.name}", have_advanced)


def change_of(rows: list[dict[str, str]], node: LocalNode) -> str:
    return {row["node"]: row["change"] for row in rows}[agent_consumer_name(node.account.address)]


async def test_replacing_one_of_three_equal_operators_stalls_neither_stream(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys: list[SecretKey] = []

    async def deploy_without_newcomer(anvil: Any, registrations: Any, *args: Any, **options: Any) -> Any:
        keys.append(registrations[3].key(1))
        return await deployment.deploy_local(anvil, registrations[:3], *args, **options)

    monkeypatch.setattr("hourglass.localnet.local_network.deploy_local", deploy_without_newcomer)
    (tmp_path / "workflow.py").write_text(WORKFLOW, "utf-8")
    spec = f"{tmp_path / 'workflow.py'}:ticker"
    operators = tuple(OperatorPlan(f"operator-{number}", 1, (spec,)) for number in range(1, 5))
    async with start_local(NetworkPlan(operators, secured=True)) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            owner = Owner(LocalNetworkDriver(network, chain, config))
            old, new = network.agents[2:]
            await replace_operator(owner, spec, old, new, keys[0])


async def replace_operator(owner: Owner, spec: str, old: LocalNode, new: LocalNode, key: SecretKey) -> None:
    network, name = owner.play.network, agent_consumer_name(new.account.address)
    # The newcomer starts outside the set and the bus, with the bus key that its agent is configured with.
    await new.process.stop(at_once=True)
    seed_file = network.nats.folder / "nodes" / name / "bus.nk"
    seed, bus_key = seed_file.read_bytes(), f"{name}={public_key(seed_file)}"
    as_started = f"--host localhost --host 127.0.0.1 --listen 0.0.0.0 --port {network.nats.port}"
    options = f"--operator-set 1 --observer commands {as_started}".split()
    assert change_of(await owner.follow("### 7.", *options), new) == "removed"
    payloads = "ETH", "BTC"
    streams = ["0x" + (await owner.play.execute(spec, payload.encode())).hex() for payload in payloads]

    await owner.publish_table(new, key)
    assert change_of(await owner.follow("### 3.", BUS_KEY=bus_key), new) == "added"
    seed_file.touch(mode=0o600)
    seed_file.write_bytes(seed)
    await new.process.start()

    await owner.publish_table(old)
    assert change_of(await owner.follow("### 5."), old) == "stays"
    assert all(text in owner.notes for text in (str(old.account.address), *streams))
    await reload_server(network.nats)
    await owner.until_new_values(streams, old)

    replacements = []
    for payload, stream in zip(payloads, streams, strict=True):
        assert change_of(await owner.follow("### 7."), old) == "stays"
        replacements.append((await owner.follow("### 6.", "--input", payload))["execution"])
        await owner.until_new_values(replacements[-1:], new)
        await owner.follow("### 6.", block=1, OLD=stream)
    assert change_of(await owner.follow("### 7."), old) == "removed"
    await owner.until_new_values(replacements, new)

    assert change_of(await owner.follow("## Disconnect", OPERATOR=new.account.address), new) == "removed"
    assert all(stream in owner.notes for stream in replacements)
