"""Measures a local network's throughput in phases per second, and each process's CPU time per phase.

One run can compare two versions of Hourglass by alternating between them. Other programs can slow a network down, so
CPU times and ratios are the most reliable figures. The benchmark also times a BLS pairing check, as a reference for the
machine's speed.
"""

import asyncio
import json
import os
import secrets
import signal
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hourglass.bls.signatures import ENTROPY_BYTES, SecretKey, default_backend, sign, verify
from hourglass.chain.calls import Call, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.http import Rpc, open_rpc
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.chain.loop_time import loop_time
from hourglass.devtools.bench.figures import cpu_ms
from hourglass.devtools.bench.network import python_interpreters
from hourglass.errors import ChainError
from hourglass.localnet.local_network import temporary_folder
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Digest, WorkflowId

MACHINE = load_contract("WorkflowStateMachine")
START_EVENT_TOPIC = "0x" + MACHINE.event_topic("WorkflowExecutionStarted").hex()
END_EVENT_TOPICS = [
    "0x" + MACHINE.event_topic("WorkflowCompleted").hex(),
    "0x" + MACHINE.event_topic("WorkflowFailed").hex(),
]

SINGULAR_LABELS = {"aggregators": "the aggregator", "agents": "the agent", "handlers": "its handlers"}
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
"""Number of warm-up executions, during which nodes load operator tables, parse keys and open connections."""
POLL_S = 0.05
"""The interval between checks for finished executions. A new execution starts only after such a check, so a long
interval would reduce the concurrency.
"""
SAMPLE_FILE_POLL_S = 0.01
PAIRING_EVERY_S = 0.5
STALL_TIMEOUT_S = 120.0
RPC_TIMEOUT_S = 60.0
GAS = hex(10_000_000)
NETWORK_SCRIPT = Path(__file__).with_name("started_network.py")
PROFILER_DIR = Path(__file__).with_name("sampling")
PROFILED_ROLES = ("aggregators", "agents")
ROLES = (*PROFILED_ROLES, "handlers", "chain", "bus")
ACTIVITY_PATHS = {
    "decode": (
        *("hourglass/chain/encoding/", "hourglass/workflow/encoding/abi"),
        *("hourglass/chain/decoding", "hourglass/chain/codec", "hourglass/workflow/abi"),
    ),
    "send": ("hourglass/chain/transactions/", "hourglass/chain/sender", "hourglass/chain/signing"),
    "follow events": (
        *("hourglass/chain/watcher", "hourglass/chain/trail", "hourglass/chain/followed_blocks"),
        *("hourglass/chain/events/", "hourglass/workflow/history", "hourglass/workflow/execution"),
    ),
    "read the chain": ("hourglass/chain/",),
    "journal": ("agent/journal/",),
    "sign, sum and verify": ("hourglass/bls/", "hourglass/certificate/"),
    "log and count": (
        *("structlog/", "hourglass/monitoring/"),
        *("/metrics.py", "/refusal_log.py", "/tracing.py", "/spans.py"),
    ),
    "bus and messages": ("hourglass/bus/", "nats/", "messages/"),
    "decide": ("aggregator/", "agent/"),
}
"""The source paths by which profiler samples are assigned to activities, such as decoding. A sample belongs to the
first activity that matches. Paths from older versions are included.
"""
OTHER_ACTIVITY = "event loop, connections"
STEP_TIMER_FRAME = ".py:timed_step."
"""This decorator is on the stack during every step that it times, so it says nothing about the activity."""


