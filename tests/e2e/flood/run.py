"""A network on a secured bus, one of whose operators floods, and what must be true all the same."""

import asyncio
import statistics
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.request import urlopen

import yaml
from e2e.flood import member
from prometheus_client.parser import text_string_to_metric_families
from support.effort import PATIENCE
from support.nodes.local_network_driver import WEIGHTS, LocalNetworkDriver
from support.servers.webhook_receiver import TOKEN, Pager, open_pager
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import register
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from messages.subjects import set_token

WORKFLOW = f"{Path(__file__).with_name('workflow.py')}:steady"
PACE_S = 0.5
"""Between two executions."""
MAX_CALM_S = 5.0
"""The longest measurement before the flood, and after it. A short flood gets an eighth of its own length."""
STOPPED_S = 3.0 * PATIENCE
"""The longest time for which the aggregator may do nothing else, on a machine that others use, too."""
NODE_MB, SERVER_MB = 256, 2_560
"""Go's collector lets memory grow to twice what is in use: a stream of 1 GiB and the queue before it."""
LOG_BYTES, LINES_BYTES = 1024 * 1024, 8_192
"""A node's log: what the member causes, and what each execution does."""
SERVER_LOG = 'log_file: "{}"\nlogfile_size_limit: 8MB\nlogfile_max_num: 2\n'
"""The server has a line for each message that it refuses."""
FLOODS = "HourglassOperatorFloods"
IGNORED = "hourglass_aggregator_operator_ignored_total"
LAG = "hourglass_aggregator_event_loop_lag_max_seconds"


@dataclass(slots=True)
class Seen:
    """What has been measured."""

    took_s: dict[str, list[float]] = field(default_factory=dict)
    """Executions before, during and after the flood."""
    failed: int = 0
    largest_mb: dict[str, float] = field(default_factory=dict)
    """Each process's memory."""


async def flooded(seconds: float, say: Callable[[str], None], weights: Sequence[int] = WEIGHTS) -> list[str]:
    """What was not as it must be; empty if all was."""
    seen, calm_s = Seen(), min(MAX_CALM_S, seconds / 8)
    async with open_pager() as pager, network_with(pager, weights) as play:
        watching = asyncio.create_task(_watch_memory(play.network, seen))
        try:
            await _execute_while(play, seen, "before", _for(calm_s))
            flood = asyncio.create_task(_flood(play.network, seconds))
            await _execute_while(play, seen, "during", lambda: not flood.done())
            say(f"sent: {await flood}")
            await _execute_while(play, seen, "after", _for(calm_s))
            await play.until(f"the alert {FLOODS}", lambda: pager.alerts_named(FLOODS))
        finally:
            watching.cancel()
        for when, took in seen.took_s.items():
            say(
                f"{when}: {len(took)} executions, median {statistics.median(took):.2f} s, longest {max(took):.2f} s"
            )
        say("memory: " + ", ".join(f"{name} {mb:.0f} MB" for name, mb in seen.largest_mb.items()))
        broken = [*_late(seen), *_large(play.network, seen), *_unnamed(play.network, pager)]
        return [*broken, *await asyncio.to_thread(lambda: list(_held_up(play.network, say)))]


@asynccontextmanager
async def network_with(pager: Pager, weights: Sequence[int]) -> AsyncIterator[LocalNetworkDriver]:
    """Operators of whom the last is to flood. The aggregator tells the pager."""

    async def prepare(network: LocalNetwork) -> None:
        token = network.folder / "token"
        token.write_text(TOKEN)
        file = network.aggregators[0].process.log.with_name("config.yaml")
        alerts = {"url": pager.url, "token_file": str(token), "after_s": {FLOODS: 0}}
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"alerts": alerts}))

    operators = [OperatorPlan(f"operator-{n}", weight, (WORKFLOW,)) for n, weight in enumerate(weights, 1)]
    async with start_local(NetworkPlan(tuple(operators), secured=True), prepare=prepare) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            yield LocalNetworkDriver(network, chain, config)


