"""A destination chain gets failover, quorum, monotonic reads, remedies and checks like the source chain."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from math import ceil
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.consumer_contracts import deploy
from support.chain.transported_tables import SET_TUPLE, Member, Transported, keys, operator
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint

from hourglass.chain.block_time import MIN_BLOCK_S
from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import OtherChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.reading.history_probes import pinned_read_age_s
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.checks.node.destination_chains import check_destination_chains
from hourglass.checks.node.feeds import check_stream_feeds
from hourglass.checks.node.resources import NodeResources, OpenedResource
from hourglass.checks.results import CheckResult, CheckStatus
from hourglass.cli.common.context import Context
from hourglass.errors import ChainError, HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.localnet.anvil import Anvil
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.workflow.execution.events import WorkflowRegistered
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.streams.tick_depth import SUGGESTED_DEPTH

pytestmark = pytest.mark.processes


DESTINATION, THRESHOLD, STALENESS_S = 8_453, 6_667, 3_600
ENTRY = f"of chain {DESTINATION} in `chains`"


@dataclass(frozen=True)
class TwoChains:
    """Two chains with the same transported table, and three endpoints of the destination chain."""

    source: Transported
    destination: Transported
    home: EvmChain
    home_settings: dict[str, Any]
    deliveries: Address
    endpoints: list[FaultyEndpoint]
    key: Path

    def entry(self, **changes: Any) -> dict[str, Any]:
        url = self.endpoints[0].url
        return {"chain_id": DESTINATION, "rpc_url": url, "deliveries": str(self.deliveries), **changes}

    def fallbacks(self) -> dict[str, Any]:
        return {"fallback_rpc_urls": [endpoint.url for endpoint in self.endpoints[1:]]}

    def resources(self, node: str = "aggregator", **changes: Any) -> NodeResources:
        chains, creator = [self.entry(**changes)], str(self.source.anvil.accounts[0].address)
        settings = (
            agent_settings(self.home_settings, [OperatorSetId(Address.parse(SET_TUPLE[0]), 1)], chains=chains)
            if node == "agent"
            else aggregator_settings(
                self.home_settings, chains=chains, key={"file": str(self.key)}, feeds_of=[creator]
            )
        )
        absent: OpenedResource[Any] = OpenedResource("unused", HourglassError(Reason.BUS_UNREACHABLE))
        return NodeResources(settings, absent, OpenedResource("the chain", self.home), absent)

    async def problems(self, node: str = "aggregator", **changes: Any) -> list[CheckResult]:
        results = [result async for result in check_destination_chains(self.resources(node, **changes))]
        assert results
        return [result for result in results if result.verdict is not CheckStatus.PASSES]

    def context(self, stack: AsyncExitStack, **changes: Any) -> Context:
        file = self.key.with_name("network.yaml")
        chains = [self.entry(**changes)]
        file.write_text(yaml.safe_dump({"chain": self.home_settings, "chains": chains}))
        return Context(stack, file, self.key)


@pytest.fixture
async def chains(tmp_path: Path) -> AsyncIterator[TwoChains]:
    async with Anvil.start() as here, Anvil.start(chain_id=DESTINATION) as there, AsyncExitStack() as stack:
        source, admin = await Transported.deploy(here), here.accounts[0]
        await source.set_members([Member(operator(number), (10,), key) for number, key in keys(2).items()])
        await source.transport(STALENESS_S)
        await there.copy_from(here)
        home = await stack.enter_async_context(source.chain())
        deliveries = await deploy(home, admin, "Deliveries", str(source.machine))
        reports = await deploy(home, admin, "Reports", str(source.machine), str(deliveries))
        destination = replace(source, anvil=there)
        async with destination.chain() as chain:
            terms = here.chain_id, str(reports), str(source.verifier), False, SET_TUPLE, THRESHOLD
            remote = await deploy(chain, admin, "RemoteDeliveries", *terms)
        settings = source.settings(deliveries=str(deliveries), reports=str(reports)).model_dump(mode="json")
        endpoints = [await stack.enter_async_context(faulty_endpoint(there.rpc_url)) for _ in range(3)]
        key = tmp_path / "account.key"
        key.touch(mode=0o600)
        key.write_text(admin.secret.hex())
        yield TwoChains(source, destination, home, settings, remote, endpoints, key)


async def test_node_starts_while_all_endpoints_are_down_and_fails_over(chains: TwoChains) -> None:
    for endpoint in chains.endpoints:
        endpoint.returns_502 = True
    # The first one rejects the WebSocket handshake.
    entry = chains.entry(**chains.fallbacks(), rpc_url=chains.endpoints[0].url.replace("http", "ws"))
    async with open_remote_deliveries(OtherChainConfig(**entry).to_chain_config()) as remote:
        chains.endpoints[2].returns_502 = False
        assert (await remote.read_config()).threshold == THRESHOLD


async def test_byzantine_endpoint_is_outvoted(chains: TwoChains) -> None:
    chains.endpoints[0].replacements = {f"{THRESHOLD:064x}": f"{1:064x}"}
    for quorum, threshold in ((1, 1), (2, THRESHOLD)):
        config = OtherChainConfig(**chains.entry(**chains.fallbacks(), quorum=quorum))
        async with open_remote_deliveries(config.to_chain_config()) as remote:
            assert (await remote.read_config()).threshold == threshold


async def test_command_reads_its_own_transaction_despite_lag_and_rate_limit(chains: TwoChains) -> None:
    endpoint = chains.endpoints[0]
    async with AsyncExitStack() as stack:
        payer = await chains.context(stack).payer(DESTINATION)
        await payer.send(CallContract(operator(7), b"", value_wei=5))
        endpoint.lag, endpoint.alternates_lag, endpoint.max_requests_per_s = 1, True, 12
        assert [await payer.chain.balance(operator(7)) for _ in range(4)] == [5] * 4


async def test_command_errors_name_the_entry_in_chains(chains: TwoChains) -> None:
    async with AsyncExitStack() as stack:
        payer = await chains.context(stack, max_fee_gwei=1e-9).payer(DESTINATION)
        with pytest.raises(ChainError, match=f"raise `max_fee_gwei` {ENTRY}"):
            await payer.send(CallContract(operator(7), b""))
        with pytest.raises(ChainError, match=f"`deliveries` {ENTRY}"):
            await chains.context(stack, deliveries=str(operator(7))).payer(DESTINATION)
        chains.endpoints[0].returns_502 = True
        with pytest.raises(ChainError, match=f"`rpc_url` {ENTRY}"):
            await payer.chain.balance(operator(7))


async def test_doctor_names_the_faulty_setting(chains: TwoChains) -> None:
    (capped,) = await chains.problems(budget_ether_per_day=1e-9)
    assert (capped.verdict, capped.remedy) == (CheckStatus.FAILS, f"Raise `budget_ether_per_day` {ENTRY}.")
    (wrong,) = await chains.problems(rpc_url=chains.source.anvil.rpc_url)
    assert (wrong.verdict, wrong.remedy) == (CheckStatus.FAILS, f"Correct `chain_id` or `rpc_url` {ENTRY}.")
    chains.endpoints[2].returns_502 = True
    (spare,) = await chains.problems(**chains.fallbacks())
    assert spare.verdict is CheckStatus.WARNS
    assert f"`fallback_rpc_urls[1]` {ENTRY}" in spare.remedy
    (down,) = await chains.problems(rpc_url=chains.endpoints[2].url)
    assert down.verdict is CheckStatus.FAILS
    assert f"`rpc_url` {ENTRY}" in down.remedy


@pytest.mark.parametrize("node", ["aggregator", "agent"])
async def test_doctor_judges_the_table_on_the_destination_chain(chains: TwoChains, node: str) -> None:
    async def found() -> list[tuple[CheckStatus, Reason | None]]:
        return [(result.verdict, result.reason) for result in await chains.problems(node)]

    # A copied chain lacks the state of its earlier blocks, so give it the history that handlers read.
    age_s = await pinned_read_age_s(chains.home, SUGGESTED_DEPTH + 1)
    await chains.destination.anvil.request("anvil_mine", ceil(age_s / MIN_BLOCK_S) + 1)
    assert await found() == []
    await chains.destination.anvil.increase_time(STALENESS_S - 600)
    assert await found() == [(CheckStatus.WARNS, Reason.TABLE_STALE)]
    await chains.destination.anvil.increase_time(700)
    assert await found() == [(CheckStatus.FAILS, Reason.TABLE_STALE)]
    await chains.destination.disable(await chains.source.latest_timestamp(chains.home))
    assert await found() == [(CheckStatus.FAILS, Reason.TABLE_DISABLED)]


async def test_doctor_judges_each_feed_on_its_own_chain(chains: TwoChains) -> None:
    home, admin = chains.home, chains.source.anvil.accounts[0]
    sender, machine = TransactionSender(home, admin), str(home.state_machine)
    events = [logged.event for logged in (await sender.send(RegisterWorkflow(ONE_PHASE))).events]
    (workflow,) = (event.workflow_id for event in events if isinstance(event, WorkflowRegistered))
    stream = home.chain_id, machine, str(admin.address), bytes(32), 0, bytes(32)
    source = *stream, SET_TUPLE, str(chains.source.verifier), False, THRESHOLD, 60
    arguments = "StreamFeed", source, 1, 60, 2, bytes(32), ""
    async with chains.destination.chain() as there:
        near, far = [await deploy(chain, admin, *arguments) for chain in (home, there)]
    for name, named in (
        ("Deliveries", (str(near), 500_000)),
        ("Reports", (DESTINATION, str(far), 500_000, 0)),
    ):
        data = load_contract(name).encode_call("setConsumer", workflow, 0, *named)
        await sender.send(CallContract(Address.parse(chains.home_settings[name.lower()]), data))
    await chains.destination.disable(await chains.source.latest_timestamp(home))
    assert {result.about: result.reason async for result in check_stream_feeds(chains.resources())} == {
        f"{near} on chain {home.chain_id}": None,
        f"{far} on chain {DESTINATION}": Reason.TABLE_DISABLED,
    }
