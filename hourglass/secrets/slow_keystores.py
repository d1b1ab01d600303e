"""Says that a keystore takes long to open, and why, while it is being opened."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Timer

from hourglass.common.logger import Logger

SOON_S = 1.5
"""Usual keystores take up to a second."""
CAUSE = "its scrypt or PBKDF2 parameters ask for much work, which protects its password"
ADVICE = "`hourglass keys import` writes a keystore with the usual ones."

log = Logger()


def _tell(file: Path) -> None:
    # As Python writes a text: its name may hold control characters.
    sys.stderr.write(f"Opening {str(file)!r} takes long: {CAUSE}. {ADVICE}\n")
    sys.stderr.flush()


def _log(file: Path) -> None:
    log.warning("opening a keystore takes long", file=str(file), cause=CAUSE, advice=ADVICE)


_say: list[Callable[[Path], None]] = [_tell]


def log_slow_keystores() -> None:
    """Call once in a node: its log has a form of its own."""
    _say[:] = [_log]


@contextmanager
def opening(file: Path) -> Iterator[None]:
    """Open the keystore within this context, in whatever thread."""
    timer = Timer(SOON_S, lambda: _say[0](file))
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
