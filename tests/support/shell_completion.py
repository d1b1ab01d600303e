"""Requests completions from the command, as bash does with the completion script installed."""

import os
import subprocess
import sys
from pathlib import Path

from support.effort import PATIENCE

SCRIPT = """#!{python}
import sys
from hourglass.cli.app import main
sys.argv[0] = "hourglass"
main()
"""
COMPLETE_SCRIPT = """
eval "$(_HOURGLASS_COMPLETE=source_bash hourglass)"
COMP_WORDS=(hourglass "$@")
COMP_CWORD=$#
_hourglass_completion hourglass
printf '%s\\n' "${COMPREPLY[@]}"
"""


def complete(*words: str, cwd: Path, **environment: str) -> list[str]:
    """Return bash's completions for the last word."""
    tools = cwd / "tools"
    tools.mkdir(exist_ok=True)
    command = tools / "hourglass"
    command.write_text(SCRIPT.format(python=sys.executable), "utf-8")
    command.chmod(0o755)
    finished = subprocess.run(
        ["bash", "--norc", "-c", COMPLETE_SCRIPT, "bash", *words],
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=60 * PATIENCE,
        env={**os.environ, "PATH": f"{tools}:{os.environ['PATH']}", **environment},
        check=True,
    )
    assert finished.stderr == "", "whoever types sees it"
    return finished.stdout.split()
