"""`hourglass release close` and `schedule delete` return an author's money, on two chains without nodes."""

from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import replace
from datetime import datetime
from types import SimpleNamespace
from typing import Any

import pytest
from support.chain.earlier_vaults import VaultDeployment
from support.chain.fee_vaults import PRICES, open_at_cost_vault
from support.chain.safe_commands import functions
from support.closed_port import CLOSED_URL
from support.projects.declared_projects import CHAINS, Author, Interrupted, feeds_of

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.tokens import ETHER
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.client import Client
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ConfigError
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.extensions.insurance.contract import EvmCover
from hourglass.operations.closing.service import close_workflows
from hourglass.operations.feeds.site import open_site
from hourglass.operations.pay.credit import find_vaults
from hourglass.operations.pay.locks import find_locks, send_refund
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes

CLOSE = "release", "close"
FUNDING = {"deposit": "4 ether", "per_day": "2 ether", "chains": {31_338: {"deposit": "0.4 ether"}}}
INSURABLE = """
from hourglass import Context, Workflow

ticker = Workflow("ticker", timeout="10m")

@ticker.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def rate(ctx: Context) -> int:
    return {code}
"""


def connect(author: Author) -> AbstractAsyncContextManager[Payer]:
    return open_silent_payer(load_network(author.user.folder / "network.yaml"))


async def install_vault(author: Author) -> Address:
    async with connect(author) as payer:
        (verifier,) = await payer.chain.view(payer.chain.machine, payer.chain.state_machine, "verifier")
        return (await open_at_cost_vault(payer.chain, author.account, verifier)).address


async def install_earlier_vault(author: Author) -> Address:
    async with connect(author) as payer:
        machine = payer.chain.state_machine
        (verifier,) = await payer.chain.view(payer.chain.machine, machine, "verifier")
        meter = load_contract("StreamMeter").encode_creation_code(machine, verifier)
        code = load_contract("StreamFeeVault").encode_creation_code(
            machine, verifier, compute_create2_address(meter)
        )
        await payer.deploy("StreamMeter", meter)
        address, _ = await payer.deploy("StreamFeeVault", code)
        fees = VaultDeployment(machine, meter, code)
        await payer.send(fees.build_set_schedule_call(replace(PRICES, workflow_fee=0)))
        await payer.send(fees.build_set_rate_call(None, StreamRate(10**12, 0)))
        await payer.send(fees.build_set_vault_call())
    return address


async def ether_in(author: Author, *contracts: object) -> list[int]:
    """Return the ether in each contract, followed by that in each chain's gas deposits."""
    async with connect(author) as payer, open_site(payer, CHAINS[1]) as site:
        held = [await payer.chain.balance(Address.parse(str(contract))) for contract in contracts]
        return [*held, *[await each.chain.balance(GAS_DEPOSITS) for each in (payer, site.target)]]


async def wait_until(author: Author, date: str) -> None:
    async with connect(author) as payer:
        await payer.chain.rpc.request("evm_mine", int(datetime.fromisoformat(date).timestamp()))


async def said(author: Author, *words: str, code: int = 0) -> str:
    ran = await author.user.run(*words)
    assert ran.exit_code == code, ran.output
    return " ".join(ran.output.split())


def total(rows: list[dict[str, Any]]) -> int:
    return sum(int(row["units"]) for row in rows)


async def test_closing_returns_every_wei_on_both_chains_and_the_project_can_be_published_again(
    author: Author,
) -> None:
    vault, user = await install_vault(author), author.user
    author.project["funding"] = FUNDING
    schedule = (await author.publish())["schedules"][0]["schedule"]
    renewals = (await user.run_json("schedule", "renewals"))["account"]
    before = await ether_in(author, vault, schedule, renewals)
    assert all((before[0], *before[-2:]))

    author.sent.clear()
    preview = await user.run_json(*CLOSE, "--dry-run")
    assert {step["chain id"] for step in preview["plan"]} == set(CHAINS)
    assert f"Withdraw the gas deposit: 0.4 ETH from {GAS_DEPOSITS}." in await said(author, *CLOSE, code=2)
    with pytest.raises(ConfigError, match="no workflow 'tiker'"):
        await user.run(*CLOSE, "ticker", "tiker", "--yes")
    assert (author.sent, preview["returned"]) == ([], [])

    first = await user.run_json(*CLOSE, "--yes", code=5)
    (lock,) = first["pending"]
    assert (lock["contract"], lock["until"]) == (str(vault), first["collect at"])
    assert (first["plan"], first["kept"], total(preview["pending"])) == (preview["plan"], [], total([lock]))
    assert total(first["returned"]) + total([lock]) == sum(before)
    assert await ether_in(author, vault, schedule, renewals) == [total([lock]), 0, 0, 0, 0]

    author.sent.clear()
    assert f"until {lock['until']}" in await said(author, *CLOSE, code=5)
    assert author.sent == []
    await wait_until(author, lock["until"])
    assert total((await user.run_json(*CLOSE, "--yes"))["returned"]) == total([lock])
    assert await ether_in(author, vault, schedule, renewals) == [0] * 5
    assert "No money remains" in await said(author, *CLOSE)

    assert (await author.publish())["schedules"][0]["schedule"] != schedule
    assert await ether_in(author, vault, schedule, renewals) == before
    assert (await user.run_json("schedule", "renewals"))["state"] == "is active"


