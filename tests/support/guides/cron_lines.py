"""Runs the manual's crontab entries."""

import asyncio
import os
import subprocess
from pathlib import Path

from forked import search_path
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S


async def cron_mail(page: str, home: Path, **variables: str) -> str:
    """Run a page's entry as cron does, and return the output, which cron would mail."""
    (crontab,) = blocks(f"docs/developers/{page}", "crontab")
    command = crontab.splitlines()[-1].split(maxsplit=5)[-1]
    assert "%" not in command, "cron turns % into a line break"
    environment = os.environ | {"PATH": await asyncio.to_thread(search_path), **variables}
    ran = await asyncio.to_thread(
        subprocess.run,
        ["/bin/sh", "-c", command],
        cwd=home,
        env=environment,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    return ran.stdout + ran.stderr
