"""Schedules under an at-cost vault, as aggregators and the commands see them."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from unittest.mock import AsyncMock, patch

import pytest
from support.chain.at_cost_vault import ETHER, GWEI, AtCost
from support.chain.backends import open_anvil_chain
from support.chain.released_schedules import deploy_schedules_build
from support.chain.shared_chain import SharedChain, evm

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES
from hourglass.cli.common.schedule_rows import schedule_row, warn_about_low_deposits
from hourglass.errors import ChainError
from hourglass.extensions.costs.executions import EVENT_START
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.forecasts import refine_forecasts
from hourglass.extensions.schedules.contracts.port import (
    Occurrence,
    SpendingLimits,
    StartOccurrence,
    StartRejection,
)
from hourglass.extensions.schedules.contracts.sponsors import SPONSORSHIP_TTL_S
from hourglass.extensions.schedules.contracts.start_rejections import name_obstacle
from hourglass.extensions.schedules.contracts.status import ScheduleStatus
from hourglass.extensions.schedules.contracts.status_reader import diagnose_schedule
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.schedules.sponsoring import read_event_limit
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S, ScheduleKind, build_schedule

HOUR_S = 3_600
LIMITS = SpendingLimits(2**96 - 1, 500 * GWEI)


@dataclass(slots=True)
class Scene:
    anvil: DevelopmentChain
    fees: AtCost
    schedules: EvmSchedules

    async def create(self, deposit_wei: int = 0, payload: bytes = b"") -> Address:
        world = self.fees.world
        terms, now = build_schedule("1h", payload=payload), (await world.chain.head()).timestamp
        call = build_create_call(
            self.schedules.address, world.admin.address, ONE_PHASE.name, terms, LIMITS, now, deposit_wei
        )
        schedule = await self.schedules.created_schedule_address((await world.send(call)).tx_hash)
        await self.fees.sponsor(schedule)
        return schedule

    async def prepare(self, schedule: Address) -> StartOccurrence | StartRejection:
        await self.fees.set_base_fee(GWEI)
        await self.schedules.list_served_schedules(ScheduleKind.TIMED)
        due_at = await self.schedules.due_timestamp(schedule)
        assert due_at is not None
        return await self.schedules.prepare_start(Occurrence(schedule, due_at), THIRD_PARTY.address)

    async def run_once(self, schedule: Address) -> None:
        world = self.fees.world
        await world.advance(HOUR_S)
        ready = await self.prepare(schedule)
        assert isinstance(ready, StartOccurrence)
        await self.fees.set_base_fee(GWEI * 8 // 7)
        execution = (await world.send(ready, THIRD_PARTY)).events[0].event.execution_id
        await self.fees.set_base_fee(GWEI * 8 // 7)
        await world.send(await world.build_result_submission(execution, FIRST, b"done"), THIRD_PARTY)
        await self.fees.set_base_fee(GWEI)

    async def status(self, schedule: Address) -> ScheduleStatus:
        await self.fees.set_base_fee(GWEI)
        return (await diagnose_schedule(self.schedules, schedule)).standing


@pytest.fixture
async def scene(shared_chain: SharedChain) -> AsyncIterator[Scene]:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        await world.register_workflow(ONE_PHASE)
        yield Scene(anvil, await AtCost.install(world), EvmSchedules(evm(world), deployed.schedules))


async def test_a_sponsored_schedule_is_judged_by_its_owners_balance_and_budget(
    scene: Scene, capsys: pytest.CaptureFixture[str]
) -> None:
    await scene.fees.fund(10 * ETHER)
    schedule = await scene.create()
    assert (await scene.status(schedule)).cause is None
    (overview,) = await refine_forecasts(scene.schedules, await scene.schedules.list_timed_overviews())
    row = schedule_row(overview)
    assert (row["state"], row["deposit"], row["paid from"]) == ("running", "10 ETH", "owner's balance")
    warn_about_low_deposits([overview], (await scene.schedules.chain.head()).timestamp)
    assert capsys.readouterr() == ("", "")

    await scene.fees.withdraw()
    await scene.fees.fund(ETHER // 20)
    low = await scene.status(schedule)
    assert (low.cause, "fees deposit ETHER" in low.advice) == (Reason.SCHEDULE_RUNS_DRY, True)

    await scene.fees.fund(10 * ETHER, budget_wei=ETHER // 1_000)
    capped = await scene.status(schedule)
    assert (capped.cause, "--per-day" in capped.advice) == (Reason.BALANCE_SPENT, True), (
        "before a start is due"
    )
    await scene.fees.world.advance(HOUR_S)
    rejection = await scene.prepare(schedule)
    assert isinstance(rejection, StartRejection)
    assert rejection.reason is Reason.BALANCE_SPENT
    await scene.fees.fund(0)
    assert isinstance(await scene.prepare(schedule), StartOccurrence)


@pytest.mark.parametrize("is_sponsored", [True, False])
async def test_a_start_whose_owner_lowered_the_gas_price_first_counts_as_underpaid(
    scene: Scene, is_sponsored: bool
) -> None:
    world = scene.fees.world
    await scene.fees.fund(ETHER)
    schedule = await scene.create(0 if is_sponsored else ETHER)
    if not is_sponsored:
        await world.send(scene.fees.vault.build_allow_call(schedule, 0))
    sender, counts = TransactionSender(world.chain, THIRD_PARTY), []
    for price_wei in (LIMITS.max_gas_price_wei, 1):
        await world.advance(HOUR_S)
        ready = await scene.prepare(schedule)
        assert isinstance(ready, StartOccurrence)
        limits = SpendingLimits(LIMITS.per_day_wei, price_wei).as_tuple()
        await world.send(EvmSchedules.build_owner_call(schedule, "setLimits", limits))
        receipt = await sender.send(ready)
        counts.append(sender.spending.shortfalls.count)
        await world.send(await world.build_result_submission(receipt.started_executions[0], FIRST, b"done"))
    assert counts == [0, 1]
    assert sender.spending.shortfalls.lost_wei == pytest.approx(receipt.cost_wei, rel=0.001)


@pytest.mark.parametrize("phase_count", [3, 9, 32])
async def test_the_default_limit_pays_for_a_first_start_of_many_phases_at_100_gwei(
    scene: Scene, phase_count: int
) -> None:
    world, schedules, topic = scene.fees.world, scene.schedules, b"\1" * 32
    phases = tuple(replace(ONE_PHASE.phases[0], name=f"phase{index}") for index in range(phase_count))
    definition = replace(ONE_PHASE, name="wide", phases=phases)
    await world.register_workflow(definition)
    await scene.fees.fund(10 * ETHER, budget_wei=10 * ETHER)
    limits = SpendingLimits(await read_event_limit(schedules.chain, definition), 500 * GWEI)
    event = ChainEvent(THIRD_PARTY.address, (topic,))
    call = build_create_for_events_call(schedules.address, world.admin.address, "wide", event, limits, 0)
    schedule = await schedules.created_schedule_address((await world.send(call)).tx_hash)
    await scene.fees.sponsor(schedule)
    await scene.fees.set_base_fee(100 * GWEI * 8 // 7)
    start = load_contract("EventSchedule").encode_call("start", (topic, 1, [topic] * 2, topic * 7))
    assert (await world.send(CallContract(schedule, start), THIRD_PARTY)).started_executions
    assert limits.per_day_wei / 5 < (await schedules.get_overview(schedule)).spent_today_wei


async def test_fabricated_events_stop_at_the_schedules_own_limit(scene: Scene) -> None:
    world, schedules, topic = scene.fees.world, scene.schedules, b"\1" * 32
    await scene.fees.fund(ETHER, budget_wei=ETHER)
    limits = SpendingLimits(await read_event_limit(schedules.chain, ONE_PHASE), 500 * GWEI)
    event = ChainEvent(THIRD_PARTY.address, (topic,))
    call = build_create_for_events_call(
        schedules.address, world.admin.address, ONE_PHASE.name, event, limits, 0
    )
    schedule = await schedules.created_schedule_address((await world.send(call)).tx_hash)
    await scene.fees.sponsor(schedule)
    first, second = (
        load_contract("EventSchedule").encode_call("start", (topic, index, [topic] * 2, topic * 7))
        for index in (1, 2)
    )
    await scene.fees.set_base_fee(100 * GWEI * 8 // 7)
    await world.send(CallContract(schedule, first), THIRD_PARTY)
    spent_wei = (await schedules.get_overview(schedule)).spent_today_wei
    assert spent_wei == pytest.approx(695_000 * 102 * GWEI, rel=0.1)
    assert spent_wei <= EVENT_START.gas_at_prices(STANDARD_PRICES) * 102 * GWEI
    rejection = await schedules.simulate(THIRD_PARTY.address, schedule, second)
    assert isinstance(rejection, StartRejection)
    assert name_obstacle(rejection) == "daily_limit"
    assert "its own daily limit" in (await diagnose_schedule(schedules, schedule)).standing.sentence


async def test_no_start_is_sent_that_the_next_blocks_base_fee_could_revert(scene: Scene) -> None:
    schedule = await scene.create()
    await scene.fees.fund(1_750_000 * 22 * GWEI // 10 + 2 * 10**13)  # Enough up to a base fee of 1.05 gwei.
    await scene.fees.world.advance(HOUR_S)
    rejection = await scene.prepare(schedule)
    assert isinstance(rejection, StartRejection)
    assert rejection.detail.startswith("BalanceTooLow")


@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("hour", [0, 22.5], ids=["on one day", "across midnight"])
async def test_the_forecast_follows_what_executions_really_cost(
    scene: Scene, is_released: bool, hour: float
) -> None:
    chain = scene.schedules.chain
    await scene.fees.world.advance(DAY_S - (await chain.head()).timestamp % DAY_S + int(hour * HOUR_S))
    if is_released:
        factory = await deploy_schedules_build(
            scene.anvil, chain.state_machine, Build("Schedules", "2766dd98")
        )
        scene.schedules = EvmSchedules(chain, factory)
    await scene.fees.fund(10 * ETHER)
    schedule = await scene.create(10 * ETHER if is_released else 0)
    await scene.run_once(schedule)
    before = await scene.schedules.get_overview(schedule)
    await scene.run_once(schedule)
    after = await scene.schedules.get_overview(schedule)
    assert bool(after.usage.spent.day_before) == bool(hour)
    assert (after.sponsor is None) == is_released, "a released schedule ignores its sponsorship"
    cost_wei = before.funds_wei + before.credit_wei - after.funds_wei - after.credit_wei
    true_s, now = after.funds_wei * DAY_S / (24 * cost_wei), (await chain.head()).timestamp
    assert after.lasts_until is not None
    assert 0.5 * true_s < after.lasts_until - now < true_s


async def test_schedules_that_share_a_balance_shorten_each_others_forecast(scene: Scene) -> None:
    await scene.fees.fund(ETHER)
    first, _ = await scene.create(), await scene.create(payload=b"other")
    alone, now = await scene.schedules.get_overview(first), (await scene.schedules.chain.head()).timestamp
    shared, _ = await refine_forecasts(scene.schedules, await scene.schedules.list_timed_overviews())
    assert alone.lasts_until is not None
    assert shared.lasts_until == pytest.approx(now + (alone.lasts_until - now) / 2, abs=HOUR_S)
    shown = await diagnose_schedule(scene.schedules, first)
    assert shown.stands.lasts_until == shared.lasts_until, "`schedule show` agrees with `schedule list`"


async def test_a_poll_looks_for_a_new_vault_only_if_a_sponsorship_is_outdated(scene: Scene) -> None:
    await scene.fees.fund(10 * ETHER)
    schedule = await scene.create()
    overviews, sponsors = await scene.schedules.list_timed_overviews(), scene.schedules.sponsors

    with patch.object(FeeVault, "find", side_effect=FeeVault.find) as find:
        await sponsors.apply(overviews, is_poll=True)
        assert find.call_count == 0
        sponsors.expire(schedule)
        await sponsors.apply(overviews, is_poll=True)
        assert find.call_count == 1


@pytest.mark.parametrize(("refuses_batches", "single_reads"), [(False, 1), (True, 3)])
async def test_expired_sponsorships_are_confirmed_together_and_a_withdrawn_one_is_noticed(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, refuses_batches: bool, single_reads: int
) -> None:
    await scene.fees.fund(10 * ETHER)
    withdrawn, *kept = [await scene.create(payload=bytes([number])) for number in range(3)]
    overviews, sponsors = await scene.schedules.list_timed_overviews(), scene.schedules.sponsors
    await scene.fees.world.send(scene.fees.vault.build_call("allow", withdrawn, 0))
    monkeypatch.setattr(
        "hourglass.extensions.schedules.contracts.sponsors.loop_time", lambda: loop_time() + SPONSORSHIP_TTL_S
    )
    if refuses_batches:
        refusal = ChainError(Reason.ENDPOINT_REFUSED, "no creation code")
        monkeypatch.setattr(scene.schedules.chain, "call_views", AsyncMock(side_effect=refusal))

    with patch.object(AtCostVault, "sponsors", autospec=True, side_effect=AtCostVault.sponsors) as read:
        await sponsors.apply(overviews)

    assert [sponsors.is_known_sponsored(schedule) for schedule in (withdrawn, *kept)] == [False, True, True]
    assert read.call_count == single_reads
