"""`hourglass new`: creates a complete service as a new project."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.cli.common.screen import out
from hourglass.project.contract_addresses import PROJECT

TEMPLATES = Path(__file__).resolve().parents[2] / "templates"
"""One folder per template; the files beside them are part of every project."""
SOURCES = TEMPLATES / "contracts"
"""The Solidity sources that templates may use, with Foundry's output. `make abi` writes this folder."""
README = "README.md"
"""A template's own README comes first, then the common one."""
NAME = "service-name"
"""The workflow's name in templates."""
COMPILED = "out"
"""Foundry's output folder in the templates."""
USABLE = re.compile(r"[A-Za-z0-9][\w-]{0,63}", re.ASCII)
IMPORT = re.compile(r'^import .*"(\.{1,2}/[^"]+)";', re.MULTILINE)
LEFT_OUT = shutil.ignore_patterns("__pycache__", ".*_cache")


def templates() -> list[str]:
    """The templates' names."""
    return sorted(path.parent.name for path in TEMPLATES.glob(f"*/{PROJECT}"))


def beginning(incomplete: str) -> list[str]:
    """Templates that begin with this text, for shell completion."""
    return [one for one in templates() if one.startswith(incomplete)]


def new(
    folder: Annotated[
        Path, typer.Argument(metavar="NAME", help="The name of the workflow and of its new folder.")
    ],
    template: Annotated[
        str,
        typer.Option("--template", "-t", help=f"One of {', '.join(templates())}.", autocompletion=beginning),
    ] = "price-oracle",
) -> None:
    """Create a project with a workflow, contracts, tests, and a schedule or trigger.

    Change anything in the new folder. Run it there with `hourglass dev`.
    """
    write_project(folder, template)
    out.print(f"Created {folder} from the template {template}.\n\n  cd {folder}\n  hourglass dev")


def write_project(folder: Path, template: str) -> None:
    """Raises ConfigError for an unknown template, an invalid workflow name, or a folder that is not empty."""
    if template not in templates():
        raise unknown_name(f"Unknown template {template!r}; there are {', '.join(templates())}.")
    name = folder.resolve().name
    if not USABLE.fullmatch(name):
        raise invalid_config(f"{name!r} is not a valid workflow name: use up to 64 letters, digits, - and _.")
    if folder.exists() and any(folder.iterdir()):
        raise invalid_config(f"{folder} is not empty. Choose a new folder.")
    folder.mkdir(parents=True, exist_ok=True)
    for path in TEMPLATES.iterdir():
        if path.is_file():
            shutil.copyfile(path, folder / path.name)
    shutil.copytree(TEMPLATES / template, folder, dirs_exist_ok=True, ignore=LEFT_OUT)
    own, common = (one / README for one in (TEMPLATES / template, TEMPLATES))
    (folder / README).write_text(f"{own.read_text('utf-8')}\n{common.read_text('utf-8')}", "utf-8")
    for path in folder.rglob("*"):
        if path.is_file():
            path.write_text(path.read_text("utf-8").replace(NAME, name), "utf-8")
    _add_contracts(folder)


def _add_contracts(folder: Path) -> None:
    """Copy the sources of the contracts that the project uses, with their imports and Foundry's output."""
    # `hourglass demo` starts its network before it loads pydantic.
    from hourglass.cli.project.settings import load_project

    for contract in {str(code[0]) for code in load_project(folder).all_contracts.values()}:
        (source,) = SOURCES.rglob(f"{contract}.sol")
        for one in _with_imports(source, set()):
            copy = folder / "contracts" / one.relative_to(SOURCES)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(one, copy)
        place = folder / COMPILED / source.name / f"{contract}.json"
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source.with_suffix(".json"), place)


def _with_imports(source: Path, seen: set[Path]) -> Iterator[Path]:
    if source in seen:
        return
    seen.add(source)
    yield source
    for imported in IMPORT.findall(source.read_text("utf-8")):
        yield from _with_imports((source.parent / imported).resolve(), seen)
