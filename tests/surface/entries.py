"""Reads, writes and compares snapshots: one file per section, one `key = value` line per entry."""

import json
import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
SNAPSHOT = Path(__file__).with_name("snapshot")
SEPARATOR = " = "
REQUIRES = " requires"
"""The suffix of keys whose value lists mandatory inputs. Such a list may shrink, but not grow."""

Section = dict[str, str]
Surface = dict[str, Section]


def read_snapshot(folder: Path = SNAPSHOT) -> Surface:
    """Return the recorded entries by section."""
    return {
        path.stem: dict(line.partition(SEPARATOR)[::2] for line in path.read_text("utf-8").splitlines())
        for path in sorted(folder.glob("*.txt"))
    }


def write_snapshot(surface: Surface, folder: Path = SNAPSHOT) -> None:
    """Write each section, sorted by key."""
    for name, section in surface.items():
        lines = (f"{key}{SEPARATOR}{value}" if value else key for key, value in sorted(section.items()))
        (folder / f"{name}.txt").write_text("".join(f"{line}\n" for line in lines), "utf-8")


def collect(checkout: Path = ROOT) -> Surface:
    """Return the surface of a checkout. A new process imports it, so it may be another release."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HOURGLASS_")}
    environment["PYTHONPATH"] = os.pathsep.join((str(checkout.resolve()), str(ROOT / "tests")))
    command = [sys.executable, "-P", "-m", "surface.collector"]
    done = subprocess.run(command, cwd=checkout, env=environment, stdout=subprocess.PIPE, check=True)
    surface: Surface = json.loads(done.stdout)
    return surface


def breaks(recorded: Section, current: Section) -> list[str]:
    """Describe each recorded entry that is missing or has changed. Additions are compatible."""
    found = []
    for key, value in sorted(recorded.items()):
        if key not in current:
            found.append(f"removed: {key}")
        elif not _is_compatible(key, value, current[key]):
            found.append(f"changed: {key}: {value or 'nothing'} -> {current[key] or 'nothing'}")
    return found


def _is_compatible(key: str, recorded: str, current: str) -> bool:
    if key.endswith(REQUIRES):
        return set(current.split()) <= set(recorded.split())
    return recorded == current