@dataclass(slots=True)
class Network:
    """A running local network of one of the compared versions, with its accumulated measurements."""

    name: str
    started: Mapping[str, Any]
    rpc: Rpc
    stacks: Path
    """Directory to which the nodes write their stack samples."""
    workflow: bytes
    phases: int = 0
    seconds: float = 0.0
    cpu: Counter[str] = field(default_factory=Counter)
    """CPU time in milliseconds, by process role."""
    activity_samples: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Stack sample counts, by node role and activity category."""
    delays_s: list[int] = field(default_factory=list)
    """With a block time, the seconds from each execution's start to its end, beginning with the warm-up."""
    _completed: set[str] = field(default_factory=set)
    """The executions of all rounds, because one round's first log query returns the previous round's last block."""
    _log_block: str = "0x0"

    async def measure_round(self, executions: int, at_once: int) -> None:
        """Run one round of executions and add its elapsed time, CPU time and stack samples to the totals."""
        seen = await self._collect_stack_samples()
        before = self._cpu_ms_by_role()
        began = time.monotonic()
        await self.run_executions(executions, at_once)
        self.seconds += time.monotonic() - began
        self.phases += executions * PHASES
        self.cpu.update(self._cpu_ms_by_role() - before)
        self.activity_samples.update(await self._collect_stack_samples() - seen)

    def activity_ms(self, role: str, activity: str) -> float:
        """Return the CPU time per phase that all nodes of a role have spent on an activity."""
        samples = sum(times for (sampled, _), times in self.activity_samples.items() if sampled == role)
        return self.cpu[role] / self.phases * self.activity_samples[role, activity] / max(1, samples)

    def _cpu_ms_by_role(self) -> Counter[str]:
        agents = self.started["agents"]
        pids = {
            "aggregators": self.started["aggregators"],
            "agents": agents,
            "handlers": [child for pid in agents for child in _child_pids(pid)],
            "chain": [self.started["chain"]],
            "bus": [self.started["bus"]],
        }
        return Counter({role: sum(map(cpu_ms, pids[role])) for role in ROLES})

    async def run_executions(self, executions: int, at_once: int) -> None:
        """Run `executions` executions, at most `at_once` concurrently, and wait until all have ended."""
        # Left to choose nonces while it mines, anvil can accept a transaction and then drop it.
        nonce = int(await self.rpc.request("eth_getTransactionCount", self.started["account"], "pending"), 16)
        begun = 0
        ended = 0
        progress_at = loop_time()
        while ended < executions:
            while begun < min(executions, ended + at_once):
                call = ExecuteWorkflow(WorkflowId(self.workflow), b"%d" % begun)
                await send(self.rpc, self.started, call, nonce + begun)
                begun += 1
            await asyncio.sleep(POLL_S)
            if newly_ended := await self._count_newly_completed():
                ended = ended + newly_ended
                progress_at = loop_time()
            elif loop_time() > progress_at + STALL_TIMEOUT_S:
                detail = (
                    f"{ended} of {begun} executions of {self.name} have ended, and no other for "
                    f"{STALL_TIMEOUT_S:.0f} s. Run the benchmark again on an idle machine."
                )
                raise ChainError(Reason.TRANSACTION_FAILED, detail)

    async def count_blocks(self) -> list[int]:
        """Return the number of blocks from each execution's start to its end, in the order of the starts."""
        blocks = []
        for topic in (START_EVENT_TOPIC, END_EVENT_TOPICS[0]):
            log_filter = {"address": self.started["state_machine"], "fromBlock": "0x0", "topics": [topic]}
            logs = await self.rpc.request("eth_getLogs", log_filter)
            blocks.append({log["topics"][1]: int(log["blockNumber"], 16) for log in logs})
        starts, ends = blocks
        return [ends[execution] - start for execution, start in starts.items()]

    async def _count_newly_completed(self) -> int:
        """Count the executions that no earlier call has counted. Raises ChainError if one has failed."""
        log_filter = {
            "address": self.started["state_machine"],
            "fromBlock": self._log_block,
            "topics": [END_EVENT_TOPICS],
        }
        known = len(self._completed)
        for log in await self.rpc.request("eth_getLogs", log_filter):
            if log["topics"][0] != END_EVENT_TOPICS[0]:
                raise ChainError(Reason.TRANSACTION_FAILED, "A benchmark execution failed.")
            self._completed.add(log["topics"][1])
            self._log_block = log["blockNumber"]
        return len(self._completed) - known

    async def _collect_stack_samples(self) -> Counter[tuple[str, str]]:
        seen: Counter[tuple[str, str]] = Counter()
        for role in PROFILED_ROLES:
            for pid in self.started[role]:
                file = self.stacks / f"{pid}.json"
                file.unlink(missing_ok=True)
                os.kill(pid, signal.SIGUSR2)
                while not file.exists():
                    await asyncio.sleep(SAMPLE_FILE_POLL_S)
                for stack, times in json.loads(file.read_text("utf-8")).items():
                    seen[role, _classify_stack(stack)] += times
        return seen


async def measure(
    operators: int,
    aggregators: int,
    executions: int,
    at_once: int,
    turns: int,
    against: Path | None,
    stacks: Path | None,
    block_s: int = 0,
) -> list[dict[str, Any]]:
    """Return rows for throughput, CPU time per process role, and CPU time per activity category."""
    pairings: list[float] = []
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        (folder / "steps.py").write_text(WORKFLOW, "utf-8")
        networks = []
        for name, python in python_interpreters(against).items():
            samples = (stacks or folder) / name.replace(" ", "-")
            samples.mkdir(parents=True, exist_ok=True)
            starting = _start_network(
                name, python, f"{folder / 'steps.py'}:steps", operators, aggregators, samples, block_s
            )
            networks.append(await stack.enter_async_context(starting))
        for network in networks:
            await network.run_executions(WARM_UP, WARM_UP)
        timing = asyncio.create_task(_time_pairings(pairings))
        stack.callback(timing.cancel)
        for turn in range(turns):
            for network in networks if turn % 2 else reversed(networks):
                await network.measure_round(executions, at_once)
        if block_s:
            for network in networks:
                network.delays_s = [blocks * block_s for blocks in await network.count_blocks()]
        return _build_result_rows(networks, operators, aggregators, statistics.median(pairings))


