"""An aggregator reads a schedule's fees and refunds rarely, but soon enough for the alert."""

from dataclasses import replace
from unittest.mock import AsyncMock

from simulation.keeper_network import keeper

from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.extensions.schedules.jobs.forecasts import LOW_DEPOSIT_AGE_S, MAX_READS_PER_REFRESH, Forecasts
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import RecentSpending, build_schedule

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
