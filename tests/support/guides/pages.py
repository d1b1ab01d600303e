"""Follows a page of the documentation, block by block."""

import re
import shlex
from pathlib import Path

from support.commands import Shell
from support.folders import ROOT

BLOCK = re.compile(r"^```(\w+)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def blocks(page: str | Path, language: str, section: str = "", until: str = "") -> list[str]:
    """Return the page's fenced blocks in this language, from the heading `section` to the next `until` or the end."""
    text = (ROOT / page).read_text("utf-8")
    text = text[text.index(section) :]
    if until:
        text = text.partition(until)[0]
    return [found[2] for found in BLOCK.finditer(text) if found[1] == language]


def run_guide_command(shell: Shell, line: str, address: str = "") -> str:
    """Run a guide's command with `address` in place of 0x…, require success, and return the output."""
    finished = shell.run(*shlex.split(line.replace("0x…", address), comments=True)[1:])
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return finished.stdout


def uncomment_funding(project_file: str) -> str:
    """Return a template's `hourglass.yaml` with the `funding` that it suggests. Only `blank` has it commented out."""
    return re.sub(r"(?m)^# (?=funding:|  (?:deposit|per_day): )", "", project_file)
