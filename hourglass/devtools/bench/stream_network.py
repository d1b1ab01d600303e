"""A local network for benchmarks of streams, whose chain follows the system clock.

It records tick certificates from the bus, because an overloaded aggregator takes minutes to answer for all streams.
"""

import asyncio
import statistics
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import Call, ExecuteWorkflow, Receipt
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.devtools.bench.figures import cpu_ms
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.throughput import send
from hourglass.errors import ChainError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import LocalNetwork, LocalNode
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId, TxHash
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
    """A running network, and the workflow under measurement with its creator."""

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
        chain, anvil, receipts = self.payer.chain, self.nodes.anvil, []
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
            block: await anvil.block_timestamp(hex(block)) for block in {each.block for each in receipts}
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
