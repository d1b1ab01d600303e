"""How `make soak` runs its steps."""

import os
import subprocess
import sys

import pytest
import soak

pytestmark = pytest.mark.processes


def commit(checkout):
    identity = "-c", "user.name=test", "-c", "user.email=test@example.com"
    subprocess.run(("git", "add", "."), cwd=checkout, check=True)
    subprocess.run(
        ("git", *identity, "commit", "-q", "--allow-empty", "-m", "test"), cwd=checkout, check=True
    )


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    root = tmp_path / "checkout"
    subprocess.run(("git", "init", "-q", root), check=True)
    (root / ".gitignore").write_text(".setup/\n", "utf-8")
    commit(root)
    monkeypatch.setattr(soak, "ROOT", root)
    return root


@pytest.fixture
def run_soak(monkeypatch, checkout):
    def run(real_time, computing, *names, background=None):
        background = background or {}
        steps = {
            name: ("timeout", "20", "sh", "-c", script)
            for name, script in (real_time | computing | background).items()
        }
        monkeypatch.setattr(soak, "STEPS", steps)
        monkeypatch.setattr(soak, "COMPUTING_STEPS", {name: steps[name] for name in computing})
        monkeypatch.setattr(soak, "BACKGROUND_STEPS", {name: steps[name] for name in background})
        monkeypatch.setattr(soak, "CORES", 2)
        monkeypatch.setattr(sys, "argv", ["soak", *names])
        return soak.main()

    return run


def test_computing_steps_run_side_by_side_after_the_real_time_steps(run_soak, tmp_path, capfd):
    # Opening a FIFO blocks until its other end is open, so these two steps end only if they overlap.
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    computing = {"writer": f"cat '{tmp_path}/word' > '{fifo}'", "reader": f"cat '{fifo}' >&2"}

    assert run_soak({"first": f"echo hello > '{tmp_path}/word'"}, computing) == 0
    assert "reader: hello\n" in capfd.readouterr().out


def test_only_background_steps_have_idle_priority_and_overlap_a_real_time_step(run_soak, tmp_path, capfd):
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    priority = "chrt --pid $$ | grep -o 'SCHED_[A-Z]*'"
    own = subprocess.check_output(priority, shell=True, text=True)
    real_time = {"timed": f"(cat '{fifo}'; {priority}) > '{tmp_path}/timed'"}
    background = {"filler": f"echo hello > '{fifo}'; {priority}"}

    assert run_soak(real_time, {"other": priority}, background=background) == 0
    output = capfd.readouterr().out
    assert "filler: SCHED_IDLE\n" in output
    assert (tmp_path / "timed").read_text("utf-8") == f"hello\n{own}"
    assert f"other: {own}" in output


@pytest.mark.parametrize("failing", ["alone", "left", "right", "filler"])
def test_a_failed_step_fails_the_run_and_stops_no_other_step(run_soak, failing, capfd):
    scripts = {name: "exit 3" if name == failing else "true" for name in ("alone", "left", "right", "filler")}
    background = {"filler": scripts.pop("filler")}

    assert run_soak({"alone": scripts.pop("alone")}, scripts, background=background) == 1
    summary = capfd.readouterr().out
    assert summary.count("failed (3)") == 1
    assert summary.count("green") == 3


@pytest.mark.parametrize(
    ("change", "repeats"), [("nothing", False), ("commit", True), ("file", True), ("setting", True)]
)
def test_a_run_continues_a_failed_one_only_if_nothing_has_changed(
    run_soak, checkout, tmp_path, monkeypatch, change, repeats
):
    runs = tmp_path / "runs"
    passing = {"passing": f"printf x >> '{runs}'"}
    assert run_soak(passing, {"other": "false"}) == 1
    if change == "commit":
        commit(checkout)
    elif change == "file":
        (checkout / "new.py").touch()
    elif change == "setting":
        monkeypatch.setenv("SEEDS", "7")

    assert run_soak(passing, {"other": "false"}) == 1
    assert runs.read_text("utf-8") == ("xx" if repeats else "x")


def test_a_run_starts_afresh_once_every_step_has_passed(run_soak, tmp_path, capfd):
    runs = tmp_path / "runs"
    passing = {"passing": f"printf x >> '{runs}'"}
    assert run_soak(passing, {"other": "false"}) == 1
    assert run_soak(passing, {"other": "true"}) == 0
    assert "passing: not repeated, because it has passed on this commit" in capfd.readouterr().out

    assert run_soak(passing, {"other": "true"}) == 0
    assert runs.read_text("utf-8") == "xx"


def test_a_step_counts_for_no_commit_if_a_file_changes_while_it_runs(run_soak, checkout, capfd):
    assert run_soak({"editing": "touch new.py"}, {"other": "false"}) == 1
    (checkout / "new.py").unlink()

    assert run_soak({"editing": "exit 3"}, {"other": "true"}) == 1
    assert "failed (3)" in capfd.readouterr().out


@pytest.mark.parametrize(("named", "runs_in_all"), [("true", "xx"), ("false", "xxx")])
def test_a_named_step_always_runs_and_its_latest_outcome_counts(run_soak, tmp_path, named, runs_in_all):
    runs = tmp_path / "runs"
    for outcome, names in (("true", ["step"]), (named, ["step"]), ("true", [])):
        run_soak({"step": f"printf x >> '{runs}'; {outcome}"}, {}, *names)

    assert runs.read_text("utf-8") == runs_in_all
