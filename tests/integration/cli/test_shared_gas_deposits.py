"""An account's gas deposits on two chains: the projects' parts, and aggregators that do not know the contract."""

from typing import Any

import httpx
import pytest
from integration.cli.test_one_balance import connect
from support.projects.declared_projects import SOURCE, Author, Interrupted

from aggregator.status.status_report import FEATURES
from hourglass.chain.contracts.builds import Build
from hourglass.chain.fees.gas_deposits import (
    DEPOSITS_0_9_FEATURE,
    DEPOSITS_FEATURE,
    GAS_DEPOSITS,
    GAS_DEPOSITS_0_8,
    GAS_DEPOSITS_0_9,
    GasDeposits,
    build_call,
)
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.cli.local.project_network import serve_mock
from hourglass.errors import ConfigError
from hourglass.operations.feeds.site import open_site
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.switching import SwitchOptions
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.alarms import UNTIL_FEATURE
from hourglass.workflow.streams.series import BACKOFF_FEATURE

pytestmark = pytest.mark.processes

ETHER, DESTINATION = 10**18, 31_338
FEATURES_OF_0_8 = [
    name for name in FEATURES if name not in (DEPOSITS_FEATURE, DEPOSITS_0_9_FEATURE, BACKOFF_FEATURE)
]


def declare_results(author: Author, name: str, per_day: str) -> None:
    """Declare a project that only delivers results on the destination chain."""
    author.source = SOURCE.replace('Workflow("rates")', f'Workflow("{name}")')
    feed = {"policy": "Policy", "decimals": 2, "max_change": "10%/1h", "stale_after": "70m"}
    author.project = {
        "workflows": ["w.py:rates"],
        "policies": {"Policy": {"workflow": name, "operator_sets": [1], "delay": "1h"}},
        "feeds": {"Rate": feed | {"chains": [DESTINATION]}},
        "funding": {"chains": {DESTINATION: {"deposit": "1 ether", "per_day": per_day}}},
    }


async def test_a_part_on_a_destination_chain_survives_a_rename_and_another_projects_raise(
    author: Author,
) -> None:
    async def amounts() -> tuple[str, str]:
        return (await author.gas(author.account.address, DESTINATION))[:2]

    for name, per_day in (("first", "0.1 ether"), ("second", "0.2 ether")):
        declare_results(author, name, per_day)
        await author.publish()
    assert await amounts() == ("2 ETH", "0.3 ETH")

    declare_results(author, "renamed", "0.2 ether")
    await author.user.run_json(*author.write(), "--yes", "--project", "second")
    await author.publish()
    assert (author.sent, await amounts()) == ([], ("2 ETH", "0.3 ETH"))

    for name, per_day, limit in (("renamed", "0.5", "0.6 ETH"), ("first", "0.3", "0.8 ETH")):
        declare_results(author, name, "0.1 ether")
        author.write()
        await author.user.run_json("fees", "deposit", "0", "--per-day", per_day, "--chain", str(DESTINATION))
        assert await amounts() == ("2 ETH", limit)


