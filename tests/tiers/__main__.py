"""`python -m tiers COMMAND`, in the repository's root:

due | 1..6 | all   after `make test`, run the gate and the due share, that share or every share
retry              after a failed `make test`, run its failed live tests once more
plan               rewrite the plan from the latest runs
next               make the next share due
"""

import sys
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from tiers import Case, Tier, Unit, plan, rotation, sessions
from tiers.guarantees import cheapest_cover, cited_units
from tiers.plan import GATE, SHARES
from tiers.sessions import say

ROOT = Path.cwd()
MAX_RETRIES = 3
"""More failed tests than this point to the change, and not to chance."""
LISTED = 10
TESTS_FAILED = 1


def measure(cases: Iterable[Case]) -> dict[Unit, float]:
    """Return the CPU seconds of each unit in the latest runs. A failed test may have idled until its timeout."""
    records = [sessions.record_of(tier) for tier in Tier]
    seconds = {test: cpu_s for record in records for test, cpu_s in record.tests.items()}
    failed = {test for record in records for test in record.failed}
    measured, unknown = Counter[Unit](), set[Unit]()
    for case in cases:
        measured[case.unit] += seconds.get(case.id, 0)
        if case.id in failed or case.id not in seconds:
            unknown.add(case.unit)
    return {unit: cpu_s for unit, cpu_s in measured.items() if unit not in unknown}


def retry(cases: Iterable[Case], failed: Sequence[str]) -> bool:
    """Run the failed tests again if chance may explain them, and return True if all pass now."""
    with_processes = {case.id for case in cases if case.tier != Tier.SLOW}
    if not 0 < len(failed) <= MAX_RETRIES or not with_processes.issuperset(failed):
        return False
    say("── second run, alone")
    return sessions.run_alone(failed)


def check_budgets(parts: Mapping[str, tuple[float, int]], allowance: float, remedy: str) -> list[str]:
    """Print each part's cost and budget, and return the problems."""
    say(
        *(
            f"{name:12} {cost_s:6,.0f} of {budget_s:5,} CPU seconds"
            for name, (cost_s, budget_s) in parts.items()
        )
    )
    return [
        f"Over budget: {name} costs {cost_s:,.0f} CPU seconds instead of {budget_s:,}. {remedy}"
        for name, (cost_s, budget_s) in parts.items()
        if cost_s > budget_s * allowance
    ]


def parts_of(shares: Mapping[Unit, int], costs: plan.Costs) -> dict[str, tuple[float, int]]:
    return {
        "the gate" if share == GATE else f"share {share}": (cost_s, plan.budget_s(share))
        for share, cost_s in plan.totals(shares, costs).items()
    }


def run(chosen: Collection[int]) -> list[str]:
    """Run the gate and the chosen shares, and return the problems."""
    cases, listed = sessions.collect(), plan.read(ROOT)
    shares = plan.shares_of(cases, listed)
    if unguarded := [
        f"The gate has no test of this guarantee. Cite a test that CI runs, and run `make plan`: {text[:100]}"
        for text, units in cited_units(ROOT, cases).items()
        if all(shares.get(unit, GATE) != GATE for unit in units)
    ]:
        return unguarded
    say(f"Running the gate and share {', '.join(map(str, chosen))}. Begin each issue with `make next-share`.")
    due = [case for case in cases if shares.get(case.unit, GATE) in (GATE, *chosen)]
    later = plan.longest_files_first((case for case in due if case.unit in shares), listed)
    for tier in {*Tier} - {Tier.QUICK}:
        (sessions.RECORDS / f"{tier}.json").unlink(missing_ok=True)
    codes = sessions.run_tiers({tier: [case.id for case in later if case.tier == tier] for tier in Tier})

    records = {tier: sessions.record_of(tier) for tier in Tier}
    problems = [
        f"The {tier} tier ended with exit code {code}."
        for tier, code in codes.items()
        if code != (TESTS_FAILED if records[tier].failed else 0)
    ]
    ran = {test for record in records.values() for test in record.tests}
    problems += [f"Not run: {case.id}" for case in due if case.id not in ran][:LISTED]
    retried = [*records[Tier.QUICK].failed]
    if failed := [test for tier in codes for test in records[tier].failed]:
        if retry(cases, failed):
            retried += failed
        else:
            problems += [f"Failed: {test}" for test in failed]

    say(f"\n{'tier':12} {'tests':>7} {'minutes':>8} {'CPU seconds':>12}")
    for tier, record in records.items():
        say(f"{tier:12} {len(record.tests):7,} {record.wall_s / 60:8.1f} {record.cpu_s:12,.0f}")
    problems += judge_costs(cases, listed)
    say(*(f"Passed only on a second run, so find the cause: {test}" for test in retried))
    say(f"Ran {len(ran):,} of {len(cases):,} tests. {len(retried)} needed a second run.")
    return problems


def judge_costs(cases: Sequence[Case], listed: plan.Plan) -> list[str]:
    """Print the costs of the latest runs and the tests that added most, and return the problems."""
    measured, shares = measure(cases), plan.shares_of(cases, listed)
    costs, slowness = plan.current_costs(listed, measured), plan.slowness(listed, measured) or 1
    say(
        f"\nThis machine needs {slowness:.2f} times the reference machine's CPU time. On the reference machine:"
    )
    parts = {"make test": (sum(sessions.record_of(Tier.QUICK).tests.values()) / slowness, plan.QUICK_S)}
    problems = check_budgets(parts | parts_of(shares, costs), plan.NOISE, "Run `make plan`.")
    if problems:
        growth = Counter(
            {unit: costs[unit] - (listed[unit].cpu_s if unit in listed else 0) for unit in costs}
        )
        say(
            "Growth since the plan:",
            *(f"{cpu_s:+8.1f}  {unit[1]}" for unit, cpu_s in growth.most_common(LISTED)),
        )
    return problems


def replan() -> list[str]:
    """Rewrite the plan, and return the problems."""
    cases, earlier = sessions.collect(), plan.read(ROOT)
    costs = plan.current_costs(earlier, measure(cases))
    pinned = {case.unit for case in cases if case.is_pinned}
    placed = plan.place(cases, costs, earlier, cheapest_cover(cited_units(ROOT, cases), costs, pinned))
    plan.write(ROOT, placed)
    remedy = f"Make tests cheaper, or replace old ones. {plan.FILE} lists their costs."
    return check_budgets(parts_of(plan.shares_of(cases, placed), costs), 1, remedy)


def main(command: str) -> int:
    problems = []
    if command == "retry":
        return int(not retry(sessions.collect(), sessions.record_of(Tier.QUICK).failed))
    if command == "next":
        say(f"Share {rotation.advance(ROOT)} is due. Commit {rotation.FILE}.")
    elif command == "plan":
        problems = replan()
    elif command == "all":
        problems = run(SHARES)
    elif command == "due" or command in map(str, SHARES):
        problems = run([rotation.due_share(ROOT) if command == "due" else int(command)])
    else:
        sys.exit(__doc__)
    say(*problems)
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main(" ".join(sys.argv[1:])))
