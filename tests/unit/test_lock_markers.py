"""The lock file is compiled on x86-64 Linux, and must also suit the other platforms."""

import re
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]


def test_every_dependency_is_locked_with_its_marker() -> None:
    """pip-compile omits a dependency whose marker is false on the machine that runs it."""
    lines = re.findall(r"(?m)^(\w.*) \\$", (ROOT / "requirements/run.txt").read_text("utf-8"))
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["dependencies"]
    assert markers(declared) - markers(lines) == set()


def markers(lines: list[str]) -> set[tuple[str, str]]:
    return {(canonicalize_name(parsed.name), str(parsed.marker)) for parsed in map(Requirement, lines)}
