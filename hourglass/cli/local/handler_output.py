"""Prints what handlers write and raise while `hourglass dev` is running, once for all operators."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.bounded_json import parse_json
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.project.tracebacks import LOAD_ERROR_PREFIX

POLL_INTERVAL_S = 0.25
MAX_REMEMBERED = 10_000
COPY_WINDOW_S = 30.0
"""Seconds within which another operator's identical line counts as a copy."""


@dataclass(slots=True)
class HandlerOutput:
    """Merges the handler output in the agents' logs. A line that differs between operators appears for each."""

    _lines: BoundedCache[str, tuple[float, Counter[str]]] = field(
        default_factory=lambda: BoundedCache(MAX_REMEMBERED)
    )
    """The time at which each line was last written, and how often each operator has written it."""
    _failures: BoundedCache[tuple[str, int, str], bool] = field(
        default_factory=lambda: BoundedCache(MAX_REMEMBERED)
    )

    def text_for(self, operator: str, record: object, now: float) -> str | None:
        """Return the text to print for a log record, or None if it is a copy or no handler's."""
        match record:
            case {
                "event": "handler",
                "line": str(line),
                "execution": str(execution),
                "phase": int(phase),
                **rest,
            }:
                # Operators retry a failing call, and a stream repeats its problem in every tick.
                if (execution, phase, line) in self._failures:
                    return None
                self._failures.put_most_recent((execution, phase, line), True)
                return f"{operator}, execution 0x{execution[:8]}:\n{rest.get('traceback', line)}"
            case {"event": "handler", "line": str(line)} if not line.startswith(LOAD_ERROR_PREFIX):
                at, counts = self._lines.get(line) or (now, Counter[str]())
                if now - at > COPY_WINDOW_S:
                    counts.clear()
                is_copy = counts[operator] < max(counts.values(), default=0)
                counts[operator] += 1
                self._lines.put_most_recent(line, (now, counts))
                return None if is_copy else f"{operator}: {line}"
        return None


async def print_handler_output(logs: Mapping[str, tuple[Path, int]], write: Callable[[str], None]) -> None:
    """Follow each operator's log from the given offset until cancelled."""
    output = HandlerOutput()
    with ExitStack() as stack:
        files = {name: stack.enter_context(path.open("rb")) for name, (path, _) in logs.items()}
        for name, (_, offset) in logs.items():
            files[name].seek(offset)
        while True:
            for name, file in files.items():
                for record in read_new_log_records(file):
                    if (text := output.text_for(name, record, time.monotonic())) is not None:
                        write(sanitize_for_terminal(text))
            await asyncio.sleep(POLL_INTERVAL_S)


def read_new_log_records(log: BinaryIO) -> Iterator[object]:
    """Yield the JSON log records written since the last call. An incomplete last line is left for the next call."""
    while (line := log.readline()).endswith(b"\n"):
        with suppress(ValueError):
            yield parse_json(line)
    log.seek(-len(line), os.SEEK_CUR)
