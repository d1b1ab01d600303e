"""On real processes, one author's keyed stream stays within its share of the bus, beside another author's execution."""

import asyncio
from pathlib import Path

import pytest
from commands import run
from eth_hash.auto import keccak
from local_network_driver import WORKFLOWS, LocalNetworkDriver

from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.testing.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.testing.node_files import new_account
from messages.retention import SHARE_BYTES
from messages.subjects import PHASES, STREAMS

MANY, ONCE = (f"{WORKFLOWS / 'many_prices.py'}:{name}" for name in ("many", "once"))


@pytest.mark.slow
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
            for _ in range(12):
                await asyncio.sleep(10)
                states = [(await bus.fetch_stream_info(spec.name) or {})["state"] for spec in STREAMS]
                # On a slow machine, both aggregators propose each tick.
                assert all(state["bytes"] < 3 * SHARE_BYTES for state in states)
            assert all(state["num_deleted"] > 20 for state in states)
            assert await bus.count_by_subject(PHASES.name, f"tick.*.{stream.hex()}.0")
            assert (await read_history())[: len(history)] == history

            await author.agent(1).stop()
            await asyncio.sleep(45)  # The last proposals expire meanwhile.
            why = await asyncio.to_thread(
                run, "why", f"0x{stream.hex()}", "--network", str(network.network_file), cwd=tmp_path
            )
            text = " ".join(why.stdout.split())
            assert "of the stake sends observations" in text
            assert "operator-1" in text
