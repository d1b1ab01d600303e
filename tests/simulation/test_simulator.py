"""The simulator itself: one seed is one story, and over many seeds every promise is kept under every fault."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support import samples
from support.effort import share
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.devtools.simulator.campaign import (
    MAX_SHRINK_RUNS,
    CampaignTotals,
    minimize_faults,
    render_report,
    replay_command,
    shrink_failure,
)
from hourglass.devtools.simulator.consumers import ACCEPTING_CONSUMER, CONSUMER_CODE, REVERTING_CONSUMER
from hourglass.devtools.simulator.crashes import Disk
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.network import BLOCK_S, SimulatedNetwork
from hourglass.devtools.simulator.oracle.ticks import LED_TICKS_LABEL
from hourglass.devtools.simulator.plan import (
    ALL,
    NONE,
    PERMANENT_FAULTS,
    FaultKind,
    InjectedFault,
    Plan,
    schedule_faults,
)
from hourglass.devtools.simulator.schedule_invariants import EVENT_STARTS_LABEL
from hourglass.devtools.simulator.simulate import (
    SeedResult,
    run_scenario,
    simulate,
    wait_for_schedules,
    wait_until_ended,
)
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Digest, Round

SMALL = Plan(operators=4, aggregators=2, phases=4)
BRIEF = replace(SMALL, faults=ALL - {FaultKind.TICK_RACES})
LIGHT = replace(BRIEF, faults=BRIEF.faults - {FaultKind.SCHEDULES, FaultKind.WORKLOADS})
"""Without the background work, which takes most of a seed's CPU time."""
SEEDS, CHUNK = 300, 6
TRACED = """
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import simulate
print(simulate(Plan(operators=4, aggregators=2, phases=4), 17).trace_digest)
"""


def test_a_disk_is_restored_as_it_was_and_not_as_it_became() -> None:
    disk, later = Disk(), samples.SLOT._replace(round=Round(1))
    for slot in (samples.SLOT, later):
        disk.journal.record_attestation(
            Digest(b"\x01" * 32), replace(samples.attestation(0, b"a"), slot=slot)
        )
        disk.back_up(float(slot.round))
    disk.restore(before=0.5)
    assert disk.journal.attestation(samples.SLOT) is not None
    assert disk.journal.attestation(later) is None


# ── Many seeds ────────────────────────────────────────────────────────────────────────────────────────


def plan_of(seed: int) -> Plan:
    """Networks of every small size. The largest skip the tick races, which would cost them seconds each."""
    operators = (4, 5, 4, 7)[seed % 4]
    return Plan(operators, 1 + seed % 3, phases=4, faults=BRIEF.faults if operators == 7 else ALL)


@pytest.mark.parametrize(
    "first", [0, *(pytest.param(first, marks=pytest.mark.soak) for first in range(CHUNK, SEEDS, CHUNK))]
)
def test_invariants_hold_under_every_fault(first: int) -> None:
    """The first chunk has every number of operators and of aggregators, and catches the mutants that name this test."""
    for seed in range(first, first + CHUNK):
        outcome = simulate(plan_of(seed), seed)
        assert outcome.ok, f"{outcome.violations}\nAgain: {replay_command(outcome)}"
        assert outcome.counts.completed > 0
        assert bool(outcome.counts.races[LED_TICKS_LABEL]) == (FaultKind.TICK_RACES in outcome.plan.faults)


def test_without_faults_nothing_is_sent_twice_and_everything_completes() -> None:
    for seed in range(share(60)):
        outcome = simulate(Plan(operators=4, aggregators=2, phases=12, faults=NONE), seed)
        assert outcome.ok
        assert outcome.counts.duplicates == 0
        assert outcome.counts.completed >= 12


def test_a_simulation_waits_for_an_execution_that_starts_during_its_last_waits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    plan = Plan(operators=1, aggregators=1, phases=1, faults=NONE)
    without = simulate(plan, 0).counts.completed

    async def start_another(world: SimulatedNetwork) -> None:
        await world.execute()

    monkeypatch.setattr(import_module(simulate.__module__), "wait_until_delivered", start_another)
    outcome = simulate(plan, 0)
    assert outcome.ok, outcome.violations
    assert outcome.counts.completed > without


