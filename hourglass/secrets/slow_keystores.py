"""Warns the user while a keystore is taking unusually long to decrypt."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Timer

from hourglass.common.logger import Logger

WARN_AFTER_S = 1.5
"""Delay before the warning. Keystores with standard parameters take up to a second."""
CAUSE = "its scrypt or PBKDF2 parameters are expensive, which protects its password, or the machine is busy"
ADVICE = (
    "A keystore that `hourglass` wrote needs no action. For another program's keystore, "
    "`hourglass keys import NEW_FILE --from FILE` writes a copy with standard parameters."
)

log = Logger()


def _print_warning(file: Path) -> None:
    # Use repr, because the file name may contain control characters.
    sys.stderr.write(f"Opening {str(file)!r} takes long: {CAUSE}. {ADVICE}\n")
    sys.stderr.flush()


def _log_warning(file: Path) -> None:
    log.warning("opening a keystore takes long", file=str(file), cause=CAUSE, advice=ADVICE)


_warning_handler: list[Callable[[Path], None]] = [_print_warning]


def log_slow_keystores() -> None:
    """Send the warning to the structured log instead of stderr. Nodes call this once at startup."""
    _warning_handler[:] = [_log_warning]


@contextmanager
def warn_if_slow(file: Path) -> Iterator[None]:
    """Warn the user if decrypting a keystore inside the `with` block takes too long. Works in any thread."""
    timer = Timer(WARN_AFTER_S, lambda: _warning_handler[0](file))
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
