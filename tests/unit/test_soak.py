"""How `make soak` runs its steps."""

import os
import sys

import pytest
import soak

pytestmark = pytest.mark.processes


@pytest.fixture
def run_soak(monkeypatch):
    def run(real_time, computing):
        steps = {
            name: ("timeout", "20", "sh", "-c", script) for name, script in (real_time | computing).items()
        }
        monkeypatch.setattr(soak, "STEPS", steps)
        monkeypatch.setattr(soak, "COMPUTING_STEPS", {name: steps[name] for name in computing})
        monkeypatch.setattr(soak, "CORES", 2)
        monkeypatch.setattr(sys, "argv", ["soak"])
        return soak.main()

    return run


def test_computing_steps_run_side_by_side_after_the_real_time_steps(run_soak, tmp_path, capfd):
    # Opening a FIFO blocks until its other end is open, so these two steps end only if they overlap.
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    computing = {"writer": f"cat '{tmp_path}/word' > '{fifo}'", "reader": f"cat '{fifo}' >&2"}

    assert run_soak({"first": f"echo hello > '{tmp_path}/word'"}, computing) == 0
    assert "reader: hello\n" in capfd.readouterr().out


@pytest.mark.parametrize("failing", ["alone", "left", "right"])
def test_a_failed_step_fails_the_run_and_stops_no_other_step(run_soak, failing, capfd):
    scripts = {name: "exit 3" if name == failing else "true" for name in ("alone", "left", "right")}

    assert run_soak({"alone": scripts.pop("alone")}, scripts) == 1
    summary = capfd.readouterr().out
    assert summary.count("failed (3)") == 1
    assert summary.count("green") == 2
