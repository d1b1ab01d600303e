"""Common node startup: loads the settings, and protects the node's secrets from other processes on the machine."""

import ctypes
import resource
import sys
from pathlib import Path

import structlog
from pydantic import BaseModel

from hourglass.bls.signatures import SLOW_BACKEND_ADVICE, slow_backend_warning
from hourglass.cli.common.log_setup import redact_tracebacks, set_up_logs
from hourglass.runtime.open_files import raise_open_file_limit
from hourglass.secrets.files import register_environment_secrets, register_secret_file
from hourglass.secrets.known import KNOWN
from hourglass.secrets.settings import secrets_in_command, secrets_in_urls
from hourglass.secrets.slow_keystores import log_slow_keystores
from hourglass.settings.exposed_secrets import chmod_command, exposed_secrets, referenced_files
from hourglass.settings.loading import load_node_settings
from hourglass.settings.model_fields import format_setting_path, iter_setting_values

TLS_KEY_SETTINGS = frozenset({"client_key_file", "key_file"})
"""The names of the settings that hold the path of a TLS private key.

OpenSSL reads these files itself. This module must therefore read them too, in order to hide their contents in logs.
"""
PR_SET_DUMPABLE = 4
"""The prctl option number from linux/prctl.h."""

log = structlog.get_logger(__name__)


def prepare_node[Model: BaseModel](path: Path | None, model: type[Model]) -> Model:
    """Set up logging and process hardening, then load the node's settings. Raises ConfigError(INVALID_CONFIG)."""
    set_up_logs()
    log_slow_keystores()
    protect_process_memory()
    raise_open_file_limit()
    settings = load_node_settings(path, model)
    register_secrets_for_redaction(settings)
    redact_tracebacks()
    warn_of_exposed_secrets(settings)
    if (warning := slow_backend_warning()) is not None:
        log.warning("the BLS library is slow", detail=warning, advice=SLOW_BACKEND_ADVICE)
    return settings


def register_secrets_for_redaction(settings: BaseModel) -> None:
    """Register the secrets in the settings for redaction. Most secret files are registered when they are read."""
    for path, value in iter_setting_values(settings):
        match path, value:
            case (*_, "environment"), dict():
                register_environment_secrets(format_setting_path(path), value)
            case (*_, "command"), tuple():
                KNOWN.register(format_setting_path(path), secrets_in_command(value))
            case _, str() if "://" in value and not value.startswith("ipc://"):
                KNOWN.register(format_setting_path(path), secrets_in_urls(value))
    for file in referenced_files(settings, TLS_KEY_SETTINGS):
        register_secret_file(file)


def protect_process_memory() -> None:
    """Protect keys in memory from other processes of the same user, such as the AVS's handlers.

    Disables core dumps for this process and its children. On Linux, it also prevents non-root processes from attaching
    a debugger or reading /proc/PID/mem and /proc/PID/environ.
    """
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0:
            log.warning(
                "other processes of this user can read this process's memory", errno=ctypes.get_errno()
            )


def warn_of_exposed_secrets(settings: BaseModel) -> None:
    """Log a warning for each secret file that all users of the machine can access.

    Such a file is allowed, because Docker mounts secrets as world-readable (mode 0444).
    """
    for path in exposed_secrets(settings):
        log.warning(
            "every user of this machine can read a secret", file=str(path), advice=chmod_command(path)
        )
