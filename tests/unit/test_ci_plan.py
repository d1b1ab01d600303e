"""CI's plan: which tests run when, and what they may cost."""

import sys
from pathlib import Path

import pytest
import yaml
from tiers import Case, Tier, file_of, plan
from tiers.guarantees import REGISTER, cheapest_cover, cited_units, guarantees
from tiers.plan import GATE, SHARES, Entry

ROOT = Path(__file__).parents[2]


def case(name, tier=Tier.INTEGRATION, is_pinned=False):
    return Case(name, tier, name.partition("[")[0], is_pinned)


def suite(total_s, prefix="old"):
    """Return files of two tests each, which cost from 1 to 9 s a test and about `total_s` together."""
    cases = [case(f"{prefix}{number // 2}.py::test_{number}") for number in range(int(total_s / 5))]
    return cases, {test.unit: 1 + number // 2 % 9 for number, test in enumerate(cases)}


def is_within_budget(placed):
    sums = plan.totals(
        {unit: entry.share for unit, entry in placed.items()},
        {unit: entry.cpu_s for unit, entry in placed.items()},
    )
    return all(cost_s <= plan.budget_s(share) for share, cost_s in sums.items())


CAPACITY_S = plan.GATE_S + len(SHARES) * plan.SHARE_S


def test_the_committed_plan_is_within_its_budgets():
    listed = plan.read(ROOT)
    assert {entry.share for entry in listed.values()} == {GATE, *SHARES}
    assert is_within_budget(listed)


def test_a_new_test_a_new_case_and_a_pinned_test_are_in_the_gate():
    old, grown, pinned = case("a.py::old"), case("a.py::grown[1]"), case("a.py::pinned", is_pinned=True)
    cases = [old, grown, case("a.py::grown[2]"), pinned, new := case("a.py::new", Tier.NETWORK)]
    listed = {test.unit: Entry(3, 5, 1) for test in (old, grown, pinned)}
    assert plan.shares_of(cases, listed) == {old.unit: 3, grown.unit: GATE, pinned.unit: GATE, new.unit: GATE}


def test_the_costliest_tests_leave_make_test_until_the_others_fit():
    smoke, cheap = case("a.py::smoke", Tier.QUICK), [case(f"a.py::cheap[{n}]", Tier.SLOW) for n in range(50)]
    costly, costlier = case("a.py::costly", Tier.SLOW), case("a.py::costlier", Tier.SLOW)
    costs = {smoke.unit: 20, cheap[0].unit: plan.QUICK_TESTS_S - 25, costly.unit: 4, costlier.unit: 6}
    cases = [smoke, *cheap, costly, costlier]
    placed = plan.place(cases, costs, {}, ())
    assert [test for test in cases if not plan.is_quick(test, placed)] == [costlier]


def test_the_gate_gets_the_required_and_the_cheapest_tests_and_leaves_room():
    cases, costs = suite(0.9 * CAPACITY_S)
    required = max(costs, key=costs.get)
    placed = plan.place(cases, costs, {}, [required])
    gate = {unit for unit, entry in placed.items() if entry.share == GATE}
    assert is_within_budget(placed)
    assert required in gate
    assert max(costs[unit] for unit in gate - {required}) <= min(costs[unit] for unit in costs.keys() - gate)
    assert sum(costs[unit] for unit in gate) == pytest.approx(plan.GATE_S - plan.NEW_TESTS_S, abs=20)
    places = {(file_of(unit[1]), entry.share) for unit, entry in placed.items() if unit not in gate}
    assert len(places) == len({file for file, _ in places}), "a file's rotating tests are in one share"


def test_new_tests_displace_old_ones_from_the_gate_and_no_test_changes_its_share():
    cases, costs = suite(0.8 * CAPACITY_S)
    first = plan.place(cases, costs, {}, ())
    new_cases, new_costs = suite(300, "new")
    second = plan.place(cases + new_cases, costs | new_costs, first, ())
    assert is_within_budget(second)
    assert {second[unit].share for unit in new_costs} == {GATE}
    assert all(second[unit] == entry for unit, entry in first.items() if entry.share != GATE)


@pytest.mark.parametrize(("fill", "fits"), [(0.97, True), (1.02, False)])
def test_a_suite_fits_only_below_the_sum_of_the_budgets(fill, fits):
    assert is_within_budget(plan.place(*suite(fill * CAPACITY_S), {}, ())) == fits


@pytest.mark.parametrize("slowness", [0.5, 1, 2])
def test_only_real_growth_counts_whatever_the_machine(slowness):
    _, costs = suite(500)
    listed = {unit: Entry(GATE, cpu_s, 1) for unit, cpu_s in costs.items()}
    measured = {
        unit: cpu_s * (0.9, 1, 1.15)[number % 3] for number, (unit, cpu_s) in enumerate(costs.items())
    }
    changed = {next(iter(costs)): 60, case("a.py::new").unit: 40}
    on_this_machine = {unit: cpu_s * slowness for unit, cpu_s in (measured | changed).items()}
    assert plan.slowness(listed, on_this_machine) == pytest.approx(slowness)
    assert plan.current_costs(listed, on_this_machine) == pytest.approx(costs | changed)


def test_measurements_without_a_listed_test_change_no_cost():
    listed = {case("a.py::old").unit: Entry(GATE, 5, 1)}
    assert plan.current_costs(listed, {case("a.py::new").unit: 9}) == dict.fromkeys(listed, 5)


def test_a_guarantee_needs_a_python_test_unless_foundry_tests_it(tmp_path):
    rows = ["| Safe. | `test_a`, `test_soaked` |", "| Live. | `test_soaked` |", "| Cheap. | |"]
    page = [
        "| Guarantee | Tests |",
        "|---|---|",
        *rows,
        "| Paid. | `test_Pays` |",
        "",
        "Fast (`test_b`).",
        "",
        "So.",
    ]
    (tmp_path / "contracts" / "test").mkdir(parents=True)
    (tmp_path / "contracts" / "test" / "A.t.sol").write_text("function test_Pays() public {}")
    (tmp_path / REGISTER).parent.mkdir()
    (tmp_path / REGISTER).write_text("\n".join(page))
    assert cited_units(tmp_path, [test := case("a.py::test_a[1]")]) == {
        rows[0]: {test.unit},
        rows[1]: set(),
        rows[2]: set(),
        "Fast (`test_b`).": set(),
    }
    assert len(list(guarantees((ROOT / REGISTER).read_text("utf-8")))) > 200


def test_each_guarantee_gets_its_cheapest_test_unless_the_gate_has_one_already():
    cited = {"a": {"cheap", "live"}, "b": {"live"}, "c": {"pinned", "cheap"}, "d": {"cheaper", "cheap"}}
    costs = {"live": 30, "pinned": 20, "cheap": 2, "cheaper": 1}
    assert cheapest_cover(cited, costs, {"pinned"}) == {"pinned", "live", "cheaper"}


def test_the_github_workflow_runs_every_share():
    jobs = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_bytes())["jobs"]
    assert {"run": ".ci/run all"} in jobs["ci"]["steps"]


def test_no_end_to_end_or_container_test_is_left_to_the_soak_suite() -> None:
    """The exceptions repeat tests of CI: on each Debian release, with the real pandas and OpenAI SDK, with a keeper
    guide's own contract in place of the template's, with every template in every mode, with keys in place of Safes, and
    from further commits of version 0.5.0. The rehearsal is repeated on 12 s blocks, for each template, and interrupted.
    """
    sources = [path for folder in ("e2e", "containers") for path in (ROOT / "tests" / folder).rglob("*.py")]
    marked = {path.name for path in sources if "mark.soak" in path.read_text("utf-8")}
    assert marked == {
        "test_rehearsal.py",
        "test_debian.py",
        "test_keeper_guides.py",
        "test_launch_guide.py",
        "test_templates.py",
        "test_update.py",
        "test_uv_project_guide.py",
    }


def test_collecting_the_tests_leaves_no_project_on_the_import_path() -> None:
    """Another project's `import workflow` would find it. Load a project in a test, or inside `isolated()`."""
    assert [folder for folder in sys.path if Path(folder, "workflow.py").exists()] == []
