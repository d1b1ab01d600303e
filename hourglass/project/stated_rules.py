"""Finds the rules that a project's `hourglass.yaml` states, for code that does not run as a release.

The rules follow from the file that the code is in, so they also hold in a thread, at import time, and in a test that
calls a handler itself.
"""

import os
import sys
from functools import lru_cache
from pathlib import Path
from types import FrameType

from hourglass.project.contract_addresses import PROJECT, find_caller_project, project_folder
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.rules import LATEST_RULES, STATED_RULES, Rules

SETTING = "rules"
STANDARD_LIBRARY = os.path.join(os.path.dirname(os.__file__), "")
PACKAGE_FOLDERS = ("site-packages", "dist-packages")


def find_caller_rules() -> Rules:
    """Return the rules of the innermost running code that is not a library's. Raises ConfigError."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and _is_library(frame):
        frame = frame.f_back
    return Rules.UNSTATED if frame is None else find_rules_of(frame.f_code.co_filename)


def _is_library(frame: FrameType) -> bool:
    file = frame.f_code.co_filename
    if file.startswith(("<", STANDARD_LIBRARY)) or any(folder in file for folder in PACKAGE_FOLDERS):
        return True
    return str(frame.f_globals.get("__name__")).partition(".")[0] == "hourglass"


@lru_cache(1_024)
def find_rules_of(code_file: str) -> Rules:
    """Return the rules of the project that contains a Python file. Raises ConfigError.

    The answer is kept, because running code must keep its rules when the project's file is edited. Clear the cache
    before loading code again.
    """
    rules = read_rules(project_folder(Path(code_file).resolve().parent))
    if rules is not Rules.UNSTATED:
        find_caller_project(code_file)  # rejects a project's file that another user has planted
    return rules


def read_rules(folder: Path) -> Rules:
    """Return the rules that the project in this folder states. Raises ConfigError(INVALID_CONFIG)."""
    try:
        content = (folder / PROJECT).read_bytes()
    except OSError:
        return Rules.UNSTATED  # Earlier agents ran local code without reading the file.
    return parse_project_rules(content, str(folder / PROJECT))


@lru_cache(16)  # PyYAML is slow
def parse_project_rules(content: bytes, name: str) -> Rules:
    """Return the rules in the content of a project's file. Raises ConfigError(INVALID_CONFIG)."""
    # UTF-16 has a zero beside each letter. A file without the word is not parsed, so an error in it stops no agent.
    if SETTING.encode() not in content.replace(b"\0", b""):
        return Rules.UNSTATED
    from hourglass.settings.yaml_text import YamlText, YamlTextError

    try:
        settings = YamlText.read(decode_text(content)).values
        return parse_rules(settings.get(SETTING) if isinstance(settings, dict) else None)
    except YamlTextError as error:
        raise invalid_config_error(f"{name} is not valid YAML: {error.problem}.") from None
    except ValueError as error:
        raise invalid_config_error(f"{name}: {error}.") from None


def parse_rules(stated: object) -> Rules:
    """Return the rules for a value of the setting, where None means that it is missing. Raises ValueError."""
    if stated is None:
        return Rules.UNSTATED
    if isinstance(stated, int | str) and (
        rules := {str(int(known)): known for known in STATED_RULES}.get(str(stated))
    ):
        return rules
    raise ValueError(
        f"`{SETTING}` is {stated!r:.40}, but this version of Hourglass knows only the rules 1 to {LATEST_RULES:d}: "
        f"write `{SETTING}: {LATEST_RULES:d}`, or upgrade Hourglass if the project needs later ones"
    )
