"""Batched claims and tick fees, with the current fee contracts and with the released ones."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.fee_market import ETHER, RATE, Market, open_market
from support.chain.shared_chain import SharedChain, evm

from hourglass.avs.config import FeesConfig
from hourglass.certificate.digests import phase_definition_tuple
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.fees.tokens import Currency
from hourglass.extensions.fees.earlier.meter import StreamMeter, StreamRate
from hourglass.extensions.fees.earlier.prices import plan_stream_rate
from hourglass.testing.chain_under_test import (
    FIRST,
    OPERATORS,
    TWO_PHASES,
)

pytestmark = pytest.mark.usefixtures("cached_reads")


@pytest.fixture
async def market(fixed_hour_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Market]:
    async with open_market(fixed_hour_chain, tmp_path) as opened:
        yield opened


async def test_phases_and_streams_are_claimed_in_one_transaction_for_less_gas(market: Market) -> None:
    vault = await market.install()
    for _ in range(8):
        await market.complete_phase()
    for _ in range(2):
        await market.settle_stream(vault)

    rows, (_deployment, first_gas) = await market.claim(1)
    assert [row["claimed"] for row in rows] == [True] * 10
    assert await market.claim(1) == ([], [])
    _, (later_gas,) = await market.claim(2)
    _, (single_gas,) = await market.claim(3, next(row["execution"] for row in rows if row["name"] != "price"))
    assert later_gas / 10 < single_gas / 2
    assert first_gas / 10 < single_gas
    absent, _ = await market.claim(0)
    assert [row["name"] for row in absent] == ["price", "price"], "the operator signed no phase"


async def test_an_unreadable_workflow_that_others_signed_blocks_no_claim(market: Market) -> None:
    await market.install()
    world, chain = market.world, evm(market.world)
    phases = [phase_definition_tuple(phase) for phase in TWO_PHASES.phases]
    # The contract accepts a name that is not UTF-8, and anyone can certify a phase with an operator set of their own.
    data = chain.machine.encode_call("registerWorkflow", "NAME", phases, []).replace(b"NAME", b"\xff" * 4)
    registered: Any = await world.send(CallContract(chain.state_machine, data, 3 * 10**15))
    started: Any = await world.send(ExecuteWorkflow(registered.events[0].event.workflow_id, b"", ETHER // 10))
    execution = started.events[0].event.execution_id
    await world.send(await world.build_result_submission(execution, FIRST, bytes(32), signers=[0, 2, 3, 4]))
    await market.complete_phase()

    rows, _ = await market.claim(1)
    assert [(row["name"], row["claimed"]) for row in rows] == [("agree", True)]


async def test_shares_in_a_released_vault_are_claimed_with_those_in_its_successor(market: Market) -> None:
    vaults = []
    for release in ("dbc3f360", None):
        vaults.append(await market.install(release))
        await market.settle_stream(vaults[-1])
        for _ in range(3):
            await market.complete_phase()

    rows, (_deployment, _batch) = await market.claim(1)
    assert [row["claimed"] for row in rows] == [True] * 8
    earlier, current = [await vault.credit(None, OPERATORS[1]) for vault in vaults]
    assert earlier == current > 0


@pytest.mark.parametrize(("release", "is_set"), [("dbc3f360", False), (None, True)])
async def test_the_avs_file_sets_a_tick_fee_only_on_a_meter_that_has_one(
    market: Market, release: str | None, is_set: bool
) -> None:
    meter: Any = await StreamMeter.of_vault(await market.install(release))
    change = await plan_stream_rate(
        meter, FeesConfig(stream_fee_per_tick=7).stream_rate, Currency(None, "ETH", 18), None
    )
    assert change is not None
    if change.call is not None:
        await market.world.send(change.call)
    assert await meter.rate(None) == (StreamRate(0, 0, per_tick=7) if is_set else RATE)


@pytest.mark.parametrize(("phase_fee", "is_warned"), [(1_000, True), (10**16, False)])
async def test_a_claim_that_costs_more_gas_than_it_pays_gets_a_warning(
    market: Market, phase_fee: int, is_warned: bool
) -> None:
    await market.install(phase_fee=phase_fee)
    execution = await market.complete_phase()
    ran = await market.run("claim", f"0x{execution.hex()}", "--operator", str(OPERATORS[1]))
    assert (ran.exit_code, "! Claiming" in ran.stderr) == (0, is_warned)


async def test_nodes_collect_their_pay_with_their_own_settings(market: Market, tmp_path: Path) -> None:
    vault = await market.install()
    await market.complete_phase()
    network = yaml.safe_load(market.network_file.read_text())
    # Neither a bus key nor a signing key exists, so the commands cannot have used one.
    bus, missing = {"nkey_seed_file": str(tmp_path / "bus.nk")}, {"keystore": str(tmp_path / "bls.json")}
    agent = {
        "chain": network["chain"],
        "bus": bus,
        "journal": str(tmp_path / "journal"),
        "workflows": ["flow.py:flow"],
        "operator_sets": [{"avs": str(OPERATORS[0]), "number": 1, "bls_key": missing}],
    }

    market.network_file.write_text(yaml.safe_dump(agent | {"operator": str(OPERATORS[1])}))
    assert (await market.run("claim", "--key", network["key"]["file"])).exit_code == 0
    assert await vault.credit(None, OPERATORS[1]) > 0
    assert json.loads((await market.run("show")).stdout)["account"] == str(OPERATORS[1])

    aggregator = network | {"bus": bus, "api": {"port": 1}}
    for settings in (aggregator, agent | {"operator_key": network["key"]}):
        await market.world.send(vault.build_deposit_call(1, market.world.admin.address))
        market.network_file.write_text(yaml.safe_dump(settings))
        assert (await market.run("withdraw")).exit_code == 0
        assert await vault.credit(None, market.world.admin.address) == 0


async def test_a_share_worth_less_than_its_gas_is_claimed_only_by_name(market: Market) -> None:
    await market.install(phase_fee=1_000)
    await market.complete_phase()

    (row,), sent = await market.claim(1)
    assert (row["claimed"], sent) == (False, [])
    (named, _), _ = await market.claim(1, row["execution"])
    assert named["claimed"]