async def open_released_deposit(author: Author, wei: int, target: Address | None = None) -> None:
    """Leave on the destination chain what a publication with release 0.8.0 did."""
    async with (
        open_silent_payer(load_network(author.user.folder / "network.yaml")) as payer,
        open_site(payer, DESTINATION) as site,
    ):
        sponsor, terms = site.target, (ETHER // 10, 500 * 10**9, await payer.chain.aggregators())
        await sponsor.deploy("GasDeposits", Build("GasDeposits", "4362441f").contract.bytecode)
        await sponsor.send(build_call(GAS_DEPOSITS_0_8, "deposit", sponsor.address, value_wei=wei))
        await sponsor.send(build_call(GAS_DEPOSITS_0_8, "setTerms", *terms))
        target = target or sponsor.chain.state_machine
        await sponsor.send(build_call(GAS_DEPOSITS_0_8, "setTarget", target, 5_000_000, 0))


async def test_a_project_does_not_pay_again_after_the_remote_deliveries_are_replaced(author: Author) -> None:
    declare_results(author, "first", "0.1 ether")
    del author.project["funding"]
    await author.publish()
    await open_released_deposit(author, ETHER, Address(b"\x77" * 20))
    declare_results(author, "first", "0.1 ether")
    await author.publish()
    assert (await author.gas(author.account.address, DESTINATION))[:2] == ("1 ETH", "0.1 ETH")


async def test_publishing_raises_the_earlier_default_gas_cap_with_consent_and_keeps_a_chosen_one(
    author: Author,
) -> None:
    chain = "--chain", str(DESTINATION)

    async def cover() -> str:
        return str((await author.user.run_json("gas", "show", *chain))["covers"][0])

    declare_results(author, "first", "0.1 ether")
    await author.publish()
    assert "up to 15,000,000 gas" in await cover()
    await author.user.run("gas", "cover", "deliveries", "--max-gas", "5000000", *chain)
    unattended = await author.user.run(*author.write())
    assert "up to 15,000,000 gas" in unattended.output.partition("Skipped:")[2]
    assert "up to 5,000,000 gas" in await cover()
    await author.publish()
    assert "up to 15,000,000 gas" in await cover()
    await author.user.run("gas", "cover", "deliveries", "--max-gas", "6000000", *chain)
    await author.publish()
    assert "up to 6,000,000 gas" in await cover()


async def test_only_a_new_project_pays_into_a_deposit_that_has_moved(author: Author) -> None:
    async def publish(*names: str) -> tuple[str, str]:
        for name in names:
            declare_results(author, name, "0.1 ether")
            await author.publish()
        return (await author.gas(author.account.address, DESTINATION))[:2]

    await open_released_deposit(author, 2 * ETHER)
    assert await publish("first", "second") == ("2 ETH", "0.1 ETH")
    await author.user.run("gas", "move", "--chain", str(DESTINATION))
    assert await publish("first", "second") == ("2 ETH", "0.2 ETH")
    assert await publish("third") == ("3 ETH", "0.3 ETH")


async def test_no_deposit_is_opened_or_moved_where_an_aggregator_would_ignore_it(author: Author) -> None:
    user, owner, chain = author.user, author.account.address, ("--chain", str(DESTINATION))
    async with (
        open_silent_payer(load_network(user.folder / "network.yaml")) as payer,
        open_site(payer, DESTINATION) as site,
    ):
        await site.target.deploy("GasDeposits", Build("GasDeposits", "4362441f").contract.bytecode)
        terms = ETHER, 10**11, await payer.chain.aggregators()
        await site.target.send(build_call(GAS_DEPOSITS_0_8, "setTerms", *terms))
    status: dict[str, Any] = {"features": [UNTIL_FEATURE]}
    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        user.settings["aggregators"] = [url]
        assert "ask its operator to upgrade" in await author.publish_error()
        for words in (("deposit", "1"), ("limit", "1"), ("move", *chain)):
            with pytest.raises(ConfigError, match="would ignore a gas deposit"):
                await user.run_json("gas", *words)
        assert author.sent == []
        await user.run_json("gas", "deposit", "1", *chain)

        status["features"] = FEATURES_OF_0_8
        with pytest.raises(ConfigError, match="would ignore a gas deposit") as raised:
            await user.run_json("gas", "move", *chain)
        assert "setting" not in raised.value.advice

        status["features"] = list(FEATURES)
        ran = await user.run("gas", "move", *chain)
        assert (ran.exit_code, "earlier" in ran.output) == (0, False), ran.output
        assert (await author.gas(owner, DESTINATION))[:2] == ("1 ETH", "1 ETH")
        assert (await user.run_json("gas", "deposit", "1"))["balance"] == "1 ETH"


async def test_a_first_deposit_goes_where_an_aggregator_of_0_8_0_serves_it(author: Author) -> None:
    user, owner = author.user, author.account.address

    async def contracts_in_use() -> list[Address]:
        async with (
            open_silent_payer(load_network(user.folder / "network.yaml")) as payer,
            open_site(payer, DESTINATION) as site,
        ):
            chains = payer.chain, site.target.chain
            return [(await GasDeposits.of_sponsor(chain, owner)).address for chain in chains]

    status: dict[str, Any] = {"features": FEATURES_OF_0_8}
    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        user.settings["aggregators"] = [url]
        ran = await user.run("gas", "deposit", "1")
        assert (ran.exit_code, "1 ETH" in ran.stdout, "gas move" in ran.output) == (0, True, True), ran.output
        assert (await user.run_json("gas", "limit", "0.1"))["balance"] == "1 ETH"
        declare_results(author, "first", "0.1 ether")
        for _ in range(2):
            await author.publish()
        assert (author.sent, await contracts_in_use()) == ([], [GAS_DEPOSITS_0_8] * 2)

        status["features"] = list(FEATURES)
        unattended = await user.run(*author.write())
        assert "Move the gas deposit" in unattended.output.partition("Skipped:")[2]
        assert await contracts_in_use() == [GAS_DEPOSITS_0_8] * 2
        await author.publish()
        assert (await author.gas(owner, DESTINATION))[:2] == ("1 ETH", "0.1 ETH")
        assert (await contracts_in_use())[1] != GAS_DEPOSITS_0_8
        await author.publish()
        assert author.sent == []


async def test_the_move_follows_all_other_steps(author: Author) -> None:
    async with open_silent_payer(load_network(author.user.folder / "network.yaml")) as payer:
        await payer.deploy("GasDeposits", Build("GasDeposits", "4362441f").contract.bytecode)
        await payer.send(build_call(GAS_DEPOSITS_0_8, "setTerms", ETHER, 10**11, []))
        await payer.send(build_call(GAS_DEPOSITS_0_8, "deposit", payer.address, value_wei=ETHER))
    author.project["feeds"]["Price"]["chains"] = [31_337]
    async with serve_mock(lambda: lambda _: httpx.Response(200, json={"features": list(FEATURES)})) as url:
        author.user.settings["aggregators"] = [url]
        await author.publish()
    assert "create" not in author.sent[author.sent.index("withdraw") :]
    assert "create" in author.sent


async def test_a_safe_without_ether_moves_a_deposit_that_pays_while_its_owners_sign(author: Author) -> None:
    user = author.user
    safe = user.safe
    async with open_silent_payer(load_network(user.folder / "network.yaml")) as payer:
        await payer.deploy("GasDeposits", Build("GasDeposits", "4362441f").contract.bytecode)
        await payer.send(build_call(GAS_DEPOSITS_0_8, "deposit", safe.address, value_wei=ETHER))
        await payer.chain.rpc.request("anvil_setBalance", str(safe.address), "0x0")
    terms = build_call(GAS_DEPOSITS_0_8, "setTerms", ETHER // 10, 10**11, [])
    await safe.execute([(terms.to, 0, terms.data)])
    async with serve_mock(lambda: lambda _: httpx.Response(200, json={"features": list(FEATURES)})) as url:
        user.settings["aggregators"] = [url]
        (batch,) = (await user.propose("gas", "move"))["batches"]
    spending = build_call(GAS_DEPOSITS_0_8, "withdraw", ETHER // 10, author.account.address)
    await safe.execute([(spending.to, 0, spending.data)])
    await safe.execute_file(batch["file"])
    assert (await author.gas(safe.address, 31_337))[:2] == ("0.9 ETH", "0.1 ETH")
    assert "0.1 ETH of the gas deposit stays in the Safe" in str(batch)
    assert "reverts if relayers are paid more than 0.1 ETH" in str(batch)


async def test_a_deposit_for_aggregators_of_0_9_0_moves_with_its_parts_once_they_upgrade(
    author: Author,
) -> None:
    user, owner = author.user, author.account.address

    async def publish(*names: str) -> tuple[Address, str, str]:
        for name in names:
            declare_results(author, name, "0.1 ether")
            await author.publish()
        async with (
            open_silent_payer(load_network(user.folder / "network.yaml")) as payer,
            open_site(payer, DESTINATION) as site,
        ):
            address = (await GasDeposits.of_sponsor(site.target.chain, owner)).address
        return address, *(await author.gas(owner, DESTINATION))[:2]

    status = {"features": [name for name in FEATURES if name != DEPOSITS_FEATURE]}
    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        user.settings["aggregators"] = [url]
        assert await publish("first", "second") == (GAS_DEPOSITS_0_9, "2 ETH", "0.2 ETH")
        status["features"] = list(FEATURES)
        assert await publish("first") == (GAS_DEPOSITS, "2 ETH", "0.2 ETH")
        assert author.sent.count("setPart") == 2
        for name in ("second", "first"):
            assert await publish(name) == (GAS_DEPOSITS, "2 ETH", "0.2 ETH")
            assert author.sent == []


async def publish_output(author: Author) -> str:
    ran = await author.user.run(*author.write(), "--yes")
    assert ran.exit_code == 0, ran.output
    return " ".join(ran.output.split())


async def test_a_deposit_that_another_network_uses_moves_only_by_command(author: Author) -> None:
    earlier = [name for name in FEATURES if name != DEPOSITS_FEATURE]
    status = {"features": earlier}
    other = Address(b"\x07" * 20)
    declare_results(author, "first", "0.1 ether")

    async def send(function: str, *arguments: object) -> None:
        async with (
            open_silent_payer(load_network(author.user.folder / "network.yaml")) as payer,
            open_site(payer, DESTINATION) as site,
        ):
            await site.target.send(build_call(GAS_DEPOSITS_0_9, function, *arguments))

    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        author.user.settings["aggregators"] = [url]
        await author.publish()
        status["features"] = list(FEATURES)
        await send("setTarget", other, 100_000, 0)
        assert "may also pay for another network" in await publish_output(author)
        await send("setTarget", other, 0, 0)
        await send("setPart", [bytes(32)], 1)
        assert "may also pay for another network" in await publish_output(author)
        await author.user.run_json("gas", "move", "--chain", str(DESTINATION))
        assert "ignores the gas deposit" not in await publish_output(author)
        status["features"] = earlier
        assert f"{url} ignores the gas deposit" in await publish_output(author)


async def test_the_rerun_of_an_interrupted_move_names_the_ether_in_the_wallet(author: Author) -> None:
    status = {"features": [name for name in FEATURES if name != DEPOSITS_FEATURE]}
    declare_results(author, "first", "0.1 ether")
    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        author.user.settings["aggregators"] = [url]
        await author.publish()
        status["features"] = list(FEATURES)
        author.write()
        author.stops_after = ("withdraw",)
        async with connect(author) as payer:
            with pytest.raises(Interrupted):
                await publish_project(
                    payer, author.folder, SwitchOptions(force=True), mirrors=[author.mirror]
                )
        author.stops_after = ()
        async with connect(author) as payer, open_site(payer, DESTINATION) as site:
            snapshot = await site.target.chain.rpc.request("evm_snapshot")
            rerun = await author.user.run("gas", "move", "--chain", str(DESTINATION))
            await site.target.chain.rpc.request("evm_revert", snapshot)
        assert "0.5 ETH was withdrawn" in " ".join(rerun.output.split())
        output = await publish_output(author)
        assert "0.5 ETH was withdrawn from an earlier gas deposit" in output
        assert "cannot spend" not in output
        assert "was withdrawn" not in await publish_output(author)


@pytest.mark.parametrize("is_upgraded", [True, False])
async def test_ether_that_a_change_of_aggregators_leaves_behind_is_named(
    author: Author, is_upgraded: bool
) -> None:
    before, after = (FEATURES_OF_0_8, list(FEATURES))[:: 1 if is_upgraded else -1]
    user, status = author.user, {"features": before}
    async with serve_mock(lambda: lambda _: httpx.Response(200, json=status)) as url:
        user.settings["aggregators"] = [url]
        await user.run_json("gas", "deposit", "1")
        status["features"] = after
        assert (await user.run_json("gas", "show"))["balance"] == "1 ETH"
        ran = await user.run("gas", "limit", "0.1")
        assert (ran.exit_code, "also has 1 ETH" in " ".join(ran.output.split())) == (0, True), ran.output
        await user.run_json("gas", "withdraw")
        assert (await user.run_json("gas", "deposit", "1"))["balance"] == "1 ETH"
