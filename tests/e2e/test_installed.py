"""The two pages that a newcomer reads first, from top to bottom, on the package as users install it: in an environment
of its own, in a folder without the source."""

import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from commands import READY
from effort import PATIENCE
from guides import blocks
from wheels import built_wheel, copied_source

PATIENCE_S = 300.0 * PATIENCE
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
    wheel: Path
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
        written = command.replace("./hourglass-workflow", str(self.wheel)).replace("0x…", self.execution[:10])
        done = subprocess.run(
            ["bash", "-c", written],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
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
            process.wait(PATIENCE_S)

    def wait_for(self, shown: str, process: subprocess.Popen[bytes] | None = None) -> None:
        """Until what keeps running has printed this."""
        log, deadline = self.folder / "dev.log", time.monotonic() + PATIENCE_S
        while shown not in log.read_text("utf-8"):
            assert process is None or process.poll() is None, log.read_text("utf-8")
            assert time.monotonic() < deadline, log.read_text("utf-8")
            time.sleep(0.2)


@pytest.mark.slow
@pytest.mark.timeout(1_800)
def test_a_newcomer_gets_through_the_first_two_pages(tmp_path: Path) -> None:
    wheel = built_wheel(copied_source(tmp_path / "source"), tmp_path)
    folder = tmp_path / "anywhere"
    folder.mkdir()
    reader = Newcomer(folder, wheel)

    (try_it,) = blocks("README.md", "sh", "## Build your own service")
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
