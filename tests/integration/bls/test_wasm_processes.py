"""The WebAssembly backend in forked and hardened processes, and its installation with npm."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.system_tools import unavailable

from hourglass.common import mcl_wasm_package
from hourglass.common.mcl_wasm_package import MODULE_FILE, find_module, install_command, read_module
from hourglass.localnet import bls_installation

pytestmark = pytest.mark.processes


ROOT = Path(__file__).parents[3]
PRELUDE = """
import ctypes, os, sys, threading
sys.modules["mclbn256"] = None
from hourglass.bls.signatures import *
"""
FORK_WHILE_BUSY = """
import psutil
threads = psutil.Process().num_threads()
backend = default_backend()
assert psutil.Process().num_threads() == threads
signature, busy = backend.sign(bytes(32), 7), threading.Event()

def work():
    while True:
        backend.sign(bytes(32), 8)
        busy.set()

threading.Thread(target=work, daemon=True).start()
busy.wait()
for _ in range(3):
    if os.fork() == 0:
        os._exit(backend.sign(bytes(32), 7) != signature)
    assert os.wait()[1] == 0
print(backend.name, slow_backend_warning())
"""
TRAP = """
import wasmtime
backend = default_backend()
signature = backend.sign(bytes(32), 7)
try:
    backend._library.run("g1_sum", 1_000_000)
except wasmtime.Trap as trap:
    print(trap.trap_code.name, len(backend._library._idle), backend.sign(bytes(32), 7) == signature)
"""
DENY_WRITE_EXECUTE = """
PR_SET_MDWE, REFUSE_EXEC_GAIN = 65, 1
if sys.platform == "linux" and ctypes.CDLL(None).prctl(PR_SET_MDWE, REFUSE_EXEC_GAIN, 0, 0, 0) == 0:
    print(slow_backend_warning(), SLOW_BACKEND_ADVICE)
"""
install = bls_installation.install_missing_bls_library.__wrapped__


def run_python(code: str) -> str:
    return subprocess.check_output([sys.executable, "-c", code], text=True).strip()


def test_process_forked_during_an_operation_signs_correctly() -> None:
    assert run_python(PRELUDE + FORK_WHILE_BUSY) == "mcl-wasm None"


def test_backend_that_outlives_the_modules_exits_silently() -> None:
    """Python clears the modules that are still referenced in reverse order of import."""
    code = PRELUDE + "os.kept = default_backend(), dict(sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stderr == b""


def test_instance_that_trapped_is_replaced() -> None:
    assert run_python(PRELUDE + TRAP) == "MEMORY_OUT_OF_BOUNDS 0 True"


def test_process_without_executable_memory_falls_back_and_names_the_drop_in() -> None:
    if not (warning := run_python(PRELUDE + DENY_WRITE_EXECUTE)):
        unavailable("PR_SET_MDWE needs Linux 6.3 or later")
    drop_in = "deploy/systemd/webassembly.conf"
    assert all(part in warning for part in ("py_ecc", "memory executable", drop_in))
    assert "[Service]\nMemoryDenyWriteExecute=no\n" in (ROOT / drop_in).read_text("utf-8")


def test_native_library_that_cannot_be_unpacked_is_replaced(tmp_path: Path) -> None:
    code = f"""
import tempfile
tempfile.tempdir = {str(tmp_path / "missing")!r}
from hourglass.bls.signatures import *
backend, key = default_backend(), SecretKey(7)
print(backend.name, verify(key.public_key(backend).g2, bytes(32), sign(key, bytes(32), backend), backend))
"""
    assert run_python(code) == "mcl-wasm True"


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A local copy of the package, which npm installs into an environment that has neither build of mcl."""
    source, prefix = tmp_path / "package", tmp_path / "environment"
    shutil.copytree((ROOT / MODULE_FILE).parent, source / "dist")
    (source / "package.json").write_text(json.dumps({"name": "mcl-wasm", "version": "1.0.0"}))
    prefix.mkdir()
    monkeypatch.setitem(sys.modules, "mclbn256", None)
    monkeypatch.setenv("npm_config_cache", str(tmp_path / "cache"))
    for module in (mcl_wasm_package, bls_installation):
        monkeypatch.setattr(module, "search_prefixes", lambda: (prefix,))
    local = ["--offline", "--no-update-notifier", "--install-links", str(source)]
    monkeypatch.setattr(bls_installation, "install_command", lambda to: [*install_command(to)[:-1], *local])
    return source


@pytest.mark.usefixtures("package")
def test_missing_build_is_installed_once(capsys: pytest.CaptureFixture[str]) -> None:
    install()
    install()
    assert find_module() == read_module(ROOT / MODULE_FILE)
    assert capsys.readouterr().err.count("Installing") == 1


@pytest.mark.parametrize("cause", ["SHA-256", "EJSONPARSE", "'npm'"])
def test_failed_installation_names_its_cause_and_leaves_nothing(
    cause: str, package: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    if cause == "'npm'":
        monkeypatch.setenv("PATH", str(package))
    else:
        (package / ("dist/mcl_c.js" if cause == "SHA-256" else "package.json")).write_text("other")
    install()
    assert cause in capsys.readouterr().err
    assert list((package.parent / "environment").iterdir()) == []
