"""An aggregator reads a schedule's fees and refunds rarely, but soon enough for the alert."""

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
from simulation.keeper_network import keeper
from support.waiting import on_virtual_time

from aggregator.extensions.schedules.jobs.forecasts import LOW_DEPOSIT_AGE_S, MAX_READS_PER_REFRESH, Forecasts
from aggregator.extensions.schedules.jobs.table_needs import MAX_READS_PER_POLL, RETRY_S, ScheduleNeeds
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.forecasts import refine_forecasts
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import RecentSpending, build_schedule

NOW, OWNER = 10**9, Address(b"o" * 20)
USAGE = Usage(NOW, build_schedule("1m"), RecentSpending(), 300, 0)
SCHEDULE = ScheduleOverview(Address(b"s" * 20), OWNER, OWNER, "keeper", NOW, False, 20, usage=USAGE)
FUNDING = Funding(keeper(timeout="2d").compile(), 10)


async def test_a_low_deposit_stays_low_after_a_failed_read_and_recovers_with_a_refund() -> None:
    reads = [FUNDING, ChainError(Reason.ENDPOINT_REFUSED), replace(FUNDING, credit_wei=1_000)]
    forecasts, low = Forecasts(AsyncMock(read_funding=AsyncMock(side_effect=reads))), []
    for step in range(10):
        await forecasts.refresh([forecasts.apply(SCHEDULE)], step * LOW_DEPOSIT_AGE_S)
        low.append(is_deposit_low(forecasts.apply(SCHEDULE), NOW))
    assert low == [True, True, *[False] * 8]


async def test_third_parties_schedules_cost_few_reads_and_come_last() -> None:
    read = AsyncMock(return_value=FUNDING)
    addresses = [Address(bytes([number]) * 20) for number in range(50)]
    others = [replace(SCHEDULE, schedule=address, owner=address, balance_wei=999) for address in addresses]
    await Forecasts(AsyncMock(read_funding=read)).refresh([*others, SCHEDULE], 0)
    assert read.await_count == MAX_READS_PER_REFRESH
    read.assert_any_await(SCHEDULE)


async def test_a_forecast_is_computed_again_only_for_a_new_overview() -> None:
    forecasts = Forecasts(AsyncMock(read_funding=AsyncMock(return_value=FUNDING)))
    await forecasts.refresh([SCHEDULE], 0)
    assert forecasts.apply(SCHEDULE) is forecasts.apply(SCHEDULE)
    assert not is_deposit_low(forecasts.apply(replace(SCHEDULE, balance_wei=1_000)), NOW)


@pytest.mark.parametrize(
    "fault",
    [
        ChainError(Reason.ENDPOINT_REFUSED),
        ValueError(),
        replace(FUNDING, fee_wei=10**400, credit_wei=10**401),
    ],
)
async def test_a_failed_forecast_affects_no_other_schedule(
    fault: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(EvmSchedules, "read_funding", AsyncMock(side_effect=[fault, FUNDING] * 2))
    schedules, overviews = EvmSchedules(Mock(), OWNER), [replace(SCHEDULE, schedule=OWNER), SCHEDULE]
    forecasts = Forecasts(schedules)
    await forecasts.refresh(overviews, 0)
    for listed in (map(forecasts.apply, overviews), await refine_forecasts(schedules, overviews)):
        assert [overview.lasts_until for overview in listed] == [None, NOW]


@pytest.mark.parametrize("fault", [ChainError(Reason.ENDPOINT_REFUSED), ValueError(), None])
@on_virtual_time
async def test_unreadable_workflows_do_not_hide_the_table_needs_of_others(fault: Exception | None) -> None:
    async def read(creator: Address, name: str) -> Mock | None:
        if name == SCHEDULE.workflow:
            return Mock(definition=FUNDING.definition)
        if fault:
            raise fault
        return None

    others = [replace(SCHEDULE, workflow=str(number)) for number in range(MAX_READS_PER_POLL)]
    source = Mock(history=Mock(names={}), chain=Mock(latest_workflow=read))
    needs = ScheduleNeeds(source, lambda: [*others, SCHEDULE])
    await needs.list_needs()
    await asyncio.sleep(2 * RETRY_S)
    assert len(await needs.list_needs()) == len(FUNDING.definition.phases)


async def test_table_needs_count_if_a_schedule_can_pay_and_in_full_if_its_stream_has_values() -> None:
    read = AsyncMock(return_value=Mock(definition=FUNDING.definition))
    source = Mock(history=Mock(names={}), chain=Mock(latest_workflow=read))
    assert not await ScheduleNeeds(source, lambda: [replace(SCHEDULE, can_pay=False)]).list_needs()
    streaming: list[Address] = []
    needs = ScheduleNeeds(source, lambda: [SCHEDULE], streaming.copy)
    assert {need.is_idle for need in await needs.list_needs()} == {True}
    streaming.append(SCHEDULE.schedule)
    assert {need.is_idle for need in await needs.list_needs()} == {False}
