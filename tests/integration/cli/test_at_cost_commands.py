"""The commands and the Python client with the at-cost vault and a new AVS's prices."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from support.chain.consumer_contracts import deploy_burner
from support.chain.fee_market import ETHER, INTERVAL_S, Market, open_market
from support.chain.fee_vaults import TERMS, raise_base_fee
from support.chain.shared_chain import SharedChain, evm

from hourglass import Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.pools import DAY_S, Pools
from hourglass.chain.fees.tokens import ETHER as CURRENCY
from hourglass.chain.reading.event_reader import EventReader
from hourglass.client import Client
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.pay.earnings import find_pending_shares
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, OPERATORS, SECOND, THIRD_PARTY, TWO_PHASES, WEIGHTS
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]

QUOTE = TERMS.quote(TWO_PHASES)
covered = Workflow("covered", timeout=600)


@covered.immediate(operator_set=1, threshold="66.67%", timeout=300)
async def work(ctx: Context) -> int:
    return 1


@pytest.fixture
async def market(fixed_hour_chain: SharedChain, tmp_path: Path) -> AsyncIterator[Market]:
    """The vault resets what was spent today at midnight UTC."""
    async with open_market(fixed_hour_chain, tmp_path) as opened:
        await list_aggregator(opened)
        yield opened


@pytest.fixture
async def vault(market: Market) -> AtCostVault:
    return await market.install_at_cost()


async def list_aggregator(market: Market) -> None:
    chain = evm(market.world)
    listing = chain.machine.encode_call("setAggregators", [THIRD_PARTY.address])
    await market.world.send(CallContract(chain.state_machine, listing))


def wei(shown: str) -> int:
    return CURRENCY.parse_amount(shown.removesuffix(" ETH"))


async def execute(market: Market, *options: str, name: str = TWO_PHASES.name) -> str:
    return str((await market.run_json("workflow", "execute", name, "--no-wait", *options))["execution"])


async def complete(market: Market, execution: str, phases: int = 2) -> None:
    world, execution_id = market.world, ExecutionId(bytes.fromhex(execution[2:]))
    for phase in (FIRST, SECOND)[:phases]:
        await world.send(await world.build_result_submission(execution_id, phase, bytes(32)), THIRD_PARTY)


async def pass_time(market: Market, seconds: int) -> None:
    await market.world.advance(seconds)
    await market.world.mine()


async def test_a_balance_with_a_budget_pays_what_the_bill_shows(market: Market, vault: AtCostVault) -> None:
    assert (await market.run_json("fees", "deposit", "1", "--per-day", "0.1"))["daily budget"] == "0.1 ETH"
    execution = await execute(market)
    running = await market.run_json("fees", "show")
    assert 0 < wei(running["locked"]) == ETHER - wei(running["credit in ether"]) < QUOTE
    assert running["spent today"] == "0 ETH"
    with pytest.raises(ConfigError) as early:
        await market.run("refund", execution)
    assert early.value.reason is Reason.REFUND_NOT_DUE

    await complete(market, execution)
    bill, shown = await market.run_json("fees", "bill", execution), await market.run_json("fees", "show")
    assert (bill["state"], wei(bill["fees"]), shown["locked"]) == ("refunded", 2 * TERMS.phase_fee, "0 ETH")
    assert wei(bill["cost so far"]) == wei(shown["spent today"]) == ETHER - wei(shown["credit in ether"])
    assert await market.run_json("fees", "refund", execution, code=1) == []
    (row,) = await market.run_json("fees", "withdraw")
    assert row["withdrawn"] == shown["credit in ether"]


@pytest.mark.parametrize(("budget", "limit"), [((), ()), (("--per-day", "0.1"), ("--max-fee", "0.1"))])
async def test_without_a_budget_or_with_a_limit_the_quote_is_sent_and_the_rest_returns(
    market: Market, vault: AtCostVault, budget: tuple[str, ...], limit: tuple[str, ...]
) -> None:
    chain, payer = evm(market.world), market.world.admin.address
    await market.run_json("fees", "deposit", "1", *budget)
    execution = await execute(market, *limit)
    before = await chain.balance(payer)
    await complete(market, execution)
    bill = await market.run_json("fees", "bill", execution)
    assert wei(bill["locked at the start"]) == QUOTE
    assert await chain.balance(payer) - before == wei(bill["returned"]) == QUOTE - wei(bill["cost so far"])
    assert await vault.credit(None, payer) == ETHER


@pytest.mark.parametrize(("limit", "is_short"), [(None, False), ("1", False), ("0.3", False), ("0.1", True)])
async def test_in_a_gas_spike_the_wallet_sends_what_a_balance_would_lock_up_to_the_limit(
    market: Market, vault: AtCostVault, limit: str | None, is_short: bool
) -> None:
    chain = evm(market.world)
    await chain.rpc.request("anvil_setNextBlockBaseFeePerGas", hex(100 * 10**9))
    await chain.rpc.request("evm_mine")
    lock = TERMS.most_fees(TWO_PHASES) + 2 * 10**6 * (2 * (await chain.fees()).base_fee_wei + 10**8)
    options = () if limit is None else ("--max-fee", limit)
    started = await market.command("workflow", "execute", TWO_PHASES.name, "--no-wait", *options)
    bill = await market.run_json("fees", "bill", started.stdout.split('"execution": "')[1][:66])
    assert QUOTE < wei(bill["locked at the start"]) == min(lock, wei(limit or "1"))
    assert ("may not cover the results" in " ".join(started.stderr.split())) == is_short


@pytest.mark.parametrize(
    ("amount", "per_day", "options", "reason"),
    [
        ("0.000001", "1", (), Reason.BALANCE_SPENT),
        ("1", "0.000001", (), Reason.BALANCE_SPENT),
        ("1", "1", ("--max-fee", "0.01"), Reason.FEE_NOT_MET),
    ],
)
async def test_a_start_beyond_the_balance_the_budget_or_the_limit_is_rejected(
    market: Market, vault: AtCostVault, amount: str, per_day: str, options: tuple[str, ...], reason: Reason
) -> None:
    await market.run_json("fees", "deposit", amount, "--per-day", per_day)
    with pytest.raises(ConfigError) as refused:
        await execute(market, *options)
    assert refused.value.reason is reason
    await market.run_json("fees", "deposit", "1", "--per-day", "1")
    assert await execute(market)


async def test_a_budget_is_rejected_for_another_account_and_by_an_earlier_vault(market: Market) -> None:
    await market.install()
    with pytest.raises(ConfigError, match="has no daily budgets"):
        await market.run("deposit", "1", "--per-day", "1")
    await market.install_at_cost()
    with pytest.raises(ConfigError, match="omit --per-day"):
        await market.run("deposit", "1", "--per-day", "1", "--to", str(OPERATORS[0]))


async def test_a_balance_is_shown_and_withdrawn_although_the_endpoint_serves_no_logs(
    market: Market, vault: AtCostVault, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(*_: object) -> None:
        raise ChainError(Reason.ENDPOINT_REFUSED, "eth_getLogs is disabled.")

    await market.run_json("fees", "deposit", "1")
    monkeypatch.setattr(EventReader, "logs_matching", refuse)
    assert (await market.run_json("fees", "show"))["credit in ether"] == "1 ETH"
    ran = await market.run("withdraw")
    assert "Replaced vaults may hold more" in ran.stderr
    assert await vault.credit(None, market.world.admin.address) == 0


async def test_the_client_pays_from_the_balance_and_sponsors_deliveries_unless_a_limit_was_set(
    market: Market, vault: AtCostVault
) -> None:
    consumer = await deploy_burner(evm(market.world), market.world.admin)
    delivering, notes = Workflow("delivering"), list[str]()

    @delivering.immediate(operator_set=1, threshold="66.67%", timeout=300, deliver_to=str(consumer))
    async def act(ctx: Context) -> int:
        return 1

    await market.run_json("fees", "deposit", "1", "--per-day", "0.1")
    async with Client.from_network(market.network_file, on_progress=notes.append) as client:
        await client.register(delivering)
        await client.execute(delivering)
        shown = await market.run_json("fees", "show")
        assert shown["deliveries may cost it a day"] == "0.1 ETH"
        assert shown["sponsors"].startswith("0x")
        assert wei(shown["locked"]) == ETHER - wei(shown["credit in ether"])
        assert wei(notes[-1].split()[2]) == pytest.approx(wei(shown["locked"]), rel=0.25)

        await market.run_json("fees", "allow", "0")
        await client.register(delivering)
    shown = await market.run_json("fees", "show")
    assert (shown["deliveries may cost it a day"], shown["sponsors"]) == ("0 ETH", "nothing")


async def test_a_streams_ticks_are_shown_and_its_held_deposit_is_refunded(
    market: Market, vault: AtCostVault
) -> None:
    await market.run_json("fees", "deposit", "1", "--per-day", "0.1")
    execution = await execute(market, name="ticker")
    await pass_time(market, 2 * INTERVAL_S)
    rows = await market.run_json("fees", "ticks", execution)
    assert [(row["operator"], row["due"], row["charged"]) for row in rows] == [
        (str(o), 3, 0) for o in OPERATORS
    ]
    due = (await market.run_json("fees", "bill", execution))["due, not yet charged"]
    assert wei(due) == 3 * TERMS.tick_price(INTERVAL_S)

    await market.run_json("workflow", "cancel", execution)
    held = await market.run_json("fees", "bill", execution)
    assert (held["state"], held["due, not yet charged"]) == ("settling", due)
    with pytest.raises(ConfigError) as early:
        await market.run("refund", execution)
    assert early.value.reason is Reason.REFUND_NOT_DUE
    await pass_time(market, TERMS.window_s)
    (row,) = await market.run_json("fees", "refund", execution)
    assert row["refund"] == held["deposit left"]
    assert await vault.credit(None, market.world.admin.address) == ETHER


async def test_an_operator_sees_its_pay_and_sends_only_an_overdue_payout(
    market: Market, vault: AtCostVault
) -> None:
    chain, operator = evm(market.world), OPERATORS[4]
    await complete(market, execution := await execute(market))
    share = 2 * TERMS.phase_fee * 3 // 4 * WEIGHTS[4] // sum(WEIGHTS)
    assert wei((await market.run_json("fees", "show", str(operator)))["earnings pending"]) == share
    await pass_time(market, 8 * DAY_S)
    (row,), sent = await market.claim(4, execution)
    assert (wei(row["share"]), sent) == (share, [])

    await pass_time(market, 28 * DAY_S)
    await raise_base_fee(chain)
    assert (await market.claim(4))[1] == [], "the share is worth less than its gas"
    before = await chain.balance(operator)
    (row,), (_payout,) = await market.claim(4, execution)
    assert await chain.balance(operator) - before == share
    shown = await market.run_json("fees", "show", str(operator))
    assert (shown["earnings pending"], wei(shown["earnings paid"])) == ("0 ETH", share)
    assert await market.claim(4) == ([], [])


async def test_an_operator_sees_what_was_withheld_for_its_absence(market: Market, vault: AtCostVault) -> None:
    await market.world.send(vault.build_set_terms_call(replace(TERMS, phase_fee=10**16)))
    await complete(market, await execute(market))
    await pass_time(market, 8 * DAY_S)
    (share,) = await find_pending_shares(vault, OPERATORS[0], BlockNumber(0))
    assert share.members is not None
    await market.world.send(
        Pools(vault).build_payout_call(share.table, share.members, 0, {0: 10_000}), THIRD_PARTY
    )
    shown = await market.run_json("fees", "show", str(OPERATORS[0]))
    assert shown["earnings paid"] == "0 ETH"
    assert wei(shown["withheld for absences"]) == pytest.approx(share.wei, rel=0.05)


async def test_the_buyer_of_insurance_gets_the_unused_gas_deposit_back_even_after_a_swap(
    market: Market, vault: AtCostVault
) -> None:
    await market.world.register_workflow(covered.compile())
    await market.run_json("deploy", "execution-cover")
    await market.run_json("cover", "offer", "covered", "5", "--premium", "2")
    started = await market.command("workflow", "execute", "covered", "--no-wait", "--cover", "0.5")
    execution: Any = started.stdout.split('"execution": "')[1][:66]
    assert f"hourglass cover claim {execution}" in " ".join(started.stderr.split())
    await complete(market, execution, phases=1)
    await market.install()
    bill, claimed = (
        await market.run_json("fees", "bill", execution),
        await market.run_json("cover", "claim", execution),
    )
    assert wei(claimed["fees paid back"]) == TERMS.quote(covered.compile()) - wei(bill["cost so far"])


async def test_a_pricer_follows_the_load_and_not_the_base_fee(market: Market, vault: AtCostVault) -> None:
    bounds = "deploy", "load-pricer", "--floor", "0.00002", "--ceiling", "0.01", "--busy", "1"
    deployed = await market.run_json(*bounds, "--charge")
    assert str((await vault.terms()).pricer) == deployed["load pricer"]
    await raise_base_fee(evm(market.world))
    execution = await execute(market)
    await complete(market, execution)
    bill = await market.run_json("fees", "bill", execution)
    assert (wei(bill["locked at the start"]), bill["fees"]) == (QUOTE, "0.00004 ETH")

    await execute(market)
    await pass_time(market, 1_200)
    assert wei((await market.run_json(*bounds))["a phase costs now"]) > TERMS.phase_fee
