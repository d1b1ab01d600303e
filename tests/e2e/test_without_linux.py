"""A developer's commands on a system that lacks what macOS lacks."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.cases.release_samples import source
from support.cases.wheel_samples import locked, write_wheel
from support.commands import READY, run
from support.machines.without_linux import without_linux
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.releases.sandbox_waiver import find_waiver
from hourglass.runtime.process_group import child_process_group

pytestmark = [pytest.mark.network, pytest.mark.timeout(5 * TIMEOUT_S)]
WARNING = "this system has no sandbox"


@contextmanager
def running(*arguments: str, until: str, cwd: Path, log: Path, variables: dict[str, str]) -> Iterator[str]:
    """Run a command in a new interpreter, and yield its output once that contains `until`."""
    with log.open("w") as output:
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", "hourglass.cli", *arguments],
            cwd=cwd,
            stdout=output,
            stderr=output,
            env=os.environ | variables | {"COLUMNS": "240"},
            process_group=child_process_group(),
        )
    try:
        eventually_blocking(
            lambda: until in log.read_text() or process.poll() is not None, details=log.read_text
        )
        assert process.poll() is None, log.read_text()
        yield log.read_text()
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(TIMEOUT_S)


def test_dev_warns_and_runs_a_published_release_with_its_dependency(tmp_path: Path) -> None:
    project, index = tmp_path / "sample", tmp_path / "wheels"
    variables = without_linux(tmp_path) | {"PIP_INDEX_URL": str(index)}
    write_project(project, "blank")
    # Only a release has the locked package, so the result cannot come from the local file.
    code = source("units.NAME").replace("    return", "    import units\n\n    return")
    (project / "workflow.py").write_text(
        code.replace("workflow =", "service =").replace("@workflow", "@service")
    )
    (wheel_hash,) = locked(write_wheel(index, "units", {"units.py": "NAME = b'furlong'"})).hashes
    (project / "requirements.txt").write_text(f"units==1.0 --hash=sha256:{wheel_hash}\n")

    def hourglass(*arguments: str) -> subprocess.CompletedProcess[str]:
        finished = run(*arguments, cwd=project, **variables)
        assert finished.returncode == 0, finished.stdout + finished.stderr
        return finished

    with running(
        "dev", "--operators=1", until=READY, cwd=project, log=tmp_path / "log", variables=variables
    ) as output:
        assert WARNING in output
        assert "unconfined" in hourglass("release", "publish", "--yes").stderr
        assert b"furlong".hex() in hourglass("workflow", "execute", "sample", "-o", "json").stdout
        settings = (project / ".hourglass/network.yaml").resolve().parent / "operator-1/config.yaml"
        doctor = run("doctor", "--json", f"--config={settings}", cwd=project, **variables)
        checks = json.loads(doctor.stdout)["checks"]
        assert [check["verdict"] for check in checks if check["reason"] == "sandbox_unavailable"] == ["warns"]


def test_rehearsal_warns_and_creates_the_waiver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = without_linux(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", variables["XDG_CACHE_HOME"])
    with running(
        "avs", "rehearse", until="chains are running", cwd=tmp_path, log=tmp_path / "log", variables=variables
    ) as output:
        assert WARNING in output
        assert find_waiver(LOCAL_CHAIN) is not None
