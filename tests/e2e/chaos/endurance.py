"""python -m e2e.chaos.endurance: one keyed stream on real processes, with network delays and many readers.

Five operators sign a value for each key every second. The smallest one is Byzantine: its handler reports false values
and keys, and its messages pass through the simulator's adversary. One of two aggregators is killed and restarted.
Then the operator table changes, and a new execution takes over.

The run reports the largest gap in ticks and each node's memory over time, and exits with 1 if it finds a problem.
"""

import argparse
import asyncio
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field

import aiohttp
import yaml
from e2e.chaos.byzantine_proxy import ByzantineProxy, open_byzantine_proxy
from e2e.chaos.link import open_link
from e2e.chaos.stage import LIAR, WEIGHTS, port_of, resident_mb
from e2e.chaos.stream_readers import Auditor, Reader
from support.chain.transactions import enqueue
from support.nodes.local_network_driver import LocalNetworkDriver

from agent.config import AgentConfig
from agent.signer.keys import open_keys
from hourglass.bls.signatures import default_backend
from hourglass.chain.calls import CancelExecution, ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.cli.common.signals import run_until_signal
from hourglass.localnet.local_network import (
    LocalNetwork,
    NetworkPlan,
    OperatorPlan,
    start_local,
    temporary_folder,
)
from hourglass.localnet.nats_server import free_port
from hourglass.settings.loading import load_settings
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

WORKFLOW = """\
import os
from hourglass import Context, Workflow

endurance = Workflow("endurance")


@endurance.continuous(operator_set=1, threshold="66.67%", timeout="7d", interval="1s", keep="latest")
async def prices(ctx: Context) -> dict[str, int]:
    if os.environ.get("LIES"):
        return {{f"key-{{n}}": -(10**18) for n in range(1 + ctx.tick % 7, {keys})}} | {{f"false-{{ctx.tick}}": 1}}
    return {{f"key-{{n}}": n * 1_000 + ctx.tick % 1_000 for n in range({keys})}}
"""
ROUND_TRIPS_S = (0.04, 0.06, 0.08, 0.10, 0.12, 0.03, 0.03)
"""Between the bus and each of the five agents and two aggregators."""
ENDPOINT_ROUND_TRIP_S = 0.08
BLOCK_S = 12
HANDOVER_S = 2 * BLOCK_S
MAX_GAP = 3
SAMPLES = 12
MEMORY_JUDGED_FROM_S = 1_800
"""In a shorter run, bounded caches are still filling."""
MAX_GROWTH = 1.1
"""The limit for a node's memory at the end, as a multiple of its memory halfway through the run."""


