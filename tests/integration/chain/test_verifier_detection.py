"""Settings without `chain.eigenlayer`, on a verifier that stores only roots."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import cast

import pytest
import yaml
from support.chain.shared_chain import SharedChain, evm
from support.chain.transported_tables import SET, Member, Transported, keys, operator
from support.commands import run
from support.servers.faulty_endpoint import faulty_endpoint

from agent.rules.checks import Identity
from agent.self_check.membership import SetMembership
from hourglass.chain.config import EigenLayerConfig
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS, CoreContracts
from hourglass.checks.node.checks import run_checks
from hourglass.checks.results import CheckStatus
from hourglass.cli.common.settings_models import load_settings_model
from hourglass.errors import ChainError, ConfigError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.reasons import Reason
from hourglass.settings.node_type import NodeType
from hourglass.testing.chain_under_test import MAIN_SET_ID
from hourglass.workflow.identifiers import ChainId, ReferenceTimestamp

SETTING = "`chain.eigenlayer.rpc_url`"
ORACLE = f"{Path(__file__).parents[3]}/examples/price_agreement/workflow.py:oracle"


@pytest.fixture
async def world() -> AsyncIterator[Transported]:
    async with Anvil.start() as anvil:
        world = await Transported.deploy(anvil)
        await world.set_members([Member(operator(number), (10,), key) for number, key in keys(2).items()])
        await world.transport()
        yield world


@pytest.mark.processes
async def test_verifier_is_detected_where_the_core_contracts_are_known(
    world: Transported, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(CORE_CONTRACTS, ChainId(world.anvil.chain_id), CoreContracts(world.core, world.core))
    async with world.chain(eigenlayer=None) as chain:
        await chain.require_table_source()
        assert await chain.uses_eigenlayer()
        table = await chain.operator_table(SET, await world.latest_timestamp(chain))
    assert [row.address for row in table.operators] == [operator(0), operator(1)]


@pytest.mark.processes
async def test_endpoint_without_old_state_names_the_setting(
    world: Transported, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(CORE_CONTRACTS, ChainId(world.anvil.chain_id), CoreContracts(world.core, world.core))
    async with faulty_endpoint(world.anvil.rpc_url) as endpoint:
        endpoint.prunes_state = True
        await world.set_members(
            [Member(operator(0), (10,), keys(1)[0])]
        )  # The latest state yields another table.
        async with world.chain(eigenlayer=None, rpc_url=endpoint.url) as chain:
            membership = SetMembership()
            await membership.refresh(chain, cast("Identity", None), [SET])
    objection = membership.sets[SET]
    assert objection is not None
    assert f"{SETTING} to an archive endpoint" in objection.advice


@pytest.mark.processes
async def test_elsewhere_reading_a_table_names_the_setting(world: Transported) -> None:
    async with world.chain(eigenlayer=None) as chain:
        with pytest.raises(ChainError, match=SETTING):
            await chain.operator_table(SET, await world.latest_timestamp(chain))
        with pytest.raises(ConfigError, match=SETTING):
            await chain.require_table_source()


async def test_local_verifier_needs_no_setting(shared_chain: SharedChain) -> None:
    async with shared_chain.world() as local:
        chain = evm(local)
        await chain.require_table_source()
        assert not await chain.uses_eigenlayer()
        with pytest.raises(ChainError) as caught:
            await chain.operator_table(MAIN_SET_ID, ReferenceTimestamp(5))
    assert caught.value.advice == Reason.TABLE_UNAVAILABLE.advice


@pytest.mark.network
async def test_nodes_do_not_start_and_doctor_names_the_setting(tmp_path: Path) -> None:
    plan = NetworkPlan((OperatorPlan("operator-1", 10, (ORACLE,)),))
    async with start_local(plan) as network:
        world = await Transported.deploy(network.anvil)
        for running in (*network.agents, *network.aggregators):
            await running.process.stop()
        for node, folder in (("agent", "operator-1"), ("aggregator", "aggregator-1")):
            settings = yaml.safe_load((network.folder / folder / "config.yaml").read_text("utf-8"))
            settings["chain"] = world.settings(eigenlayer=None).model_dump(mode="json", exclude_defaults=True)
            file = tmp_path / f"{node}.yaml"
            file.write_text(yaml.safe_dump(settings))
            started = await asyncio.to_thread(run, node, "run", "--config", str(file), cwd=tmp_path)
            assert (started.returncode, started.stdout) == (2, ""), started.stderr
            assert SETTING in started.stderr
            results = await run_checks(
                NodeType(node), load_settings_model(NodeType(node)).model_validate(settings)
            )
            (contract,) = (result for result in results if result.check == "contract")
            assert contract.verdict is CheckStatus.STOPS
            assert SETTING in contract.remedy


@pytest.mark.processes
async def test_the_core_chain_has_fallback_endpoints_and_a_quorum(world: Transported) -> None:
    contracts = {"key_registrar": str(world.core), "cross_chain_registry": str(world.core)}
    async with faulty_endpoint(world.anvil.rpc_url) as first, faulty_endpoint(world.anvil.rpc_url) as second:

        async def table_with(quorum: int, *others: str):
            core = EigenLayerConfig(rpc_url=first.url, fallback_rpc_urls=others, quorum=quorum, **contracts)
            async with world.chain(eigenlayer=core) as chain:
                return await chain.operator_table(SET, await world.latest_timestamp(chain))

        first.prunes_state = True
        assert len((await table_with(2, second.url, world.anvil.rpc_url)).operators) == 2
        with pytest.raises(ChainError):
            await table_with(2, second.url)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"quorum": 2}, "require rpc_url in the same block"),
        ({"rpc_url": "https://a.example", "quorum": 2}, "a quorum of 2 needs at least that many endpoints"),
        ({"rpc_url": "https://a.example", "fallback_rpc_urls": ["a.example"]}, "expected a URL like"),
    ],
)
def test_the_core_chains_endpoints_are_validated_like_any_others(settings: dict, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        EigenLayerConfig(**settings)
