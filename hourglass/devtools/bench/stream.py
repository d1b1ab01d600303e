"""Measures streams of one value per second on a local network: proof latency, node CPU time, and feed update gas.

For comparison, it also measures the CPU time of certifying each value in a separate phase.
"""

import asyncio
import statistics
import time
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import aiohttp

from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.screen import print_note
from hourglass.cli.workflow.executing import start_execution
from hourglass.client.execution import wait_until_ended
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import memory, stream_readers
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.overhead import cpu_ms
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import LocalNetwork
from hourglass.localnet.nats_server import free_port
from hourglass.operations.connection import Connection
from hourglass.operations.feeds.verifiers import find_verifier
from hourglass.operations.payer import Payer
from hourglass.operations.streaming import verified_proofs
from hourglass.records.sources import Sources
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, PhaseIndex, WorkflowId
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys

WORKFLOW = """\
from hourglass import Context, Workflow, stake_weighted_median

ticker, single = Workflow("bench-ticker"), Workflow("bench-single")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout=86_400, interval=1, keep="latest")
async def price(ctx: Context) -> int:
    return 500_100


@single.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    return 500_100
"""
KEYED_WORKFLOW = """\
from random import randrange

from hourglass import Context, Workflow

keyed = Workflow("bench-keyed")
PRICES = {{f"T{{number:04}}/USD": 10**8 * (number + 1) for number in range({keys})}}


@keyed.continuous(
    operator_set=1, threshold="66.67%", timeout=86_400, interval=1, keep="latest", max_keys={keys}, tolerance="1%"
)
async def prices(ctx: Context) -> dict[str, int]:
    return {{key: price + randrange(10**5) for key, price in PRICES.items()}}
"""
"""A keyed stream in which the operators' values all differ, so that no sort finds them in order."""
READ_KEY = "T0000/USD"
WARM_UP_S = 10
"""Time allowed for nodes to load operator tables and for every stream to produce values."""
PHASE_ROUNDS = 10
UPDATES = 9
SAMPLE_S = 0.1
GAS_TIMEOUT_S = 60.0
PRICE = PhaseIndex(0)


@dataclass(frozen=True, slots=True)
class Sample:
    """One read of a stream's latest value."""

    latest: dict[str, Any] | None
    """None if the stream has no value yet."""
    read_at: float
    """Each sample has its own time, because an overloaded aggregator takes minutes to answer for all streams."""

    @property
    def certified(self) -> int:
        """The number of values since the stream began."""
        return int(self.latest["count"]) if self.latest else 0

    @property
    def decided_until(self) -> int:
        """The timestamp of the last one-second tick that is either certified or missed."""
        return max(int(self.latest["time"]) if self.latest else 0, int(self.read_at) - 1)


def stream_payload(stream: int) -> bytes:
    """Return the payload that distinguishes the stream with this index."""
    return b"%d" % stream


async def fetch_samples(api_url: str, workflow: WorkflowId, streams: int) -> list[Sample]:
    """Read the streams one at a time, so that the reads add little load."""
    url, samples = f"{api_url}/streams/0x{workflow.hex()}/latest", []
    async with aiohttp.ClientSession() as session:
        for stream in range(streams):
            async with session.get(url, params={"payload": "0x" + stream_payload(stream).hex()}) as response:
                if response.status != HTTPStatus.NOT_FOUND:
                    response.raise_for_status()
                samples.append(Sample(await response.json() if response.ok else None, time.time()))
    return samples


def count_due_ticks(started_at: int, now: float, interval_s: int) -> int:
    """Return the number of ticks so far, including the one whose window is open."""
    return int(now - started_at) // interval_s + 1


