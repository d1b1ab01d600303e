"""`python -m tiers` and its plugins, on a small suite of their own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tiers import Tier, plan, rotation
from tiers.costs import Record
from tiers.plan import GATE, Entry

pytestmark = pytest.mark.processes

TESTS = Path(__file__).parents[1]
HEAD = """
import contextlib, os, pathlib, subprocess, sys
import pytest

@pytest.fixture(autouse=True)
def log(request):
    with open("ran", "a") as ran: ran.write(request.node.name + " ")
    pathlib.Path(request.node.name + ".nice").write_text(str(os.nice(0)))

def runs(name): return pathlib.Path("ran").read_text().split().count(name)
"""
SUITE = """
BURN = [sys.executable, "-c", "import time\\nwhile time.process_time() < 0.3: pass"]

def test_plain(): pass

def test_costly(): pass

@pytest.fixture(scope="session")
def set_up(): subprocess.run(BURN)

@pytest.mark.processes
def test_process(set_up): subprocess.run(BURN)

@pytest.mark.network
def test_network(): subprocess.run(["true", "hourglass", "dev"])

@pytest.mark.network
@pytest.mark.smoke
def test_smoke(): test_network()

@pytest.mark.soak
def test_soak(): raise AssertionError
"""
UNDECLARED = """
@pytest.fixture
def server(): subprocess.run(["true"])

def test_direct(): subprocess.run(["true"])

def test_in_fixture(server): pass

def test_caught():
    with contextlib.suppress(BaseException): subprocess.run(["true"])

@pytest.mark.processes
def test_too_much(): test_network()
"""
FAILING_PROPERTY = """
from hypothesis import given, strategies

