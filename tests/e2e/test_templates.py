"""Each template as a newcomer meets it: `hourglass new`, `hourglass dev`, and the effect is on the chain."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
from forked import hourglass_program
from support.commands import run
from support.waiting import TIMEOUT_S

from hourglass.runtime.process_group import child_process_group

pytestmark = pytest.mark.network


EFFECTS = {
    "price-oracle": ("Contracts now read from the feed",),
    "keeper": ("Forwarder has acted on `upkeep`: Target.performUpkeep(", "The keeper has closed 2 auctions"),
    "security-monitor": ("Guard has acted on `pause`: Vault.pause()", "next try fails: the vault is paused"),
    "governance": ("Governor has acted on `execute`: 1", "Carol has her 1,000 coins"),
    "yield": ("Treasury has acted on `move`", "coins are in Steady now"),
    "fraud-desk": ("Freezer has acted on `freeze`", "The customer's account is not frozen"),
    "depeg-guard": ("The pool is still open", "`pause`: Pool.pause()", "The pool is paused"),
}
"""What a contract does, and what comes of it."""
FAULTS = {"price-oracle": "observed wrong values", "keeper": "computed another call"}
ON_DEMAND, FAST_BLOCKS = (), ("--block-time", "0.2")
DEV_IN_CI = {
    "security-monitor": ON_DEMAND,
    "governance": FAST_BLOCKS,
    "yield": FAST_BLOCKS,
    "fraud-desk": ON_DEMAND,
}
"""test_tutorial.py runs the keeper's project, and test_installed.py the oracle's."""
DEMOS_IN_CI = ("keeper", "fraud-desk")
"""One demo for each way to detect the faulty operator. test_installed.py runs the oracle's."""


@pytest.mark.timeout(3 * TIMEOUT_S)
@pytest.mark.parametrize(
    ("template", "options"),
    [
        # A quorum needs both operators, so their results must agree.
        *(pytest.param(name, (*mining, "--operators", "2"), id=name) for name, mining in DEV_IN_CI.items()),
        *(
            pytest.param(name, mining, id=f"{name}, five operators, {label}", marks=pytest.mark.soak)
            for name in EFFECTS
            for label, mining in (("on demand", ON_DEMAND), ("200 ms", FAST_BLOCKS))
        ),
    ],
)
def test_a_new_project_does_on_the_chain_what_it_is_for(
    template: str, options: tuple[str, ...], tmp_path: Path
) -> None:
    made = run("new", "my-service", "--template", template, cwd=tmp_path)
    assert made.returncode == 0, made.stderr
    missing, said = set(EFFECTS[template]), ""
    with subprocess.Popen(
        [hourglass_program(), "dev", *options],
        cwd=tmp_path / "my-service",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "COLUMNS": "240"},
        process_group=child_process_group(),
    ) as process:
        assert process.stdout is not None
        try:
            for line in process.stdout:
                said += line
                missing = {text for text in missing if text not in line}
                if not missing or "The project's story failed" in line:
                    break
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=TIMEOUT_S)
    assert not missing, said


@pytest.mark.timeout(3 * TIMEOUT_S)
@pytest.mark.parametrize(
    "template",
    [pytest.param(name, marks=() if name in DEMOS_IN_CI else pytest.mark.soak) for name in EFFECTS],
)
def test_template_demo_prints_its_story_and_exits(template: str, tmp_path: Path) -> None:
    shown = run("demo", template, cwd=tmp_path)
    assert shown.returncode == 0, shown.stderr
    fault = FAULTS.get(template, "signed another value")
    for said in (*EFFECTS[template], f"operator-5 {fault}"):
        assert said in shown.stdout
    assert list(tmp_path.iterdir()) == []
