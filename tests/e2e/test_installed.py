"""The two pages that a newcomer reads first, from top to bottom, on the package as users install it: in an environment
of its own, in a folder without the source."""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from e2e.installation import copy_installation, split_readme_commands
from support.commands import READY
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S, eventually_blocking

pytestmark = pytest.mark.network


EXECUTION = re.compile(r"0x[0-9a-f]{64}")
KEEPS_RUNNING = "hourglass dev"
ACTED = "has acted on"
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
RUN_SINGLE_FILE = """\
hourglass dev --workflow my_workflow.py:oracle
hourglass workflow register my_workflow.py:oracle
hourglass workflow execute price-oracle --input ETH/USD
hourglass status 0x… --watch
hourglass why 0x…
"""


@dataclass(slots=True)
class Newcomer:
    """Somebody who copies commands into a terminal."""

    folder: Path
    environment: dict[str, str] = field(init=False)
    execution: str = ""
    """The id that a command has printed last."""

    def __post_init__(self) -> None:
        # With a home of its own, it finds nothing that was installed before.
        unwanted = ("HOURGLASS_", "PYTHON", "VIRTUAL_ENV")
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(unwanted)}
        home = {"HOME": str(self.folder), "XDG_CACHE_HOME": str(self.folder / "cache"), "COLUMNS": "200"}
        path = f"{self.folder}/.venv/bin:{inherited['PATH']}"
        self.environment = inherited | home | {"PATH": path}

    def follow(self, block: str, shown: str = READY) -> str:
        """Type the commands of a block. What keeps running gets another terminal, as soon as it has shown this."""
        said = ""
        for line in block.splitlines():
            command = line.partition("  #")[0]
            if KEEPS_RUNNING in command:
                rest = block.partition(line)[2]
                with self.running(command, shown):
                    return said + self.follow(rest)
            said += self.type(command)
        return said

    def type(self, command: str) -> str:
        """What a command has printed."""
        written = command.replace("0x…", self.execution[:10])
        done = subprocess.run(
            ["bash", "-c", written],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=5 * TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 0, f"{written}\n{done.stdout}{done.stderr}"
        if found := EXECUTION.findall(done.stdout):
            self.execution = found[0]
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

    def wait_for(self, shown: str, process: subprocess.Popen[bytes] | None = None) -> None:
        """Until what keeps running has printed this."""
        log = self.folder / "dev.log"

        def is_shown() -> bool:
            output = log.read_text("utf-8")
            assert shown in output or process is None or process.poll() is None, output
            return shown in output

        eventually_blocking(
            is_shown, repr(shown), timeout_s=5 * TIMEOUT_S, details=lambda: log.read_text("utf-8")
        )


@pytest.mark.timeout(1_800)
def test_a_newcomer_gets_through_the_first_two_pages(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    folder = tmp_path / "anywhere"
    copy_installation(folder, tmp_path_factory)
    reader = Newcomer(folder)

    _, try_it = split_readme_commands()
    said = reader.follow(try_it, shown="Contracts now read from the feed")
    assert "operator-5 observed wrong values" in said
    assert "Contracts now read from the feed" in said
    (folder / "my_workflow.py").write_text(SINGLE_FILE, "utf-8")
    assert "COMPLETED" in reader.follow(RUN_SINGLE_FILE)

    page, section = "docs/developers/start-a-project.md", "## Add your own contracts"
    (folder / "hourglass.yaml").write_text(blocks(page, "text", section)[0], "utf-8")
    (folder / "prices.py").write_text(blocks(page, "python", section)[0], "utf-8")
    with reader.running("hourglass dev --workflow prices.py:prices", READY):
        reader.type("hourglass workflow register prices.py:prices && hourglass workflow execute prices")
        reader.wait_for(f"Feed {ACTED}")
