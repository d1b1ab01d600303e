"""Measures streams of one value per second on a local network: proof latency, node CPU time, and feed update gas.

For comparison, it also measures the CPU time of certifying each value in a separate phase.
"""

import asyncio
import statistics
import time
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import Call, ExecuteWorkflow, Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.screen import print_note
from hourglass.cli.workflow.executing import start_execution
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import stream_memory, stream_readers
from hourglass.devtools.bench.figures import cpu_ms, p99, powers_of_ten_to
from hourglass.devtools.bench.network import start_bench_network, wait_for_execution_end
from hourglass.devtools.bench.throughput import send
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import LocalNetwork, LocalNode
from hourglass.localnet.nats_server import free_port
from hourglass.operations.connection import Connection
from hourglass.operations.feeds.verifiers import find_verifier
from hourglass.operations.payer import Payer
from hourglass.operations.streaming import verified_proofs
from hourglass.reasons import Reason
from hourglass.records.sources import Sources
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, TxHash
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import PHASES
from messages.types import TickCertificate
from messages.wire import decode

BLOCK_GAS = 10**10
"""A block gas limit with room for the starts of thousands of streams."""

Ticks = dict[int, float]
"""The Unix time at which each of a stream's ticks was certified, by the tick's due time."""


def count_ticks(ticks: Ticks, start: float, end: float, interval_s: int = 1) -> int:
    """Return the number of certified ticks among those whose window closed in this period."""
    return sum(start <= due + interval_s < end for due in ticks)


def stream_payload(stream: int) -> bytes:
    """Return the payload that distinguishes the stream with this index."""
    return b"%d" % stream


def nodes_by_role(network: LocalNetwork) -> dict[str, list[LocalNode]]:
    """Return the network's agents and aggregators."""
    return {"agent": network.agents, "aggregator": network.aggregators}


@dataclass(frozen=True, slots=True)
class StreamNetwork:
    """A running network whose chain follows the system clock, and the workflow under measurement with its creator.

    It records tick certificates from the bus, because an overloaded aggregator takes minutes to answer for all streams.
    """

    nodes: LocalNetwork
    payer: Payer
    workflow: RegisteredWorkflow
    bus: NatsBus
    started: dict[ExecutionId, int] = field(default_factory=dict)
    """The timestamp of each of the workflow's executions, in order."""
    ticks: defaultdict[ExecutionId, Ticks] = field(default_factory=lambda: defaultdict(dict))

    def cpu_ms(self) -> dict[str, float]:
        """Return the mean CPU time that a node of each role has used so far."""
        roles = nodes_by_role(self.nodes).items()
        return {role: statistics.mean(cpu_ms(node.process.pid) for node in nodes) for role, nodes in roles}

    async def grow_to(self, number: int, mine: bool = False) -> list[Ticks]:
        """Start streams as `send_all` does, until there are `number`. Return the growing record of each."""
        payloads = map(stream_payload, range(len(self.started), number))
        calls = (ExecuteWorkflow(self.workflow.workflow_id, payload) for payload in payloads)
        for receipt, timestamp in await self.send_all(calls, mine):
            self.started[receipt.started_executions[0]] = timestamp
        return [self.ticks[execution] for execution in self.started]

    async def send_all(self, calls: Iterable[Call], mine: bool) -> list[tuple[Receipt, int]]:
        """Send the creator's calls in one batch, and return each receipt with its block's timestamp.

        With `mine`, the calls do not wait for the next regular block. Raises ChainError if a call reverts.
        """
        chain = self.payer.chain
        anvil = self.nodes.anvil
        receipts = []
        addresses = {"account": str(self.payer.address), "state_machine": str(chain.state_machine)}
        numbered = enumerate(calls, await chain.next_nonce(self.payer.address))
        sent = [await send(chain.rpc, addresses, call, nonce) for nonce, call in numbered]
        if mine:
            await anvil.mine()
        for transaction in sent:
            while (receipt := await chain.receipt(TxHash(bytes.fromhex(transaction[2:])))) is None:
                await asyncio.sleep(0.2)
            if not receipt.succeeded:
                raise ChainError(Reason.TRANSACTION_REVERTED, f"The benchmark's {transaction} reverted.")
            receipts.append(receipt)
        times = {
            block: await anvil.block_timestamp(hex(block)) for block in {mined.block for mined in receipts}
        }
        return [(receipt, times[receipt.block]) for receipt in receipts]

    async def record_ticks(self) -> None:
        """Add each certified tick to `ticks`, until cancelled."""
        async with self.bus.subscribe(PHASES.name, "bench", ("tick.>",)) as deliveries:
            async for delivery in deliveries:
                if isinstance(message := decode(delivery.data), TickCertificate):
                    due = StreamValue.decode(message.certified.value).time
                    self.ticks[message.slot.execution_id].setdefault(due, time.time())
                await delivery.ack()


