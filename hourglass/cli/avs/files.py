"""Reads the AVS file and its record."""

from pathlib import Path
from typing import Annotated

import typer

from hourglass.avs.config import AvsConfig
from hourglass.avs.record import Record, record_path
from hourglass.common.file_presence import is_present
from hourglass.settings.loading import explain_misread_numbers, load_settings, read_raw_settings
from hourglass.settings.usage_errors import invalid_config_error

DEFAULT_AVS_FILE = Path("avs.yaml")
AvsFile = Annotated[Path, typer.Argument(metavar="[FILE]", help="The AVS file.")]


def load_avs(path: Path) -> tuple[AvsConfig, Record]:
    """Load an AVS file and its record, which is empty before the first `apply`. Raises ConfigError(INVALID_CONFIG)."""
    if not is_present(path):
        raise invalid_config_error(f"{path} does not exist: create it with `hourglass avs init`.")
    recorded = record_path(path)
    return load_settings(path, AvsConfig), load_settings(recorded, Record) if is_present(
        recorded
    ) else Record()


def describe_misread_numbers(path: Path) -> list[str]:
    """Return a warning for each number like 0500 or 48:00. An AVS may already run with it, so it is no error."""
    return explain_misread_numbers(read_raw_settings(path))
