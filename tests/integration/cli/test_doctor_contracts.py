"""`hourglass doctor` names released contracts with known flaws, and passes nothing that it cannot identify."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain import released_schedules
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.consumer_contracts import deploy, deploy_first_deliveries, deploy_receiver
from support.chain.released_machines import deploy_released, put_behind_proxy
from support.chain.shared_chain import SharedChain, evm
from typer.testing import CliRunner

from hourglass.chain.calls import CallContract, SetMaxTableAge
from hourglass.chain.config import ChainConfig, EigenLayerConfig
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import build_call
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.checks.contracts import check_contracts
from hourglass.checks.released_contracts import LATE_SKIPS, LOST_EVENTS
from hourglass.checks.results import CheckStatus
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.project.contract_addresses import write_addresses
from hourglass.testing.chain_under_test import FIRST, MAIN_SET_ID, SECOND, TWO_PHASES
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.usefixtures("cached_reads")

DESTINATION = 31_338


@dataclass(frozen=True)
class Network:
    """A chain with this release's contracts, and an empty project folder."""

    anvil: DevelopmentChain
    deployed: Deployment
    world: ChainUnderTest
    folder: Path

    @property
    def chain_settings(self) -> dict[str, Any]:
        names = "state_machine", "deliveries", "schedules"
        addresses = {name: str(getattr(self.deployed, name)) for name in names}
        return {"rpc_url": self.anvil.rpc_url, "chain_id": self.anvil.chain_id, **addresses}

    async def doctor(self, *options: str, chain: dict[str, str] | None = None, **settings: Any) -> Any:
        file = self.folder / "network.yaml"
        defaults = {"chain": self.chain_settings | (chain or {}), "judge": str(self.deployed.judge)}
        file.write_text(yaml.safe_dump(defaults | settings))
        words = "doctor", "contracts", "--network", str(file), "--json", *options
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return json.loads(ran.stdout)

    def arguments(self, name: str) -> tuple[object, ...]:
        """Constructor arguments that both the released and the current contract accept."""
        machine, table = str(self.deployed.state_machine), str(self.deployed.operator_table)
        consumer = str(self.deployed.deliveries), str(self.world.admin.address), "w"
        operator_set = str(MAIN_SET_ID.avs), MAIN_SET_ID.number
        source = 1, machine, machine, bytes(32), 0, bytes(32), operator_set, table, False, 6_667, 60
        return {
            "FixedCall": (*consumer, machine, b"\x01"),
            "PriceFeed": (*consumer, 2, ""),
            "StreamFeed": (source, 1, 60, 2, bytes(32), ""),
            "EquivocationJudge": (machine, table, table),
            "RemoteDeliveries": (1, machine, table, False, operator_set, 6_667),
        }[name]

    async def released(self, name: str, on: DevelopmentChain | None = None) -> Address:
        return await deploy_released(on or self.anvil, name, *self.arguments(name))

    async def current(self, name: str) -> Address:
        return await deploy(evm(self.world), self.world.admin, name, *self.arguments(name))

    async def register(self, *consumers: Address) -> None:
        """Register the next version of one workflow, with a consumer for each phase."""
        workflow = await self.world.register_workflow(TWO_PHASES)
        for index, consumer in zip((FIRST, SECOND), consumers, strict=True):
            await self.world.send(
                build_set_consumer_call(self.deployed.deliveries, workflow, index, Consumer(consumer))
            )


@pytest.fixture
async def network(
    shared_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Network]:
    monkeypatch.chdir(tmp_path)
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        yield Network(anvil, deployed, world, tmp_path)


def warnings(report: Any) -> set[str]:
    found = [check for check in report["checks"] if check["verdict"] == "warns"]
    assert all(check["seen"] and check["remedy"] for check in found)
    return {check["about"] for check in found}


def unknowns(report: Any) -> str:
    return " ".join(check["seen"] for check in report["checks"] if check["verdict"] == "unknown")


async def test_current_contracts_and_sound_released_ones_pass(network: Network) -> None:
    await network.register(await network.current("FixedCall"), await network.released("PriceFeed"))
    others = [f"--address={await network.current(name)}" for name in ("StreamFeed", "RemoteDeliveries")]
    report = await network.doctor(*others)
    assert report["grade"] == "A", report
    for name in ("Deliveries", "Schedules", "EquivocationJudge", "FixedCall", "PriceFeed", "StreamFeed"):
        assert name in report["checks"][-1]["seen"]


@pytest.mark.parametrize(
    "build", [released_schedules.FIRST, released_schedules.SECOND], ids=["first", "second"]
)
async def test_released_contracts_in_settings_and_project_are_named(network: Network, build: Build) -> None:
    machine = network.deployed.state_machine
    await put_behind_proxy(network.anvil, network.deployed, "0.5.0")
    schedules = await released_schedules.deploy_schedules_build(network.anvil, machine, build)
    judge, guard, feed = [
        await network.released(name) for name in ("EquivocationJudge", "FixedCall", "StreamFeed")
    ]
    deliveries = await deploy_first_deliveries(evm(network.world), network.world.admin)
    write_addresses(network.folder, network.anvil.chain_id, {"Guard": guard})
    chain = {"schedules": str(schedules), "deliveries": str(deliveries)}
    report = await network.doctor("--address", str(feed), chain=chain, judge=str(judge))
    assert (LOST_EVENTS.description in str(report)) == (build == released_schedules.FIRST)
    assert warnings(report) == {
        f"WorkflowStateMachine 0.5.0 at {machine}",
        f"Schedules at {schedules}",
        f"Deliveries at {deliveries}",
        f"EquivocationJudge at {judge}",
        f"FixedCall at {guard}",
        f"StreamFeed at {feed}",
    }


