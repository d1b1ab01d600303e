"""Loads and validates settings. Errors give the location of the invalid setting and how to fix it."""

import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path

from pydantic import BaseModel, ValidationError

from hourglass.common.logger import Logger
from hourglass.common.terminal_text import WarningLine
from hourglass.errors import ConfigError
from hourglass.secrets.files import decode_text
from hourglass.settings.doubts import find_doubts
from hourglass.settings.model_fields import SettingPath
from hourglass.settings.raw_settings import FileLocation, RawSettings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.settings.yaml_text import YamlText, YamlTextError

DISABLE_PLUGINS_ENV_VAR = "PYDANTIC_DISABLE_PLUGINS"
MAX_REMEMBERED_WARNINGS = 256

log = Logger()


def load_settings[Model: BaseModel](path: Path, model: type[Model]) -> Model:
    """Read a settings file. Raises ConfigError(INVALID_CONFIG) with file, line and setting."""
    return check_settings(read_raw_settings(path), model)


def load_node_settings[Model: BaseModel](path: Path | None, model: type[Model]) -> Model:
    """Load a node's settings from its file, with environment overrides. Raises ConfigError(INVALID_CONFIG)."""
    given = read_raw_node_settings(path, model, os.environ)
    for ignored in given.ignored_variables:
        log.warning("a variable has no effect", variable=ignored.variable, advice=ignored.problem)
    return check_settings(given, model, lambda text: log.warning("a setting may be a mistake", advice=text))


def read_raw_node_settings(
    path: Path | None, model: type[BaseModel], environment: Mapping[str, str]
) -> RawSettings:
    """Return a node's unvalidated settings from its file and the environment.

    Raises ConfigError(INVALID_CONFIG) for invalid YAML, or for an environment variable that is clearly a mistyped
    setting. An unrecognized variable that could belong to another program is not an error. It is listed in
    `ignored_variables`.
    """
    given = RawSettings(None, None) if path is None else read_raw_settings(path)
    given = given.with_overrides(environment, model)
    if problems := [str(ignored) for ignored in given.ignored_variables if not ignored.may_be_foreign]:
        raise _settings_error(problems)
    if path is None and not given.variables:
        raise invalid_config_error(
            "No settings: name the node's file with --config, or set HOURGLASS_… variables."
        )
    return given


def read_raw_settings(path: Path) -> RawSettings:
    """Read unvalidated settings from a file. Raises ConfigError(INVALID_CONFIG) for unreadable or invalid YAML."""
    try:
        text = decode_text(path.read_bytes())
    except OSError as error:
        raise invalid_config_error(f"{path}: {error.strerror}.") from error
    except ValueError as error:
        raise invalid_config_error(f"{path}: {error}.") from None
    return parse_raw_settings(text, path)


def parse_raw_settings(text: str, path: Path) -> RawSettings:
    """Parse unvalidated settings from a file's text. Raises ConfigError(INVALID_CONFIG) if it is not valid YAML."""
    try:
        read = YamlText.read(text)
    except YamlTextError as error:
        raise invalid_config_error(
            f"{FileLocation(path, error.place)} is not valid YAML: {error.problem}."
        ) from None
    return RawSettings(read.values, path, read)


def explain_misread_numbers(given: RawSettings, within: SettingPath = ()) -> list[str]:
    """Return a sentence for each number like 0500 or 48:00 in a file, or in one of its sections."""
    if given.file is None or given.text is None:
        return []
    return [
        f"{given.file.name}, line {place.line}: YAML reads {written} as {value}, because "
        + (
            'a colon means base 60. Write a duration with its unit, such as "48h".'
            if ":" in written
            else "a leading zero means octal. Write the number that you mean without it."
        )
        for place, written, value in given.text.find_misread_numbers(within)
    ]


@lru_cache(MAX_REMEMBERED_WARNINGS)
def _print_once(warning: str) -> None:
    """Print a warning, although commands hide log lines. One command may load a file several times."""
    sys.stderr.write(f"{WarningLine(warning)}\n")


def check_settings[Model: BaseModel](
    given: RawSettings, model: type[Model], warn: Callable[[str], None] = _print_once
) -> Model:
    """Validate raw settings, and pass each doubt about a valid one to `warn`. Raises ConfigError(INVALID_CONFIG)."""
    try:
        with _disable_pydantic_plugins():
            settings = model.model_validate(given.values)
    except ValidationError as error:
        from hourglass.settings.error_texts import error_texts

        # Drop the original exception, because it contains the values, which may be secret.
        raise _settings_error(error_texts(error, given, model)) from None
    # Settings that the product has assembled itself have no place to which a warning could point.
    if given.file is not None or given.variables:
        for doubt in find_doubts(given, settings):
            warn(doubt)
    return settings


@contextmanager
def _disable_pydantic_plugins() -> Iterator[None]:
    """Disable pydantic plugins. Pydantic would otherwise scan all installed packages and pass the settings to any
    plugins.
    """
    before = os.environ.get(DISABLE_PLUGINS_ENV_VAR)
    os.environ[DISABLE_PLUGINS_ENV_VAR] = "1"
    try:
        yield
    finally:
        del os.environ[DISABLE_PLUGINS_ENV_VAR]
        if before is not None:
            os.environ[DISABLE_PLUGINS_ENV_VAR] = before


def _settings_error(sentences: list[str]) -> ConfigError:
    return invalid_config_error(
        sentences[0] if len(sentences) == 1 else "\n- ".join(("Several settings are wrong:", *sentences))
    )
