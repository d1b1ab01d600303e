"""Follows the README on the package as users install it: in its own environment, in a folder without the source."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from support.commands import local_network
from support.guides.pages import blocks, run_guide_command
from support.machines.wheels import copy_source
from support.waiting import TIMEOUT_S, eventually_blocking

pytestmark = pytest.mark.network


KEEPS_RUNNING = "hourglass dev"
PRICE_SHOWN = "Contracts now read from the feed"
SINGLE_FILE = """\
from hourglass import Context, Workflow, price_above, stake_weighted_median

oracle = Workflow("price-oracle")


@oracle.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    return 500_100  # each operator reads its own price source here


@oracle.conditional(after=[agree], operator_set=2, threshold="66.67%", timeout=60, when=price_above(500_000))
async def update(ctx: Context) -> bytes:
    return b"%s=%d" % (ctx.payload, ctx.result(agree))  # runs only if the agreed price is high enough
"""


@dataclass(slots=True)
class Newcomer:
    """Somebody who copies commands into a terminal."""

    folder: Path
    environment: dict[str, str] = field(init=False)

    def __post_init__(self) -> None:
        # With a home of its own, it finds nothing that was installed before.
        unwanted = ("HOURGLASS_", "PYTHON", "VIRTUAL_ENV")
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(unwanted)}
        home = {"HOME": str(self.folder), "XDG_CACHE_HOME": str(self.folder / "cache"), "COLUMNS": "200"}
        path = f"{self.folder}/.venv/bin:{inherited['PATH']}"
        self.environment = inherited | home | {"PATH": path}

    def type(self, command: str) -> str:
        """What a command has printed."""
        done = subprocess.run(
            ["bash", "-c", command],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=5 * TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
        return done.stdout

    @contextmanager
    def running(self, command: str, shown: str) -> Iterator[None]:
        """Until the context is left; entered once it has printed this."""
        log = self.folder / "dev.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                ["bash", "-c", command.replace(KEEPS_RUNNING, f"exec {KEEPS_RUNNING}")],
                cwd=self.folder,
                env=self.environment,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        try:
            self.wait_for(shown, process)
            yield
        finally:
            process.send_signal(signal.SIGINT)
            process.wait(TIMEOUT_S)

    def wait_for(self, shown: str, process: subprocess.Popen[bytes]) -> None:
        """Until what keeps running has printed this."""
        log = self.folder / "dev.log"

        def is_shown() -> bool:
            output = log.read_text("utf-8")
            assert shown in output or process.poll() is None, output
            return shown in output

        eventually_blocking(
            is_shown, repr(shown), timeout_s=5 * TIMEOUT_S, details=lambda: log.read_text("utf-8")
        )


def install(folder: Path, script: str) -> None:
    """Run installation commands beside a copy of the source, which the package must not need afterwards."""
    source = copy_source(folder / "hourglass-workflow")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    finished = subprocess.run(
        ["bash", "-ec", script],
        cwd=folder,
        # Python then compiles only the modules that are imported.
        env=inherited | {"PATH": f"{Path(sys.executable).parent}:{inherited['PATH']}", "PIP_COMPILE": "0"},
        capture_output=True,
        text=True,
        timeout=5 * TIMEOUT_S,
        check=False,
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    shutil.rmtree(source)


@pytest.mark.timeout(1_800)
def test_a_fresh_installation_runs_the_demo_and_tests_runs_and_publishes_a_project(tmp_path: Path) -> None:
    (readme,) = blocks("README.md", "sh", "## Build your own service", until="\n## ")
    *installation, demo, create, serve = (line.partition("  #")[0].strip() for line in readme.splitlines())
    tutorial_installation, create_keeper, *_, test_keeper = blocks("docs/tutorial.md", "sh")
    assert " && ".join(tutorial_installation.splitlines()).startswith(" && ".join(installation)), (
        "the tutorial installs as the README does, and only adds packages"
    )
    install(tmp_path, tutorial_installation)
    reader = Newcomer(tmp_path)

    printed = reader.type(demo)
    assert "operator-5 observed wrong values" in printed
    assert PRICE_SHOWN in printed
    reader.type(create)
    with reader.running(f"{serve} --operators 1", PRICE_SHOWN):
        status = reader.type("cd my-oracle && hourglass release publish --yes && hourglass release status")
        assert "my-oracle v2 (current)" in status
    assert "An idle month" in reader.type(f"set -e\n{create_keeper}{test_keeper}")


def test_a_folder_without_a_template_deploys_its_feed_and_runs_single_files(tmp_path: Path) -> None:
    page, section = "docs/developers/start-a-project.md", "## Add your own contracts"
    (tmp_path / "hourglass.yaml").write_text(blocks(page, "text", section)[0], "utf-8")
    (tmp_path / "prices.py").write_text(blocks(page, "python", section)[0], "utf-8")
    (tmp_path / "my_workflow.py").write_text(SINGLE_FILE, "utf-8")
    with local_network(tmp_path, "prices.py:prices", "my_workflow.py:oracle", operators=1) as shell:
        shell.run_json("workflow", "register", "my_workflow.py:oracle")
        execution = shell.run_json("workflow", "execute", "price-oracle", "--input", "ETH/USD")["execution"]
        assert "COMPLETED" in run_guide_command(shell, "hourglass status 0x… --watch", execution[:10])
        run_guide_command(shell, "hourglass why 0x…", execution[:10])

        shell.run_json("workflow", "register", "prices.py:prices")
        shell.run_json("workflow", "execute", "prices")
        eventually_blocking(lambda: "Feed has acted on" in shell.printed(), details=shell.printed)
