"""The forecast and the templates' own funding hold on the real contracts, with the default fees."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from support.projects.bench_keepers import (
    act,
    assert_the_shipped_funding_acts_at_100_gwei,
    earlier_form,
    next_day,
    now,
    open_funded,
    set_base_fee,
)

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GasDeposits, build_call
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.workflow.review import review_funding
from hourglass.devtools.bench.template_service import Execution, Step, TemplateService
from hourglass.errors import RevertedError
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.operations.review.forecast import Forecast
from hourglass.operations.review.funding_review import forecast_on_network
from hourglass.workflow.schedules.terms import DAY_S

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]

HOUR_S = 3_600


@asynccontextmanager
async def open_until_keeper(folder: Path, gwei: float = 0.5) -> AsyncIterator[TemplateService]:
    with earlier_form():
        async with open_funded(folder, "keeper", gwei) as service:
            yield service


async def forecast_of(service: TemplateService) -> Forecast:
    return await forecast_on_network(service.vault, [Service.of(service.workflow)])


async def account_of(service: TemplateService) -> PayerAccount:
    return await service.vault.account(service.registered.creator)


async def fund(service: TemplateService, budget_wei: int, deposit_wei: int = 0) -> None:
    author = TransactionSender(service.chain, service.deployment.admin)
    await author.send(service.vault.build_set_budget_call(budget_wei, deposit_wei))
    await service.advance_to(await now(service) + 1)


async def runs_dry(service: TemplateService) -> bool:
    return is_deposit_low(await service.schedules.get_overview(service.schedule), await now(service))


async def upkeep(service: TemplateService, after_s: int) -> None:
    execution = await service.start()
    await service.local.send(service.contracts["Target"], "open(uint256)", 1, sender=2)
    await execution.finish(after_s)


async def start_and_await_midnight(service: TemplateService) -> Execution:
    """A `watch` starts at the time of day at which the test runs, but daily limits reset at midnight UTC."""
    execution = await service.start()
    await next_day(service)
    return execution


async def test_a_keeper_with_until_makes_the_forecast_actions_until_its_budget_is_spent(
    tmp_path: Path,
) -> None:
    async with open_until_keeper(tmp_path / "service") as service:
        await upkeep(service, 60)  # The first execution creates storage that the others reuse.
        await next_day(service)
        found = await forecast_of(service)
        await fund(service, budget := found.idle_day + found.headroom + 10 * found.action)
        assert found.actions_per_day(budget) == 10
        for _ in range(10):
            await upkeep(service, 240)
        assert (await account_of(service)).spent_today == pytest.approx(10 * found.action, rel=0.1)
        while (await account_of(service)).available >= found.headroom:
            await upkeep(service, 240)
        assert len(service.sent[Step.DELIVERY]) - 1 <= 13
        start = service.registered.workflow_id, service.schedule, b"", 2, found.base_fee_wei
        with pytest.raises(RevertedError, match="BudgetSpent"):
            await service.vault.check_start(service.registered.creator, *start)
        await next_day(service)
        await service.start()


async def test_the_advised_budget_pays_for_an_action_and_the_next_start_at_100_gwei(tmp_path: Path) -> None:
    async with open_until_keeper(tmp_path / "service") as service:
        await fund(service, (await forecast_of(service)).advised_budget)
        await set_base_fee(service, 100)
        await upkeep(service, HOUR_S)
        await service.start()
        (delivery,) = service.sent[Step.DELIVERY]
        assert delivery.net_wei > -delivery.cost_wei / 3, "the balance paid for the delivery"


async def test_the_shipped_funding_pays_one_aggregator_for_actions_at_100_gwei(tmp_path: Path) -> None:
    await assert_the_shipped_funding_acts_at_100_gwei(tmp_path / "service")


async def test_one_aggregator_makes_the_forecast_actions_and_resumes_after_midnight(tmp_path: Path) -> None:
    async with open_funded(tmp_path / "service", "keeper", gwei=20) as service:
        execution = await start_and_await_midnight(service)
        found = await forecast_of(service)
        (forecast,) = review_funding(str(tmp_path / "service" / "workflow.py"), found, 1, None).as_json()[
            "forwarders"
        ]
        done = 0
        while await act(execution, 240):
            done += 1
        # The forecast assumes 1.3 times the gas of this upkeep, and reserves that of four more for an absent operator.
        assert (
            12
            < forecast["actions per day and aggregator"]
            <= done
            < 1.7 * forecast["actions per day and aggregator"]
        )
        await next_day(service)
        assert await act(execution)


@pytest.mark.parametrize("template", ["keeper", "security-monitor", "price-oracle"])
async def test_the_forecast_knows_what_the_vault_demands_of_a_start(tmp_path: Path, template: str) -> None:
    async with open_funded(tmp_path / "service", template, gwei=20) as service:
        registered, creator = service.registered, service.registered.creator
        found = await forecast_on_network(service.vault, [Service(registered.definition)])
        start = creator, registered.workflow_id, service.schedule, b"", len(registered.definition.phases)
        author = TransactionSender(service.chain, service.deployment.admin)
        await author.send(service.vault.build_withdraw_call(None, None))
        for budget_wei, deposit_wei, error in (
            (found.least_budget, found.least_balance - 1, "BalanceTooLow"),
            (found.least_budget - 1, 1, "BudgetSpent"),
        ):
            await fund(service, budget_wei, deposit_wei)
            with pytest.raises(RevertedError, match=error):
                await service.vault.check_start(*start, found.base_fee_wei)
        await fund(service, found.least_budget)
        await service.vault.check_start(*start, found.base_fee_wei)


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("gwei", [0.5, 20])
async def test_the_advised_budget_pays_for_work_every_five_minutes(tmp_path: Path, gwei: float) -> None:
    async with open_until_keeper(tmp_path / "service", gwei) as service:
        advised, day = (await forecast_of(service)).advised_budget, await now(service) // DAY_S
        await fund(service, advised, advised)
        for _ in range(DAY_S // 300):
            await upkeep(service, 120)
        await service.start()
        assert await now(service) // DAY_S == day


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("gwei", [0.5, 20])
async def test_the_advised_gas_limit_pays_one_aggregator_for_an_action_every_five_minutes(
    tmp_path: Path, gwei: float
) -> None:
    async with open_funded(tmp_path / "service", "keeper", gwei) as service:
        creator, advised = service.registered.creator, (await forecast_of(service)).feed_advised_budget
        account = await (await GasDeposits.of_sponsor(service.chain, creator)).account(creator)
        author = TransactionSender(service.chain, service.deployment.admin)
        if advised > account.per_day:
            await author.send(
                build_call(GAS_DEPOSITS, "setTerms", advised, account.max_gas_price, account.relayers)
            )
            await author.send(build_call(GAS_DEPOSITS, "deposit", creator, value_wei=advised))
        assert (advised > account.per_day) == (gwei == 20), "the shipped funding suffices at the usual price"
        execution, day = await start_and_await_midnight(service), await now(service) // DAY_S
        for _ in range(DAY_S // 300):
            assert await act(execution)
        assert await now(service) // DAY_S == day


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("template", ["keeper", "until", "security-monitor", "price-oracle", "yield"])
async def test_a_template_runs_for_90_days_with_a_top_up_at_each_alert(tmp_path: Path, template: str) -> None:
    folder = tmp_path / "service"
    async with open_until_keeper(folder) if template == "until" else open_funded(folder, template) as service:
        initial, end, top_ups, count = await account_of(service), await now(service) + 90 * DAY_S, [], 0
        assert not await runs_dry(service)
        while await now(service) < end:
            count += 1
            await set_base_fee(service, 100 if count % 30 == 0 else 1)
            if template == "until":
                await upkeep(service, HOUR_S if count % 54 >= 30 else DAY_S)
            elif template == "keeper":
                await service.renew_weekly_table()
                execution = await service.start()
                for day in range(4):
                    await set_base_fee(service, 100 if (4 * count + day) % 30 == 0 else 1)
                    assert await act(execution, 23 * HOUR_S)
                await execution.finish(None)
            else:
                # The treasury's checkpoint expires after four days.
                await (await service.start()).finish(4 * DAY_S if template == "yield" else None)
            if await runs_dry(service):
                await fund(service, initial.budget, initial.balance)
                top_ups.append(count)
        if template == "until":
            # Its forecast reserves six executions at the current price: 1.5 ether in a spike, with a deposit of 1.
            assert all(count % 30 == 0 for count in top_ups), "only a gas spike raises the alert"
        assert len(top_ups) <= (3 if template == "until" else 2)