@asynccontextmanager
async def _start_network(
    name: str, python: Path, spec: str, operators: int, aggregators: int, stacks: Path, block_s: int
) -> AsyncIterator[Network]:
    process = await asyncio.create_subprocess_exec(
        *(python, "-P", NETWORK_SCRIPT, spec, str(operators), str(aggregators), str(block_s)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        env=os.environ | {"PYTHONPATH": str(PROFILER_DIR), "BENCH_STACKS": str(stacks)},
        process_group=0,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        line = await process.stdout.readline()
        if not line:
            raise invalid_config_error(f"The local network of {name} failed to start; see the output above.")
        started = json.loads(line)
        async with open_rpc(started["rpc_url"], RPC_TIMEOUT_S) as rpc:
            yield Network(name, started, rpc, stacks, await _register(rpc, started, spec))
    finally:
        process.stdin.close()
        await process.wait()


async def _register(rpc: Rpc, started: Mapping[str, Any], spec: str) -> bytes:
    sent = await send(rpc, started, RegisterWorkflow(load_workflow(spec).compile()))
    while (receipt := await rpc.request("eth_getTransactionReceipt", sent)) is None:
        await asyncio.sleep(POLL_S)
    if receipt["status"] != "0x1":
        raise ChainError(
            Reason.TRANSACTION_REVERTED, "The transaction that registers the benchmark workflow reverted."
        )
    registered = "0x" + MACHINE.event_topic("WorkflowRegistered").hex()
    (workflow,) = (log["topics"][1] for log in receipt["logs"] if log["topics"][0] == registered)
    return bytes.fromhex(workflow[2:])


async def send(rpc: RpcConnection, started: Mapping[str, Any], call: Call, nonce: int | None = None) -> str:
    """Send a call from the development chain's unlocked account and return the transaction hash."""
    data = "0x" + encode_calldata(MACHINE, call).hex()
    transaction = {"from": started["account"], "to": started["state_machine"], "gas": GAS, "data": data}
    if nonce is not None:
        transaction["nonce"] = hex(nonce)
    sent: str = await rpc.request("eth_sendTransaction", transaction)
    return sent


async def _time_pairings(pairings: list[float]) -> None:
    """Time a pairing check periodically, so that it runs under the same load as the networks."""
    backend = default_backend()
    digest = Digest(bytes(32))
    key = SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES))
    public = key.public_key(backend).g2
    signature = sign(key, digest, backend)
    while True:
        began = time.thread_time()
        verify(public, digest, signature, backend)
        pairings.append(1_000 * (time.thread_time() - began))
        await asyncio.sleep(PAIRING_EVERY_S)


def _child_pids(pid: int) -> list[int]:
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text("ascii")
    return [int(child) for child in children.split()]


def _classify_stack(stack: str) -> str:
    stack = stack.replace(STEP_TIMER_FRAME, "")
    return next(
        (part for part, files in ACTIVITY_PATHS.items() if any(file in stack for file in files)),
        OTHER_ACTIVITY,
    )


def _build_result_rows(
    networks: Sequence[Network], operators: int, aggregators: int, pairing_ms: float
) -> list[dict[str, Any]]:
    def row(label: str, values: Sequence[float], digits: int = 1) -> dict[str, Any]:
        named: dict[str, Any] = {
            network.name: round(value, digits) for network, value in zip(networks, values, strict=True)
        }
        if len(values) > 1:
            named["ratio"] = round(values[0] / values[1], 2) if values[1] else ""
        return {"measured": label} | named

    rows = [
        row("phases per second", [network.phases / network.seconds for network in networks]),
        row("a pairing check (ms)", [pairing_ms] * len(networks), 2),
    ]
    if networks[0].delays_s:
        idle = [statistics.median(network.delays_s[:WARM_UP]) for network in networks]
        loaded = [statistics.median(network.delays_s[WARM_UP:]) for network in networks]
        rows += [row("an execution on idle nodes (s)", idle), row("an execution under this load (s)", loaded)]
    process_counts = {
        "aggregators": aggregators,
        "agents": operators,
        "handlers": operators,
        "chain": 1,
        "bus": 1,
    }
    for role, number in process_counts.items():
        used = [network.cpu[role] / network.phases / number for network in networks]
        name = f"each of {number} {role}" if number > 1 else SINGULAR_LABELS.get(role, role)
        rows.append(row(f"CPU for a phase, {name} (ms)", used))
        rows.append(
            row(f"CPU for a phase, {name} (pairing checks)", [used_ms / pairing_ms for used_ms in used])
        )
    for role in PROFILED_ROLES:
        for part in (*ACTIVITY_PATHS, OTHER_ACTIVITY):
            used = [network.activity_ms(role, part) / process_counts[role] for network in networks]
            if any(used):
                rows.append(row(f"  {role}: {part} (ms)", used))
    return rows
