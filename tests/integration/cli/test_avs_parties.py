"""Each party of an AVS derives its own settings from the invitation, and the owner's bus needs no second `apply`."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.guides.avs_launch import Launch
from support.guides.saved_launches import SavedLaunches

from aggregator.config import AggregatorConfig
from hourglass.cli.common.network import load_network
from hourglass.errors import ChainError, ConfigError
from hourglass.settings.loading import load_settings

pytestmark = pytest.mark.processes


OWNERS_TOKEN = "token-of-the-owner"


async def launch_with_secret_endpoint(launch: Launch) -> None:
    chain = launch.settings()["chain"]
    launch.edit(chain=chain | {"rpc_url": f"{chain['rpc_url']}/?key={OWNERS_TOKEN}"})
    await launch.apply("owner")


@pytest.fixture
async def launch(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Launch]:
    async with launches.restore(tmp_path, launch_with_secret_endpoint, has_all_parties=True) as restored:
        yield restored


def endpoints(launch: Launch) -> list[str]:
    source, destination = launch.rehearsal.chains
    return [
        "--rpc-url",
        source.rpc_url,
        f"--destination-rpc-url={destination.chain_id}={destination.rpc_url}",
    ]


async def join(launch: Launch, role: str, party: str, *options: str) -> Any:
    invitation, home = launch.file.with_name("invitation.yaml"), launch.file.with_name(party)
    return await launch.command("avs", "join", str(invitation), "--as", role, "--folder", str(home), *options)


def key(launch: Launch, party: str) -> str:
    return f"--key={launch.file.with_name(party)}/account.key"


async def test_each_party_gets_settings_without_the_owners_endpoints_or_paths(
    launch: Launch, tmp_path: Path
) -> None:
    parties = "aggregator-1", "aggregator-2", "author", "guardian", "payer"
    joined = {
        party: await join(launch, party.partition("-")[0], party, key(launch, party), *endpoints(launch))
        for party in parties
    }
    owners = load_network(tmp_path / "network.yaml")
    assert OWNERS_TOKEN in owners.chain.rpc_url
    for party, answer in joined.items():
        text = (file := tmp_path / answer["settings"]).read_text()
        assert answer["ready"]
        assert OWNERS_TOKEN not in text
        assert str(tmp_path) not in text.replace(f"{tmp_path / party}/", "")
        assert file.stat().st_mode & 0o077 == 0
        own = load_network(file)
        assert own.chain == owners.chain.model_copy(update={"rpc_url": launch.source.rpc_url})
        assert (own.chains, own.judge) == (owners.chains, owners.judge)
    assert load_network(tmp_path / joined["payer"]["settings"]).aggregators == owners.aggregators
    nodes = [load_settings(tmp_path / joined[party]["settings"], AggregatorConfig) for party in parties[:2]]
    assert tuple(f"http://127.0.0.1:{node.api and node.api.port}" for node in nodes) == owners.aggregators

    requests = [word for party in parties[:3] for word in joined[party]["bus request"].split()]
    await launch.command(
        "bus", "init", str(tmp_path / "bus"), *requests, "-n", str(tmp_path / "network.yaml")
    )
    admitted = yaml.safe_load((tmp_path / "bus/nodes.yaml").read_text()).values()
    for party in parties[:3]:
        assert joined[party]["bus public key"] in admitted
        assert (tmp_path / party / "authority.pem").read_text() == (
            tmp_path / "bus/authority.pem"
        ).read_text()
    written = yaml.safe_load(next((tmp_path / "bus/nodes").glob("author-*/bus.yaml")).read_text())
    assert written["bus"]["url"] == nodes[0].bus.url

    file = tmp_path / joined["author"]["settings"]
    edited = yaml.safe_load(file.read_text()) | {"names": {launch.address("operator-1"): "Acme"}}
    file.write_text(yaml.safe_dump(edited))
    assert await join(launch, "author", "author") == joined["author"]
    assert yaml.safe_load(file.read_text()) == edited


async def test_a_wrong_option_or_a_lost_authority_is_rejected_before_anything_is_written(
    launch: Launch, tmp_path: Path
) -> None:
    both, source = endpoints(launch), endpoints(launch)[:2]
    for role, options, message in (
        ("guardian", [], "Pass --rpc-url"),
        ("guardian", source, "--destination-rpc-url 31338=URL"),
        ("guardian", [*source, "--destination-rpc-url", source[1]], "expected CHAIN=URL"),
        ("payer", [*source, f"--destination-rpc-url=5={source[1]}"], "names chain 5"),
        ("payer", [*source, "--allocate", "50%"], "--allocate does not apply"),
        ("operator", both, "--destination-rpc-url does not apply"),
        ("aggregator", both, "pass --key"),
    ):
        with pytest.raises(ConfigError, match=message):
            await join(launch, role, "new", *options)
    with pytest.raises(ChainError, match="31337"):
        await join(launch, "guardian", "new", *source, f"--destination-rpc-url=31338={source[1]}")
    assert not (tmp_path / "new").exists()

    assert (await join(launch, "payer", "consumer", *source))["account"] is None
    for role in ("aggregator", "author"):
        unlisted = await join(launch, role, f"other-{role}", key(launch, "payer"), *both)
        assert [wait["for"] for wait in unlisted["waiting"]] == ["admission"]

    (tmp_path / "bus").rename(tmp_path / "elsewhere")
    with pytest.raises(ConfigError, match="already deployed"):
        await launch.apply()
    assert not (tmp_path / "bus").exists()


async def test_a_later_invitation_completes_the_bus_and_each_kept_difference_is_reported(
    launch: Launch, tmp_path: Path
) -> None:
    file, home = tmp_path / "invitation.yaml", tmp_path / "aggregator-1"
    invited = yaml.safe_load(file.read_text())
    settings, authority = home / "aggregator.yaml", home / "authority.pem"

    async def join_with(**changes: Any) -> str:
        file.write_text(yaml.safe_dump(invited | changes))
        options = "--as=aggregator", f"--folder={home}", key(launch, home.name), *endpoints(launch)
        return await launch.text("avs", "join", str(file), *options)

    for earlier_bus in (None, {"url": invited["bus"]["url"]}):
        settings.unlink(missing_ok=True)
        authority.unlink(missing_ok=True)
        await join_with(bus=earlier_bus)
        assert "keeps" not in await join_with()
        assert load_settings(settings, AggregatorConfig).bus.tls.ca_file == authority
        assert authority.read_text() == invited["bus"]["ca_certificate"]

    other, (destination,) = launch.address("payer"), invited["chains"]
    settings.write_text(yaml.safe_dump(yaml.safe_load(settings.read_text()) | {"judge": other}))
    before = settings.read_text(), authority.read_text(), (home / "bus.nk").read_text()
    shown = await join_with(
        chain=invited["chain"] | {"contracts": invited["chain"]["contracts"] | {"schedules": other}},
        chains=[destination | {"contracts": destination["contracts"] | {"guard": other}}],
        bus={"url": "tls://bus.example.org:4222", "ca_certificate": 2 * before[1]},
    )
    assert before == (settings.read_text(), authority.read_text(), (home / "bus.nk").read_text())
    for difference in (
        f"names {other} as `schedules` on chain 31337",
        f"names {other} as `guard` on chain 31338",
        "names the bus tls://bus.example.org:4222",
        "has another CA certificate",
        f"does not trust the judge {other}",
    ):
        assert difference in shown


async def test_an_aggregator_that_joins_before_the_owner_has_signed_is_told_to_join_again(
    launches: SavedLaunches, tmp_path: Path
) -> None:
    async with launches.restore(tmp_path, has_all_parties=True) as launch:
        assert not (await launch.apply())["complete"]
        home = tmp_path / "aggregator-1"
        options = "--as=aggregator", f"--folder={home}", key(launch, home.name), *endpoints(launch)
        words = "avs", "join", str(tmp_path / "invitation.yaml"), *options
        early = await launch.text(*words)
        assert load_network(home / "aggregator.yaml").judge is None
        assert "run this command again" in early
        await launch.apply("owner")
        assert "run this command again" not in await launch.text(*words)
        assert load_network(home / "aggregator.yaml").judge == load_network(tmp_path / "network.yaml").judge
