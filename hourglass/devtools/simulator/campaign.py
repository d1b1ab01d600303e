"""Simulates many seeds in several processes, and sums up the results."""

import multiprocessing
import os
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field, fields
from functools import partial

from hourglass.devtools.simulator.invariants import Counts
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import SeedResult, simulate

CHUNK = 4
"""How many seeds a process takes at once."""


@dataclass(slots=True)
class CampaignTotals(Counts):
    """The totals of many seeds."""

    seeds: int = 0
    first: int | None = None
    """The first seed; the others follow it."""
    virtual_s: float = 0.0
    cpu_s: float = 0.0
    faults: Counter[str] = field(default_factory=Counter)
    failed: list[SeedResult] = field(default_factory=list)

    def add(self, outcome: SeedResult) -> None:
        """Add a seed's result."""
        self.seeds += 1
        self.first = outcome.seed if self.first is None else self.first
        for one in fields(Counts):
            setattr(self, one.name, getattr(self, one.name) + getattr(outcome.counts, one.name))
        self.virtual_s += outcome.virtual_s
        self.cpu_s += outcome.cpu_s
        self.faults.update(fault.kind.name for fault in outcome.faults)
        if not outcome.ok:
            self.failed.append(outcome)

    @property
    def phases_per_cpu_s(self) -> float:
        """Phases per second of CPU."""
        return self.completed / self.cpu_s if self.cpu_s else 0.0

    @property
    def duplicates_per_thousand(self) -> float:
        """Submissions that came too late, per thousand phases."""
        return 1_000 * self.duplicates / self.completed if self.completed else 0.0


def run_seeds(plan: Plan, seeds: Sequence[int], jobs: int = 0) -> Iterator[SeedResult]:
    """Each seed's result, in order. `jobs`: processes; 0: one per core."""
    run = partial(simulate, plan)
    workers = jobs or os.cpu_count() or 1
    if workers == 1 or len(seeds) == 1:
        yield from map(run, seeds)
        return
    with ProcessPoolExecutor(workers, initializer=_end_with_parent) as pool:
        try:
            yield from pool.map(run, seeds, chunksize=CHUNK)
        except BaseException:
            # Leaving the pool would wait minutes for its running seeds.
            for worker in multiprocessing.active_children():
                worker.terminate()
            raise


def _end_with_parent() -> None:
    """Have this worker end with its parent, also one that is gone already. A terminal's Ctrl-C does not reach it.

    `group_of_this_process` can't do that: a worker may join the group after all its members were killed.
    """
    os.setpgid(0, 0)
    parent = multiprocessing.parent_process()
    assert parent is not None

    def watch() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=watch, daemon=True).start()


def shortened(outcome: SeedResult) -> SeedResult:
    """The same seed with as few faults as still break a guarantee."""

    def fails(numbers: Iterable[int]) -> bool:
        return not simulate(outcome.plan, outcome.seed, tuple(numbers)).ok

    kept = shrink([fault.number for fault in outcome.faults], fails)
    return simulate(outcome.plan, outcome.seed, kept)


def replay_command(outcome: SeedResult) -> str:
    """The command that repeats the run."""
    plan = outcome.plan
    kinds = ",".join(sorted(kind.name.lower() for kind in plan.faults))
    only = ",".join(str(fault.number) for fault in outcome.faults) or "none"
    return (
        f"hourglass sim --seed {outcome.seed} --operators {plan.operators} --aggregators {plan.aggregators}"
        f" --phases {plan.phases} --faults {kinds} --only {only}"
        f"{' --other-chain' if plan.other_chain else ''}"
    )


def report(plan: Plan, tally: CampaignTotals) -> str:
    """A Markdown page."""
    lines = [
        "# Simulation report",
        "",
        f"{plan.operators} operators, {plan.aggregators} aggregators, at least {plan.phases} phases a seed.",
        "",
        "| | |",
        "|---|---|",
        f"| seeds, from {tally.first or 0} on | {tally.seeds:,} |",
        f"| broken promises | {len(tally.failed):,} |",
        f"| phases completed | {tally.completed:,} |",
        f"| of these signed before the chain had started them | {tally.ahead:,} |",
        f"| signed ahead in vain | {tally.in_vain:,} |",
        f"| messages of honest operators | {tally.messages:,} |",
        *(f"| {kind}s judged by the oracle | {count:,} |" for kind, count in sorted(tally.judged.items())),
        f"| moves of the adversary | {tally.played.total():,} |",
        f"| distinct moves, by message type and field | {len(tally.played):,} |",
        f"| submissions mined | {tally.transactions:,} |",
        f"| of these too late | {tally.duplicates:,} |",
        f"| too late per 1,000 phases | {tally.duplicates_per_thousand:.2f} |",
        f"| results delivered to consumers | {tally.delivered:,} |",
        *(f"| {what} | {count:,} |" for what, count in sorted(tally.scheduled.items())),
        f"| simulated time | {tally.virtual_s / 3600:,.1f} h |",
        f"| processor time | {tally.cpu_s:,.0f} s: {tally.phases_per_cpu_s:.0f} phases/s |",
        "",
        "| fault | times |",
        "|---|---|",
        *(f"| {name} | {count:,} |" for name, count in sorted(tally.faults.items())),
    ]
    for outcome in tally.failed:
        lines += ["", f"## Seed {outcome.seed}", "", *(f"- {one}" for one in outcome.violations)]
        lines += ["", f"    {replay_command(outcome)}"]
    return "\n".join(lines) + "\n"


MAX_RUNS = 200
"""The most simulations; after these the shortest list so far is used."""


def shrink(numbers: Sequence[int], fails: Callable[[Sequence[int]], bool]) -> tuple[int, ...]:
    """The fewest faults with which the simulation still fails (delta debugging: Zeller & Hildebrandt, 2002).

    `fails` is called with subsets of `numbers`, at most `MAX_RUNS` times; it must be true for all of them. Without any
    single one of the returned faults the simulation passes, unless the runs were used up.
    """
    kept, parts, runs = list(numbers), 2, 0
    if fails(()):
        return ()
    while len(kept) > 1 and runs < MAX_RUNS:
        size = -(-len(kept) // parts)
        for start in range(0, len(kept), size):
            rest = kept[:start] + kept[start + size :]
            runs += 1
            if fails(rest):
                kept, parts = rest, max(2, parts - 1)
                break
            if runs >= MAX_RUNS:
                break
        else:
            if parts >= len(kept):
                break
            parts = min(len(kept), 2 * parts)
    return tuple(kept)