@asynccontextmanager
async def start_stream_network(
    code: Mapping[str, str], operators: int, block_s: int, **options: Any
) -> AsyncIterator[StreamNetwork]:
    """Start a network as `start_bench_network` does. The workflow under measurement is the first in `code`."""
    async with (
        start_bench_network(code, operators, block_s=1 if block_s else None, **options) as (network, payer),
        NatsBus.connect(BusConfig(url=network.nats.url)) as bus,
    ):
        workflow = await require_latest_workflow(payer.chain, payer.address, f"bench-{next(iter(code))}")
        await network.anvil.request("evm_setBlockGasLimit", hex(BLOCK_GAS))
        await _sync_chain_clock(network.anvil, block_s)
        streams = StreamNetwork(network, payer, workflow, bus)
        recording = asyncio.create_task(streams.record_ticks())
        try:
            yield streams
        finally:
            recording.cancel()
            with suppress(asyncio.CancelledError):
                await recording


async def _sync_chain_clock(anvil: Anvil, block_s: int) -> None:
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


async def measure(streams: list[int], seconds: int, block_s: int, operators: int) -> list[dict[str, Any]]:
    """Return rows for each number of concurrent streams, each kind of feed update, and each number of phases."""
    async with start_stream_network({"ticker": WORKFLOW}, operators, block_s) as network:
        bench = _Bench(network)
        rows = [await bench.measure_streams(number, seconds) for number in sorted(streams)]
    # The gas needs ticks that every operator signs, which an overloaded network does not produce.
    async with start_stream_network({"ticker": WORKFLOW}, operators, 0) as network:
        rows += await _Bench(network).measure_feed_updates()
    async with start_stream_network({"single": WORKFLOW}, operators, 0) as network:
        return rows + [await _Bench(network).measure_phases(number) for number in sorted(streams)]


async def measure_keyed(keys: list[int], seconds: int, block_s: int, operators: int) -> list[dict[str, Any]]:
    """Return a row for one keyed stream with each number of keys."""
    rows = []
    for number in sorted(keys):
        code = {"keyed": KEYED_WORKFLOW.format(keys=number)}
        async with start_stream_network(code, operators, block_s) as network:
            label = f"{number:,} keys a second, {operators} operators"
            rows.append(await _Bench(network, number).measure_streams(1, seconds) | {"": label})
    return rows


async def measure_readers(
    readers: int, keys: int, seconds: int, block_s: int, operators: int
) -> list[dict[str, Any]]:
    """Return a row for one keyed stream without other readers, and a row with this many on the public port."""
    port = await free_port()
    code = {"keyed": KEYED_WORKFLOW.format(keys=keys)}
    async with start_stream_network(code, operators, block_s, streams_ports=(port,)) as network:
        bench = _Bench(network, keys)
        alone = await bench.measure_streams(1, seconds)
        path = f"/streams/{network.payer.address}/bench-keyed/events?payload=0x{stream_payload(0).hex()}"
        names = [f"T{number:04}/USD" for number in range(keys)]
        async with stream_readers.subscribed(port, path, names, readers) as results:
            crowded = await bench.measure_streams(1, seconds)
    complete = "readers with every value"
    delay = "readers' p99 (ms)"
    crowded |= {complete: results["complete"], delay: round(results["p99_ms"])}
    return [
        alone | {"": f"{keys:,} keys, no readers", complete: "", delay: ""},
        crowded | {"": f"{keys:,} keys, {readers:,} readers"},
    ]


def memory_rows(ticks: int) -> list[dict[str, Any]]:
    """Return memory rows after 1,000 ticks, at each further power of ten, and after the last tick."""
    return [
        _build_result_row(
            f"after {sample.ticks:,} ticks",
            missed=_format_missed_share(sample.values, sample.ticks),
            agent_mib=round(sample.agent_mib, 1),
            aggregator_mib=round(sample.aggregator_mib, 1),
        )
        for sample in stream_memory.measure_stream(powers_of_ten_to(ticks))
    ]


