"""No edit of an oracle makes a feed in `contracts` serve another scale, with today's contracts or those of 0.7.0."""

import asyncio
import json
from unittest.mock import AsyncMock

import pytest
from earlier_templates import write_earlier_project
from integration.test_shipped_settings import NAME, Feed, Service, service
from support.chain.shared_chain import evm
from typer.testing import CliRunner

from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import load_contract
from hourglass.checks.contracts import check_contracts, check_network_contracts
from hourglass.checks.released_contracts import UNCHECKED_MEANING
from hourglass.cli.app import app
from hourglass.cli.common.network import load_network
from hourglass.cli.local.declared_schedules import start_declared_schedules
from hourglass.errors import ConfigError, RevertedError
from hourglass.operations.feeds import stream_feeds
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.progress import Progress
from hourglass.operations.project import contracts
from hourglass.project.contract_addresses import read_addresses
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.identifiers import Address

__all__ = ["service"]

pytestmark = pytest.mark.usefixtures("cached_reads")

PRICE = 5_000 * 10**8
UNSTATED = (
    ("workflow.py", "decimals=8,", "decimals=None,"),
    ("workflow.py", "price(ctx: Context) -> Decimal", "price(ctx: Context) -> int"),
    ("hourglass.yaml", "decimals(workflow.py:price)", "8 # literal"),
)
"""The edits that give the template the form of 0.7.0."""


@pytest.fixture(autouse=True)
def no_trial_load(monkeypatch):
    """test_release_build.py covers the trial load."""
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))


def edit(service: Service, file: str, old: str, new: str) -> None:
    path = service.folder / file
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new, 1))


async def deploy(service: Service) -> Feed:
    await service.command("deploy contracts")
    address = read_addresses(service.folder, service.anvil.chain_id)["Feed"]
    service.contracts[address] = "GuardedStreamFeed"
    return Feed(service, address, NAME)


async def publish(service: Service) -> None:
    mirror = service.anvil.rpc_url.replace("http", "https")  # no agent runs, so nothing requests it
    await service.command(f"release publish --yes --force --mirror {mirror}")


async def refusal(service: Service) -> str:
    before = (await service.world.chain.head()).number
    with pytest.raises(ConfigError) as raised:
        await publish(service)
    assert (await service.world.chain.head()).number == before
    return raised.value.detail


async def test_a_feed_never_serves_a_value_of_another_scale(service):
    write_earlier_project(service.folder, "price-oracle")
    edit(service, "hourglass.yaml", "decimals(workflow.py:price)", "18 # literal")
    await deploy(service)
    assert "has 18 decimals, and 'price' states 8" in await refusal(service)
    edit(service, "hourglass.yaml", "18 # literal", "decimals(workflow.py:price)")
    old = await deploy(service)
    await publish(service)
    await old.update(PRICE)

    edit(service, "workflow.py", "decimals=8", "decimals=6")
    assert f"{old.address} on chain 31337 has 8 decimals" in await refusal(service)
    new = await deploy(service)
    with pytest.raises(RevertedError, match="OtherMeaning"):
        await new.update(PRICE)
    await publish(service)
    await new.update(5_000 * 10**6)
    await service.world.advance(49 * 300)  # the old feed's bound now allows a hundredth of the price
    with pytest.raises(RevertedError, match="OtherMeaning"):
        await old.update(5_000 * 10**6)
    assert ((await old.view("stored"))[0], await new.view("decimals")) == (PRICE, (6,))

    command = f"deploy stream-feed {NAME} --policy Policy"
    other = Address.parse((await service.command(command))["feed"])
    assert await evm(service.world).view(load_contract(new.kind), other, "decimals") == (6,)
    with pytest.raises(ConfigError, match="states 6"):
        await service.command(f"{command} --decimals 8")
    edit(service, "workflow.py", "decimals=6", "name='btc', decimals=6")
    assert "was 'price' and would be 'btc'" in await refusal(service)
    edit(service, "workflow.py", "name='btc', decimals=6,", "")
    edit(service, *UNSTATED[1])
    assert "no longer states" in await refusal(service)


