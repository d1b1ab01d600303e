"""A lending market's responder passes its life, and each of five bugs that an author could write fails it."""

import pytest

from life.authors_projects import run_life, write_service

pytestmark = [pytest.mark.processes, pytest.mark.timeout(3_000)]

STORIES = 4
BUGS = {
    "pays twice": (
        *("contracts/Market.sol", "        if (round != rounds[borrower]) return;\n", ""),
        "Market.totalPaid() was not",
    ),
    "no expiry": (
        *("workflow.py", 'health < HEALTHY, calls_expire="5m", ', "health < HEALTHY, "),
        "calls_expire",
    ),
    "short timeout": (
        *("workflow.py", 'coordination(timeout="2m", attempts=5,', 'coordination(timeout="10s",'),
        "of `price` times out",
    ),
    "tight tolerance": ("workflow.py", 'tolerance="1%"', "tolerance=2", "outside_tolerance"),
    "wrong decimals": (
        *("workflow.py", "at_least=100_000 * USDC", "at_least=100_000 * 10**18"),
        "starts nothing, because `at_least` is 100,000,000,000,000,000,000,000",
    ),
}
"""Each bug's file, the right text, the wrong one, and a part of the failure's report."""


@pytest.mark.parametrize(
    ("days", "seed"), [(STORIES, 0), *(pytest.param(24, seed, marks=pytest.mark.soak) for seed in (0, 1))]
)
def test_the_responder_passes_its_life(tmp_path, days, seed):
    write_service("responder", tmp_path / "service")
    code, output = run_life(tmp_path / "service", DAYS=days, SEED=seed)
    assert code == 0, output
    assert f"with {days} stories" in output


@pytest.mark.parametrize(
    "bug", [name if name == "pays twice" else pytest.param(name, marks=pytest.mark.soak) for name in BUGS]
)
def test_an_authors_bug_fails_the_life(tmp_path, bug):
    *edit, reported = BUGS[bug]
    write_service("responder", tmp_path / "service", edit)
    code, output = run_life(tmp_path / "service", DAYS=STORIES, SEED=0)
    assert code != 0, output
    assert reported in output, output
