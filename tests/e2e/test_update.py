"""Run the commands of docs/upgrade.md on a network of an earlier release, while executions are in flight."""

import asyncio
import json
import os
import re
import shlex
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from forked import hourglass_program
from support.nodes.local_network_driver import Witness
from support.released_code import released_python, unpack_release
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.nats import NatsBus
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.nats_server import find_nats_server
from hourglass.runtime.process_group import child_process_group
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId, WorkflowId
from messages.subjects import RESPONSES
from messages.types import Attestation
from messages.wire import decode

pytestmark = [pytest.mark.network, pytest.mark.timeout(900)]

ROOT, RELEASED = Path(__file__).parents[2], Path(__file__).parent / "released"
SPEC = f"{RELEASED / 'workflow.py'}:price"
UPDATING = (ROOT / "docs/upgrade.md").read_text("utf-8").split("\n## Rolling upgrade\n")[1].split("\n## ")[0]
COMMANDS = [
    line.strip()
    for block in re.findall(r"^ *```sh\n(.*?)^ *```$", UPDATING, re.MULTILINE | re.DOTALL)
    for line in block.splitlines()
]
RELEASES = {
    "0.5.0": "570094b8e84fd0cfd7e8edc466650ef6677e11f6",
    "babd88a9": "babd88a97d3f0351b1c2a04281ed2b0ab3b6b959",
    "f1ac5e8d": "f1ac5e8d91b7ab2a3b2bed64d9f75ad76df3a56c",
    "dbc3f360": "dbc3f360313452fc4ca47799a1bc6b71d21f2429",
    "2766dd98": "2766dd98c3cd1dc1b8c95375dc48f04ef8bd6e58",
    "4362441f": "4362441f4560ea030ea3d45febc05219066cd10f",
    "e86bcb3c": "e86bcb3c1b91b851527d76b16d156326e8cd9fc2",
}
ONLY_IN_SOAK = ("babd88a9", "f1ac5e8d")
"""CI runs one network per version, and these commits are 0.5.0 too. test_released_signers.py reads their journals."""
PROGRAMS = {"hourglass": hourglass_program, "nats-server": find_nats_server}
NODES = {
    "signer": "hourglass signer serve",
    "operator": "hourglass agent run",
    "aggregator": "hourglass aggregator run",
}
ORDER = ("operator-2", "signer-2", "operator-3", "aggregator-1", "signer-1", "operator-1", "aggregator-2")
"""One agent is updated before its signer, another one after it. Every quorum needs operator-1, so old and new agents
sign together: first for old aggregators, and then beside a new aggregator.
"""
COLD = "operator-3"
"""This operator removes its account key with the update, while nodes of the earlier release still run."""
ANSWER_S = 5 * TIMEOUT_S


def documented(beginning: str, told: Mapping[str, str]) -> list[str]:
    """The page's command that begins so, with these paths in place of its own."""
    (line,) = (name for name in COMMANDS if name.startswith(beginning))
    for path, here in told.items():
        line = line.replace(path, here)
    program, *words = shlex.split(line)
    return [PROGRAMS[program](), *words]


def remove_account_key(file: Path) -> None:
    """Replace `operator_key` with `operator` in an agent's settings, and delete the key."""
    settings = yaml.safe_load(file.read_text())
    if "operator_key" not in settings:  # Since 0.7.0, a generated agent has no account key.
        return
    key = Path(settings.pop("operator_key")["file"])
    file.write_text(yaml.safe_dump(settings | {"operator": str(address_of(bytes.fromhex(key.read_text())))}))
    key.unlink()


@dataclass
class OldNetwork:
    """A network whose nodes are of an earlier release until they are replaced."""

    process: Process
    release: Mapping[str, str]
    """The environment in which that release's code runs."""
    told: dict[str, Any]
    """What `released/serve.py` says of it."""
    new: dict[str, Process] = field(default_factory=dict)

    @property
    def network_file(self) -> Path:
        return Path(self.told["folder"], "network.yaml")

    async def run(self, *words: str, environment: Mapping[str, str] | None = None) -> str:
        """What a command says."""
        process = await asyncio.create_subprocess_exec(
            *words, stdout=PIPE, stderr=PIPE, env=environment, cwd=self.told["folder"]
        )
        said, complaint = await process.communicate()
        assert process.returncode == 0, f"{words}: {(said + complaint).decode()}"
        return said.decode()

    async def run_documented(self, beginning: str, *more: str) -> str:
        paths = {"/etc/nats": self.told["bus"], "network.yaml": str(self.network_file)}
        return await self.run(*documented(beginning, paths), *more)

    async def replace(self, name: str) -> None:
        """Stop a node, and start it by the page's command with the new code."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(f"{name}\n".encode())
        assert (await self.process.stdout.readline()).decode().strip() == name
        kind, settings = name.partition("-")[0], self.told["settings"][name]
        if name == COLD:
            remove_account_key(Path(settings))
        paths = {f"{name}.yaml": settings for name in ("signer", "agent", "aggregator")}
        log = os.open(Path(self.told["folder"], f"{name}.new.log"), os.O_CREAT | os.O_WRONLY)
        started = await asyncio.create_subprocess_exec(
            *documented(NODES[kind], paths),
            stdout=PIPE,
            stderr=log,
            process_group=child_process_group(),
        )
        os.close(log)
        self.new[name] = started
        assert started.stdout is not None
        async with asyncio.timeout(ANSWER_S):
            assert (await started.stdout.readline()).startswith(b"ready"), self.log(name)

    def log(self, name: str) -> str:
        """The new process's last words."""
        return Path(self.told["folder"], f"{name}.new.log").read_text("utf-8")[-3_000:]

    def signed_by(self, operator: str) -> str:
        """The lines in which an agent, old or new, says that it has signed."""
        folder = Path(self.told["folder"])
        logs = folder / operator / "log.jsonl", folder / f"{operator}.new.log"
        lines = [line for log in logs if log.exists() for line in log.read_text("utf-8").splitlines()]
        return "\n".join(line for line in lines if '"event": "signed"' in line)


