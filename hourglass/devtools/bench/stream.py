"""Measures streams of one value per second on a local network: proof latency, node CPU time, and feed update gas.

For comparison, it also measures the CPU time of certifying each value in a separate phase.
"""

import asyncio
import statistics
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.common.screen import print_note
from hourglass.cli.workflow.executing import start_execution
from hourglass.common.keccak import keccak
from hourglass.devtools.bench import memory, stream_readers
from hourglass.devtools.bench.figures import p99, powers_of_ten_to
from hourglass.devtools.bench.network import wait_for_execution_end
from hourglass.devtools.bench.stream_network import (
    StreamNetwork,
    count_ticks,
    start_stream_network,
    stream_payload,
)
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.localnet.nats_server import free_port
from hourglass.operations.connection import Connection
from hourglass.operations.feeds.verifiers import find_verifier
from hourglass.operations.streaming import verified_proofs
from hourglass.records.sources import Sources
from hourglass.workflow.identifiers import Address, PhaseIndex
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
    port, code = await free_port(), {"keyed": KEYED_WORKFLOW.format(keys=keys)}
    async with start_stream_network(code, operators, block_s, streams_ports=(port,)) as network:
        bench = _Bench(network, keys)
        alone = await bench.measure_streams(1, seconds)
        path = f"/streams/{network.payer.address}/bench-keyed/events?payload=0x{stream_payload(0).hex()}"
        names = [f"T{number:04}/USD" for number in range(keys)]
        async with stream_readers.subscribed(port, path, names, readers) as results:
            crowded = await bench.measure_streams(1, seconds)
    complete, delay = "readers with every value", "readers' p99 (ms)"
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
        for sample in memory.measure_stream(powers_of_ten_to(ticks))
    ]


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
        start, used = time.time(), self.network.cpu_ms()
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
        used, digits = self.network.cpu_ms(), 4 if self.keys else 1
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
        chain, found = self.network.payer.chain, self.network.workflow
        operator_set = found.operator_set(PRICE)
        verifier, is_ecdsa = await find_verifier(chain, operator_set.avs, operator_set.number)
        source = (
            *(chain.chain_id, str(chain.state_machine), str(found.creator)),
            *(keccak(found.definition.name.encode()), PRICE, keccak(stream_payload(0))),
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
