"""The templates' project files from before they had named arguments, as existing projects still have them."""

import shutil
from pathlib import Path

from hourglass.operations.project.templates import NAME_PLACEHOLDER, _add_contracts, write_project


def write_earlier_project(folder: Path, template: str) -> None:
    """Create a project whose policies state their terms, and whose contracts list their arguments."""
    write_project(folder, template)
    for file in (Path(__file__).parent / template).iterdir():
        text = file.read_text("utf-8").replace(NAME_PLACEHOLDER, folder.name)
        (folder / file.name.removesuffix(".txt")).write_text(text, "utf-8")
    _add_contracts(folder)


def write_guarded_upkeep_project(folder: Path) -> None:
    """Create the keeper from before `watch`: a stream with `until`, and a `GuardedUpkeep` with named arguments."""
    write_earlier_project(folder, "keeper")
    shutil.copyfile(Path(__file__).with_name("guarded_upkeep.yaml"), folder / "hourglass.yaml")


def write_fixed_call_monitor_project(folder: Path) -> None:
    """Create the security monitor of release 0.9.0, whose consumer is a `GuardedFixedCall` with named arguments."""
    write_earlier_project(folder, "security-monitor")
    shutil.copyfile(Path(__file__).with_name("fixed_call_monitor.yaml"), folder / "hourglass.yaml")
