"""What every node does first: it reads its settings, and keeps its secrets from other programs of this machine."""

import ctypes
import resource
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TypeVar

import structlog
from pydantic import BaseModel

from hourglass.bls.signatures import SLOW_BACKEND_ADVICE, slow_backend_warning
from hourglass.cli.common.log_setup import redact_tracebacks, set_up_logs
from hourglass.cli.config.loading import files_named, load_node_settings
from hourglass.cli.config.model_fields import spelled, values_in
from hourglass.secrets.files import is_exposed, remember_environment, remember_file
from hourglass.secrets.known import KNOWN
from hourglass.secrets.settings import secrets_in_command, secrets_in_urls
from hourglass.secrets.slow_keystores import log_slow_keystores

Model = TypeVar("Model", bound=BaseModel)
SECRETS = frozenset(
    {
        "file",
        "password_file",
        "api_key_file",
        "client_key_file",
        "key_file",
        "credentials_file",
        "nkey_seed_file",
        "headers_file",
        "token_file",
    }
)
"""Settings that name a file with an unencrypted secret."""
TLS_KEYS = frozenset({"client_key_file", "key_file"})
"""Secret files that only OpenSSL reads."""
PR_SET_DUMPABLE = 4
"""From linux/prctl.h."""

log = structlog.get_logger(__name__)


def prepare_node(path: Path | None, model: type[Model]) -> Model:
    """Prepare this process, and read the node's settings. Raises ConfigError(INVALID_CONFIG)."""
    set_up_logs()
    log_slow_keystores()
    keep_memory_closed()
    settings = load_node_settings(path, model)
    remember_secrets(settings)
    redact_tracebacks()
    warn_of_exposed_secrets(settings)
    if (warning := slow_backend_warning()) is not None:
        log.warning("the BLS library is slow", detail=warning, advice=SLOW_BACKEND_ADVICE)
    return settings


def remember_secrets(settings: BaseModel) -> None:
    """Add the secrets in the settings to the known secrets. Those in files are added when they are read."""
    for path, value in values_in(settings):
        match path, value:
            case (*_, "environment"), dict():
                remember_environment(spelled(path), value)
            case (*_, "command"), tuple():
                KNOWN.remember(spelled(path), secrets_in_command(value))
            case _, str() if "://" in value and not value.startswith("ipc://"):
                KNOWN.remember(spelled(path), secrets_in_urls(value))
    for file in files_named(settings, TLS_KEYS):
        remember_file(file)


def keep_memory_closed() -> None:
    """Keep keys out of memory dumps and debuggers of this user, as which the AVS's handlers run.

    Disables core dumps, also in children. On Linux it also blocks debuggers, and reading /proc/PID/mem and environ,
    except for root.
    """
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0:
            log.warning(
                "other processes of this user can read this process's memory", errno=ctypes.get_errno()
            )


def warn_of_exposed_secrets(settings: BaseModel) -> None:
    """Log a warning for each secret that every user of the machine can read.

    The node runs anyway: Docker provides secrets with mode 0444 in containers without other users.
    """
    for path in exposed_secrets(settings):
        log.warning("every user of this machine can read a secret", file=str(path), advice=closing(path))


def exposed_secrets(settings: BaseModel) -> Iterator[Path]:
    """The unencrypted secret files that every user can read or write."""
    for path in files_named(settings, SECRETS):
        try:
            if is_exposed(path) and not _is_sealed(path):
                yield path
        except OSError:
            continue  # the code that needs the file reports the error


def closing(path: Path) -> str:
    """The command that fixes the file's permissions."""
    return f"chmod o-rwx {path}"


def _is_sealed(path: Path) -> bool:
    """Whether it is a keystore, which is encrypted."""
    with path.open("rb") as file:
        return file.read(1) == b"{"
