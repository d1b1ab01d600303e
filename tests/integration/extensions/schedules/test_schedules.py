"""Schedules on the real contract: when they are due, and what becomes of that."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice
from typing import Any, cast

import pytest
from cronsim import CronSim
from support.chain.event_schedules import due_occurrences
from support.chain.shared_chain import SharedChain

from hourglass import Context, Workflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.registration import register
from hourglass.chain.endpoints import block_ranges
from hourglass.chain.endpoints.block_ranges import RangeSize
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.costs.executions import SCHEDULED_START
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits, open_schedules
from hourglass.extensions.schedules.contracts.forecasts import refine_forecast
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence, StartRejection
from hourglass.extensions.schedules.contracts.status_reader import diagnose_schedule
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.authoring.triggers import chain_event
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.schedules.terms import DAY_S, ScheduleKind, build_schedule
from hourglass.workflow.starting_event import StartingEvent

ETHER = 10**18
LIMITS = SpendingLimits(ETHER, 100 * 10**9)
COMING = 12
EXPRESSIONS = 40
KNOWN = (
    "0 8 * * 1-5",
    "*/5 * * * *",
    "59 23 31 12 *",
    "0 0 29 2 *",
    "0 8 L * *",
    "0 12 1-7 * 1",
    "30 4 */2 * 0",
    "0 0 31 * 7",
)


@asynccontextmanager
async def schedules_on(
    shared: SharedChain,
) -> AsyncIterator[tuple[DevelopmentChain, Deployment, EvmSchedules, TransactionSender]]:
    async with shared.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url,
            chain_id=anvil.chain_id,
            state_machine=str(deployed.state_machine),
            schedules=str(deployed.schedules),
        )
        async with EvmChain.connect(config) as chain:
            found = await open_schedules(chain, config)
            assert found is not None
            yield anvil, deployed, found, TransactionSender(chain, deployed.admin)


def service(timeout: int = 60) -> Workflow:
    workflow = Workflow("service")

    async def work(ctx: Context) -> int:
        return 5

    workflow.immediate(operator_set=1, timeout=timeout, threshold="66.67%")(work)
    return workflow


def drawn(draw: random.Random) -> str:
    """A cron expression that some day matches."""

    def field(first: int, last: int) -> str:
        low, high = sorted(draw.choices(range(first, last + 1), k=2))
        return draw.choice(["*", f"*/{draw.randint(1, 9)}", f"{low}", f"{low}-{high}", f"{low},{high}"])

    return " ".join([field(0, 59), field(0, 23), field(1, 28), field(1, 12), field(0, 7)])


async def test_the_contract_reads_cron_expressions_as_cron_does(shared_chain: SharedChain) -> None:
    draw = random.Random(5)
    async with schedules_on(shared_chain) as (_, deployed, schedules, sender):
        for expression in (*KNOWN, *(drawn(draw) for _ in range(EXPRESSIONS))):
            now = (await schedules.chain.head()).timestamp
            call = build_create_call(
                schedules.address, deployed.admin.address, "any", build_schedule(expression), LIMITS, now, 0
            )
            receipt = await sender.send(call)
            made = await schedules.created_schedule_address(receipt.tx_hash)
            since = datetime.fromtimestamp((await schedules.chain.head()).timestamp, UTC)
            expected = [int(moment.timestamp()) for moment in islice(CronSim(expression, since), COMING)]
            view = await schedules.view(made, COMING)
            assert list(view.upcoming) == expected, expression
            if "both" not in view.schedule.when:
                assert build_schedule(view.schedule.when).cron == view.schedule.cron, (
                    "what is shown means the same"
                )


async def test_occurrences_that_a_stream_holds_off_do_not_shorten_the_forecast(
    shared_chain: SharedChain,
) -> None:
    async with schedules_on(shared_chain) as (_, deployed, schedules, sender):
        workflow, me = Workflow("keeper"), deployed.admin.address

        @workflow.continuous(operator_set=1, threshold="66.67%", interval="1m", timeout="2d", keep="latest")
        async def price(ctx: Context) -> int:
            return 7

        await register(sender, workflow.compile())
        # Gas costs more than this limit of 1 wei, so the forecast does not depend on the base fee.
        limits, now = SpendingLimits(ETHER, 1), (await schedules.chain.head()).timestamp
        for overlap in ("skip", "start"):
            terms = build_schedule("1m", overlap=overlap)
            await sender.send(
                build_create_call(
                    schedules.address, me, "keeper", terms, limits, now, 1_440 * SCHEDULED_START.gas
                )
            )
        now = (await schedules.chain.head()).timestamp
        listed = [await refine_forecast(schedules, each) for each in await schedules.list_timed_overviews()]
        shown = [await schedules.get_overview(each.schedule) for each in listed]
        for overviews in (listed, shown):
            assert [round(((each.lasts_until or 0) - now) / DAY_S) for each in overviews] == [2_878, 1]


async def test_an_occurrence_is_started_once_and_seen_afterwards(shared_chain: SharedChain) -> None:
    async with schedules_on(shared_chain) as (anvil, deployed, schedules, sender):
        workflow, me = service(), deployed.admin.address
        await register(sender, workflow.compile())
        now = (await schedules.chain.head()).timestamp
        hourly = workflow.every("1h", payload=b"ETH/USD", overlap="start")
        receipt = await sender.send(
            build_create_call(schedules.address, me, "service", hourly, LIMITS, now, ETHER)
        )
        made = await schedules.created_schedule_address(receipt.tx_hash)
        first = now + 3_600
        assert (await schedules.view(made)).upcoming == (first,)
        assert isinstance(await schedules.prepare_start(Occurrence(made, 0), me), StartRejection)
        await anvil.increase_time(3 * 3_600)

        assert await due_occurrences(schedules) == (Occurrence(made, first + 2 * 3_600),)
        await schedules.list_served_schedules(ScheduleKind.TIMED)
        ready = await schedules.prepare_start(Occurrence(made, 0), me)
        assert isinstance(ready, StartOccurrence)
        assert ready.owner == me
        await sender.send(ready)
        refused = await schedules.prepare_start(Occurrence(made, 0), me)
        assert isinstance(refused, StartRejection)
        assert (refused.reason, refused.is_over) == (Reason.NOT_DUE, True)
        missed, started = await schedules.occurrence_outcomes(made, BlockNumber(0))
        assert await schedules.latest_runs(made, 1) == (started,)
        assert (missed.outcome, missed.at, missed.until) == ("missed", first, first + 2 * 3_600)
        assert started.execution_id is not None
        execution = await schedules.chain.execution(started.execution_id)
        assert execution is not None
        assert (execution.payload, execution.initiator) == (b"ETH/USD", made)
        overview = await schedules.get_overview(made)
        assert overview.balance_wei + overview.spent_today_wei == ETHER


async def test_followed_lists_are_read_again_only_after_a_creation(shared_chain: SharedChain) -> None:
    async with schedules_on(shared_chain) as (_, deployed, schedules, sender):
        workflow, me, chain = service(), deployed.admin.address, schedules.chain
        await register(sender, workflow.compile())
        head = await chain.head()
        chain.followed.follow("Schedules", schedules.address, "count", "list", may_lag=True)
        chain.followed.share(head, until=0)
        assert await schedules.list_served_schedules(ScheduleKind.TIMED) == ()
        for count in (1, 2):
            await sender.send(
                build_create_call(
                    schedules.address,
                    me,
                    "service",
                    build_schedule("0 8 * * *"),
                    LIMITS,
                    head.timestamp,
                    ETHER,
                )
            )
            if count == 1:
                assert await schedules.list_served_schedules(ScheduleKind.TIMED) == (), "the list is cached"
            await chain.events_in_block(latest := await chain.head())
            chain.followed.share(latest, until=0)
            assert len(await schedules.list_served_schedules(ScheduleKind.TIMED)) == count


@dataclass
class WatchedChain:
    """Notes from which blocks on it is asked for events."""

    chain: EvmChain
    asked: list[int] = field(default_factory=list)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.chain, name)

    async def logs_matching(
        self, emitter: Address, topics: Any, first: BlockNumber, last: BlockNumber
    ) -> Any:
        self.asked.append(first)
        return await self.chain.logs_matching(emitter, topics, first, last)


async def test_its_latest_runs_need_no_block_from_before_its_creation(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(block_ranges, "sparse_search_range_size", lambda: RangeSize(10))
    async with schedules_on(shared_chain) as (anvil, deployed, schedules, sender):
        await anvil.request("anvil_mine", hex(100))
        before, me = await schedules.chain.head(), deployed.admin.address
        await register(sender, service().compile())
        receipt = await sender.send(
            build_create_call(
                schedules.address, me, "service", build_schedule("1h"), LIMITS, before.timestamp, ETHER
            )
        )
        made, watched = (
            await schedules.created_schedule_address(receipt.tx_hash),
            WatchedChain(schedules.chain),
        )
        await sender.send(schedules.build_owner_call(made, "startNow"))
        await sender.send(schedules.build_owner_call(made, "setLimits", LIMITS.as_tuple()))
        runs = await EvmSchedules(cast(EvmChain, watched), schedules.address).latest_runs(made, 10)
        assert [run.outcome for run in runs] == ["started"]
        assert min(watched.asked) > before.number - 10


@pytest.mark.parametrize(
    ("deposit", "per_day"), [(0, ETHER), (ETHER, 1)], ids=["no deposit", "a limit that is too low"]
)
async def test_unaffordable_occurrence_is_not_started_and_is_reported(
    shared_chain: SharedChain, deposit: int, per_day: int
) -> None:
    async with schedules_on(shared_chain) as (anvil, deployed, schedules, sender):
        me = deployed.admin.address
        await register(sender, service().compile())
        now = (await schedules.chain.head()).timestamp
        limits = SpendingLimits(per_day, LIMITS.max_gas_price_wei)
        receipt = await sender.send(
            build_create_call(schedules.address, me, "service", build_schedule("1m"), limits, now, deposit)
        )
        # On an idle chain gas may be free, and then there is nothing to pay.
        await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(10**9))
        await anvil.increase_time(60)
        refused = await schedules.prepare_start(
            Occurrence(await schedules.created_schedule_address(receipt.tx_hash), 0), me
        )
        assert isinstance(refused, StartRejection)
        assert refused.reason is Reason.SCHEDULE_UNPAID


async def test_status_shows_why_nothing_started_and_how_long_the_deposit_lasts(
    shared_chain: SharedChain,
) -> None:
    async with schedules_on(shared_chain) as (anvil, deployed, schedules, sender):
        workflow, me = service(timeout=2 * 3_600), deployed.admin.address
        wanted = workflow.every("1h", payload=b"ETH/USD", overlap="wait")
        now = (await schedules.chain.head()).timestamp
        receipt = await sender.send(
            build_create_call(schedules.address, me, "service", wanted, LIMITS, now, ETHER)
        )
        made = await schedules.created_schedule_address(receipt.tx_hash)

        async def said() -> str:
            return (await diagnose_schedule(schedules, made)).standing.sentence

        assert "has not registered a workflow 'service'" in await said()
        await register(sender, workflow.compile())
        assert "waits for its next occurrence" in await said()
        await anvil.increase_time(3_600)
        assert "about to start" in await said()
        await anvil.increase_time(600)
        assert "no aggregator has sent" in await said()
        ready = await schedules.prepare_start(Occurrence(made, 0), me)
        assert isinstance(ready, StartOccurrence)
        await sender.send(ready)
        await anvil.increase_time(3_600)
        assert "waits for execution 0x" in await said()

        await sender.send(
            schedules.build_owner_call(
                made, "cancel", (await schedules.occurrence_outcomes(made, BlockNumber(0)))[-1].execution_id
            )
        )
        await sender.send(schedules.build_owner_call(made, "setLimits", (1, LIMITS.max_gas_price_wei, 5)))
        await anvil.increase_time(2 * 86_400)
        assert "its daily limit is" in await said()
        await sender.send(schedules.build_owner_call(made, "setLimits", LIMITS.as_tuple()))
        ready = await schedules.prepare_start(Occurrence(made, 0), me)
        assert isinstance(ready, StartOccurrence)
        await sender.send(ready)
        assert "were missed: its daily limit is" in await said(), "as the contract would have answered then"

        left = await schedules.chain.balance(made)
        await sender.send(schedules.build_owner_call(made, "withdraw", left - 10**15))
        stands = await schedules.get_overview(made)
        assert stands.lasts_until is not None
        assert stands.starts == "3600s"
        await sender.send(schedules.build_owner_call(made, "setLimits", (ETHER, 2, 5)))
        await anvil.increase_time(3_600)
        assert "the gas price is" in await said()
        await sender.send(schedules.build_owner_call(made, "setPaused", True))
        assert "is paused" in await said()


async def test_start_reimburses_the_aggregator_for_no_more_than_its_gas(
    shared_chain: SharedChain,
) -> None:
    async with schedules_on(shared_chain) as (anvil, deployed, schedules, sender):
        me, emitter, moved = deployed.admin.address, Address(b"\x07" * 20), b"\x4d" * 32
        await register(sender, service().compile())
        now = (await schedules.chain.head()).timestamp
        await sender.send(
            build_create_call(schedules.address, me, "service", build_schedule("1h"), LIMITS, now, ETHER)
        )
        event = ChainEvent(emitter, (moved,))
        await sender.send(
            build_create_for_events_call(schedules.address, me, "service", event, LIMITS, ETHER)
        )
        await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(10**9))
        await anvil.increase_time(3_600)
        (timed,), (for_events,) = (
            await schedules.list_timed_overviews(),
            await schedules.list_event_overviews(),
        )
        due = [Occurrence(timed.schedule, 0)]
        for length in (32, 5_000):
            log = StartingEvent(emitter, b"\x05" * 32, 0, (moved, bytes(31) + b"\x01"), b"\x06" * length)
            due.append(Occurrence(for_events.schedule, 0, log))
        for occurrence in due:
            ready = await schedules.prepare_start(occurrence, THIRD_PARTY.address)
            assert isinstance(ready, StartOccurrence)
            before = await schedules.chain.balance(occurrence.schedule)
            receipt = await TransactionSender(schedules.chain, THIRD_PARTY).send(ready)
            paid = before - await schedules.chain.balance(occurrence.schedule)
            block = await anvil.request("eth_getBlockByNumber", hex(receipt.block), False)
            # The tip of local transactions exceeds what is refunded where the base fee is low.
            price = min(receipt.effective_gas_price_wei, 2 * int(block["baseFeePerGas"], 16))
            # The Amsterdam fork lowers the intrinsic gas by 6,000, and a schedule pays only the lower amount.
            assert (receipt.gas_used - 6_000) * 0.998 < paid / price <= receipt.gas_used - 6_000


async def test_schedules_for_events_are_told_like_the_others(shared_chain: SharedChain) -> None:
    async with schedules_on(shared_chain) as (_, deployed, schedules, sender):
        me, machine = deployed.admin.address, deployed.state_machine
        await register(sender, service().compile())
        event = chain_event(machine, "Unpaused(address)")
        assert isinstance(event, ChainEvent)
        await sender.send(build_create_for_events_call(schedules.address, me, "service", event, LIMITS, 0))
        (stands,) = await schedules.list_event_overviews()
        assert (stands.starts, stands.owner, stands.next_at) == (f"event of {machine}", me, None)
        assert await schedules.get_overview(stands.schedule) == await refine_forecast(schedules, stands)
        assert (await schedules.limits(stands.schedule)) == LIMITS
        assert "no deposit" in (await diagnose_schedule(schedules, stands.schedule)).standing.sentence