@pytest.mark.parametrize(
    "earlier", [("TrustPolicy", "GuardedStreamFeed"), ("TrustPolicy",), ("GuardedStreamFeed",)], ids="+".join
)
async def test_a_launched_project_keeps_its_contracts_and_adopts_only_their_decimals(
    service, monkeypatch, earlier
):
    def as_released(build):
        def code(*arguments):
            built = build(*arguments)
            for name in earlier:
                built = built.replace(load_contract(name).bytecode, Build(name, "2766dd98").contract.bytecode)
            return built

        return code

    async def refusal_of_successor(file: str, old: str, new: str) -> str:
        edit(service, file, old, new)
        await deploy(service)
        detail = await refusal(service)
        edit(service, file, new, old)
        addresses.write_text(launched)
        return detail

    write_earlier_project(service.folder, "price-oracle")
    for change in UNSTATED:
        edit(service, *change)
    with monkeypatch.context() as released:
        for function in ("policy_code", "creation_code"):
            released.setattr(contracts, function, as_released(getattr(contracts, function)))
        feed = await deploy(service)
    launched = (addresses := service.folder / "addresses.json").read_text()
    await publish(service)
    await feed.update(PRICE)
    assert "would misread" in await refusal_of_successor("hourglass.yaml", "8 # literal", "6 # literal")

    for file, stated, unstated in UNSTATED:
        edit(service, file, unstated, stated)
    assert "`decimals=8`" in await refusal_of_successor("workflow.py", "decimals=8", "decimals=6")
    await deploy(service)
    assert json.loads(addresses.read_text()) == json.loads(launched)
    await publish(service)
    await feed.update(PRICE + 1)
    assert ((await service.workflow()).version, await feed.read()) == (2, PRICE + 1)
    assert "`decimals=8`" in await refusal_of_successor("workflow.py", "decimals=8", "decimals=6")

    results = check_contracts(
        evm(service.world), load_network(service.folder.with_name("network.yaml")).chain, ()
    )
    named = [result.about async for result in results if UNCHECKED_MEANING.description in result.seen]
    assert named == [f"GuardedStreamFeed at {feed.address}"]


