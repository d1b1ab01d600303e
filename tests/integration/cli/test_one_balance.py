"""`funding.deposit` and `per_day` pay for a whole project, on two chains without nodes."""

import json
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.chain.fee_vaults import RELEASE_0_8_0, open_at_cost_vault, open_vault
from support.chain.released_schedules import deploy_schedules_build
from support.chain.safe_commands import functions
from support.projects.declared_projects import SOURCE, Author, Interrupted

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.fees.at_cost import AtCostVault, PayerAccount
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.services.rules.outlook import NO_OVERDRAFT
from hourglass.operations.closing.fees import KEEPS_PART
from hourglass.operations.payer import Payer
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.switching import SwitchOptions
from hourglass.operations.schedules import sponsoring
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S

pytestmark = pytest.mark.processes

ETHER = 10**18
KEEPER = """
from hourglass import Context, Workflow, found

ticker, TERMS = Workflow("ticker"), dict(operator_set=1, threshold="66.67%")
ticker.every("1m")

@ticker.continuous(**TERMS, interval="1m", timeout="2d", until=True)
async def due(ctx: Context) -> bool:
    return {code} > 5

@ticker.conditional(**TERMS, when=found(due), deliver_to="CONSUMER")
async def act(ctx: Context) -> int:
    return 1
"""


def connect(author: Author) -> AbstractAsyncContextManager[Payer]:
    return open_silent_payer(load_network(author.user.folder / "network.yaml"))


async def install_vault(author: Author, release: str | None = None) -> None:
    async with connect(author) as payer:
        (verifier,) = await payer.chain.view(payer.chain.machine, payer.chain.state_machine, "verifier")
        await open_at_cost_vault(payer.chain, author.account, verifier, release)


async def standing(author: Author, owner: Address, *spenders: str) -> tuple[PayerAccount, list[bool]]:
    async with connect(author) as payer:
        vault = await AtCostVault.current(payer.chain)
        return await vault.account(owner), [
            await vault.sponsors(owner, Address.parse(each)) for each in spenders
        ]


async def ether_of(author: Author, account: str) -> int:
    async with connect(author) as payer:
        return await payer.chain.balance(Address.parse(account))


async def said(author: Author, *words: str, code: int = 0) -> str:
    ran = await author.user.run(*words)
    assert ran.exit_code == code, ran.output
    return " ".join(ran.output.split())


def declare_keeper(author: Author, **funding: Any) -> str:
    """Make the project a keeper, and return the address of the Deliveries contract."""
    chain = author.user.settings["chain"]
    author.source = KEEPER.replace("CONSUMER", chain["schedules"])
    author.project = {"workflows": ["w.py:ticker"], "funding": {"deposit": "1 ether"} | funding}
    return str(chain["deliveries"])


def declare_oracle(author: Author) -> None:
    chains = {31_338: {"deposit": "0.4 ether", "per_day": "0.1 ether"}}
    author.project["funding"] = {"deposit": "4 ether", "per_day": "2 ether", "chains": chains}


