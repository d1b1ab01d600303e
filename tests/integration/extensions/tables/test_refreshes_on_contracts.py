"""The aggregator refreshes tables in the real verifier, and the fake verifier follows the same rules."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from unittest.mock import patch

import pytest
import pytest_asyncio
from support.guides.avs_launch import Launch, join, start_launch
from support.waiting import eventually

from aggregator import node as aggregator_node
from aggregator.extensions.opening import open_contracts
from aggregator.extensions.tables.metrics import refresh_metric_families
from hourglass.avs.deployment import MANAGER
from hourglass.certificate.operator_table import Operator
from hourglass.chain.client import EvmChain
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refreshing import OwnVerifier, RefreshCause, open_own_verifiers
from hourglass.cli.avs.rehearse import ACCOUNTS
from hourglass.localnet.rehearsal import OPERATOR_STAKE, STRATEGY
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.refresh_rules import STAKE_BURST, STAKE_SPACING_S, find_cause, refresh_set
from hourglass.testing.fakes.chain.verifier_state import StoredSet
from hourglass.testing.memory_settings import aggregator_settings
from hourglass.workflow.identifiers import Address, OperatorSetId

pytestmark = [pytest.mark.processes, pytest.mark.asyncio(loop_scope="module")]

AGGREGATOR = next(name for name in ACCOUNTS if name.startswith("aggregator"))
HALF = 5 * 10**17


@dataclass
class Avs:
    launch: Launch
    key: OperatorSetId
    config: aggregator_node.AggregatorConfig
    verifier: OwnVerifier

    async def allocate(self, name, magnitude):
        account, manager = self.launch.account(name), self.launch.rehearsal.addresses.allocation_manager
        change = [(self.key, [STRATEGY], [magnitude])]
        await self.launch.send(account, MANAGER, manager, "modifyAllocations", account.address, change)

    async def pass_time(self, seconds):
        await self.launch.pass_time(seconds)
        await self.launch.source.mine()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def launched(tmp_path_factory) -> AsyncIterator[Avs]:
    async with start_launch(tmp_path_factory.mktemp("avs"), has_own_tables=True) as launch:
        key = OperatorSetId(Address.parse((await launch.apply("owner"))["avs"]), 1)
        machine = (await launch.plan())["chains"][0]["contracts"]["state_machine"]
        settings = {
            "rpc_url": launch.source.rpc_url,
            "chain_id": launch.source.chain_id,
            "state_machine": machine,
        }
        config = aggregator_settings(settings | {"poll_interval_s": 0.1}, console=None)
        async with EvmChain.connect(config.chain) as chain:
            yield Avs(launch, key, config, (await open_own_verifiers(chain))[0])


@pytest_asyncio.fixture(loop_scope="module")
async def avs(launched) -> AsyncIterator[Avs]:
    snapshot = await launched.launch.source.request("evm_snapshot")
    yield launched
    await launched.launch.source.request("evm_revert", snapshot)


@asynccontextmanager
async def run_aggregator(avs):
    async with EvmChain.connect(avs.config.chain) as chain:
        contracts, extensions = await open_contracts(avs.config, chain)
        ready, connections = asyncio.Future(), (chain, MemoryBus(MemoryHub()), avs.launch.account(AGGREGATOR))
        task = asyncio.create_task(
            aggregator_node.run(avs.config, *connections, ready.set_result, contracts, extensions=extensions)
        )
        try:
            yield await ready
        finally:
            task.cancel()
            await asyncio.wait([task])


async def test_an_aggregator_adds_a_joining_operator_to_the_table_and_is_repaid(avs, monkeypatch):
    monkeypatch.setattr("aggregator.extensions.tables.refresh_rule.MIN_POLL_S", 0.1)
    chain, account = avs.verifier.chain, avs.launch.account(AGGREGATOR).address
    own_wei, fund_wei = await chain.balance(account), await avs.verifier.balance()
    await avs.pass_time(12)
    await join(avs.launch, "operator-1", avs.key.avs)
    async with run_aggregator(avs) as node:
        (job,) = (job for job in node.jobs if job.name == "table refreshes")
        # The job reads the balance again after it has judged the receipt.
        await eventually(lambda: any(funds.refreshes for funds in job.funds.values()))
    assert await avs.verifier.count_rows(avs.key) == 1
    assert await avs.verifier.refresh_cause(avs.key) is RefreshCause.NONE
    paid_wei, lost_wei = fund_wei - await avs.verifier.balance(), own_wei - await chain.balance(account)
    assert 0 <= lost_wei < paid_wei / 20
    assert job.unpaid_wei == 0
    samples = {family.name: family.samples for family in refresh_metric_families(job)}
    (balance,) = samples["hourglass_aggregator_verifier_balance_ether"]
    (funded,) = samples["hourglass_aggregator_verifier_funded_refreshes"]
    assert balance.labels == funded.labels == {"verifier": str(avs.verifier.address)}
    assert (balance.value, funded.value > 30) == ((fund_wei - paid_wei) / 10**18, True)


async def test_the_fake_verifier_finds_the_same_causes_as_the_contract(avs):
    launch, seen = avs.launch, []
    stored = StoredSet(latest=await avs.verifier.latest_timestamp(avs.key))

    async def compare(after_s=12, **magnitudes):
        """Give the fake the members that the chain has now, and refresh both if that is due."""
        nonlocal stored
        members = {member.address: member for member in stored.members}
        for name, magnitude in magnitudes.items():
            address = launch.account(name.replace("_", "-")).address
            members[address] = Operator(address, None, None, (OPERATOR_STAKE * magnitude // 10**18,))
        stored = replace(stored, members=tuple(members.values()))
        await avs.pass_time(after_s)
        seen.append(await avs.verifier.refresh_cause(avs.key))
        assert find_cause(stored, await launch.source.block_timestamp()) is seen[-1], seen
        if seen[-1]:
            await launch.send(
                launch.account("deployer"), BN254_VERIFIER, avs.verifier.address, "refresh", avs.key
            )
            stored = refresh_set(stored, await avs.verifier.latest_timestamp(avs.key))
            assert len(stored.rows) == await avs.verifier.count_rows(avs.key)

    await compare(REFRESH_INTERVAL_S)
    await join(launch, "operator-1", avs.key.avs)
    await compare(operator_1=HALF)
    magnitude = HALF * 105 // 100
    await avs.allocate("operator-1", magnitude)
    await compare(operator_1=magnitude)
    for _ in range(STAKE_BURST + 1):
        magnitude += magnitude // 19
        await avs.allocate("operator-1", magnitude)
        await compare(operator_1=magnitude)
    await compare(STAKE_SPACING_S)
    await compare(REFRESH_INTERVAL_S - 600)
    await compare(600)
    with patch(
        "support.guides.avs_launch.STRATEGY", Address(b"\x01" * 20)
    ):  # The set does not count this one.
        await join(launch, "operator-2", avs.key.avs)
    await compare(operator_2=0)
    await avs.allocate("operator-2", 10**15)
    await compare(operator_2=10**15)
    await avs.allocate("operator-2", 0)
    await compare(operator_2=0)
    none, roster, age, stake = RefreshCause
    assert seen == [none, roster, none, *[stake] * STAKE_BURST, none, stake, none, age, roster, roster, none]