def test_a_simulation_waits_for_the_execution_that_an_unmined_event_triggers() -> None:
    async def emit_last(world: SimulatedNetwork) -> None:
        assert world.services is not None
        await asyncio.sleep(world.services.ends_at - world.now + BLOCK_S)
        for node in world.nodes:
            node.start()
        await wait_for_schedules(world)
        world.services.emit_event_burst(1)
        await wait_for_schedules(world)
        world.checker.check_final_state([])

    outcome = run_scenario(Plan(1, 1, 1, frozenset({FaultKind.SCHEDULES})), 0, emit_last)
    assert outcome.ok, outcome.violations
    assert outcome.counts.scheduled[EVENT_STARTS_LABEL] > 0


@pytest.mark.parametrize("seed", range(3))
def test_reverting_or_missing_consumer_delays_no_phase(seed: int) -> None:
    """In each workflow whose phases wait for no delivery."""

    def ends(consumer: MemoryConsumer | None) -> list[int]:
        """When each phase was completed, in seconds since the execution began."""
        found: list[int] = []

        async def one_execution(world: SimulatedNetwork) -> None:
            for node in world.nodes:
                node.start()
            del world.ledger.code[ACCEPTING_CONSUMER]
            if consumer is not None:
                world.ledger.code[ACCEPTING_CONSUMER] = consumer
            which = await world.execute()
            await wait_until_ended(world)
            began = world.ledger.latest_block.state.execution_periods[which].started_at
            for number in range(world.ledger.head.number + 1):
                mined = world.ledger.get_block(number)
                assert mined is not None
                done = [logged for logged in mined.events if isinstance(logged.event, PhaseCompleted)]
                found.extend(mined.header.timestamp - began for _ in done)

        assert run_scenario(Plan(operators=4, aggregators=2, phases=1, faults=NONE), seed, one_execution).ok
        return found

    usual = ends(CONSUMER_CODE[ACCEPTING_CONSUMER])
    for consumer in (CONSUMER_CODE[REVERTING_CONSUMER], None):
        for expected, actual in zip(usual, ends(consumer), strict=True):
            assert abs(expected - actual) <= BLOCK_S, "whether a block was just missed, chance decides"


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seeds", [3, pytest.param(12, marks=pytest.mark.soak)])
def test_repeated_aggregator_crashes_rarely_cause_duplicate_transactions(seeds: int) -> None:
    tally = CampaignTotals()
    for seed in range(seeds):
        tally.add(
            simulate(Plan(4, 2, 60, frozenset({FaultKind.AGGREGATOR_KILLED}), fault_every_s=30.0), seed)
        )
    assert not tally.failed
    assert tally.completed > 700 * seeds // 12
    assert tally.duplicates <= seeds // 6, "about one in a thousand phases"


# ── One seed is one story ─────────────────────────────────────────────────────────────────────────────


@cache
def light_outcome(seed: int) -> SeedResult:
    """Simulate a seed once for all tests that only read its outcome."""
    return simulate(LIGHT, seed, keep_trace=True)