@asynccontextmanager
async def network_of(commit: str, folder: Path) -> AsyncIterator[OldNetwork]:
    """Start that release's network with its own code."""
    unpack_release(commit, folder)
    release = {**os.environ, "PYTHONPATH": str(folder), "HOURGLASS_ANVIL": find_anvil()}
    process = await asyncio.create_subprocess_exec(
        released_python(),
        str(RELEASED / "serve.py"),
        SPEC,
        cwd=folder,
        env=release,
        stdin=PIPE,
        stdout=PIPE,
        process_group=child_process_group(),
    )
    assert process.stdin is not None
    assert process.stdout is not None
    network = OldNetwork(process, release, {})
    try:
        async with asyncio.timeout(ANSWER_S):
            network.told.update(json.loads(await process.stdout.readline()))
        yield network
    finally:
        for node in network.new.values():
            node.terminate()
        await asyncio.gather(*(node.wait() for node in network.new.values()))
        process.stdin.write_eof()
        await process.wait()


@dataclass
class Executions:
    """Starts executions, and reads what operators sign."""

    network: OldNetwork
    chain: EvmChain
    bus: NatsBus
    workflow: WorkflowId
    started: list[ExecutionId] = field(default_factory=list)
    seen: Witness = field(default_factory=Witness)

    async def start(self) -> ExecutionId:
        secret = bytes.fromhex(self.network.told["user"])
        sender = TransactionSender(self.chain, Account(address_of(secret), secret), timeout_s=TIMEOUT_S)
        receipt = await sender.send(ExecuteWorkflow(self.workflow, b"ETH/USD"))
        (event,) = (
            logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
        )
        self.started.append(event.execution_id)
        return event.execution_id

    async def run_next(self) -> None:
        """Start an execution, and wait for its end."""
        await self.ended(await self.start())

    async def read(self) -> None:
        """What the stream holds now."""
        async for kept in self.bus.read(RESPONSES.name, ("attest.>",)):
            message = decode(kept.data)
            assert isinstance(message, Attestation)
            self.seen.attestations.append(message)

    async def until_signs(self, operator: str) -> None:
        """Wait until this operator's agent has signed in an execution that starts from now on."""
        before = len(self.started)
        await self.start()

        async def has_signed() -> bool:
            signed = self.network.signed_by(operator)
            if any(execution.hex() in signed for execution in self.started[before:]):
                return True
            view = await self.chain.execution(self.started[-1])
            if view is not None and view.status is not ExecutionStatus.RUNNING:
                await self.start()  # The other operators have formed the quorum.
            return False

        await eventually(has_signed, f"a signature of {operator}", timeout_s=ANSWER_S)

    async def ended(self, execution: ExecutionId) -> ExecutionStatus:
        async def ended_view() -> Any:
            view = await self.chain.execution(execution)
            return view is not None and view.status is not ExecutionStatus.RUNNING and view

        return (await eventually(ended_view, "the execution's end", timeout_s=ANSWER_S)).status


@pytest.mark.parametrize(
    "commit",
    [
        pytest.param(commit, id=name, marks=pytest.mark.soak if name in ONLY_IN_SOAK else ())
        for name, commit in RELEASES.items()
    ],
)
async def test_network_update_fails_no_running_execution(commit: str, tmp_path: Path) -> None:
    async with network_of(commit, tmp_path) as network, AsyncExitStack() as stack:
        there = "--network", str(network.network_file)
        old = released_python(), "-m", "hourglass.cli"
        hosts = "--host", "localhost", "--host", "127.0.0.1", "--port", str(network.told["port"])
        members = "--operator-set", "1", "--observer", "commands"
        init = "bus", "init", network.told["bus"], *members, *hosts, *there
        await network.run(*old, *init, environment=network.release)
        registered = await network.run(
            *old, "workflow", "register", SPEC, *there, "-o", "json", environment=network.release
        )
        workflow = WorkflowId(bytes.fromhex(json.loads(registered)["workflow id"][2:]))

        config = load_network(network.network_file)
        assert config.bus is not None
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        bus = await stack.enter_async_context(NatsBus.connect(config.bus))
        executions = Executions(network, chain, bus, workflow)
        await executions.start()
        await network.run_documented("hourglass bus init")
        await network.run_documented("nats-server --signal reload")
        for name in ORDER:
            kind, _, number = name.partition("-")
            if name == "aggregator-1":
                await executions.run_next()
                # A new one creates the stream of answers again, empty.
                await executions.read()
            await executions.start()
            await network.replace(name)
            await (
                executions.run_next()
                if kind == "aggregator"
                else executions.until_signs(f"operator-{number}")
            )
        await executions.start()
        upgraded = await network.run_documented("hourglass deploy upgrade", "--yes")
        assert "upgraded in block" in upgraded
        await executions.run_next()
        ends = await asyncio.gather(*map(executions.ended, executions.started))
        await executions.read()
        assert set(ends) == {ExecutionStatus.COMPLETED}
        assert len(ends) > len(ORDER)
        assert len(executions.seen.attestations) > len(ends)
        assert executions.seen.slots_signed_twice() == []
