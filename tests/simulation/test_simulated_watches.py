"""The simulator's `watch` keeps its invariants. `tests/mutants/planted.py` has the bugs that these tests must catch.

Byzantine nodes propose other calls, blocks and gas limits, and a relayer replays, delays and reorders ticks. Honest
operators may sign only the action of the tick's shared block. No need may be served twice, and no expired, orphaned or
unlisted call may be made. After the faults, a due call must be made within 45 s.
"""

import asyncio
from itertools import islice

import pytest

from aggregator.extensions.delivery.jobs import tracked_forwarder
from hourglass.devtools.simulator import network_setup
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.oracle.actions import (
    ACTIONS_LABEL,
    BACKLOG_LABEL,
    LONG_LABEL,
    REJECTED_LABEL,
    TIMELY_LABEL,
)
from hourglass.devtools.simulator.plan import ALL, FaultKind, Plan
from hourglass.devtools.simulator.simulate import SeedResult, run_scenario, simulate
from hourglass.devtools.simulator.watch_target import TARGET, Need, WorkQueue, queue_in

SEEDS = list(islice(filter(network_setup.has_watch, range(1_000)), 60))
ALONE = Plan(operators=1, aggregators=1, faults=frozenset({FaultKind.WORKLOADS}))
HOSTILE = Plan(operators=4, aggregators=2, phases=1, faults=ALL - {FaultKind.TICK_RACES, FaultKind.SCHEDULES})


def run_watch(
    plan: Plan,
    due_s: list[int],
    seconds: int,
    *,
    reverts: range = range(0),
    unlisted: range = range(0),
    reorgs_at: tuple[int, ...] = (),
    is_attacked: bool = True,
) -> tuple[SeedResult, bytes]:
    """Run only the `watch`, and return the result and the served needs. Times are seconds from the start."""
    served = []

    async def script(world: SimulatedNetwork) -> None:
        start, ledger = world.started_at, world.ledger
        obstacles = (range(start + each.start, start + each.stop) for each in (reverts, unlisted))
        ledger.change_state(models={TARGET: WorkQueue(tuple(Need(start + at) for at in due_s), *obstacles)})
        for node in world.nodes:
            node.start()
        attacks = [asyncio.create_task(world.attack_watch())] if is_attacked else []
        for at in reorgs_at:
            await asyncio.sleep(start + at - world.now)
            ledger.reorg(6)
            world.on_chain_changed("reorg")
        await asyncio.sleep(start + seconds - world.now)
        for attack in attacks:
            attack.cancel()
        for violation in world.checker.oracle.actions.check_liveness(start):
            world.checker.report_violation(violation)
        served.append(queue_in(ledger.latest_block.state).served)

    return run_scenario(plan, SEEDS[0], script), served[0]


def test_a_watch_keeps_its_invariants_through_faults_and_the_adversary() -> None:
    unseen = {ACTIONS_LABEL, BACKLOG_LABEL, LONG_LABEL, REJECTED_LABEL, TIMELY_LABEL}
    for seed in SEEDS[1:]:
        outcome = simulate(HOSTILE, seed)
        assert outcome.ok, (seed, outcome.violations)
        if not (unseen := unseen - (+outcome.counts.races).keys()):
            break
    assert not unseen


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_a_watch_keeps_its_invariants_in_networks_of_every_small_size(seed: int) -> None:
    outcome = simulate(Plan((4, 5, 7)[seed % 3], 1 + seed // 3 % 3, phases=4), seed)
    assert outcome.ok, outcome.violations


def test_a_relayer_gets_no_repeated_expired_or_unlisted_call_made() -> None:
    """From 55 s to 85 s, the target would accept a call, but every tick has expired or has an unlisted call."""
    outcome, served = run_watch(ALONE, [5, 5, 5], 115, reverts=range(5, 55), unlisted=range(25, 85))
    assert outcome.ok, outcome.violations
    assert served == bytes(range(3))
    assert outcome.counts.races[REJECTED_LABEL] > 20


def test_no_call_from_an_orphaned_block_is_made() -> None:
    outcome, served = run_watch(ALONE, [20, 40, 60], 90, reorgs_at=(31, 51, 71))
    assert outcome.ok, outcome.violations
    assert served == bytes(range(3))


def test_byzantine_stake_below_the_threshold_gets_no_other_action_signed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With 60 % of the stake, the Byzantine operators decide the majority of every proposal."""
    monkeypatch.setattr(network_setup, "generate_stakes", lambda *_: (60, 20, 20))
    monkeypatch.setattr(network_setup, "choose_byzantine_operators", lambda *_: frozenset({0}))
    outcome, _ = run_watch(Plan(3, 1, faults=ALONE.faults), [5, 20], 44)
    assert outcome.ok, outcome.violations
    assert outcome.counts.checked_signatures["tick observation"] > 10


def test_the_oracle_catches_aggregators_that_send_no_call(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tracked_forwarder, "is_due", lambda *_: False)
    outcome, _ = run_watch(ALONE, [5], 60, is_attacked=False)
    assert any("a need has waited" in violation for violation in outcome.violations)
