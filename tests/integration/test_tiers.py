"""The tier plugins, on a small suite of their own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from tiers import Tier
from tiers.resources import may_have_tier

pytestmark = pytest.mark.processes

TESTS = Path(__file__).parents[1]
SUITE = """
import contextlib, subprocess, sys, time
import pytest

BURN = [sys.executable, "-c", "import time\\nwhile time.process_time() < 0.3: pass"]

def test_plain(): pass

@pytest.mark.slow
def test_costly(): pass

@pytest.mark.processes
def test_process(): subprocess.run(BURN)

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

@pytest.mark.slow
def test_slow(): subprocess.run(["true"])

@pytest.mark.processes
def test_too_much(): test_network()
"""


def write_suite(folder, source):
    (folder / "tests").mkdir()
    (folder / "tests" / "test_sample.py").write_text(source)
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p tiers.resources -p tiers.costs -W ignore\n")


def run(folder, *arguments):
    variables = {"PYTHONPATH": str(TESTS), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "COLUMNS": "200"}
    command = [sys.executable, "-m", *arguments]
    return subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True)


def run_tier(folder, tier):
    done = run(folder, "pytest", "--tier", tier)
    assert done.returncode == 0, done.stdout + done.stderr
    record = json.loads((folder / "build" / "tiers" / f"{tier}.json").read_text())
    return {test.partition("::")[2]: cpu_s for test, cpu_s in record["tests"].items()}


def test_an_undeclared_resource_fails_the_test_and_names_the_mark(tmp_path):
    write_suite(tmp_path, SUITE + UNDECLARED)
    output = run(tmp_path, "pytest", "-m", "not soak").stdout
    for name in ("direct", "in_fixture", "caught", "slow"):
        assert f"::test_{name} - Failed: Mark this test with `pytest.mark.processes`" in output
    assert "::test_too_much - Failed: Mark this test with `pytest.mark.network`" in output
    assert "4 failed, 5 passed" in output


def test_the_report_fails_until_the_tiers_have_run_every_test(tmp_path):
    write_suite(tmp_path, SUITE)
    assert run_tier(tmp_path, "quick").keys() == {"test_plain", "test_smoke"}
    assert run_tier(tmp_path, "slow").keys() == {"test_costly"}
    costs = run_tier(tmp_path, "integration")
    assert costs.keys() == {"test_process"}
    assert costs["test_process"] > 0.25, "a child's CPU time counts"
    report = run(tmp_path, "tiers")
    assert report.returncode == 1
    assert "No tier ran tests/test_sample.py::test_network\n" in report.stdout
    assert run_tier(tmp_path, "network").keys() == {"test_network"}
    report = run(tmp_path, "tiers")
    assert (report.returncode, report.stdout.splitlines()[-1]) == (0, "The tiers ran 5 of 5 tests.")


@pytest.mark.parametrize(
    ("source", "tiers"),
    [
        ("", {"quick", "integration"}),
        ("@pytest.mark.slow", {"quick", "slow", "integration"}),
        ("pytestmark = pytest.mark.slow", {"slow", "integration"}),
        ("pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]", {"network"}),
        ("pytestmark = pytest.mark.network\n@pytest.mark.smoke", {"quick", "network"}),
    ],
)
def test_a_file_is_imported_only_for_the_tiers_that_its_marks_allow(source: str, tiers: set[str]) -> None:
    assert {tier for tier in Tier if may_have_tier(source, tier)} == tiers