async def test_a_close_that_is_interrupted_after_every_transaction_empties_a_replaced_vault_too(
    author: Author,
) -> None:
    earlier = await install_earlier_vault(author)
    schedule = (await author.publish())["schedules"][0]["schedule"]
    renewals = (await author.user.run_json("schedule", "renewals"))["account"]
    await author.user.run_json("fees", "deposit", "0.3", "--vault", str(earlier))
    current = await install_vault(author)
    await author.user.run_json("fees", "deposit", "0.2", "--per-day", "1", "--vault", str(current))
    assert all(await ether_in(author, earlier, current, schedule, renewals))

    author.sent.clear()
    author.stops_after = "setLimits", "cancel", "withdraw", "collect", "setPart", "setTarget", "setTerms"
    closing = None
    async with connect(author) as payer:
        while closing is None:
            assert len(author.sent) < 30, author.sent
            with suppress(Interrupted):
                closing = await close_workflows(payer, ["ticker"])
    author.stops_after = ()
    assert [author.sent.count(function) for function in ("setLimits", "cancel", "setTerms")] == [2, 1, 2]
    (lock,) = closing.pending
    assert await ether_in(author, earlier, current, schedule, renewals) == [lock.amount, 0, 0, 0, 0, 0]

    await wait_until(author, format_timestamp(closing.collect_at))
    async with Client.from_network(author.user.folder / "network.yaml") as client:
        closing = await client.close_service("ticker")
    assert ([money.amount for money in closing.returned], closing.pending) == ([lock.amount], ())
    assert await ether_in(author, earlier, current, schedule, renewals) == [0] * 6


async def test_another_service_keeps_running_and_keeps_the_shared_money(author: Author) -> None:
    vault, user, owner = await install_vault(author), author.user, author.account.address
    author.project["funding"] = FUNDING
    closed_feeds = feeds_of(await author.publish())
    author.source = author.source.replace('Workflow("ticker")', 'Workflow("other")')
    author.project["policies"]["Policy"]["workflow"] = "other"
    other = await author.publish()
    before, standing = await ether_in(author, vault), await user.run_json("fees", "show")

    # The project no longer has the workflow, and a running service of another project is never closed with it.
    closing = await user.run_json(*CLOSE, "ticker", "--yes", code=5)
    kept = [(row["chain id"], row["what"]) for row in closing["kept"]]
    assert kept == [
        (CHAINS[0], "the balance in the fee vault"),
        *((each, "the gas deposit") for each in CHAINS),
    ]
    assert all("other (schedule 0x" in row["why"] for row in closing["kept"])
    assert (closing["returned"], await ether_in(author, vault)) == ([], before)
    budgets = standing["daily budget"], (await user.run_json("fees", "show"))["daily budget"]
    assert budgets == ("2 ETH", "2 ETH"), "the closed project keeps its part while it has a lock"
    for chain_id, feed in feeds_of(other).items():
        assert (await author.gas(owner, chain_id))[2] == [feed] != [closed_feeds[chain_id]]
    (row,) = await user.run_json("schedule", "list")
    assert (row["workflow"], row["state"]) == ("other", "running")
    assert (await user.run_json("schedule", "renewals"))["state"] == "is active"
    started = (await user.run_json("schedule", "run-now", row["schedule"]))["execution"]
    assert (await user.run_json("fees", "bill", started))["state"] == "running"

    await wait_until(author, closing["collect at"])
    await user.run_json(*CLOSE, "ticker", "--yes")
    assert (await user.run_json("fees", "show"))["daily budget"] == "1 ETH", "only its own part is given up"

    closing = await user.run_json(*CLOSE, "--yes", code=5)
    assert (len(closing["pending"]), closing["kept"]) == (2, [])
    await wait_until(author, closing["collect at"])
    await user.run_json(*CLOSE, "--yes")
    assert await ether_in(author, vault) == [0, 0, 0]


