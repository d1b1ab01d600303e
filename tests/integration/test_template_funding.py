"""The templates' own funding keeps them working on the real contracts, with the default fees."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest
from guides import uncomment_funding

from hourglass import Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.bench import template_service
from hourglass.devtools.bench.template_service import GWEI, Step, TemplateService
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import load_project
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import DAY_S

pytestmark = pytest.mark.processes

ETHER, HOUR_S = 10**18, 3_600


@asynccontextmanager
async def open_funded(folder: Path, template: str) -> AsyncIterator[TemplateService]:
    """Set a template up with the `funding` that it suggests, and advance to the start of a day."""

    async def create_schedule(payer: Payer, workflow: Workflow) -> Address:
        file = folder / "hourglass.yaml"
        file.write_text(uncomment_funding(file.read_text("utf-8")), "utf-8")
        budget, account = load_project(folder).funding.schedules, await open_schedule_account(payer)
        limits = SpendingLimits(budget.per_day or 0, int(payer.network.chain.max_fee_gwei * GWEI))
        creator = ScheduleCreator(
            account, payer.address, workflow.name, limits, budget.deposit, budget.per_day is None
        )
        return (await creator.create(WorkflowStartRules.from_workflow(workflow))).schedules[0].address

    # Only the benchmark needs the costly traces that count storage slots.
    with patch.multiple(
        template_service, create_schedule=create_schedule, read_new_slots=AsyncMock(return_value=0)
    ):
        async with template_service.open_template_service(folder, template) as service:
            await service.advance_to((await now(service) // DAY_S + 1) * DAY_S)
            yield service


async def now(service: TemplateService) -> int:
    return (await service.chain.head()).timestamp


async def runs_dry(service: TemplateService) -> bool:
    return is_deposit_low(await service.schedules.get_overview(service.schedule), await now(service))


async def upkeep(service: TemplateService, after_s: int) -> None:
    execution = await service.start()
    await service.local.send(service.contracts["Target"], "open(uint256)", 1, sender=2)
    if after_s < HOUR_S:
        service.ended.clear()  # The previous deposit is still locked.
    await execution.finish(after_s)


async def test_the_keeper_makes_hourly_upkeeps_and_a_burst_until_its_daily_limit(tmp_path: Path) -> None:
    async with open_funded(tmp_path / "service", "keeper") as service:
        fresh = await service.schedules.get_overview(service.schedule)
        assert fresh.starts_per_day == 36
        assert 90 < (fresh.lasts_until - await now(service)) / DAY_S < 200
        for after_s in [HOUR_S] * 20 + [60] * 16:
            await upkeep(service, after_s)
        with pytest.raises(AssertionError, match="DailyLimitReached"):
            await service.start()
        assert len(service.sent[Step.DELIVERY]) == 36
        assert (await service.schedules.get_overview(service.schedule)).credit_wei > ETHER
        await service.advance_to((await now(service) // DAY_S + 1) * DAY_S)
        await service.start()


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("template", ["keeper", "security-monitor", "price-oracle", "yield"])
async def test_a_template_runs_for_90_days_with_a_top_up_at_each_alert(tmp_path: Path, template: str) -> None:
    async with open_funded(tmp_path / "service", template) as service:
        deposit_wei, end = await service.chain.balance(service.schedule), await now(service) + 90 * DAY_S
        author, top_ups, count = TransactionSender(service.chain, service.anvil.accounts[4]), 0, 0
        assert not await runs_dry(service)
        while await now(service) < end:
            count += 1
            service.gas_price_wei = (200 if count % 10 == 0 else 1) * GWEI
            await service.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(service.gas_price_wei))
            await service.anvil.mine()
            # A new sender has the default gas cap, and no fee quote from before the jump in time.
            service.aggregator = TransactionSender(service.chain, service.aggregator.account)
            if template == "keeper":
                await upkeep(service, HOUR_S if count % 54 >= 30 else DAY_S)
            else:
                # The treasury's checkpoint expires after four days.
                await (await service.start()).finish(4 * DAY_S if template == "yield" else None)
            if await runs_dry(service):
                await author.send(CallContract(service.schedule, b"", deposit_wei))
                top_ups += 1
        assert top_ups <= 2
