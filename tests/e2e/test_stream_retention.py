"""On real processes, one author's keyed stream stays within its share of the bus, beside another author's execution."""

import asyncio
import time
from pathlib import Path

import pytest
from eth_hash.auto import keccak
from support.commands import run
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver
from support.waiting import TIMEOUT_S

from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.node_files import new_account
from messages.retention import MIN_TTL_S, SHARE_BYTES
from messages.subjects import PHASES, STREAMS

pytestmark = pytest.mark.network


MANY, ONCE = (f"{WORKFLOWS / 'many_prices.py'}:{name}" for name in ("many", "once"))


@pytest.mark.timeout(600)
async def test_a_keyed_stream_stays_within_its_share_and_why_explains_its_stall(tmp_path: Path) -> None:
    operators = tuple(OperatorPlan(f"operator-{number}", 100, (MANY, ONCE)) for number in (1, 2, 3))
    async with start_local(NetworkPlan(operators, aggregators=2, block_s=2, secured=True)) as network:
        config = load_network(network.network_file)
        assert config.bus is not None
        async with EvmChain.connect(config.chain) as chain, NatsBus.connect(config.bus) as bus:
            author, other = (LocalNetworkDriver(network, chain, config) for _ in range(2))
            other.admin = new_account()
            await network.anvil.fund(other.admin.address, 10**18)
            role = keccak(b"WORKFLOW_CREATOR_ROLE")
            grant = chain.machine.encode_call("grantRole", role, str(other.admin.address))
            await TransactionSender(chain, author.admin).send(CallContract(chain.state_machine, grant))
            earlier = await other.execute(ONCE)
            await other.until_ended(earlier)
            stream = await author.execute(MANY)

            async def read_history() -> list[tuple[str, float]]:
                subjects = (f"*.*.{earlier.hex()}.>",)
                return [
                    (kept.subject, kept.at)
                    for spec in STREAMS
                    async for kept in bus.read(spec.name, subjects)
                ]

            history = await read_history()
            assert len(history) > len(operators)

            async def has_expired_messages() -> bool:
                states = [
                    (await bus.fetch_stream_info(spec.name, timeout_s=TIMEOUT_S) or {})["state"]
                    for spec in STREAMS
                ]
                if any(state.get("num_deleted", 0) <= 20 for state in states):
                    return False
                expired_bytes = max(
                    state["num_deleted"] * state["bytes"] / state["messages"] for state in states
                )
                return bool(expired_bytes > 1.5 * SHARE_BYTES)

            author.timeout_s *= 5
            await author.until("more than a share of messages to expire", has_expired_messages)
            for spec in STREAMS:
                recent_since = time.time() - MIN_TTL_S
                # Recent messages are kept even beyond the share, and their number grows with a slow machine's retries.
                sizes = [
                    (kept.at, len(kept.data))
                    async for kept in bus.read(spec.name, (f"*.*.{stream.hex()}.>",))
                ]
                assert sizes
                assert sum(size for at, size in sizes if at < recent_since) < SHARE_BYTES
            assert await bus.count_by_subject(PHASES.name, f"tick.*.{stream.hex()}.0")
            assert (await read_history())[: len(history)] == history

            await author.agent(1).stop()

            async def have_proposals_expired() -> bool:
                # Each aggregator's first proposal is a sample, which has no TTL.
                subject = f"propose.*.{stream.hex()}.0"
                if sum((await bus.count_by_subject(PHASES.name, subject)).values()) > len(
                    network.aggregators
                ):
                    return False
                times = [kept.at async for kept in bus.read(PHASES.name, (subject,))]
                return max(times) < time.time() - MIN_TTL_S

            await author.until("the last proposals to expire", have_proposals_expired)
            why = await asyncio.to_thread(
                run, "why", f"0x{stream.hex()}", "--network", str(network.network_file), cwd=tmp_path
            )
            text = " ".join(why.stdout.split())
            assert "of the stake sends observations" in text, text + why.stderr
            assert "operator-1" in text
