"""`hourglass solidity`: installs the Solidity library in a Foundry project."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass import __version__
from hourglass.cli.common.output import print_error
from hourglass.cli.common.screen import print_note
from hourglass.operations.project.outdated_contracts import GUIDE, find_outdated_contracts
from hourglass.operations.project.solidity import LIBRARY, install_library
from hourglass.settings.usage_errors import invalid_config_error


def solidity(
    folder: Annotated[Path, typer.Argument(help="The root of a Foundry project.")] = Path(),
) -> None:
    """Install or update the Solidity library in a Foundry project's lib/hourglass.

    Import its files under one prefix, as in `import {StreamProofs} from "hourglass/libraries/StreamProofs.sol";`. The
    library has no dependencies. An update replaces the whole folder, so do not edit the files in it.
    """
    if not folder.is_dir():
        raise invalid_config_error(f"{folder} is not a folder: pass the root of a Foundry project.")
    count = install_library(folder)
    print_note(f"Installed {count} files of version {__version__} in {folder / LIBRARY}.")
    for file, flaw in find_outdated_contracts(folder):
        print_error(f"{file} {flaw}. Change the contract as {GUIDE} describes.", label="Warning:")