async def test_contracts_that_reimburse_padding_are_named_with_their_remedy(network: Network) -> None:
    world, machine, table = network.world, network.deployed.state_machine, network.deployed.operator_table
    chain, creator = evm(world), world.admin.address

    async def deploy_build(name: str, *arguments: Address) -> Address:
        code = Build(name, "dbc3f360").contract.encode_creation_code(*arguments)
        await deploy_if_missing(chain, TransactionSender(chain, world.admin), code)
        return compute_create2_address(code)

    await network.register(await network.current("FixedCall"), await network.current("StreamFeed"))
    schedules, deposits = await deploy_build("Schedules", machine), await deploy_build("GasDeposits")
    meter = await deploy_build("StreamMeter", machine, table)
    vault = await deploy_build("StreamFeeVault", machine, table, meter)
    assert not warnings(await network.doctor()), "nobody uses them yet"
    await world.send(CallContract(machine, chain.machine.encode_call("setFeeVault", vault)))
    await world.send(build_call(deposits, "setTerms", 1, 1, []))
    report = await network.doctor(chain={"schedules": str(schedules)})
    remedies = {check["about"]: check["remedy"] for check in report["checks"] if check["verdict"] == "warns"}
    assert "hourglass deploy schedules" in remedies.pop(f"Schedules at {schedules}")
    assert "hourglass gas move" in remedies.pop(f"GasDeposits of {creator} on chain {chain.chain_id}")
    assert list(remedies) == [f"StreamMeter at {meter}"]


async def test_the_at_cost_vault_and_its_modules_are_recognized(network: Network) -> None:
    world, machine, table = network.world, network.deployed.state_machine, network.deployed.operator_table
    create = partial(deploy, evm(world), world.admin)
    modules = [await create(name, machine) for name in ("VaultStarts", "VaultRecounts")]
    vault = await create("AtCostVault", machine, *modules, await create("VaultPayouts", machine, table))
    await world.send(CallContract(machine, evm(world).machine.encode_call("setFeeVault", vault)))
    report = await network.doctor()
    assert report["grade"] == "A", report
    for name in ("AtCostVault", "VaultStarts", "VaultRecounts", "VaultPayouts"):
        assert name in report["checks"][-1]["seen"]


async def test_consumers_are_named_until_a_new_version_replaces_them(network: Network) -> None:
    guard, feed = await network.released("FixedCall"), await network.released("StreamFeed")
    await network.register(guard, feed)
    assert warnings(await network.doctor()) == {f"FixedCall at {guard}", f"StreamFeed at {feed}"}
    await network.register(await network.current("FixedCall"), await network.current("StreamFeed"))
    assert (await network.doctor())["grade"] == "A"


async def test_a_destination_chain_is_checked_or_reported_as_unknown(network: Network) -> None:
    world, deployed = network.world, network.deployed
    reports = await deploy(
        evm(world), world.admin, "Reports", str(deployed.state_machine), str(deployed.deliveries)
    )
    chain = {"reports": str(reports)}
    async with Anvil.start(chain_id=DESTINATION) as destination:
        remote = await network.released("RemoteDeliveries", destination)
        feed = await network.released("PriceFeed", destination)
        workflow = await world.register_workflow(TWO_PHASES)
        data = load_contract("Reports").encode_call(
            "setConsumer", workflow, 0, DESTINATION, str(feed), 500_000, 0
        )
        await world.send(CallContract(reports, data))
        chains = [{"chain_id": DESTINATION, "rpc_url": destination.rpc_url, "deliveries": str(remote)}]
        assert warnings(await network.doctor(chain=chain, chains=chains)) == {
            f"RemoteDeliveries at {remote} on chain {DESTINATION}",
            f"PriceFeed at {feed} on chain {DESTINATION}",
        }
    assert str(feed) in unknowns(await network.doctor(chain=chain))


async def test_unrecognised_code_and_empty_addresses_are_unknown(network: Network) -> None:
    custom, empty = await deploy_receiver(evm(network.world), network.world.admin), Address(b"\x77" * 20)
    report = await network.doctor("--address", str(custom), "--address", f"{network.anvil.chain_id}:{empty}")
    assert report["grade"] == "B"
    assert str(custom) in unknowns(report)
    assert str(empty) in unknowns(report)
    with pytest.raises(ConfigError, match="has only chains"):
        await network.doctor("--address", f"10:{custom}")


async def test_the_state_machine_of_0_6_0_is_not_called_up_to_date(network: Network) -> None:
    await put_behind_proxy(network.anvil, network.deployed, "0.6.0")
    config = ChainConfig(**network.chain_settings)
    machine, *_ = [result async for result in check_contracts(evm(network.world), config, ())]
    assert machine.verdict is CheckStatus.WARNS
    assert LATE_SKIPS.remedy in machine.remedy


async def test_a_state_machine_on_eigenlayer_tables_needs_a_table_age(network: Network) -> None:
    config = ChainConfig(**network.chain_settings, eigenlayer=EigenLayerConfig())
    chain = evm(network.world)
    machine, *_ = [result async for result in check_contracts(chain, config, ())]
    assert machine.verdict is CheckStatus.WARNS
    assert f"setMaxTableAge({MAX_TABLE_AGE_S})" in machine.remedy
    await network.world.send(SetMaxTableAge(MAX_TABLE_AGE_S))
    assert {result.verdict async for result in check_contracts(chain, config, ())} == {CheckStatus.PASSES}
