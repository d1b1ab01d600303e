"""Real processes in trouble that nodes cannot tell each other: `hourglass why` finds it all the same."""

import asyncio
import json
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from support import commands
from support.nodes.local_network_driver import LocalNetworkDriver, Start
from support.servers.nats_reloads import reload_server

from hourglass.localnet.nats_server import authorize_nodes

pytestmark = pytest.mark.network


async def ask(play: LocalNetworkDriver, *arguments: str) -> Any:
    """What a command answers in JSON."""
    named = (*arguments, "-n", str(play.network.network_file), "-o", "json")
    finished = await asyncio.to_thread(commands.run, *named, cwd=play.network.folder)
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return json.loads(finished.stdout)


async def test_an_operator_that_the_bus_shut_out_and_an_aggregator_without_money_are_named(
    start: Start, workflows: Path
) -> None:
    play = await start(f"{workflows / 'single.py'}:single", weights=(520, 400, 80), secured=True)
    await shut_out(play, 3)
    await set_balance(play, 0)
    started = await play.execute(f"{workflows / 'single.py'}:single", b"x")
    execution = "0x" + started.hex()
    await play.until_signed(started, 0, 2)

    async def named() -> bool:
        why = await ask(play, "why", execution)
        told = {proof["who"]: proof["reason"] for proof in why["proofs"]}
        return (why["cause"], told.get("operator-3")) == ("insufficient_funds", "bus_denied")

    await play.until("both causes", named)
    why = await ask(play, "why", execution)
    assert "although 92.0 % of the stake signed" in why["sentence"]
    assert [proof["who"] for proof in why["proofs"] if proof["stake"]] == ["operator-3"], "all others signed"

    told = await ask(play, "logs", "--execution", execution, "--phase", "shout")
    order = [row["what"] for row in told if row["source"] in ("chain", "bus")]
    assert order[:3] == ["WorkflowExecutionStarted", "PhaseStarted", "Asked"]
    # An operator that is asked again while it still works refuses first.
    assert [what for what in order[3:] if what != "Refused"] == ["Attested"] * 2
    mine = await ask(play, "logs", "--execution", execution, "--operator", "operator-2")
    assert {row["who"] for row in mine if row["source"] != "chain"} == {"operator-2"}

    running = await ask(play, "status", "--state", "running", "--operator", "operator-3", "--since", "1h")
    assert [row["execution"] for row in running] == [execution]
    assert await ask(play, "status", "--workflow", "another") == []
    (phase,) = await ask(play, "status", execution)
    assert phase["signed by"] == ["operator-1", "operator-2"]
    assert [transaction["what"] for transaction in phase["transactions"]] == ["PhaseStarted"]


async def shut_out(play: LocalNetworkDriver, number: int) -> None:
    """The bus knows the operator no longer."""
    network = play.network
    sets = (network.deployment.operator_set_id(1),)
    members = {node.account.address: sets for node in network.agents if node.name != f"operator-{number}"}
    authorize_nodes(
        network.nats.folder,
        network.nats.port,
        members,
        [aggregator.account.address for aggregator in network.aggregators],
    )
    await reload_server(network.nats)


async def set_balance(play: LocalNetworkDriver, wei: int) -> None:
    """Of the aggregator."""
    account = str(play.network.aggregators[0].account.address)
    call = {"jsonrpc": "2.0", "id": 1, "method": "anvil_setBalance", "params": [account, hex(wei)]}
    async with (
        aiohttp.ClientSession() as session,
        session.post(play.network.anvil.rpc_url, json=call) as answer,
    ):
        assert "error" not in await answer.json()
