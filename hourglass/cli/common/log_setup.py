"""Configures logging to stderr: coloured text on a terminal, JSON lines otherwise, with known secrets redacted."""

import json
import logging
import sys
import traceback
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, TextIO

from hourglass.cli.common.systemd import is_stderr_journal, with_priority
from hourglass.common.logger import register_lazy_setup
from hourglass.secrets.redaction import redact, redact_json

if TYPE_CHECKING:
    from structlog.typing import EventDict, Processor


def set_up_lazy_logs(min_level: int) -> None:
    """Arrange for logging to be configured on first use.

    Most commands print their own errors and never log. Skipping the import of structlog makes them start faster.
    """
    register_lazy_setup(partial(set_up_logs, min_level))
    ignore_lost_connections()


def set_up_logs(min_level: int = logging.INFO) -> None:
    """Configure logging. Call this once when a node starts."""
    import structlog

    ignore_lost_connections()
    if logging.lastResort is not None:  # libraries such as asyncio and aiohttp log through it
        logging.lastResort.setFormatter(_RedactingFormatter())
    processors: list[Processor] = [structlog.processors.add_log_level, _add_time]
    if sys.stderr.isatty():
        processors += [
            structlog.processors.format_exc_info,
            _sanitize_event,
            structlog.dev.ConsoleRenderer(),
            lambda _logger, _level, line: redact(str(line)),
        ]
    else:
        processors.append(_render_json)
    if is_stderr_journal():
        processors.append(lambda _logger, level, line: with_priority(str(line), level))
    structlog.configure(
        processors=processors,
        wrapper_class=structlog.make_filtering_bound_logger(min_level),
        logger_factory=lambda *_: _LineLogger(sys.stderr),
        cache_logger_on_first_use=True,
    )


def redact_tracebacks() -> None:
    """Redact the traceback of an exception that ends the process."""
    sys.excepthook = lambda *error: sys.stderr.write(
        with_priority(redact("".join(traceback.format_exception(*error))), "critical")
    )


class _RedactingFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return with_priority(redact(super().format(record)), record.levelname.lower())


def ignore_lost_connections() -> None:
    """Suppress the harmless warning that asyncio logs whenever the NATS client loses a TLS connection."""
    logging.getLogger("asyncio").addFilter(lambda record: "eof_received()" not in record.getMessage())


JSON_ENCODER = json.JSONEncoder(default=str)
"""A shared encoder, because `json.dumps` would create a new encoder for every log line."""


def _add_time(_: object, __: str, event: EventDict) -> EventDict:
    event["timestamp"] = datetime.now(UTC).isoformat().replace("+00:00", "Z")
    return event


def _render_json(logger: object, method: str, event: EventDict) -> str:
    if "exc_info" in event:
        import structlog

        event = structlog.processors.format_exc_info(logger, method, event)
    return redact_json(JSON_ENCODER.encode(event))


def _sanitize_event(_: object, __: str, event: EventDict) -> EventDict:
    """Replace control characters in terminal log output. JSON output already escapes them."""
    from hourglass.common.terminal_text import sanitize_for_terminal

    return {
        name: sanitize_for_terminal(redact(value)) if isinstance(value, str) else value
        for name, value in event.items()
    }


class _LineLogger:
    """Writes whole log lines and ignores write errors, so that a full disk or closed pipe cannot stop a node."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def msg(self, line: str) -> None:
        """Write one line, of any level."""
        with suppress(OSError):
            self._stream.write(line + "\n")
            self._stream.flush()

    debug = info = warning = error = critical = exception = msg
