"""The plan: the cost of each test that `make test` does not run, and whether it is in the gate or in a share.

Costs are CPU seconds on the reference machine. A test that the plan does not list is in the gate.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tiers import Case, Tier, Unit, file_of

FILE = Path("tests", "tiers", "plan.txt")
HEADER = "# Written by `make plan`: share (0 is the gate), tier, CPU seconds, cases, name\n"
GATE, SHARES = 0, (1, 2, 3, 4, 5, 6)

QUICK_S, GATE_S, SHARE_S = 90, 1_150, 1_200
"""The budgets. The gate and one share fill the 35 minutes of `.ci/run`, so never raise them, or add a share."""
NOISE = 1.1
"""A run may exceed a budget by this factor. The plan itself may not."""
NEW_TESTS_S = 200
"""The part of the gate that the plan leaves free for new tests, while the shares have room."""
QUICK_TESTS_S = 55
"""The part of `make test` that the plan fills. Collecting the tests costs as much again, and has no budget."""


@dataclass(frozen=True, slots=True)
class Entry:
    share: int
    cpu_s: float
    cases: int


Plan = dict[Unit, Entry]
Costs = Mapping[Unit, float]


def read(root: Path) -> Plan:
    lines = (root / FILE).read_text("utf-8").splitlines() if (root / FILE).exists() else []
    return {
        (Tier(tier), group): Entry(int(share), float(cpu_s), int(cases))
        for share, tier, cpu_s, cases, group in map(str.split, lines[1:])
    }


def write(root: Path, plan: Plan) -> None:
    lines = (
        f"{entry.share} {tier:11} {entry.cpu_s:6.2f} {entry.cases:3} {group}\n"
        for (tier, group), entry in sorted(plan.items(), key=lambda item: item[0][::-1])
    )
    (root / FILE).write_text(HEADER + "".join(lines), "utf-8")


def is_quick(case: Case, plan: Plan) -> bool:
    return case.tier == Tier.QUICK or (case.tier == Tier.SLOW and case.unit not in plan)


def shares_of(cases: Sequence[Case], plan: Plan) -> dict[Unit, int]:
    """Return the share of each unit that `make test` does not run. A unit with a new case is in the gate."""
    counts, pinned = Counter(case.unit for case in cases), {case.unit for case in cases if case.is_pinned}
    rotating = {unit for unit, entry in plan.items() if counts[unit] <= entry.cases} - pinned
    return {
        case.unit: plan[case.unit].share if case.unit in rotating else GATE
        for case in cases
        if not is_quick(case, plan)
    }


def slowness(plan: Plan, measured: Costs) -> float | None:
    """Return this machine's CPU seconds for one of the reference machine, or None if no listed test has run."""
    ratios = sorted(
        (measured[unit] / entry.cpu_s, entry.cpu_s)
        for unit, entry in plan.items()
        if measured.get(unit) and entry.cpu_s and unit[0] != Tier.CONTAINERS
    )
    # The weighted median ignores the tests that have really changed.
    remaining = sum(weight for _, weight in ratios) / 2
    for ratio, weight in ratios:
        if (remaining := remaining - weight) <= 0:
            return ratio
    return None


def current_costs(plan: Plan, measured: Costs) -> dict[Unit, float]:
    """Return the listed costs, and the measured cost of each unit that is new or has clearly changed."""
    costs, factor = {unit: entry.cpu_s for unit, entry in plan.items()}, slowness(plan, measured)
    if factor is None and any(costs.values()):
        return costs
    for unit, cpu_s in measured.items():
        # Containers are charged for their duration, which varies more than CPU time, and with the machine's load.
        scaled, band = (cpu_s, 2) if unit[0] == Tier.CONTAINERS else (cpu_s / (factor or 1), 1.3)
        if unit not in costs or not costs[unit] / band <= scaled <= costs[unit] * band:
            costs[unit] = scaled
    return costs


def totals(shares: Mapping[Unit, int], costs: Costs) -> dict[int, float]:
    """Return the cost of the gate and of each share."""
    sums = dict.fromkeys((GATE, *SHARES), 0.0)
    for unit, share in shares.items():
        sums[share] += costs.get(unit, 0)
    return sums


def budget_s(share: int) -> int:
    return GATE_S if share == GATE else SHARE_S


def _too_costly_for_make_test(quick: Iterable[Case], costs: Costs) -> Iterator[Unit]:
    """Yield the units with the costliest cases, until the others fit."""
    counts = Counter(case.unit for case in quick if case.unit in costs)
    excess_s = sum(costs[unit] for unit in counts) - QUICK_TESTS_S
    for unit in sorted(counts, key=lambda unit: costs[unit] / counts[unit], reverse=True):
        if excess_s > 0 and unit[0] == Tier.SLOW:
            excess_s -= costs[unit]
            yield unit


def place(cases: Sequence[Case], costs: Costs, earlier: Plan, required: Collection[Unit]) -> Plan:
    """Divide the tests among `make test`, the gate and the shares. The result may exceed a budget.

    The gate gets the required, the pinned and the new tests, and then the files with the cheapest tests. A file's other
    tests go to one share, because they may have a costly fixture in common.
    """
    counts, before = Counter(case.unit for case in cases), shares_of(cases, earlier)
    units = [unit for unit in before if unit in costs]
    units += _too_costly_for_make_test([case for case in cases if case.unit not in before], costs)
    new = {unit for unit in units if unit not in earlier or counts[unit] > earlier[unit].cases}
    fixed = {*required, *(case.unit for case in cases if case.is_pinned), *(new if earlier else ())}
    shares = {unit: GATE for unit in units if unit in fixed}
    files = defaultdict[str, list[Unit]](list)
    for unit in units:
        if unit not in fixed:
            files[file_of(unit[1])].append(unit)
    file_costs = {file: sum(costs[unit] for unit in members) for file, members in files.items()}
    loads = totals(shares, costs)

    def assign(file: str, share: int) -> None:
        shares.update(dict.fromkeys(files.pop(file), share))
        loads[share] += file_costs[file]

    def fits(file: str, share: int) -> bool:
        return loads[share] + file_costs[file] <= budget_s(share)

    # Whole files never fill a share exactly.
    overflow_s = sum(costs[unit] for unit in units) - 0.97 * len(SHARES) * SHARE_S
    for file in sorted(files, key=lambda file: file_costs[file] / sum(counts[unit] for unit in files[file])):
        if loads[GATE] < max(GATE_S - NEW_TESTS_S, overflow_s) and fits(file, GATE):
            assign(file, GATE)
    # A file keeps its share if it can, because a move may postpone its next run.
    for file in sorted(files, key=file_costs.__getitem__, reverse=True):
        share = max(before.get(unit, GATE) for unit in files[file])
        if share != GATE and fits(file, share):
            assign(file, share)
    for file in sorted(files, key=file_costs.__getitem__, reverse=True):
        assign(file, min(SHARES, key=loads.__getitem__))
    return {unit: Entry(share, round(costs[unit], 2), counts[unit]) for unit, share in shares.items()}


def longest_files_first(cases: Iterable[Case], plan: Plan) -> list[Case]:
    """Order the tests so that no long file starts last, and leaves the other workers idle."""
    ordered, file_costs = list(cases), Counter[str]()
    for unit in {case.unit for case in ordered}:
        # A new live test is likely to be long.
        unlisted_s = 30 if unit[0] in (Tier.NETWORK, Tier.CONTAINERS) else 1
        file_costs[file_of(unit[1])] += plan[unit].cpu_s if unit in plan else unlisted_s
    return sorted(ordered, key=lambda case: -file_costs[file_of(case.id)])