def test_the_same_seed_gives_the_same_trace_and_another_one_another() -> None:
    """The next test repeats a seed with every kind of fault."""
    first, again, other = light_outcome(3), simulate(LIGHT, 3, keep_trace=True), light_outcome(5)
    assert first.trace == again.trace
    assert first.trace_digest == again.trace_digest
    assert first.trace_digest != other.trace_digest
    assert len(first.trace) > 100


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_also_in_other_processes_with_other_hash_seeds() -> None:
    other = subprocess.run(
        [sys.executable, "-c", TRACED],
        env={**os.environ, "PYTHONHASHSEED": "4711"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert other.stdout == simulate(SMALL, 17).trace_digest + "\n"


def test_leaving_a_fault_out_moves_no_other() -> None:
    faults = light_outcome(5).faults
    kept = tuple(fault for fault in faults if fault.number % 2)
    assert simulate(LIGHT, 5, tuple(fault.number for fault in kept)).faults == kept


def test_every_kind_of_fault_is_drawn() -> None:
    drawn = {fault.kind for seed in range(200) for fault in schedule_faults(Plan(), seed, 60.0)}
    assert drawn == ALL - PERMANENT_FAULTS


# ── Shrinking ─────────────────────────────────────────────────────────────────────────────────────────


@settings(max_examples=100)
@given(st.sets(st.integers(0, 30), min_size=1, max_size=30), st.data())
def test_shrinking_finds_exactly_the_faults_that_matter(numbers: set[int], data: st.DataObject) -> None:
    needed = data.draw(st.sets(st.sampled_from(sorted(numbers)), max_size=4))
    runs = 0

    def fails(chosen: Sequence[int]) -> bool:
        nonlocal runs
        runs += 1
        return needed <= set(chosen)

    assert set(minimize_faults(sorted(numbers), fails)) == needed
    assert runs <= MAX_SHRINK_RUNS + 2


@pytest.mark.timeout(600)
def test_violation_is_minimized_and_reported_with_its_reproduction_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    look = InvariantChecker.check_new_blocks

    def stricter(self: InvariantChecker) -> None:
        look(self)
        if self.counts.transactions > self.counts.completed:
            self.report_violation("a submission came too late")

    monkeypatch.setattr(InvariantChecker, "check_new_blocks", stricter)
    plan = LIGHT
    # Few seeds violate the stricter rule, so the search begins with one that is known to.
    seed = next(seed for seed in range(138, 250) if not simulate(plan, seed).ok)
    shortened = []

    def record(outcome):
        shortened.append(shrink_failure(outcome))
        return shortened[-1]

    monkeypatch.setattr("hourglass.devtools.simulator.command.shrink_failure", record)
    kinds = ",".join(kind.name.lower() for kind in plan.faults)
    numbers = "--seed", str(seed), "--operators", "4", "--phases", "4"
    code, said = command(*numbers, "--faults", kinds, "--report", str(tmp_path / "r"))
    assert code == 1
    (short,) = shortened
    assert not short.ok
    assert len(short.faults) < len(schedule_faults(plan, seed, 60.0))
    assert "a submission came too late" in said
    assert replay_command(short) in " ".join(said.split())
    assert f"Seed {seed}" in (tmp_path / "r").read_text("utf-8")


# ── The command ───────────────────────────────────────────────────────────────────────────────────────


def command(*arguments: str) -> tuple[int, str]:
    result = CliRunner().invoke(app, ["sim", *arguments], env={"COLUMNS": "400"})
    return result.exit_code, result.output + str(result.exception or "")


def test_the_command_runs_one_seed_and_writes_its_trace(tmp_path: Path) -> None:
    numbers = "--seed", "3", "--operators", "4", "--phases", "4"
    kinds = ",".join(kind.name.lower() for kind in LIGHT.faults)
    code, said = command(*numbers, "--faults", kinds, "--trace", str(tmp_path / "trace"), "-o", "json")
    assert code == 0
    assert json.loads(said)["trace"] == light_outcome(3).trace_digest
    assert len((tmp_path / "trace").read_text("utf-8").splitlines()) > 100


def test_the_command_runs_many_seeds_and_faults_by_name() -> None:
    code, said = command(
        "--seeds",
        "2",
        "--operators",
        "4",
        "--phases",
        "4",
        "--jobs",
        "1",
        "--faults",
        "bus_down,reorg",
        "-o",
        "json",
    )
    assert code == 0
    assert json.loads(said)["seeds"] == 2
    assert "reorg" in command("--list-faults")[1]
    code, said = command("--faults", "earthquake")
    assert code != 0
    assert "earthquake" in said


def test_the_report_names_what_happened() -> None:
    tally = CampaignTotals()
    tally.add(light_outcome(3))
    page = render_report(LIGHT, tally)
    assert "| seeds, starting at 3 | 1 |" in page
    assert "| seeds with invariant violations | 0 |" in page


def test_fault_describes_itself() -> None:
    fault = InjectedFault(3, 1.5, FaultKind.REORG, 2.0, 7, 0.5)
    assert "a reorg replaces recent blocks" in str(fault)
