"""An operator's services on a new Debian 12 and 13, installed with the commands in docs/operators.md."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.guides.pages import blocks
from support.machines.systemd_machine import QUICKSTART, Machine, as_root, booted
from support.machines.systemd_operator import SPEC, operator_on
from support.system_tools import MMDEBSTRAP, require

from hourglass.workflow.execution.state import ExecutionStatus

ROOT = Path(__file__).parents[2]
PACKAGES = "python3-venv,systemd,ca-certificates"
NETWORK_FILES = ("/etc/hosts", "/etc/resolv.conf", "/etc/pip.conf", "/etc/ssl/certs/ca-certificates.crt")
"""The files through which this machine reaches its package index."""

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]


@pytest.fixture(params=["bookworm", "trixie"])
def debian(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machine]:
    system = tmp_path / "system"
    options = ("--variant=apt", "--format=directory", f"--include={PACKAGES}")
    try:
        done = as_root(*require(MMDEBSTRAP), *options, request.param, str(system))
        assert done.returncode == 0, done.stderr.decode()
        with booted(system, {name: Path(name) for name in NETWORK_FILES if os.path.exists(name)}) as machine:
            yield machine
    finally:
        as_root("rm", "-rf", "--one-file-system", str(system))


def install_as_documented(debian: Machine) -> None:
    archive = ("git", "archive", "--prefix=clone/", "HEAD")
    debian.run("tar", "-x", "-C", "/root", given=subprocess.check_output(archive, cwd=ROOT))
    install = blocks(QUICKSTART, "sh")[0]
    debian.run("env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "sh", "-ec", f"cd /root/clone\n{install}")


async def test_a_node_set_up_by_the_manual_signs(debian: Machine) -> None:
    install_as_documented(debian)
    async with operator_on(debian) as operator:
        debian.run("/usr/local/bin/hourglass", "health", operator.api_url)
        execution = await operator.driver.execute(SPEC)
        assert await operator.driver.until_ended(execution) is ExecutionStatus.COMPLETED
