"""Errors about what a user has given. Each is told as a sentence with its remedy, and ends the command with code 2."""

from hourglass.errors import ConfigError
from hourglass.reasons import Reason


def invalid_config(detail: str) -> ConfigError:
    """A setting, option or file that can't be used."""
    return ConfigError(Reason.INVALID_CONFIG, detail)


def unknown_name(detail: str) -> ConfigError:
    """A name, id or address that nothing has."""
    return ConfigError(Reason.UNKNOWN_NAME, detail)


def unusable_key(detail: str) -> ConfigError:
    """A key or password that can't be used."""
    return ConfigError(Reason.KEY_UNUSABLE, detail)
