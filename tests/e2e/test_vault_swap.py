"""The fee vault is replaced under the nodes, the contracts and a schedule of release 0.7.0."""

import asyncio
import json
import os
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from support.chain.consumer_contracts import set_consumer
from support.chain.fee_vaults import TERMS, create, open_at_cost_vault
from support.released_code import released_python, run_released, unpack_release
from support.waiting import TIMEOUT_S, eventually
from typer.testing import CliRunner

from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.account import load_account
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.devtools.bench.gas import NO_OP_CONSUMER_BYTECODE
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.runtime.process_group import child_process_group
from hourglass.workflow.identifiers import Address, BlockNumber, PhaseIndex

pytestmark = pytest.mark.network

RELEASED = Path(__file__).parent / "released"
SPEC = f"{RELEASED / 'paid_workflow.py'}:keeper"
COMMAND = "from hourglass.cli.app import main; main()"
FIRST = PhaseIndex(0)


@asynccontextmanager
async def serve_released(code: Path) -> AsyncIterator[Path]:
    """Start the release's network with its own code, and yield the network's folder."""
    process = await asyncio.create_subprocess_exec(
        *(released_python(), str(RELEASED / "serve_paid.py"), SPEC),
        cwd=code,
        env={**os.environ, "PYTHONPATH": str(code), "HOURGLASS_ANVIL": find_anvil()},
        stdin=PIPE,
        stdout=PIPE,
        process_group=child_process_group(),
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        async with asyncio.timeout(5 * TIMEOUT_S):
            folder = Path((await process.stdout.readline()).decode().strip())
        yield folder
    finally:
        process.stdin.write_eof()
        await process.wait()


async def read_events(vault: FeeVault, name: str, *topics: bytes) -> list[dict[str, Any]]:
    return [
        event
        async for event in vault.events(name, BlockNumber(0), (await vault.chain.head()).number, *topics)
    ]


async def test_services_of_0_7_0_run_through_a_vault_swap_and_every_credit_is_withdrawn(
    tmp_path: Path,
) -> None:
    code, gate = unpack_release("2766dd98", tmp_path), tmp_path / "gate"
    async with serve_released(code) as folder:
        there = "--network", str(folder / "network.yaml"), "-o", "json"

        async def old(*words: str) -> Any:
            return json.loads(await asyncio.to_thread(run_released, code, COMMAND, *words, *there))

        async def new(*words: str) -> Any:
            ran = await asyncio.to_thread(CliRunner().invoke, app, [*words, *there], catch_exceptions=False)
            assert ran.exit_code == 0, ran.output
            return json.loads(ran.stdout)

        config = load_network(folder / "network.yaml")
        assert config.key is not None
        author, deliveries = load_account(config.key), Address.parse(str(config.chain.deliveries))
        async with EvmChain.connect(config.chain) as chain:
            earlier = EarlierVault(chain, (await FeeVault.find_or_raise(chain)).address)
            await old("workflow", "register", SPEC)
            workflow: Any = await chain.latest_workflow(author.address, "keeper")
            consumer = await create(chain, author, NO_OP_CONSUMER_BYTECODE)
            await set_consumer(chain, deliveries, author, workflow.workflow_id, FIRST, consumer)
            await new("fees", "deposit", "0.5")
            every = "--every", "2s", "--overlap", "wait", "--runs", "3", "-i", str(gate)
            await old("schedule", "create", "keeper", "--deposit", "2", *every)
            (running,) = await eventually(lambda: read_events(earlier, "EscrowOpened"), "the first start")
            schedule = running["payer"]
            await new("fees", "deposit", "0.25", "--to", str(schedule))

            vault = await open_at_cost_vault(chain, author, await earlier.read_one("keyRegistrar"))
            await new("fees", "deposit", "0.5", "--per-day", "0.1")
            await new("fees", "allow", "0.1")
            gate.touch()

            async def delivered() -> bool:
                return len(await read_events(vault, "Spent", author.address, deliveries)) == 3

            await eventually(delivered, "three deliveries that the new vault reimburses")
            assert await earlier.reward_pool(running["executionId"], FIRST) is not None
            assert await vault.escrow(running["executionId"]) is None
            results = await read_events(vault, "ResultPaid")
            assert [(paid["fees"], paid["gas"] > 0) for paid in results] == [(TERMS.phase_fee, True)] * 2

            assert "0.25 ETH" in (await new("fees", "show"))["its schedules' credit there"]
            deposit = await chain.balance(schedule)
            await new("fees", "withdraw")
            assert await chain.balance(schedule) - deposit == ETHER.parse_amount("0.25")
            deleting = ["schedule", "delete", str(schedule), *there[:2]]
            assert (await asyncio.to_thread(CliRunner().invoke, app, deleting)).exit_code == 0
            operator = "--key", str(folder / "operator-1" / "operator.key")
            assert [row["claimed"] for row in await new("fees", "claim", *operator)] == [True, False]
            await new("fees", "withdraw", *operator)
            await new("fees", "withdraw", "--key", str(folder / "aggregator-1" / "account.key"))
            assert await chain.balance(earlier.address) == 0
            assert (
                await chain.balance(vault.address)
                == sum(paid["fees"] + paid["margin"] for paid in results)
                + (await vault.read("sharedFunds"))[0]
            )