async def test_two_numbers_per_chain_fund_an_oracle_and_one_command_tops_it_up(author: Author) -> None:
    await install_vault(author)
    declare_oracle(author)
    owner, user = author.account.address, author.user
    author.write()
    author.stops_after, switch = ("setPart", "create", "sponsor"), None
    async with connect(author) as payer:
        while switch is None:
            assert len(author.sent) < 40, author.sent
            with suppress(Interrupted):
                options = SwitchOptions(force=True)
                switch = await publish_project(payer, author.folder, options, mirrors=[author.mirror])
    author.stops_after = ()
    paying = "setPart", "create", "sponsor", "startNow"
    assert [author.sent.count(function) for function in paying] == [3, 2, 1, 1]  # a balance, two gas deposits

    answer = await user.run_json(*author.write())
    assert (author.sent, answer["plan"]) == ([], [])
    schedule, renewals = answer["schedules"][0]["schedule"], await user.run_json("schedule", "renewals")
    account, sponsored = await standing(author, owner, schedule, renewals["account"])
    assert (account.budget, sponsored, renewals["state"]) == (ETHER, [True, True], "is active")
    assert 0.9 * ETHER < account.balance < ETHER, "the first start has locked its fees"
    assert await ether_of(author, schedule) == await ether_of(author, renewals["account"]) == 0
    assert (await author.gas(owner, 31_337))[:2] == ("3 ETH", "1 ETH")
    assert (await author.gas(owner, 31_338))[:2] == ("0.4 ETH", "0.1 ETH")
    assert answer["forecast"]["balance"] == str(account.balance)
    assert 20 < answer["forecast"]["idle days"] < 30, "a tick every second costs about 0.035 ether a day"

    await user.run_json("fees", "withdraw")
    await user.run_json("fees", "deposit", "2", "--per-day", "3")
    await user.run_json("fees", "deposit", "0.1", "--per-day", "0.2", "--chain", "31338")
    account, _ = await standing(author, owner)
    assert (account.balance, account.budget) == (1.25 * ETHER, 1.5 * ETHER)
    assert (await author.gas(owner, 31_337))[:2] == ("3.75 ETH", "1.5 ETH")
    assert (await author.gas(owner, 31_338))[:2] == ("0.5 ETH", "0.2 ETH")
    assert "keeps its daily budget of 1.5 ETH" in await said(author, *author.write())
    assert author.sent == []
    await author.publish()
    assert author.sent == ["setReserve"], (
        "the destination's reserve could not pay for a halt before the top-up"
    )
    assert "from 1.5 ETH to 1 ETH" in await said(author, "fees", "deposit", "0", "--per-day", "2")

    await author.user.run_json(*author.write(2), "--yes", "--skip-policies")
    assert "startNow" in author.sent
    await user.run_json("release", "rollback", "--force", "--no-wait", "--skip-policies")
    assert author.sent.count("startNow") == 2
    assert not {"setPart", "sponsor", "allow"}.intersection(author.sent)


