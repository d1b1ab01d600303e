"""The templates' project files from before they had named arguments, as existing projects still have them."""

from pathlib import Path

from hourglass.operations.project.templates import NAME_PLACEHOLDER, write_project


def write_earlier_project(folder: Path, template: str) -> None:
    """Create a project whose policies state their terms, and whose contracts list their arguments."""
    write_project(folder, template)
    for file in (Path(__file__).parent / template).iterdir():
        text = file.read_text("utf-8").replace(NAME_PLACEHOLDER, folder.name)
        (folder / file.name.removesuffix(".txt")).write_text(text, "utf-8")
