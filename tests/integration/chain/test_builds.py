"""Deployments of released builds are recognized, found at their addresses, and reused."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
from support.chain.backends import open_anvil_chain
from support.chain.shared_chain import SharedChain, evm

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build, builds_of, find_earlier_deployments, identify_deployment
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.deployment import Deployment
from hourglass.testing.chain_under_test import MAIN_SET_ID
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True)
class Network:
    chain: EvmChain
    sender: TransactionSender
    deployed: Deployment

    def arguments(self, name: str) -> tuple[object, ...]:
        machine, table = str(self.deployed.state_machine), str(self.deployed.operator_table)
        deliveries, operator_set = str(self.deployed.deliveries), (str(MAIN_SET_ID.avs), MAIN_SET_ID.number)
        source = 1, machine, machine, bytes(32), 0, bytes(32), operator_set, table, False, 6_667, 60
        return {
            "EquivocationJudge": (machine, table, table),
            "GasDeposits": (),
            "PriceFeed": (deliveries, machine, "prices", 2, ""),
            "RemoteDeliveries": (1, machine, table, False, operator_set, 6_667),
            "StreamFeed": (source, 1, 60, 2, bytes(32), ""),
            "StreamMeter": (machine, table),
            "WorkflowStateMachine": (machine, table),
        }.get(name, (machine,))

    async def deploy(self, build: Build) -> Address:
        """Deploy the build as its release did."""
        code = build.contract.encode_creation_code(*self.arguments(build.name))
        await deploy_if_missing(self.chain, self.sender, code)
        return compute_create2_address(code)


@pytest.fixture
async def network(shared_chain: SharedChain) -> AsyncIterator[Network]:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        yield Network(evm(world), TransactionSender(evm(world), world.admin), deployed)


@pytest.mark.parametrize(
    "name",
    [
        "Deliveries",
        "EquivocationJudge",
        "ExecutionCover",
        "GasDeposits",
        "PriceFeed",
        "RemoteDeliveries",
        "Schedules",
        "StreamFeed",
        "StreamMeter",
        "WorkflowStateMachine",
    ],
)
async def test_every_build_is_recognized_and_found_at_its_address(network: Network, name: str) -> None:
    arguments = network.arguments(name)
    assert await find_earlier_deployments(network.chain, name, *arguments) == {}
    addresses = {build: await network.deploy(build) for build in builds_of(name)}
    for build, address in addresses.items():
        assert await identify_deployment(network.chain, address) == build
    *earlier, _ = addresses.items()
    assert list((await find_earlier_deployments(network.chain, name, *arguments)).items()) == earlier[::-1]


@pytest.mark.parametrize("name", ["RemoteDeliveries", "StreamFeed"])
async def test_a_deployment_of_a_kept_build_is_reused(network: Network, name: str) -> None:
    """These contracts' sources have changed since the release. Remove a name here when its build is replaced."""
    address = await network.deploy(Build(name, "dbc3f360"))
    code = load_contract(name).encode_creation_code(*network.arguments(name))
    assert await deploy_if_missing(network.chain, network.sender, code) == 0
    assert compute_create2_address(code) == address


async def test_an_account_without_code_is_no_build(network: Network) -> None:
    assert await identify_deployment(network.chain, Address(b"\x07" * 20)) is None
