"""Resolves the constructor argument `decimals(workflow.py:price)` of `hourglass.yaml`."""

import re
from pathlib import Path

from hourglass.errors import HourglassError
from hourglass.operations.project.settings import resolve_spec
from hourglass.project.contract_addresses import LOCAL_CHAIN, PROJECT, unrecorded_lookups
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.settings.usage_errors import invalid_config_error

REFERENCE = re.compile(r"decimals\((.+):([^:]+)\)")


def read_stated_decimals(folder: Path, text: str) -> int | None:
    """Return the decimals of the phase that the text refers to, or None if it is no reference. Raises ConfigError."""
    if (match := REFERENCE.fullmatch(text)) is None:
        return None
    spec, name = match.groups()
    try:
        # The workflow names the feed, which has no address yet. Only the local chain has placeholders.
        with fresh_imports(folder, LOCAL_CHAIN), unrecorded_lookups():
            phases = load_workflow(resolve_spec(folder.resolve(), spec)).phases
    except HourglassError as error:
        raise invalid_config_error(f"`{text}` in {PROJECT}: {error.detail}") from error
    stated = {phase.name: phase.decimals for phase in phases if phase.decimals is not None}
    if name not in stated:
        raise invalid_config_error(
            f"`{text}` in {PROJECT}: {spec} has no phase {name!r} with `decimals=`. Name one of these: "
            f"{', '.join(stated) or 'there is none'}."
        )
    return stated[name]