@dataclass
class Endurance:
    """A running stream, and what has been measured."""

    play: LocalNetworkDriver
    workflow: WorkflowId
    execution: ExecutionId
    auditor: Auditor
    readers: list[Reader]
    byzantine: ByzantineProxy
    memory_mb: dict[str, list[float | None]] = field(default_factory=dict)
    bus_memory_mb: list[float | None] = field(default_factory=list)
    bus_disk_mb: list[float] = field(default_factory=list)

    async def change_table(self) -> None:
        """Give the first operator more stake, and move the stream to an execution that uses the new table."""
        play, deployment = self.play, self.play.network.deployment
        table, operator_set = load_contract("OperatorTable"), (str(deployment.avs), 1)
        operator = str(play.network.agents[0].account.address)
        for data in (
            table.encode_call("setWeights", operator_set, operator, [WEIGHTS[0] + 20]),
            table.encode_call("publishTable", operator_set),
        ):
            call = {
                "from": str(play.admin.address),
                "to": str(deployment.operator_table),
                "gas": hex(5_000_000),
            }
            await enqueue(play.network.anvil, call | {"data": "0x" + data.hex()})
        await asyncio.sleep(BLOCK_S + 1)
        sender = TransactionSender(play.chain, play.admin)
        await sender.send(ExecuteWorkflow(self.workflow, b""))
        await asyncio.sleep(HANDOVER_S)
        await sender.send(CancelExecution(self.execution))

    def sample_memory(self) -> None:
        network = self.play.network
        for node in (*network.agents, *network.aggregators):
            sample = resident_mb(node.process.pid) if node.process.is_running else None
            self.memory_mb.setdefault(node.name, []).append(sample)
        self.bus_memory_mb.append(resident_mb(network.nats.process.pid))
        files = (file for file in (network.nats.folder / "jetstream").rglob("*") if file.is_file())
        with suppress(FileNotFoundError):
            self.bus_disk_mb.append(sum(file.stat().st_size for file in files) / 2**20)

    def largest_gaps(self) -> tuple[int, int]:
        """Return the most consecutive ticks that no reader received, and that any one reader missed."""
        everyone, now = (self.auditor, *self.readers), time.time()
        newest = max(reader.latest for reader in everyone)
        first = min(self.auditor.times)
        # A tick that was due in the last two seconds may still be on its way.
        end = max(newest, int(now) - 2)
        together = set().union(*(reader.times for reader in everyone))
        return largest_gap(together, first, end), max(
            largest_gap(member.times, first, end) for member in everyone
        )

    def progress(self) -> str:
        stream, reader = self.largest_gaps()
        return (
            f"{self.auditor.values:,} values in {len(self.auditor.times):,} ticks, {self.auditor.incomplete} of which "
            f"lack a key; largest gap: {stream} ticks in the stream, {reader} for one of {len(self.readers)} readers"
        )

    def problems(self, seconds: int) -> list[str]:
        found = self.auditor.false_values[:10]
        if (gap := max(self.largest_gaps())) > MAX_GAP:
            found.append(f"A reader missed {gap} ticks in a row; the limit is {MAX_GAP}.")
        if not self.byzantine.tactics:
            found.append("The Byzantine operator sent no response.")
        if len(self.auditor.tables) < 2:
            found.append("No value was signed with the new operator table.")
        for name, samples in self.memory_mb.items():
            halfway, last = samples[len(samples) // 2], samples[-1]
            if last is None:
                found.append(f"{name} is not running.")
            elif seconds >= MEMORY_JUDGED_FROM_S and halfway and last > MAX_GROWTH * halfway:
                found.append(f"{name} grew from {halfway:.0f} to {last:.0f} MiB in the second half.")
        return found


def largest_gap(times: set[int], first: int, last: int) -> int:
    """Return the most consecutive seconds from `first` to `last` that are not in `times`."""
    largest = gap = 0
    for second in range(first, last + 1):
        gap = 0 if second in times else gap + 1
        largest = max(largest, gap)
    return largest


@asynccontextmanager
async def running(keys: int, readers: int, say: Callable[[str], None]) -> AsyncIterator[Endurance]:
    """Start the network, the stream and its readers, and wait for the first value."""
    async with AsyncExitStack() as stack:
        file = stack.enter_context(temporary_folder()) / "endurance.py"
        file.write_text(WORKFLOW.format(keys=keys), "utf-8")
        spec = f"{file}:endurance"

        proxies: list[ByzantineProxy] = []

        async def delay_links(network: LocalNetwork) -> None:
            for node, round_trip_s in zip(
                (*network.agents, *network.aggregators), ROUND_TRIPS_S, strict=True
            ):
                path, bus_port = node.process.log.with_name("config.yaml"), network.nats.port
                if node is network.agents[LIAR]:
                    opening = open_keys(load_settings(path, AgentConfig), default_backend())
                    proxy = open_byzantine_proxy(bus_port, await stack.enter_async_context(opening))
                    proxies.append(await stack.enter_async_context(proxy))
                    bus_port = proxies[0].port
                bus = await stack.enter_async_context(open_link(bus_port))
                endpoint = await stack.enter_async_context(open_link(port_of(network.anvil.rpc_url)))
                bus.delay_s, endpoint.delay_s = round_trip_s / 2, ENDPOINT_ROUND_TRIP_S / 2
                settings = yaml.safe_load(path.read_text("utf-8"))
                settings["bus"]["url"] = f"nats://127.0.0.1:{bus.port}"
                settings["chain"] |= {"rpc_url": f"http://127.0.0.1:{endpoint.port}", "poll_interval_s": 1}
                path.write_text(yaml.safe_dump(settings), "utf-8")

        operators = tuple(
            OperatorPlan(f"operator-{number + 1}", weight, (spec,), {"LIES": "1"} if number == LIAR else {})
            for number, weight in enumerate(WEIGHTS)
        )
        plan = NetworkPlan(operators, aggregators=2, block_s=BLOCK_S, api_port=await free_port())
        async with (
            start_local(plan, say, delay_links) as network,
            EvmChain.connect((config := load_network(network.network_file)).chain) as chain,
            aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), read_bufsize=2**20) as http,
            asyncio.TaskGroup() as group,
        ):
            play = LocalNetworkDriver(network, chain, config)
            execution = await play.execute(spec)
            view = await chain.execution(execution)
            assert view is not None
            urls = [f"{url}/streams/0x{view.workflow_id.hex()}/events" for url in config.aggregators]
            auditor = Auditor(urls, key_count=keys)
            crowd = [Reader(urls[:: (-1) ** number], f"key-{number % keys}") for number in range(readers)]
            tasks = [group.create_task(reader.follow(http)) for reader in (auditor, *crowd)]

            async def is_flowing() -> bool:
                return all(reader.latest >= time.time() - 2 for reader in (auditor, *crowd))

            await play.until("every reader to have a current value", is_flowing)
            auditor.restart_count()
            yield Endurance(play, view.workflow_id, execution, auditor, crowd, proxies[0])
            for task in tasks:
                task.cancel()


