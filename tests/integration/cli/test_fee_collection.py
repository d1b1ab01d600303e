"""Batched claims and tick fees, with the current fee contracts and with the released ones."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from fee_vaults import PRICES
from shared_chain import SharedChain, evm
from typer.testing import CliRunner, Result

from hourglass.avs.config import FeesConfig
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import certificate_digest, phase_definition_tuple, phase_message_hash
from hourglass.certificate.slots import Slot
from hourglass.chain.builds import Build
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.fees.tokens import Currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.extensions.fees.earlier.deployment import VaultDeployment
from hourglass.extensions.fees.earlier.meter import StreamId, StreamMeter, StreamRate
from hourglass.extensions.fees.earlier.prices import plan_stream_rate
from hourglass.testing.chain_under_test import (
    FIRST,
    KEYS,
    OPERATORS,
    TWO_PHASES,
    ChainUnderTest,
    build_phase_definition,
    open_anvil_chain,
)
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, Attempt, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.series import encode_continuous_metadata
from hourglass.workflow.streams import StreamValue

ETHER, INTERVAL_S, TICKS = 10**18, 60, 3
RATE = StreamRate(10**14, 0, period_s=1)
METADATA = encode_continuous_metadata(INTERVAL_S, 0, "stake_weighted_median", keeps_latest=True)
TICKER = WorkflowDefinition(
    "ticker", (build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=METADATA, timeout_s=600),)
)


@dataclass(frozen=True)
class Market:
    """A chain whose admin is the creator, the payer and the aggregator, and claims for the operators."""

    world: ChainUnderTest
    key_registrar: Address
    network_file: Path

    async def install(self, release: str | None = None, phase_fee: int = PRICES.phase_fee) -> FeeVault:
        chain = evm(self.world)
        arguments = chain.state_machine, self.key_registrar
        meter = Build("StreamMeter", release).contract.encode_creation_code(*arguments)
        vault = Build("StreamFeeVault", release).contract.encode_creation_code(
            *arguments, compute_create2_address(meter)
        )
        for code in (meter, vault):
            await deploy_if_missing(chain, TransactionSender(chain, self.world.admin), code)
        fees = VaultDeployment(chain.state_machine, meter, vault)
        await self.world.send(fees.build_set_schedule_call(replace(PRICES, phase_fee=phase_fee)))
        await self.world.send(fees.build_set_rate_call(None, RATE))
        await self.world.send(fees.build_set_vault_call())
        return FeeVault(chain, fees.vault)

    async def start(self, definition: WorkflowDefinition) -> Any:
        workflow: Any = await self.world.chain.latest_workflow(self.world.admin.address, definition.name)
        receipt: Any = await self.world.send(ExecuteWorkflow(workflow.workflow_id, b"", ETHER // 10))
        return receipt.events[0].event.execution_id

    async def complete_phase(self) -> Any:
        execution = await self.start(TWO_PHASES)
        await self.world.send(
            await self.world.build_result_submission(execution, FIRST, bytes(32), signers=[1, 2, 3, 4])
        )
        return execution

    async def settle_stream(self, vault: FeeVault) -> None:
        chain, stream = evm(self.world), StreamId(await self.start(TICKER), FIRST, Attempt(1))
        await self.world.advance(TICKS * INTERVAL_S)
        view = await self.world.view(stream.execution, FIRST)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        value = StreamValue(view.started_at, TICKS, bytes(32)).encode()
        slot = Slot(
            chain.chain_id,
            chain.state_machine,
            stream.execution,
            FIRST,
            stream.attempt,
            Tick(TICKS),
            Round(0),
        )
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, value)
        digest = certificate_digest(view.reference_timestamp, message)
        signatures = {
            operator: sign(key, digest, default_backend())
            for operator, key in zip(OPERATORS, KEYS, strict=False)
        }
        signed = TICKS, 0, value, certify(table, message, signatures, default_backend()).encode()
        meter = await StreamMeter.of_vault(vault)
        assert meter is not None
        assert await meter.rate(None) == RATE
        await self.world.send(meter.build_settle_call(stream, 1, signed, {}))

    async def run(self, *words: str) -> Result:
        line = "fees", *words, "-o", "json", "--network", str(self.network_file)
        return await asyncio.to_thread(CliRunner().invoke, app, line, catch_exceptions=False)

    async def claim(self, operator: int, *arguments: str) -> tuple[list[Any], list[int]]:
        """Run the command. Return its rows, and the gas of each transaction that it sent."""
        before, rpc = (await self.world.chain.head()).number, evm(self.world).rpc
        ran = await self.run("claim", *arguments, "--operator", str(OPERATORS[operator]))
        rows = json.loads(ran.stdout)
        assert ran.exit_code == (0 if any(row["claimed"] for row in rows) else 1)
        mined = range(before + 1, int(await rpc.request("eth_blockNumber"), 16) + 1)
        blocks = [await rpc.request("eth_getBlockByNumber", hex(number), False) for number in mined]
        return rows, [int(block["gasUsed"], 16) for block in blocks if block["transactions"]]


@pytest.fixture
async def market(shared_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Market]:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        listing = evm(world).machine.encode_call("setAggregators", [world.admin.address])
        await world.send(CallContract(deployed.state_machine, listing))
        for definition in (TWO_PHASES, TICKER):
            await world.register_workflow(definition)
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
        yield Market(world, deployed.operator_table, file)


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
