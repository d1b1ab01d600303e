"""Runs `docker compose` on the files in deploy/compose."""

import os
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from support.system_tools import COMPOSE, require

FOLDER = Path(__file__).parents[2] / "deploy" / "compose"
NODES = (
    "feed",
    *(f"nats-{number}" for number in range(1, 4)),
    *(f"operator-{number}" for number in range(1, 6)),
    *(f"aggregator-{number}" for number in range(1, 3)),
)
"""The services to start. Compose adds the chain and the deployment that they depend on, but not Prometheus."""

Compose = Callable[..., str]


@contextmanager
def compose_project(folder: Path, *overrides: Path, **variables: str) -> Iterator[Compose]:
    """Yield `docker compose …` for a network whose files are in `folder`, and remove its containers afterwards."""
    program = require(COMPOSE)
    project = ["-p", f"hourglass-{os.getpid()}"]
    for file in ("compose.yaml", "compose.local.yaml", *overrides):
        project += ["-f", str(file)]

    def run(*arguments: str, script: Sequence[str] = ()) -> str:
        done = subprocess.run(
            [*script, *program, *project, *arguments],
            cwd=FOLDER,
            env=os.environ | {"FOLDER": str(folder)} | variables,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr[-2000:]
        return done.stdout

    try:
        yield run
    finally:
        run("down", "-t", "5", "-v")
