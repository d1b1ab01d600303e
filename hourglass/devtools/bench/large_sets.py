"""Measures the CPU time and the bus traffic of a tick in operator sets of several sizes. Uses virtual time.

The aggregator and one agent run production code. The other operators are scripted: they sign and send whatever that
agent sends, and receive the same subjects. Their responses arrive together, as they do at a busy aggregator. The bus,
the chain and the journal are in-memory fakes.

All networks run at once, so changes in the machine's speed affect every row equally.
"""

import asyncio
import gc
import time
from collections import Counter
from contextvars import Context as TaskContext
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import Any
from unittest.mock import patch

from agent.signer.signer import OperatorKeys
from hourglass import Call, Context, Workflow
from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.bls.curve import hash_to_g1
from hourglass.bus.port import subject_matches_any
from hourglass.certificate import digests
from hourglass.certificate.observations import ObservationKey
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.devtools.bench.distant_network import BLOCK_S, Distances, build_distant_network
from hourglass.devtools.bench.memory import OPERATOR_SET, ticker_workflow
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.streams.latest import StreamValue
from messages.subjects import RESPONSE_TYPES, agent_consumer_name, subject_of
from messages.types import Attestation, Observation, Refusal
from messages.wire import decode, encode

STREAMS = 4
INTERVAL_S = 6

ACCOUNT: ContextVar[tuple[Counter[str], str]] = ContextVar("account")
"""The counter and the key to which the current task's CPU time is added, in nanoseconds."""

keeper = Workflow("bench-keeper", operator_set=1, threshold="66.67%")
WORKFLOWS = {"keeper": keeper, "median": ticker_workflow(interval_s=INTERVAL_S)}


@keeper.watch(every=INTERVAL_S, deliver_to="0x" + "cc" * 20)
async def upkeep(ctx: Context) -> Call | None:
    """Find nothing to do, as a keeper does on most ticks."""
    return None


@dataclass(slots=True)
class _ScriptedHub(MemoryHub):
    """A bus server that counts its deliveries, and responds for every present operator but the first."""

    present: list[OperatorKeys] = field(default_factory=list)
    values_differ: bool = False
    totals: Counter[str] = field(default_factory=Counter)
    _observation_keys: dict[int, ObservationKey] = field(default_factory=dict)

    def store(
        self, stream: str, subject: str, data: bytes, traceparent: str | None = None, ttl_s: int | None = None
    ) -> None:
        MemoryHub.store(self, stream, subject, data, traceparent, ttl_s)
        # The empty context keeps the work below out of the publisher's CPU time.
        asyncio.get_running_loop().call_soon(self._relay, stream, subject, data, ttl_s, context=TaskContext())

    def _relay(self, stream: str, subject: str, data: bytes, ttl_s: int | None) -> None:
        receivers = self._count_receivers(stream, subject)
        real = self.present[0].operator
        self.totals.update(messages=receivers, bytes=receivers * len(data))
        if isinstance(response := decode(data), RESPONSE_TYPES) and response.operator == real:
            for number in range(1, len(self.present)):
                copy = self._copy_response(response, number)
                self.store(stream, str(subject_of(copy)), encode(copy), ttl_s=ttl_s)
            hash_to_g1.cache_clear()  # A real aggregator has not cached the digest's curve point.

    def _count_receivers(self, stream: str, subject: str) -> int:
        real = self.present[0].operator
        receivers = 0
        for name, consumer in self.streams[stream].durables.items():
            # Every agent has a consumer like the real agent's, with its own address in the subjects.
            for keys in self.present if name.startswith(agent_consumer_name(real)) else self.present[:1]:
                own = tuple(pattern.replace(real.hex(), keys.operator.hex()) for pattern in consumer.subjects)
                receivers += subject_matches_any(own, subject)
        return receivers

    def _copy_response(
        self, real: Observation | Attestation | Refusal, number: int
    ) -> Observation | Attestation | Refusal:
        operator = self.present[number].operator
        key = self.present[number].bls[OPERATOR_SET]
        if isinstance(real, Refusal):
            return replace(real, operator=operator)
        if isinstance(real, Attestation):
            message = digests.message_hash(real.slot, real.operator_set, real.inputs_hash, real.result)
            signature = key.sign(digests.certificate_digest(real.reference_timestamp, message))
            return replace(real, operator=operator, signature=signature.to_bytes())
        value = real.observation.value
        if self.values_differ:
            observed = StreamValue.decode(value)
            shifted = (int.from_bytes(observed.value) + number).to_bytes(len(observed.value))
            value = replace(observed, value=shifted).encode()
        if number not in self._observation_keys:
            self._observation_keys[number] = ObservationKey.derive(key, operator, OPERATOR_SET)
        digest = digests.observation_digest(real.slot, real.operator_set, real.inputs_hash, value)
        signed = digests.SignedObservation(operator, value, self._observation_keys[number].sign(digest))
        return replace(real, observation=signed)


