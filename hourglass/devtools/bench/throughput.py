"""Measures how many phases a second a local network works, and what each phase costs every process.

Two versions can take turns in one run. Trust the CPU time, and the ratios: other programs that use the same cores make
every network slower. A pairing check, timed meanwhile, is the unit that holds on any machine.
"""

import asyncio
import json
import os
import secrets
import signal
import statistics
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hourglass.bls.signatures import ENTROPY_BYTES, SecretKey, default_backend, sign, verify
from hourglass.chain.calldata import calldata
from hourglass.chain.calls import Call, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.http import Rpc, open_rpc
from hourglass.cli.common.refusals import invalid_config
from hourglass.devtools.bench.overhead import cpu_ms
from hourglass.errors import ChainError
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.testing.local_network import temporary_folder
from hourglass.workflow.identifiers import Digest, WorkflowId

MACHINE = load_contract("WorkflowStateMachine")
ENDED = ["0x" + MACHINE.topic("WorkflowCompleted").hex(), "0x" + MACHINE.topic("WorkflowFailed").hex()]

ONE_OF = {"aggregators": "the aggregator", "agents": "the agent", "handlers": "its handlers"}
PHASES = 3
WORKFLOW = """\
from hourglass import Context, Workflow

steps = Workflow("bench-steps")


@steps.immediate(operator_set=1, threshold="66.67%", timeout=3600)
async def first(ctx: Context) -> bytes:
    return ctx.payload


@steps.immediate(after=[first], operator_set=1, threshold="66.67%", timeout=3600)
async def second(ctx: Context) -> bytes:
    return ctx.payload


@steps.immediate(after=[second], operator_set=1, threshold="66.67%", timeout=3600)
async def third(ctx: Context) -> bytes:
    return ctx.payload
"""
WARM_UP = 5
"""Executions at first: tables are read, keys parsed, connections opened."""
POLL_S = 0.05
"""Much less than an execution takes: until it is known to have ended, fewer run than should."""
SIGNAL_S = 0.01
PAIRING_EVERY_S = 0.5
TIMEOUT_S = 900.0
ANSWER_S = 60.0
GAS = hex(10_000_000)
STARTED_NETWORK = Path(__file__).with_name("started_network.py")
SAMPLING = Path(__file__).with_name("sampling")
SAMPLED = ("aggregators", "agents")
ROLES = (*SAMPLED, "handlers", "chain", "bus")
PARTS = {
    "decode": ("hourglass/chain/decoding", "hourglass/chain/codec", "hourglass/workflow/abi"),
    "send": ("hourglass/chain/transactions/", "hourglass/chain/sender", "hourglass/chain/signing"),
    "follow events": (
        *("hourglass/chain/watcher", "hourglass/chain/trail", "hourglass/chain/followed_blocks"),
        *("hourglass/workflow/history", "hourglass/workflow/execution"),
    ),
    "read the chain": ("hourglass/chain/",),
    "journal": ("agent/journal/",),
    "sign, sum and verify": ("hourglass/bls/", "hourglass/certificate/"),
    "log and count": ("structlog/", "hourglass/monitoring/", "/metrics.py", "/tracing.py", "/spans.py"),
    "bus and messages": ("hourglass/bus/", "nats/", "messages/"),
    "decide": ("aggregator/", "agent/"),
}
"""What nodes do, by files in their stacks, those of older versions, too. The first part that has one of them counts."""
REST = "event loop, connections"


