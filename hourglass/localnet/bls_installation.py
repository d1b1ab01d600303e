"""Installs mcl's WebAssembly build for a local network. Nodes themselves never download the build."""

import importlib.util
import os
import subprocess
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from hourglass.common.mcl_wasm_package import (
    MODULE_FILE,
    PACKAGE,
    find_module,
    install_command,
    read_module,
    search_prefixes,
)

NPM_TIMEOUT_S = 120
ERROR_TAIL_CHARS = 1_000


@cache
def install_missing_bls_library() -> None:
    """Install the build with npm, unless it or the native library is present. Call this before `default_backend`.

    A failure only prints a warning, because a local network also runs on py_ecc.
    """
    if importlib.util.find_spec("mclbn256") is not None:
        return
    with suppress(ImportError):
        find_module()
        return
    prefix = search_prefixes()[0]
    sys.stderr.write(f"Installing {PACKAGE}, the BLS library, with npm into {prefix}. This is done once.\n")
    try:
        _install(prefix)
    except (ImportError, OSError, subprocess.TimeoutExpired) as error:
        sys.stderr.write(
            f"BLS signatures will be slow, because npm did not install {PACKAGE}: {error}\n"
            "Fix that, and run the command again.\n"
        )


def _install(prefix: Path) -> None:
    # Install on the same file system so that the move is atomic: another process may be installing concurrently.
    with TemporaryDirectory(prefix="installing-", dir=prefix) as project:
        done = subprocess.run(
            [*install_command(Path(project)), "--loglevel=error", "--no-audit", "--no-fund"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=NPM_TIMEOUT_S,
            check=False,
        )
        if done.returncode:
            raise OSError(done.stderr.strip()[-ERROR_TAIL_CHARS:])
        read_module(project / MODULE_FILE)
        (prefix / MODULE_FILE).parent.mkdir(parents=True, exist_ok=True)
        os.replace(project / MODULE_FILE, prefix / MODULE_FILE)
