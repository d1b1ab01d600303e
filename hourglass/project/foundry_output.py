"""Finds Foundry's output in a project, by its `foundry.toml`."""

import os
import tomllib
from pathlib import Path

from hourglass.common.file_presence import is_regular_file
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import value_errors

SETTINGS = "foundry.toml"


def foundry_output(folder: Path) -> tuple[Path, str]:
    """Return the folder of a project's compiled contracts, and the name of its source folder. Raises ConfigError.

    The function looks for `foundry.toml` in the project folder first. It then tries the project's `out/` folder, and
    finally `foundry.toml` in a subfolder.
    """
    path = folder / SETTINGS
    own_output = folder / "out"
    if not is_regular_file(path):
        nested = sorted(folder.glob(f"*/{SETTINGS}"))
        # Other tools also write to `out/`: only Foundry's layout takes precedence over a subfolder.
        if not nested or any(own_output.glob("**/*.sol/*.json")):
            return own_output, "src"
        path = nested[0]
    with value_errors(path):
        profiles = tomllib.loads(decode_text(path.read_bytes())).get("profile", {})
    profile = profiles.get("default", {}) | profiles.get(os.environ.get("FOUNDRY_PROFILE", "default"), {})
    out = os.environ.get("FOUNDRY_OUT") or profile.get("out", "out")
    return path.parent / out, profile.get("src", "src")