@dataclass(slots=True)
class Network:
    """A running one, of either version."""

    name: str
    started: Mapping[str, Any]
    rpc: Rpc
    stacks: Path
    """The folder for samples of its nodes' stacks."""
    workflow: bytes
    phases: int = 0
    seconds: float = 0.0
    cpu: Counter[str] = field(default_factory=Counter)
    """Milliseconds, by role."""
    parts: Counter[tuple[str, str]] = field(default_factory=Counter)
    """How often nodes of a role were seen at a part of their work."""

    async def take_turn(self, executions: int, at_once: int) -> None:
        """Work so many executions, and count what they take."""
        seen = await self._seen()
        before, began = self._used(), time.monotonic()
        await self.work(executions, at_once)
        self.seconds += time.monotonic() - began
        self.phases += executions * PHASES
        self.cpu.update(self._used() - before)
        self.parts.update(await self._seen() - seen)

    def _used(self) -> Counter[str]:
        agents = self.started["agents"]
        pids = {
            "aggregators": self.started["aggregators"],
            "agents": agents,
            "handlers": [child for pid in agents for child in _children_of(pid)],
            "chain": [self.started["chain"]],
            "bus": [self.started["bus"]],
        }
        return Counter({role: sum(map(cpu_ms, pids[role])) for role in ROLES})

    async def work(self, executions: int, at_once: int) -> None:
        """Start so many, each as soon as fewer than `at_once` run, and wait for the last one's end."""
        ended: set[str] = set()
        block, begun = await self.rpc.request("eth_blockNumber"), 0
        async with asyncio.timeout(TIMEOUT_S):
            while len(ended) < executions:
                while begun < min(executions, len(ended) + at_once):
                    await send(
                        self.rpc, self.started, ExecuteWorkflow(WorkflowId(self.workflow), b"%d" % begun)
                    )
                    begun += 1
                await asyncio.sleep(POLL_S)
                wanted = {"address": self.started["state_machine"], "fromBlock": block, "topics": [ENDED]}
                for log in await self.rpc.request("eth_getLogs", wanted):
                    if log["topics"][0] != ENDED[0]:
                        raise ChainError(Reason.TRANSACTION_FAILED, "An execution has failed.")
                    ended.add(log["topics"][1])
                    block = log["blockNumber"]

    async def _seen(self) -> Counter[tuple[str, str]]:
        seen: Counter[tuple[str, str]] = Counter()
        for role in SAMPLED:
            for pid in self.started[role]:
                file = self.stacks / f"{pid}.json"
                file.unlink(missing_ok=True)
                os.kill(pid, signal.SIGUSR2)
                while not file.exists():
                    await asyncio.sleep(SIGNAL_S)
                for stack, times in json.loads(file.read_text("utf-8")).items():
                    seen[role, _part_of(stack)] += times
        return seen


async def measure(
    operators: int,
    aggregators: int,
    executions: int,
    at_once: int,
    turns: int,
    against: Path | None,
    stacks: Path | None,
) -> list[dict[str, Any]]:
    """A row for the speed, for the CPU time of each role, and for each part of what nodes do."""
    pairings: list[float] = []
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        (folder / "steps.py").write_text(WORKFLOW, "utf-8")
        networks = []
        for name, python in _versions(against).items():
            samples = (stacks or folder) / name.replace(" ", "-")
            samples.mkdir(parents=True, exist_ok=True)
            starting = _start(name, python, f"{folder / 'steps.py'}:steps", operators, aggregators, samples)
            networks.append(await stack.enter_async_context(starting))
        for network in networks:
            await network.work(WARM_UP, WARM_UP)
        timing = asyncio.create_task(_time_pairings(pairings))
        stack.callback(timing.cancel)
        for turn in range(turns):
            for network in networks if turn % 2 else reversed(networks):
                await network.take_turn(executions, at_once)
        return _rows(networks, operators, aggregators, statistics.median(pairings))


def _versions(against: Path | None) -> dict[str, Path]:
    """The Python of each version."""
    versions = {"this version": Path(sys.executable)}
    if against is not None:
        versions["the other"] = against.resolve() / ".venv/bin/python"
        if not versions["the other"].exists():
            raise invalid_config(
                f"--against: {versions['the other']} does not exist. Install that version into its own .venv."
            )
    return versions


