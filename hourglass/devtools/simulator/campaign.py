"""Simulates many seeds in parallel processes and summarizes the results."""

import multiprocessing
import os
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field, fields
from functools import partial

from hourglass.devtools.simulator.invariants import EventCounts
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import SeedResult, simulate

SEEDS_PER_CHUNK = 4
"""Number of seeds assigned to a worker process at a time."""


@dataclass(slots=True)
class CampaignTotals(EventCounts):
    """The totals of many seeds."""

    seeds: int = 0
    first: int | None = None
    """The first seed. The other seeds follow consecutively."""
    virtual_s: float = 0.0
    cpu_s: float = 0.0
    faults: Counter[str] = field(default_factory=Counter)
    failed: list[SeedResult] = field(default_factory=list)

    def add(self, outcome: SeedResult) -> None:
        """Add a seed's result."""
        self.seeds += 1
        self.first = outcome.seed if self.first is None else self.first
        for counter in fields(EventCounts):
            setattr(self, counter.name, getattr(self, counter.name) + getattr(outcome.counts, counter.name))
        self.virtual_s += outcome.virtual_s
        self.cpu_s += outcome.cpu_s
        self.faults.update(fault.kind.name for fault in outcome.faults)
        if not outcome.ok:
            self.failed.append(outcome)

    @property
    def phases_per_cpu_s(self) -> float:
        """Completed phases per second of CPU time."""
        return self.completed / self.cpu_s if self.cpu_s else 0.0

    @property
    def duplicates_per_thousand_phases(self) -> float:
        """Duplicate (reverted) submissions per thousand completed phases."""
        return 1_000 * self.duplicates / self.completed if self.completed else 0.0


def run_seeds(plan: Plan, seeds: Sequence[int], jobs: int = 0) -> Iterator[SeedResult]:
    """Yield each seed's result in order. `jobs` is the number of processes; 0 means one per core."""
    run = partial(simulate, plan)
    workers = jobs or os.cpu_count() or 1
    if workers == 1 or len(seeds) == 1:
        yield from map(run, seeds)
        return
    # A forked worker needs no imports, and leaves no server process behind. Forking is unsafe on macOS.
    context = multiprocessing.get_context("fork" if sys.platform == "linux" else None)
    with ProcessPoolExecutor(workers, context, initializer=_exit_with_parent) as pool:
        try:
            yield from pool.map(run, seeds, chunksize=SEEDS_PER_CHUNK)
        except BaseException:
            # Otherwise, shutting down the pool would wait minutes for the running seeds.
            for worker in multiprocessing.active_children():
                worker.terminate()
            raise


def _exit_with_parent() -> None:
    """Make this worker process exit when its parent exits, and ignore Ctrl-C. The worker also exits if the parent is
    already gone.

    Killing the process group is not enough, because a new worker could join the group just after the kill.
    """
    os.setpgid(0, 0)
    parent = multiprocessing.parent_process()
    assert parent is not None

    def watch() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=watch, daemon=True).start()


def shrink_failure(outcome: SeedResult) -> SeedResult:
    """Shrink a failing seed to a minimal set of faults that still violates an invariant, and return that run."""

    def fails(numbers: Iterable[int]) -> bool:
        return not simulate(outcome.plan, outcome.seed, tuple(numbers)).ok

    kept = minimize_faults([fault.number for fault in outcome.faults], fails)
    return simulate(outcome.plan, outcome.seed, kept)


def replay_command(outcome: SeedResult) -> str:
    """Return the `hourglass sim` command that reproduces the run."""
    plan = outcome.plan
    kinds = ",".join(sorted(kind.name.lower() for kind in plan.faults))
    only = ",".join(str(fault.number) for fault in outcome.faults) or "none"
    return (
        f"hourglass sim --seed {outcome.seed} --operators {plan.operators} --aggregators {plan.aggregators}"
        f" --phases {plan.phases} --faults {kinds} --only {only}"
        f"{' --other-chain' if plan.other_chain else ''}{' --own-tables' if plan.own_tables else ''}"
    )