async def _execute_while(
    play: LocalNetworkDriver, seen: Seen, when: str, goes_on: Callable[[], bool]
) -> None:
    sender = TransactionSender(play.chain, play.admin)
    registered = await register(sender, load_workflow(WORKFLOW).compile())
    while when not in seen.took_s or goes_on():
        begun = time.monotonic()
        receipt = await sender.send(ExecuteWorkflow(registered.event.workflow_id, b"x"))
        (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
        ended = await play.until_ended(started.execution_id)
        seen.failed += ended is not ExecutionStatus.COMPLETED
        seen.took_s.setdefault(when, []).append(time.monotonic() - begun)
        await asyncio.sleep(PACE_S)


def _for(seconds: float) -> Callable[[], bool]:
    ends = time.monotonic() + seconds
    return lambda: time.monotonic() < ends


async def _flood(network: LocalNetwork, seconds: float) -> str:
    node = network.agents[-1]
    members = set_token(network.deployment.operator_set_id(1))
    subject = f"attest.{members}.{'00' * 32}.0.{node.account.address.hex()}"
    settings = str(node.process.log.with_name("config.yaml"))

    async def do(kind: str) -> str:
        process = await asyncio.create_subprocess_exec(
            # It takes only what the others leave of the machine, as if it had one of its own.
            *("nice", "-n", "10", sys.executable, member.__file__),
            *(settings, subject, str(seconds), kind),
            stdout=asyncio.subprocess.PIPE,
        )
        said, _ = await process.communicate()
        assert process.returncode == 0, f"the member has not flooded: {kind}"
        return f"{kind} {said.decode().strip()}"

    return ", ".join(await asyncio.gather(*map(do, member.KINDS)))


async def _watch_memory(network: LocalNetwork, seen: Seen) -> None:
    assert network.nats.process is not None
    processes = {node.name: node.process.pid for node in (*network.agents, *network.aggregators)}
    processes["bus"] = network.nats.process.pid
    while True:
        for name, pid in processes.items():
            seen.largest_mb[name] = max(_memory_mb(pid), seen.largest_mb.get(name, 0.0))
        await asyncio.sleep(0.5)


def _memory_mb(pid: int | None) -> float:
    status = Path(f"/proc/{pid}/status").read_text("utf-8")
    line = next(line for line in status.splitlines() if line.startswith("VmRSS"))
    return int(line.split()[1]) / 1024


def _late(seen: Seen) -> Iterator[str]:
    if seen.failed:
        yield f"{seen.failed} executions missed a deadline"


def _large(network: LocalNetwork, seen: Seen) -> Iterator[str]:
    for name, mb in seen.largest_mb.items():
        if mb > (SERVER_MB if name == "bus" else NODE_MB):
            yield f"{name} took {mb:.0f} MB of memory"
    lines = LINES_BYTES * sum(map(len, seen.took_s.values()))
    for node in (*network.agents, *network.aggregators):
        if (size := node.process.log.stat().st_size) > LOG_BYTES + lines:
            yield f"{node.name} wrote {size:,} bytes into its log"


def _unnamed(network: LocalNetwork, pager: Pager) -> Iterator[str]:
    named = {alert["labels"].get("operator") for _, alert in pager.alerts_named(FLOODS)}
    if named != {str(network.agents[-1].account.address)}:
        yield f"{FLOODS} named {named or 'nobody'}"


def _held_up(network: LocalNetwork, say: Callable[[str], None]) -> Iterator[str]:
    with urlopen(f"{network.api_url}/metrics", timeout=TIMEOUT_S) as answer:
        families = text_string_to_metric_families(answer.read().decode())
    samples = [sample for family in families for sample in family.samples]
    ignored = {sample.labels["operator"] for sample in samples if sample.name == IGNORED and sample.value}
    if ignored != {str(network.agents[-1].account.address)}:
        yield f"{ignored or 'nobody'} was ignored"
    (lag,) = [sample.value for sample in samples if sample.name == LAG]
    say(f"longest stop of the aggregator's event loop: {lag:.2f} s")
    if lag > STOPPED_S:
        yield f"the aggregator's event loop stopped for {lag:.1f} s"
