"""A policy takes its terms from the workflow once. A later edit neither relaxes it nor moves its consumers."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from integration.test_feed_meaning import edit, publish
from integration.test_shipped_settings import Service, service
from support.chain.shared_chain import evm
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.project import LocalProject
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy, policy_of
from hourglass.operations.project.resolved import ResolvedProject
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.workflow_files import load_workflow

__all__ = ["service"]

pytestmark = pytest.mark.usefixtures("cached_reads")

STRICT = 'operator_set=1, threshold="80%", required_stake=50'
ON_EVENT = 'keeper.on_event(target, "Placed(uint256)")\n@keeper.immediate(timeout="5m",'
RELAXED = {
    "threshold": 'operator_set=1, threshold="67%", required_stake=50',
    "min_stake": 'operator_set=1, threshold="80%", required_stake=5',
    "operator_sets": 'operator_set=2, threshold="80%", required_stake=50',
}


def write_strict_project(service: Service, template: str) -> None:
    write_project(service.folder, template)
    edit(service, "workflow.py", 'operator_set=1, threshold="66.67%"', STRICT)


async def test_relaxed_thresholds_in_code_change_neither_contract_addresses_nor_policy(
    service: Service,
) -> None:
    write_strict_project(service, "keeper")
    await service.command("deploy contracts")
    await service.command("workflow register workflow.py")
    file, deployed = service.folder / "addresses.json", read_addresses(service.folder, service.anvil.chain_id)
    rules, launched = (
        (await TrustPolicy(evm(service.world), deployed["Policy"]).state()).rules,
        file.read_text(),
    )
    assert (rules.min_threshold, rules.min_stake) == (8_000, 50)
    for term, relaxed in RELAXED.items():
        edit(service, "workflow.py", STRICT, relaxed)
        assert {row["gas used"] for row in await service.command("deploy contracts")} == {0}
        assert file.read_text() == launched
        with pytest.raises(ConfigError, match="breaks its rules"):
            await service.command("workflow register workflow.py")
        file.unlink()
        with pytest.raises(ConfigError, match=f"`{term}` would be"):
            await service.command("deploy contracts")
        file.write_text(launched)
        edit(service, "workflow.py", relaxed, STRICT)

    edit(service, "workflow.py", STRICT, RELAXED["threshold"])
    edit(service, "hourglass.yaml", "delay: 2d", "delay: 2d, threshold: 67%")
    await service.command("deploy contracts")
    assert read_addresses(service.folder, service.anvil.chain_id)["Policy"] != deployed["Policy"]


async def test_a_published_feed_keeps_its_policys_terms_and_gets_no_laxer_successor(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))
    write_strict_project(service, "price-oracle")
    mirror = service.anvil.rpc_url.replace("http", "https")  # no agent runs, so nothing requests it
    command = f"release publish --yes --force --mirror {mirror}"
    (first,) = (await service.command(command))["feeds"]
    edit(service, "workflow.py", '"80%"', '"90%"')
    assert await service.command(f"{command} --dry-run"), "stricter code is no change of the policy"

    edit(service, "workflow.py", '"90%"', '"67%"')
    edit(
        service,
        "hourglass.yaml",
        "    policy: Policy\n",
        f'    policy: Policy\n    replaces: ["{first["feed"]}"]\n',
    )
    with pytest.raises(ConfigError, match="`threshold` would be 67% instead of 80%"):
        await publish(service)
    assert (await service.workflow()).version == 1


async def test_a_local_network_deploys_a_feed_for_real_chains_and_keeps_it_connected(
    service: Service,
) -> None:
    write_project(service.folder, "price-oracle")
    edit(service, "hourglass.yaml", "    policy: Policy\n", "    policy: Policy\n    chains: [1, 8453]\n")
    await service.command("deploy contracts")
    project, listed = (
        LocalProject(service.folder, lambda _: None),
        read_addresses(service.folder, service.anvil.chain_id),
    )
    assert project.missing_feeds() == ["Feed"]
    async with open_silent_payer(load_network(service.folder.with_name("network.yaml"))) as payer:
        await project.register(payer, load_workflow("workflow.py"))
        feed = project.feeds["Feed"]
        assert (await policy_of(payer.chain, feed)).address == listed["Policy"]
        edit(service, "workflow.py", 'interval="6s"', 'interval="3s"')
        assert (await service.command("workflow register workflow.py"))["version"] == 2
        before = (await payer.chain.head()).number
        await project.register(payer, load_workflow("workflow.py"))
        assert (project.feeds, (await payer.chain.head()).number) == ({"Feed": feed}, before)


def imitate_real_network(service: Service, monkeypatch: pytest.MonkeyPatch, template: str) -> None:
    monkeypatch.setattr("hourglass.chain.local_networks.LOCAL_AVS", None)
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))
    write_project(service.folder, template)
    owners = f'owners: {{{service.anvil.chain_id}: "{service.third_party}"}}'
    edit(service, "hourglass.yaml", "policies:", f"{owners}\npolicies:")
    edit(service, "workflow.py", "operator_set=1,", "operator_set=1, required_stake=50,")


async def require_free_refusal(service: Service, command: str, problem: str) -> None:
    before = (await evm(service.world).head()).number
    with pytest.raises(ConfigError, match=problem):
        await service.command(command)
    assert (await evm(service.world).head()).number == before


async def notes_of(service: Service, command: str) -> str:
    words = [*command.split(), "--network", str(service.folder.with_name("network.yaml"))]
    ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
    assert ran.exit_code == 0, ran.output
    return " ".join(ran.stderr.split())


async def test_terms_are_checked_and_shown_before_any_gas_is_spent_and_then_stay(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    imitate_real_network(service, monkeypatch, "keeper")
    edit(service, "hourglass.yaml", "stand_ins:\n  Target: [Auctions]\n", "")
    edit(service, "hourglass.yaml", "contracts:\n", "contracts:\n  Target: [Auctions]\n")
    await require_free_refusal(service, "deploy contracts", "only 50 wei")
    edit(service, "hourglass.yaml", "delay: 2d", "delay: 2d, min_stake: 100 ether")
    await require_free_refusal(service, "deploy contracts", "below the policy's `min_stake`")
    edit(service, "hourglass.yaml", "100 ether", "50 wei, threshold: 90%")
    await require_free_refusal(service, "deploy contracts", "below the policy's `threshold`")
    edit(service, "hourglass.yaml", ", threshold: 90%", "")
    edit(service, "hourglass.yaml", "$Target", "$Typo")
    await require_free_refusal(service, "deploy contracts", "Typo is unknown")
    edit(service, "hourglass.yaml", "$Typo", "$Target")

    chain, file = evm(service.world), service.folder / "addresses.json"
    before, planned = (await chain.head()).number, await service.command("deploy contracts --dry-run")
    assert ((await chain.head()).number, file.exists()) == (before, False)
    shown = await notes_of(service, "deploy contracts")
    for term in (
        "operator_sets: [1] threshold: 66.67% min_stake: 50 wei delay: 2d list_starters: false",
        "source.phase_index: 0 (upkeep)",
        "(only the empty payload)",
        "max_age: 2m calls[0]: 0x",
        ".performUpkeep(bytes) on $Target",
    ):
        assert term in shown
    deployed = read_addresses(service.folder, chain.chain_id)
    assert {row["contract"]: row["address"] for row in planned} == {n: str(a) for n, a in deployed.items()}

    edit(service, "workflow.py", '@keeper.watch(every="1m",', ON_EVENT)
    assert not (await ResolvedProject.read(service.folder, chain)).policy("Policy").list_starters
    warned = await notes_of(service, "deploy contracts")
    assert ("Forwarder at" in warned, "Policy at" in warned) == (True, False)
    file.write_text(file.read_text().replace("Forwarder", "Earlier"))
    await require_free_refusal(service, "deploy contracts", "policy allow-starter")


async def test_a_published_policy_gets_no_second_copy(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    imitate_real_network(service, monkeypatch, "price-oracle")
    mirror = service.anvil.rpc_url.replace("http", "https")  # no agent runs, so nothing requests it
    command = f"release publish --yes --force --mirror {mirror}"
    await require_free_refusal(service, command, "only 50 wei")
    edit(service, "hourglass.yaml", "delay: 2d}\n  Market", "delay: 2d, min_stake: 50 wei}\n  Market")
    await require_free_refusal(service, "deploy contracts", "has no `min_stake`")
    (feed,) = (await service.command(command))["feeds"]

    edit(service, "hourglass.yaml", "markets.py,", "markets.py, min_stake: 0,")
    await service.command("deploy contracts")
    assert {*read_addresses(service.folder, service.anvil.chain_id)} == {
        "MarketPolicy",
        "MarketFeed",
        "Market",
    }
    assert (await service.command(f"{command} --dry-run"))["feeds"] == [feed]

    edit(service, "hourglass.yaml", "contracts:\n", "contracts:\n  Reader: [PaperMarket, $Policy, 30]\n")
    assert "different code" not in await notes_of(service, "deploy contracts")
    assert str(read_addresses(service.folder, service.anvil.chain_id)["Policy"]) == feed["policy"]
    assert (await service.command(f"{command} --dry-run"))["feeds"] == [feed]
