"""What `hourglass sim` refuses before it works for minutes, and how it is interrupted."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from support.waiting import TIMEOUT_S
from typer.testing import CliRunner

from hourglass.cli.app import app

INTERRUPTED = """
import os, signal
from hourglass.devtools.simulator.command import exit_immediately_on_interrupt
with exit_immediately_on_interrupt():
    os.kill(os.getpid(), signal.SIGINT)
    print("it went on")
"""

MANY_SEEDS = """
import os, signal, sys, time
from hourglass.cli.app import main
from hourglass.devtools.simulator import campaign
def simulate(plan, seed, *_):
    os.write(1, b"begun\\n")  # in one piece: the other process says it, too
    while True:
        try:
            time.sleep(600)
        except KeyboardInterrupt:
            pass
campaign.simulate = simulate
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.argv = ["hourglass", "sim", "--seeds", "9", "--jobs", "2"]
main()
"""

SECOND_PROCESS_IS_LATE = """
import os, time
import hourglass.devtools.simulator.campaign
command, forks = os.getpid(), []
def wait_for_the_kill():
    while len(forks) == 2 and os.getppid() == command:
        time.sleep(0.01)
    time.sleep(0.1 * (len(forks) - 1))
os.register_at_fork(before=lambda: forks.append(1), after_in_child=wait_for_the_kill)
"""


@pytest.mark.processes
def test_ctrl_c_ends_it_with_one_word() -> None:
    result = subprocess.run([sys.executable, "-c", INTERRUPTED], capture_output=True, text=True)
    assert (result.returncode, result.stdout, result.stderr) == (130, "", "Stopped.\n")


@pytest.mark.processes
def test_ctrl_c_ends_many_seeds_at_once_too() -> None:
    """As a terminal does it: every process of the command hears it."""
    command = [sys.executable, "-c", MANY_SEEDS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as many:
        try:
            assert many.stdout is not None
            assert many.stdout.readline() == "begun\n"
            os.killpg(many.pid, signal.SIGINT)
            assert many.wait(TIMEOUT_S) == 130
        finally:
            with suppress(ProcessLookupError):
                os.killpg(many.pid, signal.SIGKILL)


@pytest.mark.processes
@pytest.mark.parametrize("before", ["", SECOND_PROCESS_IS_LATE], ids=["at work", "one still starting"])
def test_its_processes_end_also_when_it_is_killed(before: str) -> None:
    command = [sys.executable, "-c", before + MANY_SEEDS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as many:
        assert many.stdout is not None
        assert many.stdout.readline() == "begun\n"
        many.kill()
        many.communicate(timeout=TIMEOUT_S)  # Until none of them is left that could write there.
    assert many.returncode == -signal.SIGKILL


def test_a_file_that_could_not_be_written_is_rejected_before_the_work(tmp_path: Path) -> None:
    for option in ("--trace", "--report"):
        result = CliRunner().invoke(app, ["sim", option, str(tmp_path / "none" / "file")])
        assert "the folder does not exist" in str(result.exception)


def test_a_trace_is_about_one_seed(tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["sim", "--seeds", "2", "--trace", str(tmp_path / "trace")])
    assert result.exit_code == 2
    assert "--trace works with one seed" in result.output
