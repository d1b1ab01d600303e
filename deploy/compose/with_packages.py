"""Runs `hourglass` in the CLI's container. In a mounted project, it first installs the locked packages.

Commands import the project's workflows, and the image has neither the project's packages nor pip.
"""

import os
import subprocess
import sys
from pathlib import Path


def install_packages(project: Path) -> None:
    """Install the project's locked wheels as an operator would, and put them on the import path of commands."""
    # Commands outside a project start faster without these modules.
    import asyncio

    from hourglass.errors import HourglassError
    from hourglass.operations.releases.package_index import find_index
    from hourglass.operations.releases.rehearsal import install_in_cache, installation_folder
    from hourglass.releases.selection import read_lock

    try:
        if dependencies := read_lock(project).dependencies:
            asyncio.run(install_in_cache(dependencies, find_index(project)))
            os.environ["PYTHONPATH"] = str(installation_folder(dependencies))
    except HourglassError as error:
        sys.exit(f"Error: {error}\nSee deploy/compose/README.md for where the network finds wheels.")


if Path("hourglass.yaml").is_file():
    # The files belong to the host's user, who chose to mount them. The record ends with the container.
    subprocess.run(["hourglass", "trust", "."], stdout=subprocess.DEVNULL, check=True)
    install_packages(Path.cwd())
os.execvp("hourglass", ["hourglass", *sys.argv[1:]])
