"""Nodes read an AVS's own tables from the real verifiers, through an endpoint that keeps no history."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any

import pytest
import pytest_asyncio
from support.chain.transactions import enqueue
from support.guides.avs_launch import Launch, join, start_launch

from hourglass.avs.deployment import KEYS, MANAGER
from hourglass.certificate.table_rule import Remedy, TableLimits, judge_table
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables import own
from hourglass.chain.tables.acceptance import LATEST, TableChecker, TableId
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.errors import ChainError
from hourglass.localnet.rehearsal import OPERATOR_STAKE, STRATEGY
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId, ReferenceTimestamp

pytestmark = [pytest.mark.processes, pytest.mark.asyncio(loop_scope="module")]

OPERATORS = "operator-1", "operator-2", "operator-3"
SETS = {"bn254": 1, "ecdsa": 2}
HALF = OPERATOR_STAKE // 2
both_curves = pytest.mark.parametrize("curve", SETS)


@dataclass
class PrunedEndpoint:
    """Serves only the latest state, and logs only if `has_logs`."""

    chain: RpcConnection
    has_logs: bool = False
    url: str = "https://pruned.example"
    requests: list[str] = field(default_factory=list)

    async def request(self, method: str, *parameters: Any) -> Any:
        self.requests.append(method)
        if method == "eth_getLogs" and not self.has_logs:
            return []
        if method == "eth_call" and parameters[1] != "latest":
            raise RpcRefusedError("historical state is not available", -32000)
        return await self.chain.request(method, *parameters)


@dataclass
class Avs:
    launch: Launch
    address: Address
    contracts: dict[str, str]

    def key(self, curve: str) -> OperatorSetId:
        return OperatorSetId(self.address, SETS[curve])

    def connect(self, has_logs: bool = False) -> EvmChain:
        source, machine = self.launch.source, Address.parse(self.contracts["state_machine"])
        endpoint = PrunedEndpoint(source.rpc, has_logs)
        return EvmChain(endpoint, ChainId(source.chain_id), machine, load_contract("WorkflowStateMachine"))

    async def view(self, curve: str, function: str, *arguments: Any) -> Any:
        verifier = self.contracts[f"{curve}_verifier"]
        return await self.launch.view(own.BN254_VERIFIER, verifier, function, self.key(curve), *arguments)

    async def enqueue(self, name: str, contract: str, to: str | None, *call: Any) -> None:
        """Send a call, without waiting for its block."""
        data = "0x" + load_contract(contract).encode_call(*call).hex()
        transaction = {"from": self.launch.address(name), "to": to, "data": data, "gas": hex(3_000_000)}
        await enqueue(self.launch.source, transaction)

    async def refresh(self, curve: str) -> None:
        await self.enqueue(
            "deployer", own.BN254_VERIFIER, self.contracts[f"{curve}_verifier"], "refresh", self.key(curve)
        )

    async def allocate(self, name: str, curve: str, magnitude: int) -> None:
        change = [(self.key(curve), [STRATEGY], [magnitude])]
        manager = self.launch.rehearsal.addresses.allocation_manager
        await self.enqueue(name, MANAGER, manager, "modifyAllocations", self.launch.address(name), change)

    async def mine(self, timestamp: int | None = None) -> ReferenceTimestamp:
        source = self.launch.source
        timestamp = timestamp or await source.block_timestamp() + 12
        await source.request("evm_setNextBlockTimestamp", timestamp)
        await source.mine()
        return ReferenceTimestamp(timestamp)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def launched(tmp_path_factory) -> AsyncIterator[Avs]:
    async with start_launch(tmp_path_factory.mktemp("avs"), has_own_tables=True) as launch:
        (terms,) = launch.settings()["operator_sets"]
        launch.edit(operator_sets=[terms | {"id": number, "curve": curve} for curve, number in SETS.items()])
        avs = Address.parse((await launch.apply("owner"))["avs"])
        for name in OPERATORS:
            for curve, number in SETS.items():
                await join(launch, name, avs, number, is_ecdsa=curve == "ecdsa")
        await launch.source.set_automine(False)
        yield Avs(launch, avs, (await launch.plan())["chains"][0]["contracts"])


@pytest_asyncio.fixture(loop_scope="module")
async def avs(launched) -> AsyncIterator[Avs]:
    """An AVS whose operators have joined since its last refresh, on a chain that mines on request."""
    snapshot = await launched.launch.source.request("evm_snapshot")
    yield launched
    await launched.launch.source.request("evm_revert", snapshot)


def weights(table):
    return [operator.weights[0] for operator in table.operators]


@both_curves
async def test_a_table_is_read_without_old_state_or_logs(avs, curve):
    await avs.refresh(curve)
    timestamp = await avs.mine()
    table = await avs.connect().operator_table(avs.key(curve), timestamp)
    assert [str(operator.address) for operator in table.operators] == list(map(avs.launch.address, OPERATORS))
    assert (weights(table), table.max_staleness_s) == ([HALF] * 3, OWN_TABLE_LIFETIME_S)
    assert own.encode_snapshot(table) == await avs.view(curve, "snapshotOf", timestamp)


@both_curves
async def test_stake_that_changes_later_in_the_refreshs_block_hides_no_table(avs, curve):
    await avs.refresh(curve)
    await avs.allocate("operator-1", curve, 0)
    first = await avs.mine()
    await avs.refresh(curve)
    second = await avs.mine()
    chain = avs.connect()
    assert weights(await chain.operator_table(avs.key(curve), first)) == [HALF] * 3
    assert weights(await chain.operator_table(avs.key(curve), second)) == [HALF] * 2


@both_curves
async def test_a_table_stays_readable_after_an_operator_has_deregistered_its_key(avs, curve):
    await avs.refresh(curve)
    timestamp, key = await avs.mine(), avs.key(curve)
    before = await avs.connect().operator_table(key, timestamp)
    addresses, operator = avs.launch.rehearsal.addresses, avs.launch.address("operator-2")
    leaving = operator, avs.address, [key.number]
    await avs.enqueue(
        "operator-2", MANAGER, addresses.allocation_manager, "deregisterFromOperatorSets", leaving
    )
    await avs.launch.source.request("anvil_mine", hex(52))
    await avs.enqueue("operator-2", KEYS, addresses.key_registrar, "deregisterKey", operator, key)
    await avs.mine()
    assert not await avs.launch.view(KEYS, addresses.key_registrar, "isRegistered", key, operator)

    after = await avs.connect(has_logs=curve == "bn254").operator_table(key, timestamp)
    assert after.operators == before.operators
    if curve == "bn254":
        with pytest.raises(ChainError) as raised:
            await avs.connect().operator_table(key, timestamp)
        assert raised.value.reason is Reason.TABLE_UNAVAILABLE
        assert "logs" in raised.value.advice


@both_curves
async def test_a_table_that_a_reorg_replaces_under_the_same_timestamp_is_read_again(avs, curve, monkeypatch):
    source, chain, now = avs.launch.source, avs.connect(), 0.0
    monkeypatch.setattr(own, "loop_time", lambda: now)
    fork = await source.request("evm_snapshot")
    await avs.refresh(curve)
    timestamp = await avs.mine()
    assert weights(await chain.operator_table(avs.key(curve), timestamp)) == [HALF] * 3
    await source.request("evm_revert", fork)
    await avs.allocate("operator-1", curve, 0)
    await avs.refresh(curve)
    await avs.mine(timestamp)

    now += own.RECHECK_S
    assert weights(await chain.operator_table(avs.key(curve), timestamp)) == [HALF] * 2
    now += own.SETTLING_S
    settled = await chain.operator_table(avs.key(curve), timestamp)
    assert await chain.has_own_tables()
    chain.rpc.requests.clear()
    now += own.SETTLING_S
    assert await chain.operator_table(avs.key(curve), timestamp) is settled
    assert await chain.stored_non_signers(avs.key(curve), timestamp, [0, 1]) == frozenset()
    assert chain.rpc.requests == []


@both_curves
async def test_an_unknown_or_empty_table_is_unavailable(avs, curve):
    empty = await avs.view(curve, "latestReferenceTimestamp")
    for timestamp in (empty, empty + 1):
        with pytest.raises(ChainError) as raised:
            await avs.connect().operator_table(avs.key(curve), timestamp)
        assert raised.value.reason is Reason.TABLE_UNAVAILABLE
    state = await operator_set_state(avs.connect(), avs.key(curve))
    assert (state.reference_timestamp, state.total_weights, state.table) == (empty, (0,), None)


@both_curves
async def test_the_rule_for_tables_knows_that_anyone_can_refresh_an_expired_one(avs, curve):
    await avs.refresh(curve)
    timestamp, chain = await avs.mine(), avs.connect()
    assert (await chain.uses_eigenlayer(), await chain.uses_transporter()) == (True, False)
    assert (
        await avs.launch.view(own.BN254_VERIFIER, avs.contracts[f"{curve}_verifier"], "REFRESH_INTERVAL")
        == REFRESH_INTERVAL_S
    )
    await avs.mine(timestamp + OWN_TABLE_LIFETIME_S + 1)
    facts = await TableChecker().read(chain, TableId(avs.key(curve), LATEST))
    verdict = judge_table(facts, TableLimits())
    assert (verdict.reason, verdict.remedy, facts.interval_s) == (
        Reason.TABLE_STALE,
        Remedy.REFRESH,
        REFRESH_INTERVAL_S,
    )
