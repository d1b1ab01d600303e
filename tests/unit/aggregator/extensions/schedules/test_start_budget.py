"""The starts of a burst wait until the schedule's funds can pay for them together."""

from dataclasses import dataclass, replace

import pytest
from support.waiting import on_virtual_time

from aggregator.extensions.schedules.jobs.due_starts import DueStarts
from aggregator.extensions.schedules.jobs.start_budget import StartBudget
from aggregator.leader_rotation import LeaderRotation
from aggregator.timing import TimingConfig
from hourglass import Workflow
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import Terms
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.port import (
    EventScan,
    EventSchedule,
    Occurrence,
    ScheduleOverview,
    SpendingLimits,
)
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, RecentSpending
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

OWNER, SCHEDULE, NEIGHBOUR, EMITTER = (Address(bytes([digit]) * 20) for digit in (1, 2, 3, 4))
GWEI, ETHER = 10**9, 10**18
TERMS = Terms(max_gas_price_wei=500 * GWEI)
LIMITS = SpendingLimits(100 * ETHER, 500 * GWEI, UNLIMITED_RUNS)
RICH = PayerAccount(balance=100 * ETHER, budget=100 * ETHER, spent_today=0, running=0)
TIGHT = replace(RICH, running=RICH.budget - ETHER // 2)
"""At 50 gwei, a start locks a little over 0.1 ether, so four more executions can run."""

workflow = Workflow("service", operator_set=1, threshold="66.67%")


@workflow.immediate(timeout="5m")
async def check(ctx) -> bool:
    return True


def overview(schedule=SCHEDULE, **changes):
    usage = Usage(0, None, RecentSpending(0, 0, 0, 0), LIMITS.per_day_wei, 50 * GWEI)
    awaits = EventSchedule(schedule, "service", EMITTER, (), 0)
    usual = ScheduleOverview(schedule, OWNER, OWNER, "service", None, False, 0, awaits=awaits)
    return replace(usual, **{"limits": LIMITS, "usage": usage, "sponsor": RICH} | changes)


@dataclass
class Burst:
    """The schedules of one owner, each with 30 due events."""

    overviews: list[ScheduleOverview]
    reads: int = 0
    is_down: bool = False

    def __post_init__(self):
        self.starts = DueStarts()
        events = [StartingEvent(EMITTER, bytes([number]) * 32, 0, (), b"") for number in range(30)]
        for each in self.overviews:
            found = tuple(Occurrence(each.schedule, 1, event) for event in events)
            self.starts.merge_events(each.awaits, 0, EventScan(1, found), loop_time())
        self.due = list(self.starts.by_schedule[SCHEDULE].values())
        self.budget = StartBudget(
            self, self.starts, LeaderRotation(OWNER, TimingConfig(block_s=12)), self.find
        )

    def find(self, schedule):
        return next(each for each in self.overviews if each.schedule == schedule)

    async def read_overviews(self, addresses, kind):
        self.reads += 1
        if self.is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return tuple(map(self.find, addresses))

    async def read_funding(self, overview):
        return Funding(workflow.compile(), terms=TERMS, sponsor=overview.sponsor)

    async def send(self, numbers=range(30)):
        """Try these starts as one aggregator does, and return those that it would send."""
        for start in (self.due[number] for number in numbers):
            is_held = await self.budget.still_holds(start) or await self.budget.holds(start)
            start.progress.is_in_flight = not is_held
        return [number for number in numbers if self.due[number].progress.is_in_flight]


@pytest.mark.parametrize(
    ("changes", "sent"),
    [
        pytest.param({}, 30, id="ample funds"),
        pytest.param({"sponsor": TIGHT}, 4, id="running executions"),
        pytest.param({"sponsor": replace(RICH, balance=ETHER)}, 5, id="balance"),
        pytest.param({"sponsor": replace(RICH, spent_today=RICH.budget - ETHER // 5)}, 3, id="daily budget"),
        pytest.param({"limits": replace(LIMITS, runs=2)}, 2, id="runs"),
        pytest.param({"sponsor": replace(RICH, budget=0)}, 1, id="only the overdraft"),
    ],
)
@on_virtual_time
async def test_only_the_starts_that_the_funds_cover_are_sent_after_one_read(changes, sent):
    burst = Burst([overview(**changes)])
    assert (await burst.send(), burst.reads) == (list(range(sent)), 1)


@pytest.mark.parametrize("limit", ["deposit", "daily limit"])
@on_virtual_time
async def test_a_schedules_own_funds_limit_its_starts(limit):
    wei = Funding(workflow.compile(), terms=TERMS).tariff.start_gas(is_for_event=True) * 50 * GWEI * 4
    spent = {"spent_today_wei": LIMITS.per_day_wei - wei}
    burst = Burst([overview(**{"sponsor": None, "balance_wei": wei} if limit == "deposit" else spent)])
    assert await burst.send() == [0, 1, 2]


@on_virtual_time
async def test_a_single_event_costs_no_read():
    burst = Burst([overview(sponsor=TIGHT)])
    assert (await burst.send([0]), burst.reads) == ([0], 0)


@on_virtual_time
async def test_two_aggregators_together_stay_within_the_funds():
    first, second = Burst([overview(sponsor=TIGHT)]), Burst([overview(sponsor=TIGHT)])
    assert (await first.send(range(0, 30, 2)), await second.send(range(1, 30, 2))) == ([0, 2], [1, 3])


@on_virtual_time
async def test_held_starts_follow_once_another_aggregators_starts_are_mined_and_paid():
    burst = Burst([overview(sponsor=TIGHT)])
    assert await burst.send(range(4, 30)) == []
    assert burst.due[4].progress.next_try == loop_time() + 12
    for start in burst.due[:4]:
        payload = encode_event_payload(start.occurrence.event)
        burst.budget.record_start(WorkflowExecutionStarted(b"", b"", SCHEDULE, payload))
    assert await burst.send(range(4, 30)) == [4, 5, 6, 7]


@on_virtual_time
async def test_events_in_a_long_backoff_hold_no_later_event():
    burst = Burst([overview(sponsor=TIGHT)])
    for start in burst.due[:28]:
        start.progress.retry_at(loop_time() + 300)
    assert await burst.send([28, 29]) == [28, 29]


@on_virtual_time
async def test_restarts_count_like_starts():
    burst = Burst([overview(sponsor=TIGHT)])
    for start in burst.due:
        start.progress.mark_done(loop_time())
    assert await burst.send() == [0, 1, 2, 3]


@on_virtual_time
async def test_two_schedules_share_their_owners_budget_equally():
    burst = Burst([overview(NEIGHBOUR, sponsor=TIGHT), overview(sponsor=TIGHT)])
    assert await burst.send() == [0, 1]


@on_virtual_time
async def test_a_failed_read_holds_no_start():
    burst = Burst([overview(sponsor=TIGHT)], is_down=True)
    assert await burst.send() == list(range(30))
