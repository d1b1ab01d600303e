"""A gas deposit in the released contract stays in use until its owner moves it."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import yaml
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.shared_chain import SharedChain, evm
from typer.testing import CliRunner

from hourglass.chain.calls import Call
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import deploy_if_missing
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GAS_DEPOSITS_0_6, GasDeposits, build_call
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.extensions.delivery.contracts.reimbursement import Reimbursements
from hourglass.operations import gas_move
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.usefixtures("cached_reads")

ETHER = 10**18
RELAYER, FEED = Address(b"\x4e" * 20), Address(b"\xfe" * 20)


@dataclass(frozen=True)
class Sponsor:
    """An account with one ether, and no terms, in the released contract."""

    world: ChainUnderTest
    network_file: Path

    async def gas(self, *arguments: str) -> tuple[Any, str]:
        words = "gas", *arguments, "--network", str(self.network_file), "-o", "json"
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        return json.loads(ran.stdout), ran.stderr

    async def balances(self) -> list[int]:
        return [await evm(self.world).balance(address) for address in (GAS_DEPOSITS_0_6, GAS_DEPOSITS)]

    async def paying_contract(self) -> Address:
        offer = await Reimbursements(evm(self.world), RELAYER).offer(self.world.admin.address, FEED)
        assert not offer.refusal
        return offer.deposits


@pytest.fixture
async def sponsor(fixed_hour_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Sponsor]:
    async with (
        fixed_hour_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        released = Build("GasDeposits", "dbc3f360").contract.bytecode
        await deploy_if_missing(evm(world), TransactionSender(evm(world), world.admin), released)
        await world.send(build_call(GAS_DEPOSITS_0_6, "deposit", world.admin.address, value_wei=ETHER))
        (key := tmp_path / "key").touch(mode=0o600)
        key.write_text(world.admin.secret.hex())
        chain = {
            "rpc_url": anvil.rpc_url,
            "chain_id": anvil.chain_id,
            "state_machine": str(deployed.state_machine),
        }
        (file := tmp_path / "network.yaml").write_text(
            yaml.safe_dump({"chain": chain, "key": {"file": str(key)}})
        )
        yield Sponsor(world, file)


async def test_each_of_two_relayers_is_offered_half_for_feeds_after_the_move(sponsor: Sponsor) -> None:
    world = sponsor.world
    await world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, [RELAYER, world.admin.address]))
    await world.send(build_call(GAS_DEPOSITS_0_6, "setTarget", FEED, 500_000, 7))

    async def feed_share() -> float:
        offer = partial(Reimbursements(evm(world), RELAYER).offer, world.admin.address, FEED)
        return (await offer(is_feed=True)).max_gas / (await offer()).max_gas

    assert await feed_share() == 1
    await sponsor.gas("move")
    assert await feed_share() == pytest.approx(0.5)


async def test_an_earlier_deposit_is_served_until_it_moves_with_its_settings(sponsor: Sponsor) -> None:
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, [RELAYER]))
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTarget", FEED, 500_000, 7))
    before, notes = await sponsor.gas("deposit", "1")
    assert "hourglass gas move" in notes
    assert await sponsor.balances() == [2 * ETHER, 0]
    assert await sponsor.paying_contract() == GAS_DEPOSITS_0_6

    for _ in range(2):
        after, notes = await sponsor.gas("move")
        assert after == before
        assert "hourglass gas move" not in notes
        assert await sponsor.balances() == [0, 2 * ETHER]
    assert await sponsor.paying_contract() == GAS_DEPOSITS


async def test_the_moved_half_of_an_interrupted_move_is_shown(
    sponsor: Sponsor, monkeypatch: pytest.MonkeyPatch
) -> None:
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, [RELAYER]))
    with monkeypatch.context() as interruption:
        interruption.setattr(gas_move, "send_terms", AsyncMock())
        interruption.setattr(gas_move, "_move_rest", AsyncMock())
        await sponsor.gas("move")
    shown, notes = await sponsor.gas("show")
    assert shown["balance"] == "0.5 ETH"
    assert "holds another 0.5 ETH" in " ".join(notes.split())
    chain_option = f"--chain {evm(sponsor.world).chain_id}"
    advised = re.findall("`hourglass gas ([^`]+)`", " ".join(notes.split()))
    assert advised == [f"{command} {chain_option}" for command in ("move", "move", "cover TARGET")]

    shown, notes = await sponsor.gas("move", *chain_option.split())
    assert shown["balance"] == "1 ETH"
    assert "holds another" not in " ".join(notes.split())


async def test_the_earlier_contract_pays_nothing_after_the_move(sponsor: Sponsor) -> None:
    """Ether can still arrive there, as from a top-up by an earlier release, and `gas limit` no longer reaches it."""
    owner, chain = sponsor.world.admin.address, evm(sponsor.world)
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, []))
    await sponsor.gas("move")
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "deposit", owner, value_wei=ETHER))
    earlier = await GasDeposits(chain, await chain.head(), GAS_DEPOSITS_0_6).account(owner)
    assert (earlier.balance, earlier.available) == (ETHER, 0)


async def test_a_move_succeeds_although_the_balance_falls_while_a_multisig_signs_it(
    sponsor: Sponsor, monkeypatch: pytest.MonkeyPatch
) -> None:
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, [RELAYER]))
    batch: list[Call] = []

    async def add_to_batch(_: Payer, call: Call) -> None:
        batch.append(call)

    monkeypatch.setattr(Payer, "send", add_to_batch)
    await sponsor.gas("move")
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "withdraw", 1, RELAYER))
    for call in batch:
        await sponsor.world.send(call)
    assert await sponsor.balances() == [0, ETHER]


async def test_the_contract_that_aggregators_use_has_ether_after_each_transaction_of_a_move(
    sponsor: Sponsor, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, chain, send = sponsor.world.admin.address, evm(sponsor.world), Payer.send
    await sponsor.world.send(build_call(GAS_DEPOSITS_0_6, "setTerms", ETHER, 10**11, [RELAYER]))
    available: list[int] = []

    async def send_and_read(payer: Payer, call: Call, *labels: str) -> Any:
        receipt = await send(payer, call, *labels)
        deposits = await GasDeposits.of_sponsor(payer.chain, owner)
        available.append((await deposits.account(owner)).available)
        return receipt

    monkeypatch.setattr(Payer, "send", send_and_read)
    await sponsor.gas("move")
    assert (min(available), available[-1]) == (ETHER // 2, ETHER)
    assert (await GasDeposits.of_sponsor(chain, owner)).is_current


async def test_a_balance_alone_does_not_select_the_earlier_contract_and_can_be_withdrawn(
    sponsor: Sponsor,
) -> None:
    await sponsor.gas("deposit", "2")
    assert await sponsor.balances() == [ETHER, 2 * ETHER]
    await sponsor.gas("withdraw", "1.5")
    assert await sponsor.balances() == [0, 3 * ETHER // 2]