def render_report(plan: Plan, tally: CampaignTotals) -> str:
    """Render the campaign's totals and failures as a Markdown report."""
    lines = [
        "# Simulation report",
        "",
        f"{plan.operators} operators, {plan.aggregators} aggregators, at least {plan.phases} phases per seed.",
        "",
        "| | |",
        "|---|---|",
        f"| seeds, starting at {tally.first or 0} | {tally.seeds:,} |",
        f"| seeds with invariant violations | {len(tally.failed):,} |",
        f"| phases completed | {tally.completed:,} |",
        f"| phases completed speculatively | {tally.speculative:,} |",
        f"| phases with discarded speculative signatures | {tally.speculation_discarded:,} |",
        f"| messages from honest operators | {tally.messages:,} |",
        *(
            f"| {kind}s checked by the oracle | {count:,} |"
            for kind, count in sorted(tally.checked_signatures.items())
        ),
        f"| message mutations by the adversary | {tally.mutations.total():,} |",
        f"| distinct mutations, by message type and field | {len(tally.mutations):,} |",
        f"| submissions mined | {tally.transactions:,} |",
        f"| duplicate submissions | {tally.duplicates:,} |",
        f"| duplicates per 1,000 phases | {tally.duplicates_per_thousand_phases:.2f} |",
        f"| results delivered to consumers | {tally.delivered:,} |",
        f"| stream settlements | {tally.settlements:,} |",
        f"| corrections of settlements | {tally.corrections:,} |",
        f"| stream refunds | {tally.refunds:,} |",
        f"| stream renewals | {tally.renewals:,} |",
        *(f"| {label} | {count:,} |" for label, count in sorted(tally.scheduled.items())),
        *(f"| {label} | {count:,} |" for label, count in sorted(tally.races.items())),
        *(f"| {label} | {count:,} |" for label, count in sorted(tally.handovers.items())),
        *(
            f"| attack on handovers: {name} | {count:,} |"
            for name, count in sorted(tally.handover_attacks.items())
        ),
        f"| simulated time | {tally.virtual_s / 3600:,.1f} h |",
        f"| processor time | {tally.cpu_s:,.0f} s: {tally.phases_per_cpu_s:.0f} phases/s |",
        "",
        "| fault | times |",
        "|---|---|",
        *(f"| {name} | {count:,} |" for name, count in sorted(tally.faults.items())),
    ]
    for outcome in tally.failed:
        lines += ["", f"## Seed {outcome.seed}", "", *(f"- {violation}" for violation in outcome.violations)]
        lines += ["", f"    {replay_command(outcome)}"]
    return "\n".join(lines) + "\n"


MAX_SHRINK_RUNS = 200
"""The maximum number of simulations to run while minimizing the faults of a failing seed. At the limit, the smallest
failing set found so far is reported.
"""


def minimize_faults(numbers: Sequence[int], fails: Callable[[Sequence[int]], bool]) -> tuple[int, ...]:
    """Reduce a failing simulation's faults to a minimal subset that still fails.

    The algorithm is delta debugging (Zeller & Hildebrandt, 2002). `fails` tests a non-empty subset, and must return
    True for the full list `numbers`. Every fault in the result is needed for the failure, unless the search stopped
    after `MAX_SHRINK_RUNS` tests.
    """
    kept = list(numbers)
    parts = 2
    runs = 0
    if fails(()):
        return ()
    while len(kept) > 1 and runs < MAX_SHRINK_RUNS:
        size = -(-len(kept) // parts)
        for start in range(0, len(kept), size):
            rest = kept[:start] + kept[start + size :]
            runs += 1
            if fails(rest):
                kept = rest
                parts = max(2, parts - 1)
                break
            if runs >= MAX_SHRINK_RUNS:
                break
        else:
            if parts >= len(kept):
                break
            parts = min(len(kept), 2 * parts)
    return tuple(kept)
