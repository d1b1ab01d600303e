"""`PYTHONPATH=tests python -m golden` runs a whole network once and stores what it leaves, for the tests here to read.

Ids, keys and times differ in each run, and so do the expected answers: write them again with `GOLDEN=write pytest`.
"""

import asyncio
import base64
import gzip
import json
import shutil
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import yaml
from golden.stored import DATA
from support.chain.mailbox_tasks import create_task
from support.nodes.local_network_driver import WEIGHTS, LocalNetworkDriver

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import CancelExecution
from hourglass.chain.client import EvmChain
from hourglass.chain.tasks.mailbox import EvmTaskMailbox, open_mailbox
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.identifiers import ExecutionId, OperatorSetId
from messages.subjects import PHASES, RESPONSES, STREAMS, agent_consumer_name, aggregator_consumer_name

NAMES = ("prices", "split", "retries", "optional", "silent", "patient")
SPECS = {name: f"{Path(__file__).parent / 'workflows.py'}:{name}" for name in NAMES}
SILENT = 1
"""The operator that is killed: with 40 % of the stake, no quorum is left without it."""
LATE_S = 6
"""How long to wait for late answers."""


async def main() -> None:
    """Run every workflow, and store everything."""
    operators = tuple(
        OperatorPlan(
            f"operator-{number}",
            {1: weight, 2: weight + 100 * number} if number < len(WEIGHTS) else {1: weight},
            tuple(SPECS.values()),
            {"OPERATOR": str(number)},
        )
        for number, weight in enumerate(WEIGHTS, start=1)
    )
    plan = NetworkPlan(
        operators,
        operator_sets=(1, 2),
        tasks={1: TaskTerms(sla_s=20)},
        pace={"solicit_s": 1.0, "turn_s": 1.0, "resubmit_s": 0.5},
    )
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            mailbox = await open_mailbox(chain, config.chain)
            assert mailbox is not None
            play = LocalNetworkDriver(network, chain, config)
            found = await _worked(play, mailbox)
            shutil.rmtree(DATA, ignore_errors=True)
            DATA.mkdir()
            await _store(network, found)


async def _worked(play: LocalNetworkDriver, mailbox: EvmTaskMailbox) -> dict[str, str]:
    """Execution ids and task hashes by name, once all of them are as they are to be stored."""
    started = {name: await play.execute(SPECS[name], b"ETH") for name in NAMES[:4]}
    answered = await _task(play, mailbox, b"answered")
    cancelled = await play.execute(SPECS["patient"], b"cancelled")
    await play.until_active(cancelled, 0)
    await TransactionSender(play.chain, play.network.deployment.admin).send(CancelExecution(cancelled))
    for execution in started.values():
        await play.until_ended(execution)
    await _until_over(play, mailbox, answered)
    await asyncio.sleep(LATE_S)
    await play.agent(SILENT).kill()
    started["silent"] = await play.execute(SPECS["silent"], b"silence")
    started["open"] = await play.execute(SPECS["patient"], b"open")
    expired = await _task(play, mailbox, b"expired")
    await play.until_signed(started["open"], 0, len(WEIGHTS) - 1)
    await play.until_ended(started["silent"])
    await _until_over(play, mailbox, expired)
    await asyncio.sleep(LATE_S)
    started |= {"cancelled": cancelled, "task": ExecutionId(answered), "expired": ExecutionId(expired)}
    return {name: "0x" + execution.hex() for name, execution in started.items()}


async def _task(play: LocalNetworkDriver, mailbox: EvmTaskMailbox, payload: bytes) -> TaskHash:
    deployed = play.network.deployment
    sender = TransactionSender(play.chain, deployed.admin)
    return await create_task(sender, mailbox, OperatorSetId(deployed.avs, 1), payload)


async def _until_over(play: LocalNetworkDriver, mailbox: EvmTaskMailbox, task: TaskHash) -> None:
    async def over() -> bool:
        found = await mailbox.task(task)
        return found is not None and found.status is not TaskStatus.CREATED

    await play.until("the task's end", over)


async def _store(network: LocalNetwork, found: dict[str, str]) -> None:
    paths = ["/status", "/readyz", "/evidence", *(f"/executions/{error}" for error in found.values())]
    answers = {path: await asyncio.to_thread(_asked, network.api_url + path) for path in paths}
    _write("api.json", json.dumps(answers, indent=1))
    _write("executions.json", json.dumps(found, indent=1))
    await _store_chain(network)
    await _store_bus(network)
    settings = yaml.safe_load(network.network_file.read_text("utf-8"))
    del settings["key"], settings["bus"], settings["aggregators"]
    _write("network.yaml", yaml.safe_dump(settings))
    for node in network.agents:
        lines = node.process.log.read_text("utf-8").splitlines(keepends=True)
        (DATA / node.name).mkdir()
        # What handlers print has paths of this machine, and no command reads it.
        _write(f"{node.name}/log.jsonl", "".join(line for line in lines if '"event": "handler"' not in line))


async def _store_chain(network: LocalNetwork) -> None:
    await network.anvil.request("evm_setIntervalMining", 0)
    await network.anvil.mine()
    state = json.loads(gzip.decompress(bytes.fromhex((await network.anvil.request("anvil_dumpState"))[2:])))
    for transaction in state["transactions"]:
        transaction["info"]["traces"] = []  # Two thirds of the file, and only debuggers ask for them.
    _compressed("chain.json.gz", state)


async def _store_bus(network: LocalNetwork) -> None:
    consumers = {
        PHASES.name: [agent_consumer_name(node.account.address) for node in network.agents],
        RESPONSES.name: [aggregator_consumer_name(node.account.address) for node in network.aggregators],
    }
    stored: dict[str, Any] = {}
    async with NatsBus.connect(BusConfig(url=network.nats.url)) as bus:
        for stream in STREAMS:
            seen = {name: await bus.consumer_state(stream.name, name) for name in consumers[stream.name]}
            stored[stream.name] = {
                "since": await bus.history_complete_since(stream.name),
                "consumers": {
                    name: {
                        "since": listeners.since,
                        "last": listeners.last,
                        "listens": listeners.is_listening,
                        "notes": {**listeners.notes},
                    }
                    for name, listeners in seen.items()
                    if listeners is not None
                },
                "messages": [
                    [message.at, message.subject, base64.b64encode(message.data).decode()]
                    async for message in bus.read(stream.name, stream.subjects)
                ],
            }
    _compressed("bus.json.gz", stored)


def _asked(url: str) -> Any:
    with urlopen(url) as answer:
        return json.load(answer)


def _compressed(name: str, data: Any) -> None:
    (DATA / name).write_bytes(gzip.compress(json.dumps(data, separators=(",", ":")).encode(), mtime=0))


def _write(name: str, text: str) -> None:
    (DATA / name).write_text(text, "utf-8")


if __name__ == "__main__":
    asyncio.run(main())
