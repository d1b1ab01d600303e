"""The tests' forked `hourglass` program behaves like a new interpreter."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from forked import hourglass_program
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.processes


WORKFLOW = f"{Path(__file__).parents[2]}/examples/price_agreement/workflow.py:oracle"


@pytest.mark.parametrize(
    ("arguments", "variables"),
    [
        (("workflow", "validate", WORKFLOW, "--network", "none"), {"COLUMNS": "70"}),
        (("workflow", "validate", "missing.py", "--network", "none"), {}),
        (("workflow", "validate", WORKFLOW, "--network", "none"), {"PYTHONIOENCODING": "ascii"}),
    ],
)
def test_output_and_exit_code_match_a_new_interpreter(tmp_path, arguments, variables):
    forked, new = (
        subprocess.run([*program, *arguments], cwd=tmp_path, env=os.environ | variables, capture_output=True)
        for program in ([hourglass_program()], [sys.executable, "-m", "hourglass.cli"])
    )
    assert (forked.returncode, forked.stdout, forked.stderr) == (new.returncode, new.stdout, new.stderr)


@pytest.mark.parametrize(("sent", "code"), [(signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)])
def test_signal_to_the_program_ends_the_command(sent, code):
    command = [hourglass_program(), "performer", "serve", WORKFLOW, "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline().startswith(b"ready")
        process.send_signal(sent)
        # The pipe closes only once the fork has ended.
        process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == code
