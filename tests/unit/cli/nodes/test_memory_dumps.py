"""What a process with keys keeps to itself."""

import subprocess
import sys

import pytest
from support.waiting import TIMEOUT_S

CHILD = """
import ctypes, resource, subprocess, sys
from hourglass.cli.nodes.node_start import protect_process_memory
protect_process_memory()
print(ctypes.CDLL(None).prctl(3, 0, 0, 0, 0))
print(*resource.getrlimit(resource.RLIMIT_CORE))
print(subprocess.run([sys.executable, "-c", "print('alive')"], capture_output=True, text=True).stdout)
"""


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can be asked")
def test_no_core_is_dumped_nobody_else_reads_it_and_children_run_all_the_same() -> None:
    done = subprocess.run(
        [sys.executable, "-c", CHILD], capture_output=True, text=True, timeout=TIMEOUT_S, check=True
    )
    assert done.stdout.split() == ["0", "0", "0", "alive"]
