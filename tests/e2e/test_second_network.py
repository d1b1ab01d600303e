"""A project that has run on a local network is put on another chain, by the commands of its own README."""

import asyncio
import json
import shlex
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from support.commands import run
from support.waiting import TIMEOUT_S, eventually

from hourglass.cli.local.plan import network_plan, serve_example_prices
from hourglass.localnet.local_network import LocalNetwork, start_local
from hourglass.project.contract_addresses import LOCAL_CHAIN, write_addresses
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.network


CHAIN_ID = 17_000


def written_commands(project: Path) -> tuple[dict[str, str], list[list[str]]]:
    """Variables and commands in the README's section about real networks."""
    section = (project / "README.md").read_text("utf-8").partition("## On a real network")[2]
    lines = [shlex.split(line, comments=True) for line in section.split("```")[1].splitlines()[1:]]
    exported = (line[1].replace("$PWD", str(project)) for line in lines if line[0] == "export")
    variables = dict(line.split("=") for line in exported)
    return variables, [line[1:] for line in lines if line[0] == "hourglass"]


def write_down(network: LocalNetwork, project: Path) -> None:
    """What the README asks for: the network, the policy's owner and stake, and the key.

    The delay is shortened.
    """
    settings = yaml.safe_load((project / "network.yaml").read_text("utf-8"))
    deployed = network.deployment
    settings["chain"] |= {
        "rpc_url": network.anvil.rpc_url,
        "chain_id": CHAIN_ID,
        "state_machine": str(deployed.state_machine),
        "deliveries": str(deployed.deliveries),
        "schedules": str(deployed.schedules),
        "releases": str(deployed.releases),
    }
    settings["bus"] = {"url": network.nats.url}
    (project / "network.yaml").write_text(yaml.safe_dump(settings), "utf-8")
    rules = (
        (project / "hourglass.yaml").read_text("utf-8").replace("delay: 2d", "delay: 3s, min_stake: 1 wei")
    )
    for file in (project / "workflow.py", project / "markets.py"):
        code = file.read_text("utf-8")
        file.write_text(code.replace("operator_set=1,", 'operator_set=1, required_stake="1 wei",'), "utf-8")
    owners = f'owners: {{{CHAIN_ID}: "{network.anvil.accounts[1].address}"}}'
    (project / "hourglass.yaml").write_text(f"{rules}{owners}\n", "utf-8")
    key = project / "owner.key"
    key.write_text(deployed.admin.secret.hex())
    key.chmod(0o600)


@pytest.mark.timeout(3 * TIMEOUT_S)
async def test_the_feed_on_another_chain_has_its_price(tmp_path: Path) -> None:
    assert run("new", "my-oracle", cwd=tmp_path).returncode == 0
    project = tmp_path / "my-oracle"
    write_addresses(project, LOCAL_CHAIN, {"Policy": Address(b"\x01" * 20)})
    variables, commands = written_commands(project)

    async def follow(command: list[str]) -> str:
        finished = await asyncio.to_thread(run, *command, cwd=project, **variables)
        assert finished.returncode == 0, finished.stderr
        return finished.stdout

    async def prepare(network: LocalNetwork) -> None:
        write_down(network, project)
        await follow(commands[0])

    async with serve_example_prices() as url:
        plan = replace(network_plan(url, (f"{project}/workflow.py",), 3, {}), chain_id=CHAIN_ID)
        # Operators get the code only as a release.
        operators = tuple(replace(operator, workflows=(), releases={}) for operator in plan.operators)
        async with start_local(replace(plan, operators=operators, free_feeds=False), prepare=prepare):
            (publish,) = commands[1:]
            feed = json.loads(await follow([*publish, "--yes", "-o", "json"]))["feeds"][0]["feed"]

            async def read_price() -> str:
                return json.loads(await follow(["consumer", feed, "-o", "json"]))["answer"]

            price = await eventually(read_price, "a price in the feed")
    assert 1_000 < float(price) < 10_000