async def test_a_keeper_gets_the_advised_budget_and_only_ended_schedules_lose_it(author: Author) -> None:
    await install_vault(author)
    deliveries, owner, user = declare_keeper(author), author.account.address, author.user
    first = await author.publish()
    assert author.sent[-4:] == ["setPart", "create", "setStarter", "sponsor"]
    old, advised = first["schedules"][0]["schedule"], int(first["forecast"]["advised per day"])
    assert await standing(author, owner, old, deliveries) == (
        PayerAccount(ETHER, advised, 0, 0),
        [True, True],
    )
    assert first["forecast"]["actions per day"] > 288
    report = await user.run_json("workflow", "validate", "w.py:ticker")
    assert (report["forecast"]["budget"], report["forecast"]["balance"]) == (str(advised), str(ETHER))

    await user.run_json("schedule", "run-now", old)
    author.source = author.source.replace('every("1m")', 'every("2m")')
    new = (await author.publish(2))["schedules"][0]["schedule"]
    assert "setPart" not in author.sent
    assert (await standing(author, owner, old, new))[1] == [False, True]
    await said(author, "schedule", "limit", new, "--runs", "0")
    await author.publish(2)
    assert author.sent == ["allow"]
    assert (await standing(author, owner, old, new))[1] == [False, False]

    await said(author, "schedule", "limit", new, "--runs", "5")
    before, _ = await standing(author, owner)
    await said(author, "schedule", "deposit", new, "0.5")
    after, sponsored = await standing(author, owner, new)
    assert (after.balance - before.balance, sponsored, await ether_of(author, new)) == (ETHER // 2, [True], 0)

    # A stopped balance stays stopped.
    await user.run_json("fees", "deposit", "0", "--per-day", "0")
    assert "has no daily budget" in await said(author, *author.write(2), code=5)
    assert author.sent == []


def declare_second_project(author: Author, **funding: Any) -> None:
    declare_keeper(author, **funding)
    author.source = author.source.replace('Workflow("ticker")', 'Workflow("other")')


async def test_the_commands_agree_on_how_long_a_balance_lasts_for_two_projects(author: Author) -> None:
    await install_vault(author)
    user, forecasts = author.user, []
    for declare in (declare_keeper, declare_second_project):
        declare(author, deposit="0.1 ether")
        author.source = author.source.replace(
            ', interval="1m", timeout="2d"', ', interval="1m", timeout="1h"'
        )
        forecasts.append((await author.publish())["forecast"])
    days = forecasts[1]["idle days"]
    assert days < 1.5 * forecasts[0]["idle days"], "twice the ether pays for twice the services"
    async with connect(author) as payer:
        now = (await payer.chain.head()).timestamp
    rows = await user.run_json("schedule", "list")
    for row in (*rows, await user.run_json("schedule", "show", rows[0]["schedule"])):
        until = datetime.fromisoformat(row["lasts until"]).replace(tzinfo=UTC).timestamp()
        assert (until - now) / 86_400 == pytest.approx(days, rel=0.1, abs=1)


async def test_a_second_project_adds_its_deposit_and_budget_once_and_gives_up_its_budget(
    author: Author,
) -> None:
    await install_vault(author)
    owner = author.account.address
    declare_keeper(author, per_day="3 ether")
    await author.publish()
    declare_second_project(author, deposit="1.5 ether", per_day="0.5 ether")
    author.write()
    author.stops_after = ("setPart",)
    async with connect(author) as payer:
        with pytest.raises(Interrupted):
            await publish_project(payer, author.folder, SwitchOptions(force=True), mirrors=[author.mirror])
    author.stops_after = ()
    await author.publish()
    assert "setPart" not in author.sent
    assert (await standing(author, owner))[0] == PayerAccount(5 * ETHER // 2, 7 * ETHER // 2, 0, 0)

    declare_second_project(author, deposit="1.5 ether", per_day="1 ether")
    await author.publish()
    assert (await standing(author, owner))[0] == PayerAccount(5 * ETHER // 2, 4 * ETHER, 0, 0)
    for per_day, budget in (("2", 5 * ETHER), ("0", 0), ("1", 4 * ETHER)):
        await author.user.run_json("fees", "deposit", "0", "--per-day", per_day)
        assert (await standing(author, owner))[0].budget == budget
    await author.user.run_json("release", "close", "other", "--yes")
    assert (await standing(author, owner))[0] == PayerAccount(5 * ETHER // 2, 3 * ETHER, 0, 0)


async def test_a_project_keeps_its_part_until_its_last_workflow_is_closed(author: Author) -> None:
    await install_vault(author)
    declare_second_project(author, per_day="3 ether")
    await author.publish()
    declare_keeper(author, per_day="1 ether")
    author.source += author.source.replace("ticker", "sibling")
    author.project["workflows"].append("w.py:sibling")
    await author.publish()
    for name, budget in (("ticker", 4 * ETHER), ("sibling", 3 * ETHER)):
        await author.user.run_json("release", "close", name, "--yes")
        assert (await standing(author, author.account.address))[0].budget == budget


async def test_a_closed_streams_lock_does_not_stop_a_service_with_a_small_budget(author: Author) -> None:
    await install_vault(author)
    user = author.user
    owner = author.account.address
    async with connect(author) as payer:
        vault = await AtCostVault.current(payer.chain)
        await payer.send(vault.build_set_terms_call(replace(await vault.terms(), tick_fee=ETHER // 1_000)))
        # A lock counts only until midnight, so the test begins a day.
        midnight = ((await payer.chain.head()).timestamp // DAY_S + 1) * DAY_S
        await payer.chain.rpc.request("evm_mine", midnight)
    declare_second_project(author, deposit="1 ether", per_day="0.5 ether")
    author.source = author.source.replace('timeout="2d"', 'timeout="10m"')
    small = (await author.publish())["schedules"][0]["schedule"]
    declare_keeper(author, deposit="5 ether", per_day="3 ether")
    author.source += author.source.replace("ticker", "sibling")
    author.project["workflows"].append("w.py:sibling")
    await author.publish()
    (large,) = [row for row in await user.run_json("schedule", "list") if row["workflow"] == "ticker"]
    await user.run_json("schedule", "run-now", large["schedule"])

    for target in ((), ("--vault", str(vault.address))):
        assert "may wait until midnight" in await said(
            author, "fees", "deposit", "0", "--per-day", "0.5", *target
        )
        await user.run_json("fees", "deposit", "0", "--per-day", "3")
    assert "may wait" not in await said(author, "fees", "deposit", "0", "--per-day", "2.5")

    await user.run_json("release", "close", "ticker", "--yes", code=5)
    (lock,) = (await user.run_json("release", "close", "sibling", "--yes", code=5))["pending"]
    assert int(lock["units"]) > 3 * ETHER // 2, "the lock exceeds three of the small budgets"
    assert lock["why"].endswith(KEEPS_PART)
    assert (await standing(author, owner))[0].budget == 3 * ETHER
    await user.run_json("schedule", "run-now", small)

    async with connect(author) as payer:
        await payer.chain.rpc.request("evm_mine", int(datetime.fromisoformat(lock["until"]).timestamp()))
    await user.run_json("release", "close", "sibling", "--yes")
    assert (await standing(author, owner))[0].budget == ETHER // 2


async def test_two_projects_share_the_budget_in_the_vault_of_0_8_0_until_the_avs_replaces_it(
    author: Author,
) -> None:
    await install_vault(author, RELEASE_0_8_0)
    owner = author.account.address
    declare_keeper(author, per_day="3 ether")
    first = (await author.publish())["schedules"][0]["schedule"]
    assert await notes_of(author) == []
    declare_second_project(author, deposit="1.5 ether", per_day="0.001 ether")
    shown = await said(author, *author.write(), "--yes")
    assert "Pay 0.5 ETH into the balance" in shown
    assert "keeps its daily budget of 3 ETH" in shown
    assert (await standing(author, owner))[0] == PayerAccount(3 * ETHER // 2, 3 * ETHER, 0, 0, False)
    (note,) = await notes_of(author)
    assert note.startswith(NO_OVERDRAFT)

    await install_vault(author)
    second = (await author.publish())["schedules"][0]["schedule"]
    declare_keeper(author, per_day="3 ether")
    await author.publish()
    expected = PayerAccount(5 * ETHER // 2, 3_001 * ETHER // 1_000, 0, 0), [True, True]
    assert await standing(author, owner, first, second) == expected
    assert await notes_of(author) == []


async def notes_of(author: Author) -> list[str]:
    (health,) = json.loads((await author.user.run("status", "--check", "-o", "json")).stdout)
    return list(health["notes"])


async def test_the_numbers_fund_separate_accounts_until_the_avs_moves_to_the_new_vault(
    author: Author,
) -> None:
    async with connect(author) as payer:
        earlier = await open_vault(payer.chain, author.account)
    deliveries, owner = (
        declare_keeper(author, deposit="0.9 ether", per_day="0.45 ether"),
        author.account.address,
    )
    answer = await author.publish()
    schedule = answer["schedules"][0]["schedule"]
    assert answer["forecast"] is None
    await author.publish()
    assert author.sent == []
    await author.user.run_json("fees", "deposit", "0.9")
    assert await ether_of(author, schedule) == pytest.approx(1.6 * ETHER, rel=0.01)
    async with connect(author) as payer:
        earlier.chain = payer.chain
        assert await earlier.credit(None, owner) == pytest.approx(0.2 * ETHER, rel=0.01)
        assert (await earlier.allowance(owner, Address.parse(deliveries))).per_day == 0.05 * ETHER

    await install_vault(author)
    assert f"fees withdraw --vault {earlier.address}" in await said(author, *author.write(), "--yes")
    assert author.sent == ["sponsor", "setPart", "setLimits", "sponsor", "withdraw"]
    expected = PayerAccount(9 * ETHER // 10, 45 * ETHER // 100, 0, 0), [True, True]
    assert await standing(author, owner, schedule, deliveries) == expected
    assert await ether_of(author, schedule) == 0
    collected = await said(author, "fees", "withdraw")
    assert await standing(author, owner, schedule, deliveries) == expected
    await author.user.run_json("schedule", "run-now", schedule)
    async with connect(author) as payer:
        earlier.chain, current = payer.chain, await AtCostVault.current(payer.chain)
        assert await earlier.credit(None, owner) == 0
    assert f"fees withdraw --vault {current.address}" in collected
    await author.user.run_json("fees", "withdraw", "--vault", str(current.address))
    assert (await standing(author, owner))[0].balance == 0


async def test_schedules_of_an_earlier_release_get_deposits_and_the_balance_pays_for_deliveries(
    author: Author,
) -> None:
    await install_vault(author)
    settings = author.user.settings["chain"]
    machine, build = Address.parse(settings["state_machine"]), Build("Schedules", "2766dd98")
    settings["schedules"] = str(await deploy_schedules_build(author.user.safe.chain, machine, build))
    deliveries = declare_keeper(author, deposit="0.9 ether", per_day="1.8 ether")
    schedule = (await author.publish())["schedules"][0]["schedule"]
    expected = PayerAccount(ETHER // 10, ETHER // 5, 0, 0), [False, True]
    assert await standing(author, author.account.address, schedule, deliveries) == expected
    assert await ether_of(author, schedule) == 0.8 * ETHER
    assert "No balance can pay for schedules" in await said(author, *author.write())
    assert (await author.user.run_json("workflow", "validate", "w.py:ticker"))["forecast"] is None
    await author.user.run_json("schedule", "run-now", schedule)
    with pytest.raises(ConfigError, match="earlier release"):
        await author.user.run_json("schedule", "create", "ticker", "--every", "1h")


async def test_a_schedule_with_its_own_deposit_is_warned_of_unpaid_deliveries_and_deleted_without_a_search(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    await install_vault(author)
    declare_keeper(author)
    author.project["funding"], warning = {"schedules": {"deposit": "1 ether"}}, "may not deliver"
    shown = await said(author, *author.write(), "--yes")
    assert shown.index(warning) < shown.index("now pays for the gas"), "it precedes the registration"
    await author.user.run_json("fees", "deposit", "1")
    assert "has no daily budget" in await said(author, *author.write())
    await author.user.run_json("fees", "deposit", "0", "--per-day", "1")
    assert warning not in await said(author, *author.write())

    (row,) = await author.user.run_json("schedule", "list")
    refusal = ChainError(Reason.ENDPOINT_REFUSED, "The block range is too large.")
    monkeypatch.setattr(FeeVault, "find_installed", AsyncMock(side_effect=refusal))
    await said(author, "schedule", "delete", row["schedule"])
    assert await ether_of(author, row["schedule"]) == 0


async def test_without_a_vault_the_option_deposit_takes_the_schedule_out_of_the_split(author: Author) -> None:
    declare_oracle(author)
    author.project["funding"] |= {"deposit": "1.1 ether", "gas": {"per_day": "0.3 ether"}}
    answer = await author.user.run_json(*author.write(), "--yes", "--deposit", "0.7")
    assert await ether_of(author, answer["schedules"][0]["schedule"]) == 7 * ETHER // 10
    assert (await author.user.run_json("schedule", "renewals"))["deposit"] == "0.1 ETH"
    assert (await author.gas(author.account.address, 31_337))[:2] == ("1 ETH", "0.3 ETH")


async def test_the_schedule_commands_use_the_balance_without_a_project_file(author: Author) -> None:
    author.project, author.source, user = {"workflows": ["w.py:ticker"]}, SOURCE, author.user
    await install_vault(author)
    await author.publish()
    with pytest.raises(ConfigError, match="no daily budget"):
        await user.run_json("schedule", "create", "w.py:ticker")
    await user.run_json("fees", "deposit", "1", "--per-day", "0.01")
    assert "leaves gaps in the service" in await said(author, "schedule", "create", "w.py:ticker")
    (row,) = await user.run_json("schedule", "create", "w.py:ticker")
    assert author.sent.count("create") == 1
    renewals = await user.run_json("schedule", "renewals", "ticker")
    assert (await user.run_json("schedule", "renewals", "--deposit", "0.5"))["deposit"] == "1.5 ETH"
    account, sponsored = await standing(author, author.account.address, row["schedule"], renewals["account"])
    assert (account.balance, sponsored) == (3 * ETHER // 2, [True, True])


def declare_listener(author: Author, **funding: Any) -> None:
    declare_keeper(author, per_day="1.5 ether", **funding)
    emitter = author.user.settings["chain"]["state_machine"]
    author.source = author.source.replace('every("1m")', f'on_event("{emitter}", "Pinged(uint256)")')


async def own_limit(author: Author, schedule: str) -> str:
    return str((await author.user.run_json("schedule", "show", schedule))["spent today"]).partition(" of ")[2]


async def test_a_sponsored_event_schedule_has_a_limit_of_its_own(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    await install_vault(author)
    declare_listener(author)
    author.write()
    author.stops_after = ("create", "createForEvents")
    async with connect(author) as payer:
        with pytest.raises(Interrupted):
            await publish_project(payer, author.folder, SwitchOptions(force=True), mirrors=[author.mirror])
    author.stops_after = ()
    answer = await author.publish()
    assert author.sent == ["setStarter", "sponsor"]
    schedule = answer["schedules"][0]["schedule"]
    assert await own_limit(author, schedule) == "0.11 ETH"
    await author.publish()
    assert author.sent == []

    monkeypatch.setattr(sponsoring, "read_storage_prices_or_default", AsyncMock(return_value=AMSTERDAM))
    await author.publish()
    assert (author.sent, await own_limit(author, schedule)) == (["setLimits"], "0.33 ETH")
    (again,) = await author.user.run_json("schedule", "create", "w.py:ticker", "--again")
    assert await own_limit(author, again["schedule"]) == "0.33 ETH"
    await said(author, "schedule", "delete", again["schedule"])

    declare_listener(author, schedules={"per_day": "1 gwei"})
    assert (await author.publish())["forecast"]["actions per day"] == 0
    shown = await author.user.run_json("schedule", "show", schedule)
    assert "its own daily limit" in shown["why"]
    assert f"schedule limit {schedule} --per-day" in shown["to do"]

    declare_listener(author)
    await author.publish()
    assert author.sent == []
    async with connect(author) as payer:  # A new vault knows no sponsorships either.
        await sponsoring.end_sponsorship(payer, Address.parse(schedule))
    await author.publish()
    assert await own_limit(author, schedule) == "0.33 ETH"


async def test_a_safe_funds_and_starts_a_stream_in_one_batch(author: Author) -> None:
    await install_vault(author)
    safe = author.user.safe.address
    async with connect(author) as payer:
        allow = payer.chain.machine.encode_call("authorizeWorkflowCreator", str(safe), True)
        await payer.send(CallContract(payer.chain.state_machine, allow))
    author.project = {"workflows": ["w.py:ticker"], "funding": {"deposit": "1 ether", "per_day": "1 ether"}}
    answer = await author.user.do(*author.write())
    (batch,) = answer["batches"]
    assert functions(batch)[-2:] == ["sponsor", "startNow"]
    account, sponsored = await standing(author, safe, answer["expected"]["schedules"][0]["schedule"])
    assert (account.budget, account.running > 0, sponsored) == (ETHER, True, [True])
    assert (await author.user.propose(*author.write()))["batches"] == []


async def test_a_workflow_without_a_schedule_gets_its_deposit_once(author: Author) -> None:
    await install_vault(author)
    deliveries = declare_keeper(author, per_day="2 ether")
    author.source = author.source.replace('ticker.every("1m")', "")
    await author.publish()
    expected = PayerAccount(ETHER, 2 * ETHER, 0, 0), [True]
    assert await standing(author, author.account.address, deliveries) == expected
    await author.user.run_json("fees", "withdraw")
    await author.user.run_json("fees", "deposit", "0", "--per-day", "0")
    await author.user.run_json("fees", "allow", "0")
    await author.publish()
    assert author.sent == []