async def endure(seconds: int, keys: int, readers: int, say: Callable[[str], None]) -> list[str]:
    """Run the stream for at least `seconds`, print the report, and return the problems."""
    async with running(keys, readers, say) as run:
        aggregator, began = run.play.network.aggregators[0].process, time.monotonic()

        async def inject_faults() -> None:
            for share, what, step in (
                (0.05, "killing an aggregator", aggregator.kill),
                (0.15, "restarting the aggregator", aggregator.start),
                (0.3, "changing the operator table", run.change_table),
            ):
                await asyncio.sleep(began + share * seconds - time.monotonic())
                say(f"{time.monotonic() - began:5.0f} s  {what}")
                await step()
            await asyncio.sleep(BLOCK_S)

        sampled_at = []
        async with asyncio.TaskGroup() as group:
            faults = group.create_task(inject_faults())
            for number in range(SAMPLES + 1):
                await asyncio.sleep(began + number * seconds / SAMPLES - time.monotonic())
                if number == SAMPLES:
                    await faults
                run.sample_memory()
                sampled_at.append(time.monotonic() - began)
                say(f"{sampled_at[-1]:5.0f} s  {run.progress()}")
        say(f"\n{'MiB at second':14}" + "".join(f"{at:6.0f}" for at in sampled_at))
        bus = {"bus": run.bus_memory_mb, "bus on disk": run.bus_disk_mb}
        for name, samples in (run.memory_mb | bus).items():
            say(
                f"{name:14}"
                + "".join(f"{'down':>6}" if sample is None else f"{sample:6.0f}" for sample in samples)
            )
        tactics = ", ".join(f"{name.lower()} {count}" for name, count in run.byzantine.tactics.most_common())
        say(f"The Byzantine operator's responses: {tactics}")
        if seconds < MEMORY_JUDGED_FROM_S:
            say(f"Memory growth is judged only in runs of at least {MEMORY_JUDGED_FROM_S} s.")
        return run.problems(seconds)


def main() -> int:
    parser = argparse.ArgumentParser(prog="endurance", description=__doc__)
    parser.add_argument("--seconds", type=int, default=3_600, help="the duration (default: %(default)s)")
    parser.add_argument("--keys", type=int, default=1_000, help="values per second (default: %(default)s)")
    parser.add_argument("--readers", type=int, default=200, help="subscribers (default: %(default)s)")
    options = parser.parse_args()
    if options.seconds < 60 or not 1 <= options.keys <= 2_000 or not 0 <= options.readers <= 250:
        parser.error("expected at least 60 seconds, 1 to 2,000 keys and 0 to 250 readers")
    problems = ["The run was interrupted."]

    def say(line: str) -> None:
        sys.stdout.write(line + "\n")
        sys.stdout.flush()

    async def go() -> None:
        problems[:] = await endure(options.seconds, options.keys, options.readers, say)

    asyncio.run(run_until_signal(go()))
    say("\n".join(problems) or "The stream endured.")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
