"""A node says what it does, and goes on when nobody can hear it."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from support.waiting import TIMEOUT_S

TALKER = """
import resource
import structlog
from hourglass.cli.common.log_setup import set_up_logs

set_up_logs()
log = structlog.get_logger()
_, most = resource.getrlimit(resource.RLIMIT_FSIZE)
resource.setrlimit(resource.RLIMIT_FSIZE, (0, most))
for number in range(10_000):
    log.warning("nobody hears this", number=number)
resource.setrlimit(resource.RLIMIT_FSIZE, (most, most))
log.warning("there is room again")
print("went on")
"""


@pytest.mark.processes
def test_a_full_disk_under_its_log_does_not_end_a_node(tmp_path: Path) -> None:
    path = tmp_path / "log.jsonl"
    with path.open("wb") as file:
        done = subprocess.run(
            [sys.executable, "-c", TALKER], stdout=subprocess.PIPE, stderr=file, timeout=TIMEOUT_S
        )
    assert (done.returncode, done.stdout) == (0, b"went on\n")
    assert json.loads(path.read_text("utf-8").splitlines()[-1])["event"] == "there is room again"