async def measure_proof_latencies(proofs: AsyncGenerator[Any], seconds: int) -> list[float]:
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
    network: StreamNetwork
    keys: int = 0
    """The number of keys in each tick, or 0 for a stream of single values."""
    updated_at: int = 0
    """Timestamp of the feed's latest value."""

    async def measure_streams(self, number: int, seconds: int) -> dict[str, Any]:
        """Measure `number` concurrent streams while a client follows the first stream."""
        print_note(f"Measuring streams: {number:,} …")
        streams = await self.network.grow_to(number)
        await asyncio.sleep(WARM_UP_S)
        start = time.time()
        used = self.network.cpu_ms()
        latencies_ms = await measure_proof_latencies(self._iter_verified_proofs(), seconds)
        certified = sum(count_ticks(ticks, start, start + seconds) for ticks in streams)
        return _build_result_row(
            f"{number} stream{'s' if number > 1 else ''}, one value a second",
            **_latency_cells(latencies_ms),
            missed=_format_missed_share(certified, number * seconds),
            **self._cpu_ms_per_value_since(used, certified * max(1, self.keys)),
        )

    async def measure_phases(self, number: int) -> dict[str, Any]:
        """Measure `number` concurrent executions of one COORDINATION phase, started at most once per second."""
        print_note(f"Measuring concurrent phases: {number:,} …")
        payer = self.network.payer

        async def execute() -> None:
            await wait_for_execution_end(
                payer.chain, await start_execution(payer, "bench-single", b""), SAMPLE_S
            )

        await execute()  # Warm-up: nodes load the operator tables.
        used = self.network.cpu_ms()
        for _ in range(PHASE_ROUNDS):
            await asyncio.gather(asyncio.sleep(1), *(execute() for _ in range(number)))
        label = f"{number} value{'s' if number > 1 else ''} at once, a phase each"
        return _build_result_row(label, **self._cpu_ms_per_value_since(used, PHASE_ROUNDS * number))

    def _cpu_ms_per_value_since(self, before: dict[str, float], values: int) -> dict[str, float]:
        """Return the mean CPU time per value of an agent and of an aggregator since `before`, if there are values."""
        if not values:
            return {}
        used = self.network.cpu_ms()
        digits = 4 if self.keys else 1
        return {f"{role}_ms": round((used[role] - before[role]) / values, digits) for role in used}

    def _iter_verified_proofs(self) -> Any:
        sources = Sources(self.network.payer.network.aggregators)
        connection = Connection(self.network.payer.chain, None, SAMPLE_S, sources=sources)
        keys = parse_chosen_keys([READ_KEY]) if self.keys else None
        return verified_proofs(connection, self.network.workflow, PRICE, stream_payload(0), keys=keys)

    async def measure_feed_updates(self) -> list[dict[str, Any]]:
        """Measure the gas of `StreamFeed.update`, with all operators signing and with one signature missing.

        An operator's first missing signature is measured separately from later ones.
        """
        print_note("Measuring feed updates …")
        await self.network.grow_to(1)
        await asyncio.sleep(WARM_UP_S)
        feed = await self._deploy_feed()
        await self._send_feed_update(feed, everybody=True)
        all_signed = await self._median_update_gas(feed, everybody=True)
        await self.network.nodes.agents[-1].process.stop()
        first = await self._send_feed_update(feed, everybody=False)
        later = await self._median_update_gas(feed, everybody=False)
        return [
            _build_result_row("update of a feed, all signed", gas=all_signed),
            _build_result_row("one absent, for the first time", gas=first),
            _build_result_row("one absent, later", gas=later),
        ]

    async def _deploy_feed(self) -> Address:
        chain = self.network.payer.chain
        workflow = self.network.workflow
        operator_set = workflow.operator_set(PRICE)
        verifier, is_ecdsa = await find_verifier(chain, operator_set.avs, operator_set.number)
        source = (
            *(chain.chain_id, str(chain.state_machine), str(workflow.creator)),
            *(keccak(workflow.definition.name.encode()), PRICE, keccak(stream_payload(0))),
            *((str(operator_set.avs), operator_set.number), str(verifier), is_ecdsa, 6_667, 0),
        )
        code = load_contract("StreamFeed").encode_creation_code(source, 1, 3_600, 2, bytes(32), "")
        return (await self.network.payer.deploy("StreamFeed", code))[0]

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
                    return (await self.network.payer.sender.send(build_update_call(feed, proof))).gas_used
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
    return {"median_ms": round(statistics.median(latencies_ms)), "p99_ms": round(p99(latencies_ms))}


def _format_missed_share(values: int, ticks: int) -> str:
    return f"{100 * (1 - values / max(1, ticks)):.1f} %"