async def test_every_version_without_decimals_gets_a_warning_even_if_only_its_handler_changed(service):
    async def is_warned() -> bool:
        words = "workflow", "register", str(service.folder / "workflow.py")
        network = "--network", str(service.folder.with_name("network.yaml"))
        ran = await asyncio.to_thread(CliRunner().invoke, app, (*words, *network), catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return "nothing checks that its values have the 8" in " ".join(ran.output.split())

    write_earlier_project(service.folder, "price-oracle")
    for change in UNSTATED:
        edit(service, *change)
    await deploy(service)
    assert await is_warned()
    edit(service, "workflow.py", "return await my_price(ctx)", "return int(await my_price(ctx) * 10**6)")
    assert await is_warned()
    for file, stated, unstated in UNSTATED:
        edit(service, file, unstated, stated)
    assert not await is_warned()


UNSTATED_MARKETS = (
    ("markets.py", "decimals=8,", "decimals=None,"),
    ("markets.py", "-> dict[str, Decimal]", "-> dict[str, int]"),
    ("hourglass.yaml", "decimals(markets.py:prices)", "8 # literal"),
)


@pytest.mark.parametrize("is_earlier_policy", [False, True])
async def test_replacing_a_pull_feed_that_cannot_check_decimals_warns_about_its_predecessor(
    service, monkeypatch, is_earlier_policy
):
    """The predecessor is no consumer, and has left `addresses.json`, so no later command can compare the two."""

    async def deploy_notes() -> str:
        words = "deploy", "contracts", "--network", str(network)
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return " ".join(ran.output.split())

    async def named_by_doctor() -> list[str]:
        results = await check_network_contracts(load_network(network), service.folder, (), Progress())
        return [result.about for result in results if "decimals" in result.seen]

    network, build = service.folder.with_name("network.yaml"), contracts.policy_code
    write_earlier_project(service.folder, "price-oracle")
    for change in UNSTATED_MARKETS:
        edit(service, *change)
    with monkeypatch.context() as released:
        if is_earlier_policy:
            codes = load_contract("TrustPolicy").bytecode, Build("TrustPolicy", "2766dd98").contract.bytecode
            released.setattr(contracts, "policy_code", lambda *arguments: build(*arguments).replace(*codes))
        await deploy(service)
    await service.command("workflow register markets.py")
    old = read_addresses(service.folder, service.anvil.chain_id)
    assert f"KeyedFeed at {old['MarketFeed']}" in await named_by_doctor()
    assert "decimals" not in await deploy_notes()

    edit(service, "hourglass.yaml", "8 # literal", "6 # literal")
    assert f"Earlier feeds of policy {old['MarketPolicy']}" in await deploy_notes()

    path = service.folder / "hourglass.yaml"
    path.write_text(path.read_text().replace("MarketPolicy", "NewPolicy"))
    edit(service, "markets.py", "decimals=None,", "decimals=6,")
    edit(service, "markets.py", "-> dict[str, int]", "-> dict[str, Decimal]")
    assert "cannot check decimals" not in await deploy_notes()
    await service.command("workflow register markets.py")
    assert not any(about.startswith("KeyedFeed") for about in await named_by_doctor())
    service.contracts[old["MarketFeed"]] = "KeyedFeed"
    with pytest.raises(RevertedError, match="DefinitionNotTrusted"):
        await Feed(service, old["MarketFeed"], f"{NAME}-markets").update(5_000 * 10**6)


UNGUARDED = """
from decimal import Decimal

from hourglass import Context, Workflow, moved_by

oracle = Workflow("service")


@oracle.{}, operator_set=1, threshold="66.67%", decimals=8)
async def price(ctx: Context) -> Decimal:
    return Decimal(5_000)
"""


@pytest.mark.parametrize(
    ("kind", "phase"),
    [
        ("price-feed", 'immediate(timeout="1m"'),
        (
            "stream-feed",
            'continuous(timeout="1h", interval="6s", keep="latest", deliver_when=moved_by("1%", or_older_than="1h")',
        ),
    ],
    ids=["price-feed", "stream-feed"],
)
async def test_a_feed_without_a_policy_gets_no_version_with_other_decimals(service, kind, phase):
    (service.folder / "plain.py").write_text(UNGUARDED.format(phase))
    await service.command("workflow register plain.py")
    feed = (await service.command(f"deploy {kind} {NAME}"))["feed" if kind == "stream-feed" else "consumer"]
    edit(service, "plain.py", "decimals=8", f"decimals=8, deliver_to='{feed}'")
    await service.command("workflow register plain.py")
    edit(service, "plain.py", "decimals=8", "decimals=6")
    with pytest.raises(ConfigError, match=f"{feed} on chain 31337 has 8 decimals"):
        await service.command("workflow register plain.py")

    (project := service.folder / "hourglass.yaml").write_text("no_such_setting: 1")
    with pytest.raises(ConfigError, match="has 8 decimals"):
        await service.command("workflow register plain.py")
    project.unlink()

    # Anyone can relay to a stream's feed, whereas a result reaches only its consumer.
    edit(service, "plain.py", f", deliver_to='{feed}'", "")
    if kind == "stream-feed":
        with pytest.raises(ConfigError, match="has 8 decimals"):
            await service.command("workflow register plain.py")
        edit(service, "plain.py", "decimals=6", "decimals=6, sign_definition=True")
    await service.command("workflow register plain.py")


async def test_a_local_network_starts_no_workflow_whose_feed_has_other_decimals(service):
    write_earlier_project(service.folder, "price-oracle")
    edit(service, "hourglass.yaml", "decimals(workflow.py:price)", "18")
    await deploy(service)
    network = load_network(service.folder.with_name("network.yaml"))
    with fresh_imports(service.folder, service.anvil.chain_id):
        workflow = load_workflow("workflow.py")
    with pytest.raises(ConfigError, match="has 18 decimals, and 'price' states 8"):
        await start_declared_schedules(network, workflow, "1")


@pytest.mark.parametrize(
    ("name", "file", "unstated"),
    [("Feed", "workflow.py", UNSTATED), ("MarketFeed", "markets.py", UNSTATED_MARKETS)],
    ids=["push", "pull"],
)
async def test_other_decimals_in_the_project_file_are_rejected_while_the_deployed_feed_stays(
    service, name, file, unstated
):
    """On a real network, `deploy contracts` keeps every address, so the edit leaves no second feed to compare with."""
    write_earlier_project(service.folder, "price-oracle")
    for change in unstated:
        edit(service, *change)
    await deploy(service)
    await service.command(f"workflow register {file}")
    feed = read_addresses(service.folder, service.anvil.chain_id)[name]

    edit(service, "hourglass.yaml", "8 # literal", "6 # literal")
    edit(service, file, 'timeout="1d2m"', 'timeout="1d3m"')
    conflict = f"{feed} on chain 31337 has 8 decimals, and hourglass.yaml gives {name} 6"
    with pytest.raises(ConfigError, match=conflict):
        await service.command(f"workflow register {file}")
    if name == "Feed":
        assert conflict in await refusal(service)

    # Stated decimals decide the scale, so the stale argument is harmless.
    for path, stated, plain in unstated[:2]:
        edit(service, path, plain, stated)
    await service.command(f"workflow register {file}")


async def test_other_decimals_in_the_project_file_are_rejected_for_a_feed_without_a_policy(service):
    code = UNGUARDED.format('immediate(timeout="1m"').replace("-> Decimal", "-> int")
    (service.folder / "plain.py").write_text(code.replace("decimals=8", "deliver_to=None"))
    entry = f"[PriceFeed, $deliveries, $creator, {NAME}, 8, ETH]"
    (service.folder / "hourglass.yaml").write_text(f"contracts:\n  Feed: {entry}\n")
    feed = (await deploy(service)).address
    edit(service, "plain.py", "deliver_to=None", f"deliver_to='{feed}'")
    await service.command("workflow register plain.py")
    edit(service, "hourglass.yaml", "8, ETH", "6, ETH")
    with pytest.raises(ConfigError, match=r"has 8 decimals, and hourglass\.yaml gives Feed 6"):
        await service.command("workflow register plain.py")


@pytest.mark.parametrize(
    ("kind", "phase"),
    [
        ("price-feed", 'immediate(timeout="1m"'),
        ("stream-feed", 'continuous(timeout="1h", interval="6s", keep="latest", sign_definition=True'),
    ],
    ids=["price-feed", "stream-feed"],
)
async def test_a_new_feed_gets_a_warning_while_its_policy_trusts_a_version_without_decimals(
    service, kind, phase
):
    """`deploy policy` trusts the latest version, so a new policy alone does not keep the old scale from a feed."""

    async def deploy_policy() -> str:
        return (await service.command(f"deploy policy {NAME} --owner 0x{'12' * 20} --delay 1s"))["policy"]

    async def is_warned(policy: str) -> bool:
        network = service.folder.with_name("network.yaml")
        words = "deploy", kind, NAME, "--policy", policy, "--decimals", "8", "--network", str(network)
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return "trusts version 1, which states no decimals" in " ".join(ran.output.split())

    code, file = UNGUARDED.format(phase), service.folder / "plain.py"
    file.write_text(code.replace("-> Decimal", "-> int").replace(", decimals=8", ""))
    await service.command("workflow register plain.py")
    early = await deploy_policy()
    assert await is_warned(early)

    file.write_text(code)
    await service.command("workflow register plain.py")
    await service.command(f"policy propose {early} {NAME}")
    await service.world.advance(2)
    assert await is_warned(early), "version 1 is trusted during the overlap"
    assert not await is_warned(await deploy_policy())


GUARDED_STREAM = (
    'continuous(timeout="1h", interval="6s", keep="latest", sign_definition=True, '
    'deliver_when=moved_by("1%", or_older_than="1h")'
)


deploy_current = DeploymentSite.deploy


async def deploy_released(site, name, code, *salt):
    released = code.replace(load_contract(name).bytecode, Build(name, "2766dd98").contract.bytecode)
    return await deploy_current(site, name, released, *salt)


async def set_up(service: Service, kind: str) -> tuple[str, str]:
    await service.command("workflow register plain.py")
    policy = (await service.command(f"deploy policy {NAME} --owner 0x{'12' * 20} --delay 1s"))["policy"]
    feed = await service.command(f"deploy {kind} {NAME} --policy {policy} --connect")
    return policy, feed["feed" if kind == "stream-feed" else "consumer"]


@pytest.mark.parametrize("is_stated", [False, True])
@pytest.mark.parametrize(
    ("kind", "phase"),
    [("price-feed", 'immediate(timeout="1m"'), ("stream-feed", GUARDED_STREAM)],
    ids=["price-feed", "stream-feed"],
)
async def test_a_repeated_set_up_keeps_the_policy_and_feed_of_070_unless_the_phase_states_decimals(
    service, monkeypatch, kind, phase, is_stated
):
    """With stated decimals, only a third party can have deployed the earlier builds."""
    code, file = UNGUARDED.format(phase), service.folder / "plain.py"
    code = code if is_stated else code.replace("-> Decimal", "-> int").replace(", decimals=8", "")
    file.write_text(code)
    with monkeypatch.context() as released:
        released.setattr(DeploymentSite, "deploy", deploy_released)
        released.setattr(stream_feeds, "choose_limits", stream_feeds.earlier_limits)
        launched = await set_up(service, kind)
    if kind == "stream-feed":
        file.write_text(code.replace("operator_set=1", f'deliver_to="{launched[1]}", operator_set=1'))
    repeated = await set_up(service, kind)
    assert [old != new for old, new in zip(launched, repeated, strict=True)] == [is_stated] * 2
    assert await set_up(service, kind) == repeated


async def test_a_third_partys_deployment_of_the_new_builds_displaces_no_feed_of_070(service, monkeypatch):
    async def deploy_both(site, name, code, *salt):
        await deploy_current(site, name, code, *salt)
        return await deploy_released(site, name, code, *salt)

    code = (
        UNGUARDED.format('immediate(timeout="1m"').replace("-> Decimal", "-> int").replace(", decimals=8", "")
    )
    (file := service.folder / "plain.py").write_text(code)
    with monkeypatch.context() as released:
        released.setattr(DeploymentSite, "deploy", deploy_both)
        launched = await set_up(service, "price-feed")
    with pytest.raises(ConfigError, match="several builds"):
        await set_up(service, "price-feed")
    file.write_text(code.replace("operator_set=1", f'deliver_to="{launched[1]}", operator_set=1'))
    assert await set_up(service, "price-feed") == launched