@given(strategies.integers(0, 100))
def test_property(number): assert number < 10, f"{number} is too large"
"""
SAMPLE = "tests/test_sample.py"
COSTLY, NETWORK = (Tier.SLOW, f"{SAMPLE}::test_costly"), (Tier.NETWORK, f"{SAMPLE}::test_network")


def write_suite(folder, source, listed=None, register="No guarantee."):
    (folder / "tests" / "tiers").mkdir(parents=True)
    (folder / "docs").mkdir()
    (folder / SAMPLE).write_text(HEAD + source)
    (folder / "docs" / "test-register.md").write_text(register)
    plugins = "-p tiers.resources -p tiers.selection -p tiers.costs"
    (folder / "pytest.ini").write_text(f"[pytest]\naddopts = {plugins} -W ignore\n")
    plan.write(folder, listed or {})


def run(folder, *arguments):
    variables = {"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "COLUMNS": "200"}
    command = [sys.executable, "-m", *arguments]
    return subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True)


def make_test(folder):
    return run(folder, "pytest", "--quick", "--record=build/tiers/quick.json")


def ran(folder):
    return sorted(name.removeprefix("test_") for name in (folder / "ran").read_text().split())


def test_an_undeclared_resource_fails_the_test_and_names_the_mark(tmp_path):
    write_suite(tmp_path, SUITE + UNDECLARED)
    output = run(tmp_path, "pytest", "-m", "not soak").stdout
    for name in ("direct", "in_fixture", "caught"):
        assert f"::test_{name} - Failed: Mark this test with `pytest.mark.processes`" in output
    assert "::test_too_much - Failed: Mark this test with `pytest.mark.network`" in output
    assert "3 failed, 5 passed" in output


def test_a_failing_property_shows_its_counterexample(tmp_path):
    write_suite(tmp_path, FAILING_PROPERTY)
    output = run(tmp_path, "pytest").stdout
    assert "AssertionError: 10 is too large" in output
    assert "Mark this test" not in output


@pytest.mark.parametrize(("share", "rotating"), [("2", ["network"]), ("all", ["costly", "network"])])
def test_a_run_has_the_quick_tests_the_new_test_and_the_chosen_share(tmp_path, share, rotating):
    write_suite(tmp_path, SUITE, {COSTLY: Entry(1, 0, 1), NETWORK: Entry(2, 0, 1)})
    assert make_test(tmp_path).returncode == 0
    assert ran(tmp_path) == ["plain", "smoke"]
    done = run(tmp_path, "tiers", share)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ran(tmp_path) == sorted(["plain", "smoke", "process", *rotating])
    cpu_s = Record.load(tmp_path / "build" / "tiers" / "integration.json").tests[f"{SAMPLE}::test_process"]
    assert 0.25 < cpu_s < 0.55, "a child's CPU time counts, but not that of the session's set-up"
    live, process = (int((tmp_path / f"test_{name}.nice").read_text()) for name in ("network", "process"))
    assert process == min(live + 5, 19), "the tests that run beside containers must not starve them"


def test_a_run_fails_if_a_test_was_left_out_or_another_share_is_over_budget(tmp_path):
    write_suite(tmp_path, SUITE, {NETWORK: Entry(2, 2 * plan.SHARE_S, 1)})
    done = run(tmp_path, "tiers", "1")
    assert done.returncode == 1
    assert f"Not run: {SAMPLE}::test_plain\n" in done.stdout
    assert "Over budget: share 2 " in done.stdout
    assert run(tmp_path, "tiers", "plan").returncode == 1


def test_a_run_refuses_a_guarantee_without_a_test_in_the_gate_until_the_plan_moves_one(tmp_path):
    write_suite(tmp_path, SUITE, {NETWORK: Entry(2, plan.GATE_S - 1, 1)}, "Safe (`test_network`).")
    done = run(tmp_path, "tiers", "2")
    assert (done.returncode, done.stdout.splitlines()[-1][-22:]) == (1, "Safe (`test_network`).")
    assert run(tmp_path, "tiers", "plan").returncode == 0
    assert plan.read(tmp_path)[NETWORK].share == GATE


@pytest.mark.parametrize(
    ("mark", "failures", "runs", "code"), [("network", 1, 2, 0), ("network", 2, 2, 1), ("gate", 1, 1, 1)]
)
def test_only_a_test_with_processes_may_fail_once_and_is_then_named(tmp_path, mark, failures, runs, code):
    source = f"@pytest.mark.{mark}\ndef test_rare(): assert runs('test_rare') > {failures}"
    write_suite(tmp_path, source, {(Tier.SLOW, f"{SAMPLE}::test_rare"): Entry(GATE, 0, 1)})
    done = run(tmp_path, "tiers", "1")
    assert (done.returncode, ran(tmp_path)) == (code, ["rare"] * runs)
    verdict = "Failed" if code else "Passed only on a second run, so find the cause"
    assert f"{verdict}: {SAMPLE}::test_rare\n" in done.stdout


def test_a_live_test_of_make_test_may_fail_once_and_is_then_named(tmp_path):
    write_suite(tmp_path, "@pytest.mark.smoke\ndef test_rare(): assert runs('test_rare') > 1")
    assert make_test(tmp_path).returncode == 1
    assert run(tmp_path, "tiers", "retry").returncode == 0
    assert f"find the cause: {SAMPLE}::test_rare\n" in run(tmp_path, "tiers", "1").stdout


def test_a_fix_meets_the_same_share_and_the_next_issue_the_next_share(tmp_path, monkeypatch):
    def commit():
        git = [
            "git",
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@example.org",
            "-c",
            "commit.gpgsign=false",
        ]
        for arguments in (["init"], ["add", "."], ["commit", "--allow-empty", "-m", "Change"]):
            subprocess.run([*git, *arguments], cwd=tmp_path, capture_output=True, check=True)
        return rotation.due_share(tmp_path)

    monkeypatch.setattr(rotation, "MAX_COMMITS", 3)
    (tmp_path / ".ci").mkdir()
    (tmp_path / rotation.FILE).write_text("4\n")
    assert [commit() for _ in range(4)] == [4, 4, 4, 5], "a forgotten share advances in the end"
    assert rotation.advance(tmp_path) == rotation.due_share(tmp_path) == commit() == 6
    assert rotation.advance(tmp_path) == rotation.due_share(tmp_path) == commit() == 1
