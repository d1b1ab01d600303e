"""The forecast and the templates' own funding hold on the real contracts, with the default fees."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest

from hourglass import Workflow
from hourglass.chain.fees.at_cost import AtCostVault, PayerAccount
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.template_service import GWEI, GasMarket, Step, TemplateService
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.operations.declared.split import Needs, split_funding
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import load_project
from hourglass.operations.review.forecast import Forecast, Service
from hourglass.operations.review.funding_review import forecast_on_network
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import (
    ScheduleCreator,
    WorkflowStartRules,
    parse_sponsored_limits,
)
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import DAY_S

pytestmark = pytest.mark.processes

HOUR_S = 3_600


@asynccontextmanager
async def open_funded(folder: Path, template: str, gwei: float = 0.5) -> AsyncIterator[TemplateService]:
    """Set a template up with the `funding` that it suggests, and advance to the start of a day."""

    async def create_schedule(payer: Payer, workflow: Workflow) -> Address:
        needs = Needs(schedules=1, feeds=template == "price-oracle")
        budget = split_funding(load_project(folder).funding, needs, payer.chain.chain_id).balance
        vault, account = await AtCostVault.current(payer.chain), await open_schedule_account(payer)
        await payer.send(vault.build_set_budget_call(budget.per_day, budget.deposit))
        limits = parse_sponsored_limits(payer.network)
        creator = await ScheduleCreator.for_balance(account, payer.address, workflow.name, limits)
        return (await creator.create(WorkflowStartRules.from_workflow(workflow))).schedules[0].address

    # Only the benchmark needs the costly traces that count storage slots.
    with patch.multiple(
        template_service, create_schedule=create_schedule, read_new_slots=AsyncMock(return_value=0)
    ):
        market = GasMarket(int(gwei * GWEI))
        async with template_service.open_template_service(folder, template, market) as service:
            await next_day(service)
            yield service


async def now(service: TemplateService) -> int:
    return (await service.chain.head()).timestamp


async def next_day(service: TemplateService) -> None:
    await service.advance_to((await now(service) // DAY_S + 1) * DAY_S)


async def set_base_fee(service: TemplateService, gwei: int) -> None:
    service.market = GasMarket(gwei * GWEI)
    await service.advance_to(await now(service) + 1)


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


async def test_the_keeper_makes_the_forecast_actions_until_its_budget_is_spent(tmp_path: Path) -> None:
    async with open_funded(tmp_path / "service", "keeper") as service:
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
    async with open_funded(tmp_path / "service", "keeper") as service:
        await fund(service, (await forecast_of(service)).advised_budget)
        await set_base_fee(service, 100)
        await upkeep(service, HOUR_S)
        await service.start()
        (delivery,) = service.sent[Step.DELIVERY]
        assert delivery.net_wei > -delivery.cost_wei / 3, "the balance paid for the delivery"


@pytest.mark.parametrize("template", ["keeper", "price-oracle"])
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
    async with open_funded(tmp_path / "service", "keeper", gwei) as service:
        advised, day = (await forecast_of(service)).advised_budget, await now(service) // DAY_S
        await fund(service, advised, advised)
        for _ in range(DAY_S // 300):
            await upkeep(service, 120)
        await service.start()
        assert await now(service) // DAY_S == day


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("template", ["keeper", "security-monitor", "price-oracle", "yield"])
async def test_a_template_runs_for_90_days_with_a_top_up_at_each_alert(tmp_path: Path, template: str) -> None:
    async with open_funded(tmp_path / "service", template) as service:
        initial, end, top_ups, count = await account_of(service), await now(service) + 90 * DAY_S, 0, 0
        assert not await runs_dry(service)
        while await now(service) < end:
            count += 1
            await set_base_fee(service, 100 if count % 30 == 0 else 1)
            if template == "keeper":
                await upkeep(service, HOUR_S if count % 54 >= 30 else DAY_S)
            else:
                # The treasury's checkpoint expires after four days.
                await (await service.start()).finish(4 * DAY_S if template == "yield" else None)
            if await runs_dry(service):
                await fund(service, initial.budget, initial.balance)
                top_ups += 1
        assert top_ups <= 2
