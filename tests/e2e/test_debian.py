"""An operator's services on a new Debian 12 and 13, installed with the commands in docs/operators.md."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.guides.pages import blocks
from support.machines.systemd_machine import QUICKSTART, SYSTEMD_GUIDE, Machine, as_root, booted
from support.machines.systemd_operator import SPEC, operator_on
from support.system_tools import MMDEBSTRAP, require, unavailable

from hourglass.workflow.execution.state import ExecutionStatus

ROOT = Path(__file__).parents[2]
PACKAGES = "systemd,ca-certificates"
NETWORK_FILES = ("/etc/hosts", "/etc/resolv.conf", "/etc/pip.conf", "/etc/ssl/certs/ca-certificates.crt")
"""The files through which this machine reaches its package index."""

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]


@pytest.fixture(params=["bookworm", "trixie"])
def debian(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machine]:
    micromamba = shutil.which("micromamba") or unavailable("the manual needs micromamba: install it")
    mounts = {name: Path(name) for name in NETWORK_FILES if os.path.exists(name)}
    system = tmp_path / "system"
    options = ("--variant=apt", "--format=directory", f"--include={PACKAGES}")
    try:
        done = as_root(*require(MMDEBSTRAP), *options, request.param, str(system))
        assert done.returncode == 0, done.stderr.decode()
        with booted(system, mounts | {"/usr/local/bin/micromamba": Path(micromamba)}) as machine:
            yield machine
    finally:
        as_root("rm", "-rf", "--one-file-system", str(system))


def install_as_documented(debian: Machine) -> None:
    archive = ("git", "archive", "--prefix=clone/", "HEAD")
    debian.run("tar", "-x", "-C", "/root", given=subprocess.check_output(archive, cwd=ROOT))
    install = blocks(SYSTEMD_GUIDE, "sh", "## Install Python")[0] + blocks(QUICKSTART, "sh")[0]
    environment = ("env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin")
    debian.run(*environment, "sh", "-ec", f"cd /root/clone\n{install}")


async def test_a_node_set_up_by_the_manual_signs(debian: Machine) -> None:
    install_as_documented(debian)
    async with operator_on(debian) as operator:
        debian.run("/usr/local/bin/hourglass", "health", operator.api_url)
        execution = await operator.driver.execute(SPEC)
        assert await operator.driver.until_ended(execution) is ExecutionStatus.COMPLETED
