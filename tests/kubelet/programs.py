"""Installs the programs of a Kubernetes cluster from conda-forge, because Debian has no kubelet or API server."""

import platform
import shutil
import subprocess
from pathlib import Path

from support.system_tools import unavailable

PACKAGES = Path(__file__).with_name("packages.txt")
PREFIX = Path(__file__).parents[2] / ".setup" / "kubernetes"
INSTALLERS = ("micromamba", "mamba", "conda")


def install_programs() -> Path:
    """Install the packages unless they are current, and return the folder of their programs."""
    stamp = PREFIX / PACKAGES.name
    if stamp.exists() and stamp.read_bytes() == PACKAGES.read_bytes():
        return PREFIX / "bin"
    if platform.machine() != "x86_64":
        unavailable(f"{PACKAGES.name} pins packages for x86_64, not for {platform.machine()}")
    if (installer := next(filter(None, map(shutil.which, INSTALLERS)), None)) is None:
        unavailable(f"Kubernetes is installed from conda-forge: install one of {', '.join(INSTALLERS)}")
    shutil.rmtree(PREFIX, ignore_errors=True)
    specs = [line for line in PACKAGES.read_text("utf-8").splitlines() if not line.startswith("#")]
    options = ("--quiet", "--yes", "--no-deps", "--override-channels", "--channel", "conda-forge")
    subprocess.run([installer, "create", *options, "--prefix", PREFIX, *specs], check=True)
    shutil.copy(PACKAGES, stamp)
    return PREFIX / "bin"
