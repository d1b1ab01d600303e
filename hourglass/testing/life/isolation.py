"""Keeps the real clock, the user's cache, the disk's speed and the nodes' logs out of a life."""

import logging
import os
import random
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import ExitStack, contextmanager
from math import inf
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn
from unittest.mock import patch

import structlog

from hourglass.testing.life.units import EPOCH

LogListener = Callable[[MutableMapping[str, Any]], None]
BUS_POLL_S = 1.0
"""How often the in-memory bus polls during an outage. Its usual rate would take most of the outage's CPU time."""


@contextmanager
def isolated(clock: Callable[[], float], cache: Path, seed: int, hear: LogListener) -> Iterator[None]:
    """Run the block on this clock, with an empty cache, and send every warning that is logged to `hear`."""
    replacements = {
        "time.time": lambda: EPOCH + clock(),
        # A throttle sleeps for as long as it has computed, so a life would depend on the machine's speed.
        "hourglass.monitoring.event_loop.MIN_SLICE_S": inf,
        "hourglass.testing.fakes.bus.RECONNECT_S": BUS_POLL_S,
        # The agent's refusal names a handler's error and its line. Every operator would print a traceback too.
        "hourglass.testing.direct_performer.traceback": SimpleNamespace(print_exception=lambda _error: None),
        # No disk loses its power here, and flushing the journals would take half of a life's time.
        "agent.journal.sqlite.SQLITE_PRAGMAS": ("PRAGMA synchronous = OFF",),
        "agent.journal.high_water_mark.sync_data": lambda _descriptor: None,
    }
    with ExitStack() as stack:
        for target, value in replacements.items():
            stack.enter_context(patch(target, value))
        stack.enter_context(patch.dict(os.environ, XDG_CACHE_HOME=str(cache)))
        stack.enter_context(_logging_to(hear))
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        yield


@contextmanager
def _logging_to(hear: LogListener) -> Iterator[None]:
    def process(_logger: object, _level: str, line: MutableMapping[str, Any]) -> NoReturn:
        hear(line)
        raise structlog.DropEvent

    before = structlog.get_config() if structlog.is_configured() else None
    structlog.configure(
        processors=[structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info, process],
        wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING),
        cache_logger_on_first_use=False,
    )
    try:
        yield
    finally:
        structlog.reset_defaults()
        if before is not None:
            structlog.configure(**before)