def count_missed_ticks(latest: dict[str, Any] | None, due: int, now: float, interval_s: int) -> int:
    """Return how many of a stream's `due` ticks have no value. The tick whose window is open at `now` is not missed."""
    if latest is None:
        return max(0, due - 1)
    overdue = max(0, int(now - latest["time"]) // interval_s - 1)
    return int(latest["tick"] - latest["count"]) + overdue


def describe_missed_ticks(samples: list[Sample], started_at: list[int], interval_s: int) -> str:
    """Return the missed and the due ticks since each stream's start, as in "3 of 200"."""
    missed = total = 0
    for sample, start in zip(samples, started_at, strict=True):
        due = count_due_ticks(start, sample.read_at, interval_s)
        missed += count_missed_ticks(sample.latest, due, sample.read_at, interval_s)
        total += due
    return f"{missed:,} of {total:,}"


def count_ticks_between(before: list[Sample], after: list[Sample]) -> tuple[int, int]:
    """Return the certified and the due ticks of one-second streams. A stalled stream's ticks are due too."""
    pairs = list(zip(before, after, strict=True))
    certified = sum(later.certified - earlier.certified for earlier, later in pairs)
    due = sum(later.decided_until - earlier.decided_until for earlier, later in pairs)
    # A tick that was overdue in the first sample can still be certified.
    return certified, max(certified, due)


async def measure(streams: list[int], seconds: int, block_s: int, operators: int) -> list[dict[str, Any]]:
    """Return rows for each number of concurrent streams, each kind of feed update, and each number of phases."""
    async with _start_bench("ticker", WORKFLOW, operators, block_s) as bench:
        await sync_chain_clock(bench.network.anvil, block_s)
        rows = [await bench.measure_streams(number, seconds) for number in sorted(streams)]
    # The gas needs ticks that every operator signs, which an overloaded network does not produce.
    async with _start_bench("ticker", WORKFLOW, operators, 0) as bench:
        await sync_chain_clock(bench.network.anvil, 0)
        rows += await bench.measure_feed_updates()
    async with _start_bench("single", WORKFLOW, operators, 0) as bench:
        return rows + [await bench.measure_phases(number) for number in sorted(streams)]


async def measure_keyed(keys: list[int], seconds: int, block_s: int, operators: int) -> list[dict[str, Any]]:
    """Return a row for one keyed stream with each number of keys."""
    rows = []
    for number in sorted(keys):
        async with _start_bench("keyed", KEYED_WORKFLOW.format(keys=number), operators, block_s) as bench:
            await sync_chain_clock(bench.network.anvil, block_s)
            bench.keys = number
            label = f"{number:,} keys a second, {operators} operators"
            rows.append(await bench.measure_streams(1, seconds) | {"": label})
    return rows


async def measure_readers(
    readers: int, keys: int, seconds: int, block_s: int, operators: int
) -> list[dict[str, Any]]:
    """Return a row for one keyed stream without other readers, and a row with this many on the public port."""
    port, code = await free_port(), KEYED_WORKFLOW.format(keys=keys)
    async with _start_bench("keyed", code, operators, block_s, (port,)) as bench:
        await sync_chain_clock(bench.network.anvil, block_s)
        bench.keys = keys
        alone = await bench.measure_streams(1, seconds)
        path = f"/streams/{bench.payer.address}/bench-keyed/events?payload=0x{stream_payload(0).hex()}"
        names = [f"T{number:04}/USD" for number in range(keys)]
        async with stream_readers.subscribed(port, path, names, readers) as results:
            crowded = await bench.measure_streams(1, seconds)
    complete, p99 = "readers with every value", "readers' p99 (ms)"
    crowded |= {complete: results["complete"], p99: round(results["p99_ms"])}
    return [
        alone | {"": f"{keys:,} keys, no readers", complete: "", p99: ""},
        crowded | {"": f"{keys:,} keys, {readers:,} readers"},
    ]


def memory_rows(ticks: int) -> list[dict[str, Any]]:
    """Return memory rows after 1,000 ticks, at each further power of ten, and after the last tick."""
    counts = [count for power in range(3, 7) if (count := 10**power) < ticks]
    return [
        _build_result_row(
            f"after {sample.ticks:,} ticks",
            missed=_format_missed_share(sample.values, sample.ticks),
            agent_mib=round(sample.agent_mib, 1),
            aggregator_mib=round(sample.aggregator_mib, 1),
        )
        for sample in memory.measure_stream([*counts, ticks])
    ]


@asynccontextmanager
async def _start_bench(
    name: str, code: str, operators: int, block_s: int, streams_ports: tuple[int, ...] = ()
) -> AsyncIterator["_Bench"]:
    """Start a network and register the named workflow from this code."""
    async with start_bench_network(
        {name: code}, operators, block_s=block_s or None, streams_ports=streams_ports
    ) as (network, payer):
        registered = await require_latest_workflow(payer.chain, payer.address, f"bench-{name}")
        yield _Bench(network, payer, registered)


async def sync_chain_clock(anvil: Anvil, block_s: int) -> None:
    """Align the chain's clock with the system clock.

    Mining one block per transaction moves block timestamps ahead of real time, so the clocks differ after setup.
    """
    await anvil.request("evm_setIntervalMining", 0)
    newest = await anvil.block_timestamp()
    now = time.time()
    next_second = max(newest, int(now)) + 1
    await asyncio.sleep(next_second - now)
    await anvil.mine_at(next_second)
    if block_s:
        await anvil.set_interval_mining(block_s)
    else:
        await anvil.set_automine(True)


async def measure_proof_latencies(proofs: AsyncGenerator[Any, None], seconds: int) -> list[float]:
    """Return the latency from each value's timestamp to its verified proof, in milliseconds of system time.

    The measurement ends after `seconds`, even if the stream has stalled.
    """
    latencies_ms = []
    with suppress(TimeoutError):
        async with aclosing(proofs), asyncio.timeout(seconds):
            async for proof in proofs:
                # A comprehension would lose its items at the timeout.
                latencies_ms.append(1_000 * (time.time() - proof.signed.time))  # noqa: PERF401
    return latencies_ms[1:]  # The first value is older than the subscription.


@dataclass(slots=True)
class _Bench:
    network: LocalNetwork
    payer: Payer
    registered: RegisteredWorkflow
    keys: int = 0
    """The number of keys in each tick, or 0 for a stream of single values."""
    started: int = 0
    updated_at: int = 0
    """Timestamp of the feed's latest value."""

    async def start_streams(self, number: int) -> None:
        """Add streams until `number` are running, and let them warm up."""
        name, new = self.registered.definition.name, range(self.started, number)
        await asyncio.gather(*(start_execution(self.payer, name, stream_payload(stream)) for stream in new))
        self.started = max(self.started, number)
        await asyncio.sleep(WARM_UP_S)

    async def measure_streams(self, number: int, seconds: int) -> dict[str, Any]:
        """Measure `number` concurrent streams while a client follows the first stream."""
        print_note(f"Measuring streams: {number:,} …")
        await self.start_streams(number)
        before, used = await self._fetch_samples(), self._cpu_ms()
        latencies_ms = await measure_proof_latencies(self._iter_verified_proofs(), seconds)
        certified, due = count_ticks_between(before, await self._fetch_samples())
        return _build_result_row(
            f"{number} stream{'s' if number > 1 else ''}, one value a second",
            **_latency_cells(latencies_ms),
            missed=_format_missed_share(certified, due),
            **self._cpu_ms_per_value_since(used, certified * max(1, self.keys)),
        )

    async def measure_phases(self, number: int) -> dict[str, Any]:
        """Measure `number` concurrent executions of one COORDINATION phase, started at most once per second."""
        print_note(f"Measuring concurrent phases: {number:,} …")
        connection = Connection(self.payer.chain, None, SAMPLE_S)

        async def execute() -> None:
            await wait_until_ended(connection, await start_execution(self.payer, "bench-single", b""))

        await execute()  # Warm-up: nodes load the operator tables.
        used = self._cpu_ms()
        for _ in range(PHASE_ROUNDS):
            await asyncio.gather(asyncio.sleep(1), *(execute() for _ in range(number)))
        label = f"{number} value{'s' if number > 1 else ''} at once, a phase each"
        return _build_result_row(label, **self._cpu_ms_per_value_since(used, PHASE_ROUNDS * number))

    def _cpu_ms(self) -> dict[str, float]:
        """Return the mean CPU time used so far by an agent and by an aggregator."""
        kinds = {"agent_ms": self.network.agents, "aggregator_ms": self.network.aggregators}
        return {
            kind: statistics.mean(cpu_ms(node.process.pid) for node in nodes) for kind, nodes in kinds.items()
        }

    def _cpu_ms_per_value_since(self, before: dict[str, float], values: int) -> dict[str, float]:
        """Return the mean CPU time per value of an agent and of an aggregator since `before`, if there are values."""
        if not values:
            return {}
        digits = 4 if self.keys else 1
        return {kind: round((now - before[kind]) / values, digits) for kind, now in self._cpu_ms().items()}

    def _iter_verified_proofs(self) -> Any:
        sources = Sources(self.payer.network.aggregators)
        connection = Connection(self.payer.chain, None, SAMPLE_S, sources=sources)
        keys = parse_chosen_keys([READ_KEY]) if self.keys else None
        return verified_proofs(connection, self.registered, PRICE, stream_payload(0), keys=keys)

    async def _fetch_samples(self) -> list[Sample]:
        return await fetch_samples(self.network.api_url, self.registered.workflow_id, self.started)

    async def measure_feed_updates(self) -> list[dict[str, Any]]:
        """Measure the gas of `StreamFeed.update`, with all operators signing and with one signature missing.

        An operator's first missing signature is measured separately from later ones.
        """
        print_note("Measuring feed updates …")
        await self.start_streams(1)
        feed = await self._deploy_feed()
        await self._send_feed_update(feed, everybody=True)
        all_signed = await self._median_update_gas(feed, everybody=True)
        await self.network.agents[-1].process.stop()
        first = await self._send_feed_update(feed, everybody=False)
        later = await self._median_update_gas(feed, everybody=False)
        return [
            _build_result_row("update of a feed, all signed", gas=all_signed),
            _build_result_row("one absent, for the first time", gas=first),
            _build_result_row("one absent, later", gas=later),
        ]

    async def _deploy_feed(self) -> Address:
        chain, found, operator_set = self.payer.chain, self.registered, self.registered.operator_set(PRICE)
        verifier, is_ecdsa = await find_verifier(chain, operator_set.avs, operator_set.number)
        source = (
            *(chain.chain_id, str(chain.state_machine), str(found.creator)),
            *(keccak(found.definition.name.encode()), PRICE, keccak(stream_payload(0))),
            *((str(operator_set.avs), operator_set.number), str(verifier), is_ecdsa, 6_667, 0),
        )
        code = load_contract("StreamFeed").encode_creation_code(source, 1, 3_600, 2, bytes(32), "")
        return (await self.payer.deploy("StreamFeed", code))[0]

    async def _median_update_gas(self, feed: Address, everybody: bool) -> int:
        """Return the median gas of several feed updates.

        Gas varies between updates, because hashing to the curve takes a varying number of 5,000-gas iterations.
        """
        return statistics.median_high([await self._send_feed_update(feed, everybody) for _ in range(UPDATES)])

    async def _send_feed_update(self, feed: Address, everybody: bool) -> int:
        """Send the stream's next suitable value to the feed, and return the gas used.

        If `everybody` is true, all operators must have signed the value. Otherwise at least one signature must be
        missing. Raises TimeoutError if no such value arrives.
        """
        async with asyncio.timeout(GAS_TIMEOUT_S), aclosing(self._iter_verified_proofs()) as proven:
            async for proof in proven:
                # A certificate signed by all operators is shorter, because it contains no non-signer proofs.
                is_new = proof.signed.time > self.updated_at
                if is_new and (len(proof.certificate) <= FULL_CERTIFICATE_BYTES) == everybody:
                    self.updated_at = proof.signed.time
                    return (await self.payer.sender.send(build_update_call(feed, proof))).gas_used
        raise TimeoutError


FULL_CERTIFICATE_BYTES = 11 * 32
"""Size of an ABI-encoded BN254 certificate with no non-signers."""
COLUMNS = {
    "median_ms": "median (ms)",
    "p99_ms": "p99 (ms)",
    "missed": "missed",
    "agent_ms": "agent CPU (ms)",
    "aggregator_ms": "aggregator CPU (ms)",
    "gas": "gas",
    "agent_mib": "agent (MiB)",
    "aggregator_mib": "aggregator (MiB)",
}


def _build_result_row(label: str, **cells: object) -> dict[str, Any]:
    return {"": label} | {title: cells.get(name, "") for name, title in COLUMNS.items()}


def _latency_cells(latencies_ms: list[float]) -> dict[str, object]:
    """Return the median and the 99th percentile. An overloaded machine may deliver too few values for them."""
    if not latencies_ms[1:]:
        return dict.fromkeys(("median_ms", "p99_ms"), "too few values")
    p99 = statistics.quantiles(latencies_ms, n=100, method="inclusive")[98]
    return {"median_ms": round(statistics.median(latencies_ms)), "p99_ms": round(p99)}


def _format_missed_share(values: int, ticks: int) -> str:
    return f"{100 * (1 - values / max(1, ticks)):.1f} %"
