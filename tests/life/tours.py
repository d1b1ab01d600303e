"""Short lives in which each path of a call meets every event that concerns it."""

from random import Random
from typing import NamedTuple

from life import call_events as calls
from life import event_faults, events
from life.chain import now
from life.episodes import EPISODES
from life.launch import CLAIMS, DAY, HOUR, MINUTE, UNTIL_KEEPER
from life.world import LAUNCHED_S, run_world

MAX_DAYS = 90


class Tour(NamedTuple):
    events: tuple
    operators: int = 1
    """Each operator costs CPU time."""
    shows: tuple = ()
    """The counts that must not be zero, or the tour would have missed its point."""


TOURS = {
    "keeper": Tour(
        (
            calls.week_is_steady,
            calls.leader_fails_when_work_is_due,
            calls.needs_come_in_a_burst,
            calls.target_is_paused_for_minutes,
            calls.every_call_reverts,
            calls.rival_is_faster,
            calls.need_remains,
            calls.call_is_orphaned,
            calls.blocks_are_full,
            calls.author_runs_out_of_money,
            calls.quorum_is_lost_for_days,
            calls.stream_runs_out,
            calls.aggregators_change_accounts,
            events.gas_spikes,
        ),
        operators=2,
        shows=("passed", "held up", "recounts"),
    ),
    "payer": Tour(
        (
            calls.week_is_steady,
            calls.needs_come_in_a_flood,
            calls.leader_fails_when_work_is_due,
            calls.target_is_paused_for_hours,
            calls.one_payout_is_stuck,
            calls.aggregators_restart_while_a_call_waits,
            calls.call_is_orphaned,
            calls.author_runs_out_of_money,
            calls.money_ends_before_the_delivery,
            calls.aggregators_are_down_when_work_is_due,
            calls.operator_is_away_for_weeks,
            events.bus_fails,
            calls.month_is_idle,
            calls.aggregators_change_accounts,
        ),
        operators=4,
        shows=("held up", "payouts", "absences"),
    ),
    "guard": Tour(
        (
            calls.two_events_for_one_need,
            calls.leader_fails_when_work_is_due,
            calls.target_is_paused_briefly,
            calls.target_is_paused_for_minutes,
            calls.rival_is_faster,
            calls.outage_when_work_is_due,
            calls.blocks_are_full,
            calls.aggregators_restart_while_a_call_waits,
            calls.neighbour_spends_the_budget,
            events.block_is_orphaned,
            events.slots_are_missed,
        ),
        shows=("passed", "held up"),
    ),
    "depeg-guard": Tour(
        (
            calls.alarm_is_false,
            calls.withdrawals_go_on_until_the_pause,
            calls.api_fails_during_a_depeg,
            calls.operators_are_down_when_work_is_due,
            *[calls.serve] * 3,  # In one of these, both aggregators submit the pause.
            event_faults.false_alarms_come_at_a_high_gas_price,
            event_faults.burst_is_sent_privately,
        ),
        shows=("held up",),
    ),
    CLAIMS: Tour(
        (
            calls.needs_come_in_a_burst,
            event_faults.quorum_reboots_between_two_phases,
            event_faults.author_retries_a_lost_claim,
            event_faults.author_dismisses_a_lost_claim,
            calls.target_is_paused_for_hours,
            event_faults.needs_come_at_a_high_gas_price,
            event_faults.burst_is_sent_privately,
        ),
        shows=("held up", "audits"),
    ),
    "timer": Tour(
        (
            calls.timer_runs_steadily,
            calls.leader_fails_when_work_is_due,
            calls.target_is_paused_for_minutes,
            calls.every_call_reverts,
            calls.need_passes_during_an_outage,
            calls.schedule_is_paused,
            calls.money_runs_low,
            calls.author_runs_out_of_money,
        ),
        shows=("passed", "held up"),
    ),
    UNTIL_KEEPER: Tour(
        (
            events.two_operators_leave,
            calls.money_runs_low,
            calls.aggregators_run_out_of_ether,
            events.table_is_missed,
        ),
        operators=5,
    ),
    "slow-keeper": Tour(
        (calls.outage_when_work_is_due, calls.target_is_paused_briefly, calls.leader_fails_when_work_is_due)
    ),
    "price-oracle": Tour(
        (
            events.price_drifts,
            calls.leader_fails_when_work_is_due,
            calls.author_runs_out_of_money,
            events.heartbeat_is_not_mined,
            events.market_slides_and_crashes,
        ),
        shows=("crashes",),
    ),
    "security-monitor": Tour(
        (
            calls.leader_fails_when_work_is_due,
            calls.target_is_paused_for_minutes,
            calls.need_remains,
            calls.neighbour_spends_the_budget,
        ),
        shows=("held up",),
    ),
}


def run_tour(template, seed=0, trace=None, only=None):
    """Run a tour until its first fault. A seed other than 0 shuffles the events, and `only` replaces them."""
    kinds, operators, _ = TOURS[template]
    random = Random(f"{template} {seed}")
    kinds = only or (random.sample(kinds, len(kinds)) if seed else kinds)
    return run_in_order(template, kinds, operators, random, seed, trace)


def run_episode(name, trace=None):
    return run_in_order(*EPISODES[name], Random(name), 0, trace)


def run_in_order(template, kinds, operators, random, seed, trace):
    has_own_tables = events.table_is_missed not in kinds

    async def script(world):
        if not has_own_tables:
            world.spawn(events.transport_tables(world, 2 * HOUR))
        await world.until(LAUNCHED_S)
        for event in kinds:
            await events.run_event(world, event, random)
            await world.sleep(random.uniform(40 * MINUTE, 2 * HOUR))
            if world.judge(int(now())).faults:
                break
        else:
            await world.sleep(3 * HOUR)
        world.end = now()

    return run_world(
        template,
        script,
        MAX_DAYS * DAY,
        seed,
        trace=trace,
        operators=operators,
        has_own_tables=has_own_tables,
    )
