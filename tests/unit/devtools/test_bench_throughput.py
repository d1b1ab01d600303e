"""How the throughput benchmark counts the executions of a round, and classifies its samples."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from agent.telemetry.timed_steps import timed_step
from hourglass.devtools.bench.throughput import END_EVENT_TOPICS, Network, _classify_stack
from hourglass.errors import ChainError
from hourglass.testing.virtual_time import run_simulated

STARTED = {"account": "0x" + "11" * 20, "state_machine": "0x" + "22" * 20}


@dataclass
class OneBlockChain:
    """A chain on which each execution ends `takes_s` after it was sent. All of them end in the same block."""

    takes_s: float
    sent: list[tuple[float, int]] = field(default_factory=list)

    async def request(self, method, *parameters):
        now = asyncio.get_running_loop().time()
        if method == "eth_getTransactionCount":
            return hex(len(self.sent))
        if method == "eth_sendTransaction":
            self.sent.append((now, int(parameters[0]["nonce"], 16)))
            return "0x"
        return [
            {"topics": [END_EVENT_TOPICS[0], hex(nonce)], "blockNumber": "0x1"}
            for at, nonce in self.sent
            if now >= at + self.takes_s
        ]


def run_rounds(chain: OneBlockChain, rounds: int) -> float:
    async def main() -> float:
        network = Network("this version", STARTED, chain, Path(), bytes(32))
        for _ in range(rounds):
            await network.run_executions(4, at_once=2)
        return asyncio.get_running_loop().time()

    return run_simulated(main, 0)


def test_a_round_counts_none_of_the_previous_rounds_executions() -> None:
    chain = OneBlockChain(takes_s=10)
    assert run_rounds(chain, 2) == pytest.approx(40, abs=1)
    assert [nonce for _, nonce in chain.sent] == list(range(8))


def test_a_stalled_round_ends_with_its_counts() -> None:
    with pytest.raises(ChainError, match="0 of 2 executions of this version have ended"):
        run_rounds(OneBlockChain(takes_s=1e9), 1)


@pytest.mark.parametrize(
    ("inner", "activity"),
    [
        ("agent/verification/pipeline.py:verify", "decide"),
        ("hourglass/bus/client.py:publish", "bus and messages"),
        ("agent/telemetry/tracing.py:AgentSpans.record_step", "log and count"),
    ],
)
def test_a_timed_steps_sample_belongs_to_its_own_activity(inner, activity):
    timer = timed_step("step")(run_rounds).__code__
    assert _classify_stack(f"{timer.co_filename}:{timer.co_qualname};{inner}") == activity