async def test_an_unreachable_chain_is_reported_and_the_source_chain_is_still_closed(
    author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    schedule = (await author.publish())["schedules"][0]["schedule"]
    (reachable,) = author.user.settings["chains"]
    author.sent.clear()
    complete = author.user.settings["chain"]
    for missing, chains in ((["schedules"], []), (["deliveries", "reports"], []), (["reports"], [reachable])):
        partial = {name: value for name, value in complete.items() if name not in missing}
        author.user.settings |= {"chain": partial, "chains": chains}
        with pytest.raises(ConfigError, match=f"`chain.{missing[0]}`"):
            await author.user.run(*CLOSE, "--yes")
    author.user.settings["chain"] = complete
    assert author.sent == []

    author.user.settings["chains"] = [reachable | {"rpc_url": CLOSED_URL}]
    closing = await author.user.run_json(*CLOSE, "--yes", code=3)
    assert [failure["chain id"] for failure in closing["failures"]] == [CHAINS[1]]
    assert total(closing["returned"]) == ETHER.parse_amount("2.75")

    author.user.settings["chains"] = []
    (failure,) = (await author.user.run_json(*CLOSE, code=2))["failures"]
    assert (failure["chain id"], failure["reason"]) == (CHAINS[1], "invalid_config")
    reports = author.user.settings["chain"].pop("reports")
    assert f"No money remains on chain {CHAINS[0]}." in await said(author, *CLOSE)
    # The test's contract stands for one that `hourglass deploy` has put at its CREATE2 address.
    build = SimpleNamespace(create2_address=lambda *_: Address.parse(reports))
    monkeypatch.setattr("hourglass.operations.closing.gas.builds_of", lambda _: [build])
    assert "No money remains" not in await said(author, *CLOSE, code=2)
    author.user.settings["chain"]["reports"] = reports
    author.user.settings["chains"] = [reachable]
    assert total((await author.user.run_json(*CLOSE, "--yes"))["returned"]) == ETHER.parse_amount("0.5")
    assert await ether_in(author, schedule) == [0, 0, 0]


async def test_a_safe_reads_its_schedules_without_a_key_and_closes_its_service(author: Author) -> None:
    vault, user = await install_vault(author), author.user
    author.project = {"workflows": ["w.py:ticker"], "funding": {"deposit": "1 ether", "per_day": "1 ether"}}

    async def execute(*words: str, code: int = 0) -> Any:
        answer = await user.propose(*words, code=code)
        for batch in answer["batches"]:
            await author.safes[batch["chain id"]].execute_file(batch["file"])
        return answer

    async with connect(author) as payer:
        allow = payer.chain.machine.encode_call("authorizeWorkflowCreator", str(user.safe.address), True)
        await payer.send(CallContract(payer.chain.state_machine, allow))
    await execute(*author.write())
    for chain_id in CHAINS:
        await user.run_json("gas", "deposit", "0.1", "--to", str(user.safe.address), "--chain", str(chain_id))
    key = user.settings.pop("key")
    (row,) = await user.run_json("schedule", "list")
    assert (row["owner"], row["state"]) == (str(user.safe.address), "running")
    assert (await user.run_json("schedule", "show", row["schedule"]))["owner"] == row["owner"]
    assert (await user.run_json("schedule", "renewals", "ticker"))["state"] == "is active"
    with pytest.raises(ConfigError, match="0 creators have a schedule of 'rates'"):
        await user.run("schedule", "renewals", "rates")

    answer = await execute(*CLOSE, code=5)
    ending, rest, destination = answer["batches"]
    assert (functions(ending), functions(rest)[0]) == (["setLimits", "setLimits"], "cancel")
    assert functions(destination) == ["withdraw"]
    user.settings["key"] = key
    assert await user.run_json("schedule", "list") == []
    async with connect(author) as payer:
        (lock,) = await find_locks(await find_vaults(payer.chain), [user.safe.address])
    await wait_until(author, format_timestamp(lock.due_at))
    await execute(*CLOSE)
    assert await ether_in(author, vault) == [0, 0, 0]


async def test_insurance_returns_and_an_insured_execution_is_not_cancelled_before_its_payout(
    author: Author,
) -> None:
    vault, user = await install_vault(author), author.user
    author.source, author.project = INSURABLE, {"workflows": ["w.py:ticker"]}
    await author.publish()
    await user.run_json("deploy", "execution-cover")
    await user.run_json("cover", "offer", "ticker", "5", "--premium", "2")
    await said(author, "workflow", "execute", "ticker", "--cover", "0.5", "--no-wait")
    async with connect(author) as payer:
        cover = (await EvmCover.find(payer.chain)).address

    author.sent.clear()
    closing = await user.run_json(*CLOSE, "--yes", code=5)
    assert "offer 0 for 'ticker'" in closing["plan"][0]["step"]
    assert (author.sent, total(closing["returned"])) == (["reduce", "withdraw"], ETHER.parse_amount("4.51"))
    assert [row["contract"] for row in closing["pending"]] == [str(cover), str(vault)]
    await wait_until(author, closing["collect at"])
    await user.run_json(*CLOSE, "--yes")
    assert author.sent[2:4] == ["settle", "withdraw"]
    assert await ether_in(author, vault, cover) == [0] * 4

    author.source = INSURABLE.replace('Workflow("ticker"', 'Workflow("other"')
    await author.publish()
    await user.run_json("cover", "offer", "other", "1", "--premium", "2")
    closing = await user.run_json(*CLOSE, "ticker", "--yes")
    assert [row["what"] for row in closing["kept"]] == ["the insurance offer 1 for 'other'"]
    assert (closing["plan"], total(closing["kept"])) == ([], ETHER.parse_amount("1"))


async def test_a_workflow_without_a_schedule_and_an_unknown_spender_each_keep_the_balance(
    author: Author,
) -> None:
    vault, user = await install_vault(author), author.user
    author.project = {"workflows": ["w.py:markets", "w.py:rates"]}
    await author.publish()
    await user.run_json("fees", "deposit", "1", "--per-day", "1")
    await said(author, "workflow", "execute", "rates", "--no-wait")

    async def reason_to_keep(*names: str) -> str:
        (kept,) = (await user.run_json(*CLOSE, *names, "--yes"))["kept"]
        return str(kept["why"])

    running = await reason_to_keep("markets")
    await said(author, "workflow", "cancel", running.partition("rates (running execution ")[2][:66])
    assert "rates (started within 30 days)" in await reason_to_keep("markets")
    spender = str(user.safe.address)
    await user.run_json("fees", "allow", "0.1", "--spender", spender)
    assert f"You allow {spender}" in await reason_to_keep()
    await user.run_json("fees", "allow", "0", "--spender", spender)

    await said(author, "workflow", "execute", "rates", "--no-wait")
    async with connect(author) as payer:  # Nobody times the execution out.
        await payer.chain.rpc.request("evm_mine", (await payer.chain.head()).timestamp + 86_400)
    await user.run_json(*CLOSE, "--yes")
    assert await ether_in(author, vault) == [0, 0, 0]


@pytest.mark.parametrize(
    "install", [install_vault, pytest.param(install_earlier_vault, marks=pytest.mark.soak)]
)
async def test_a_deleted_schedule_shows_its_refunds_until_they_are_collected(
    author: Author, install: Any
) -> None:
    vault, user = await install(author), author.user
    author.project = {"workflows": ["w.py:ticker"], "funding": {"schedules": {"deposit": "2 ether"}}}
    first = (await author.publish())["schedules"][0]["schedule"]
    (row,) = await user.run_json("schedule", "create", "ticker", "--every", "2d", "--deposit", "1")
    second = row["schedule"]
    await user.run_json("schedule", "run-now", second)
    assert "refunded after it ends" in await said(author, "schedule", "delete", first)
    deletions = [await said(author, "schedule", "delete", each, "--cancel") for each in (first, second)]

    async with connect(author) as payer:
        locks = await find_locks(
            await find_vaults(payer.chain), [Address.parse(first), Address.parse(second)]
        )
    assert await ether_in(author, vault) == [sum(lock.amount for lock in locks), 0, 0]
    rows, withdrawal = (
        await user.run_json("schedule", "list", "--all"),
        await said(author, "fees", "withdraw", code=1),
    )
    for lock, deletion, row in zip(locks, deletions, rows, strict=True):
        amount, date = ETHER.format_amount(lock.amount), format_timestamp(lock.due_at)
        assert row["refunds"] == f"up to {amount} from {date}"
        assert all(amount in text and date in text for text in (deletion, withdrawal))
    assert rows[0]["refunds"] in await said(author, "schedule", "list")
    assert (await user.run_json("schedule", "show", first))["refunds to come"] == rows[0]["refunds"]

    await wait_until(author, date)
    assert f"has received {amount}" in await said(author, "schedule", "delete", second)
    async with connect(author) as payer:  # An aggregator sends the refund, which credits the schedule.
        await send_refund(payer, locks[0])
    amount = ETHER.format_amount(locks[0].amount)
    assert [row["refunds"] for row in await user.run_json("schedule", "list", "--all")] == [
        f"{amount} ready",
        "",
    ]
    assert await user.run_json("fees", "withdraw") == [
        {"withdrawn": amount, "to": str(author.account.address)}
    ]
    assert await ether_in(author, vault, first, second) == [0] * 5