def measure(sizes: list[int], seconds: int) -> list[dict[str, Any]]:
    """Return a row for each kind of stream and each size. From ten operators on, a second row lacks a tenth of them."""
    run_callback = asyncio.Handle._run

    def run_and_charge(handle: Any) -> None:
        began = time.thread_time_ns()
        run_callback(handle)
        if (account := handle._context.get(ACCOUNT)) is not None:
            account[0][account[1]] += time.thread_time_ns() - began

    gc.disable()  # A collection would charge one node for the objects of all networks.
    try:
        with patch.object(asyncio.Handle, "_run", run_and_charge):
            return run_simulated(
                lambda: _measure_all(sorted(set(sizes)), -(-seconds // BLOCK_S) * BLOCK_S), 0
            )
    finally:
        gc.enable()


async def _measure_all(sizes: list[int], seconds: int) -> list[dict[str, Any]]:
    cases = [
        (kind, size, absent) for kind in WORKFLOWS for size in sizes for absent in sorted({0, size // 10})
    ]
    costs = dict(zip(cases, await asyncio.gather(*(_measure(*case, seconds) for case in cases)), strict=True))
    return [
        {
            "stream": kind,
            "operators": size,
            "absent": absent,
            "agent CPU (ms)": round(cost["agent"] / 1e6, 1),
            "times the smallest set's": round(cost["agent"] / costs[kind, sizes[0], 0]["agent"], 2),
            "aggregator CPU (ms)": round(cost["aggregator"] / 1e6, 1),
            "ticks a second per aggregator": round(1e9 / cost["aggregator"]),
            "bus messages": round(cost["messages"]),
            "bus (kB)": round(cost["bytes"] / 1e3, 1),
        }
        for (kind, size, absent), cost in costs.items()
    ]


async def _measure(kind: str, operators: int, absent: int, seconds: int) -> dict[str, float]:
    """Return the costs of a tick, without those of idle nodes. Raises RuntimeError if the nodes miss a tick."""
    network = build_distant_network(Distances(), operators, served=WORKFLOWS[kind], streams=0)
    network.hub = hub = _ScriptedHub(
        present=network.keys[: operators - absent], values_differ=kind == "median"
    )
    for role, start in (("aggregator", network.start_aggregator), ("agent", network.agent_starters[0])):
        context = TaskContext()
        context.run(ACCOUNT.set, (hub.totals, role))
        context.run(start)

    async def count_after_warm_up() -> Counter[str]:
        await asyncio.sleep((2 + RECOMMENDED_CONFIRMATIONS) * BLOCK_S)
        hub.totals.clear()
        await asyncio.sleep(seconds)
        return hub.totals.copy()

    mining = asyncio.create_task(network.mine())
    await asyncio.sleep(BLOCK_S - 1)  # Each count then begins and ends just before a block and its ticks.
    idle = await count_after_warm_up()
    network.streams.certified.connect(lambda *_: hub.totals.update(ticks=1))
    (workflow,) = network.ledger.latest_block.state.workflows
    for number in range(STREAMS):
        network.ledger.send(ExecuteWorkflow(workflow, b"%d" % number), network.admin)
    used = await count_after_warm_up()
    mining.cancel()
    if used["ticks"] != (due := STREAMS * seconds // INTERVAL_S):
        raise RuntimeError(f"{operators} operators certified {used['ticks']} of the {kind}'s {due} ticks.")
    return {name: (total - idle[name]) / due for name, total in used.items()}
