"""The mutants fit the code and the tests as they are, and only a real failure counts as a catch."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest
from mutants.copies import ROOT, project_copy
from mutants.hunting import hunt
from mutants.mutant import Mutant
from mutants.outcomes import FAILED, classify
from mutants.planted import MUTANTS

TOY = """
LIMIT, UNTESTED = 1, 1
"""
TOY_TESTS = """
import pytest
from limits import LIMIT

@pytest.mark.parametrize("most", [2, pytest.param(1, marks=pytest.mark.soak)])
def test_with_a_soak_case(most):
    assert LIMIT <= most

def test_limit():
    assert LIMIT == 1

def test_broken():
    assert LIMIT == 0
"""


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_mutant_applies_and_names_a_test_that_ci_runs(mutant: Mutant) -> None:
    ast.parse(mutant.apply((ROOT / mutant.file).read_text("utf-8")))
    file, name = mutant.test.split("::")
    statements = ast.parse((ROOT / file).read_text("utf-8")).body
    tests = {
        node.name: node for node in statements if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    assert name in tests, f"Update the mutant {mutant.name!r} in tests/mutants/planted.py."
    nodes = [*tests[name].decorator_list, *(node for node in statements if isinstance(node, ast.Assign))]
    # Single cases may be marked, because a hunt omits them, as the last test of this file shows.
    marks = [mark for mark in map(ast.unparse, nodes) if not mark.startswith("pytest.mark.parametrize(")]
    assert not [mark for mark in marks if "mark.soak" in mark or "mark.containers" in mark]


@pytest.mark.processes
def test_no_mutant_uses_an_undefined_name(tmp_path: Path) -> None:
    """A node that handles the NameError would fail a test for the wrong reason."""
    for mutant in MUTANTS:
        (tmp_path / f"{mutant.name}.py").write_text(mutant.apply((ROOT / mutant.file).read_text("utf-8")))
    command = [sys.executable, "-m", "ruff", "check", "--isolated", "--no-cache", "--select", "F821"]
    checked = subprocess.run(
        [*command, "--target-version", "py314", tmp_path], capture_output=True, text=True, check=False
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr


@pytest.mark.parametrize(
    ("error", "stage", "is_catch"),
    [
        (AssertionError(), "call", True),
        (pytest.fail.Exception("DID NOT RAISE"), "call", True),
        (ExceptionGroup("tasks", [AssertionError()]), "call", True),
        (AssertionError(), "setup", False),
        (TimeoutError(), "call", False),
        (pytest.fail.Exception("Timeout (>120.0s) from pytest-timeout."), "call", False),
        (pytest.skip.Exception("needs the sandbox"), "call", False),
        (ExceptionGroup("tasks", [AssertionError(), ImportError()]), "call", False),
    ],
)
def test_timeout_skip_or_broken_code_is_no_catch(error: BaseException, stage: str, is_catch: bool) -> None:
    assert (classify(error, stage) == FAILED) is is_catch


def test_failure_after_a_logged_attribute_error_is_no_catch() -> None:
    assert classify(AssertionError(), "call", "work failed\nAttributeError: claim") != FAILED


@pytest.mark.processes
async def test_mutant_is_caught_only_if_its_test_passes_without_it_and_fails_with_it() -> None:
    def toy(new: str, test: str = "test_limit") -> Mutant:
        return Mutant(new, "", "limits.py", "1, 1", new, test=f"toy/test_limits.py::{test}")

    mutants = [toy("2, 1"), toy("1, 2"), toy("1, 1; import absent"), toy("2, 1", "test_broken")]
    mutants.append(toy("2, 1", "test_with_a_soak_case"))
    with project_copy() as copy:
        (copy / "toy").mkdir()
        (copy / "toy" / "test_limits.py").write_text(TOY_TESTS)
        (copy / "limits.py").write_text(TOY)
        problems = [verdict.problem async for verdict in hunt(mutants, copy)]
    assert problems == [
        "",
        "the test passed",
        "the test did not run",
        "without the mutant, the test failed",
        "the test passed",
    ]