@asynccontextmanager
async def _start(
    name: str, python: Path, spec: str, operators: int, aggregators: int, stacks: Path
) -> AsyncIterator[Network]:
    process = await asyncio.create_subprocess_exec(
        *(python, "-P", STARTED_NETWORK, spec, str(operators), str(aggregators)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        env=os.environ | {"PYTHONPATH": str(SAMPLING), "BENCH_STACKS": str(stacks)},
        process_group=0,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        line = await process.stdout.readline()
        if not line:
            raise invalid_config(f"The network of {name} did not come up; see above.")
        started = json.loads(line)
        async with open_rpc(started["rpc_url"], ANSWER_S) as rpc:
            yield Network(name, started, rpc, stacks, await _register(rpc, started, spec))
    finally:
        process.stdin.close()
        await process.wait()


async def _register(rpc: Rpc, started: Mapping[str, Any], spec: str) -> bytes:
    """The workflow's id."""
    sent = await send(rpc, started, RegisterWorkflow(load_workflow(spec).compile()))
    while (receipt := await rpc.request("eth_getTransactionReceipt", sent)) is None:
        await asyncio.sleep(POLL_S)
    if receipt["status"] != "0x1":
        raise ChainError(Reason.TRANSACTION_REVERTED, "The workflow can't be registered.")
    registered = "0x" + MACHINE.topic("WorkflowRegistered").hex()
    (workflow,) = (log["topics"][1] for log in receipt["logs"] if log["topics"][0] == registered)
    return bytes.fromhex(workflow[2:])


async def send(rpc: Rpc, started: Mapping[str, Any], call: Call) -> str:
    """The transaction's hash. The chain holds this account's key: nothing is signed here."""
    data = "0x" + calldata(MACHINE, call).hex()
    sent: str = await rpc.request(
        "eth_sendTransaction",
        {"from": started["account"], "to": started["state_machine"], "gas": GAS, "data": data},
    )
    return sent


async def _time_pairings(pairings: list[float]) -> None:
    """One now and then: the networks' load slows it down as much as their own."""
    backend, digest = default_backend(), Digest(bytes(32))
    key = SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES))
    public, signature = key.public_key(backend).g2, sign(key, digest, backend)
    while True:
        began = time.thread_time()
        verify(public, digest, signature, backend)
        pairings.append(1_000 * (time.thread_time() - began))
        await asyncio.sleep(PAIRING_EVERY_S)


def _children_of(pid: int) -> list[int]:
    found = Path(f"/proc/{pid}/task/{pid}/children").read_text("ascii")
    return [int(child) for child in found.split()]


def _part_of(stack: str) -> str:
    return next((part for part, files in PARTS.items() if any(file in stack for file in files)), REST)


def _rows(
    networks: Sequence[Network], operators: int, aggregators: int, pairing_ms: float
) -> list[dict[str, Any]]:
    def row(what: str, values: Sequence[float], digits: int = 1) -> dict[str, Any]:
        named: dict[str, Any] = {
            one.name: round(value, digits) for one, value in zip(networks, values, strict=True)
        }
        if len(values) > 1:
            named["ratio"] = round(values[0] / values[1], 2) if values[1] else ""
        return {"measured": what} | named

    rows = [
        row("phases per second", [one.phases / one.seconds for one in networks]),
        row("a pairing check (ms)", [pairing_ms] * len(networks), 2),
    ]
    each = {"aggregators": aggregators, "agents": operators, "handlers": operators, "chain": 1, "bus": 1}
    for role, number in each.items():
        used = [one.cpu[role] / one.phases / number for one in networks]
        name = f"each of {number} {role}" if number > 1 else ONE_OF.get(role, role)
        rows.append(row(f"CPU for a phase, {name} (ms)", used))
        rows.append(row(f"CPU for a phase, {name} (pairing checks)", [one / pairing_ms for one in used]))
    for role in SAMPLED:
        for part in (*PARTS, REST):
            used = [
                one.cpu[role]
                / one.phases
                / each[role]
                * one.parts[role, part]
                / max(1, sum(times for (whose, _), times in one.parts.items() if whose == role))
                for one in networks
            ]
            if any(used):
                rows.append(row(f"  {role}: {part} (ms)", used))
    return rows
