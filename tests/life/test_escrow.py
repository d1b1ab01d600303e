"""An escrow for solar power passes its life, and the life or `validate` finds each of ten bugs.

The bugs were planted without knowledge of the stories. `ESCROW_SEEDS=20` runs more lives of the correct service.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from life.authors_projects import run_life, write_service

pytestmark = [pytest.mark.processes, pytest.mark.soak, pytest.mark.timeout(6_000)]

BUGS = {
    "a pending reading is accepted": (
        "workflow.py",
        'reading["status"] != "final"',
        'reading.get("kwh") is None',
    ),
    "the share is rounded to a percent": (
        "workflow.py",
        "ctx.result(metered) * 10_000 // ordered_kwh(ctx)",
        "100 * round(100 * ctx.result(metered) / ordered_kwh(ctx))",
    ),
    "the reading is not capped": (
        "workflow.py",
        "min(ctx.result(metered), ordered_kwh(ctx))",
        "ctx.result(metered)",
    ),
    "every grid triggers": ("workflow.py", "escrow.Invoiced(grid=GRID)", "escrow.Invoiced"),
    "the meter is given up early": ("workflow.py", 'coordination(timeout="10m"', 'coordination(timeout="2m"'),
    "the wait ignores the delivery": (
        "workflow.py",
        "all_of(delivered(propose), call_returns_true(escrow.wasDisputed(lot_id(ctx))))",
        "call_returns_true(escrow.wasDisputed(lot_id(ctx)))",
    ),
    "the refund expires": (
        "workflow.py",
        'otherwise(propose, calls_expire="never")',
        'otherwise(propose, calls_expire="10m")',
    ),
    "the tolerance is only absolute": ("workflow.py", 'tolerance=("0.5%", 2)', "tolerance=2"),
    "the window extends the old deadline": (
        "contracts/PowerEscrow.sol",
        "deadline = block.timestamp + RULING_WINDOW",
        "deadline += RULING_WINDOW",
    ),
}
"""Each bug's file, the right text and the wrong one."""
WITHOUT_REDUCTION = (
    "from hourglass.testing.life import living\n\nliving.reduce_failure = lambda failure, _: failure\n"
)


@pytest.mark.parametrize("seed", range(int(os.environ.get("ESCROW_SEEDS", "1"))))
def test_the_escrow_passes_its_life(tmp_path, seed):
    write_service("escrow", tmp_path / "service")
    code, output = run_life(tmp_path / "service", LIFE_SEED=seed)
    assert code == 0, output


@pytest.mark.parametrize("bug", BUGS)
def test_an_authors_bug_fails_the_life(tmp_path, bug):
    write_service("escrow", tmp_path / "service", BUGS[bug])
    (tmp_path / "service/conftest.py").write_text(WITHOUT_REDUCTION)
    code, output = run_life(tmp_path / "service")
    assert code == 1, output
    assert "The life has failed" in output or "you had to retry" in output, output


def test_validate_warns_of_a_budget_that_a_gas_spike_exceeds(tmp_path):
    write_service(
        "escrow", tmp_path / "service", ("hourglass.yaml", "per_day: 4.1 ether", "per_day: 0.25 ether")
    )
    command = [Path(sys.executable).with_name("hourglass"), "workflow", "validate", "-o", "json"]
    assert "low_budget" in subprocess.check_output(command, cwd=tmp_path / "service", text=True)
