"""Advice for a workflow that imports a package which the command's own environment lacks."""

import shlex
import sys
from pathlib import Path

from hourglass.project.contract_addresses import project_folder


def missing_module_advice(error: BaseException, folder: Path) -> str:
    """Return the remedy for a missing package, with a leading space, or "" for any other error.

    The remedy installs what the project declares. It never guesses a package from the module's name, because anyone
    can publish a package under that name.

    Args:
        error: The exception from importing a project's file.
        folder: The folder of that file.
    """
    if not isinstance(error, ModuleNotFoundError) or not error.name or "." in error.name:
        return ""
    cause = f" This command imports the code in its own environment, {sys.prefix}."
    pyproject = project_folder(folder) / "pyproject.toml"
    if not pyproject.is_file():
        return f"{cause} If the module belongs to a package, install the package there."
    install = shlex.join(("uv", "pip", "install", "--python", sys.executable, "-r", str(pyproject)))
    return (
        f"{cause} `uv add` installs a package only into the project's: after it, run `{install}`, or put `uv run` "
        "before the command."
    )
