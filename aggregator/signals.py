"""Typed callback lists for components that depend on each other, and a signal for watchers of the node's state.

A signal is constructed first and passed to the component that emits it. Receivers connect once they exist.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from hourglass.workflow.identifiers import ExecutionId


class Signal[**P]:
    """Calls its receivers synchronously, in the order in which they connected."""

    def __init__(self) -> None:
        self._receivers: list[Callable[P, None]] = []

    def connect(self, receiver: Callable[P, None]) -> None:
        """Add a receiver."""
        self._receivers.append(receiver)

    def emit(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Call every receiver."""
        for receiver in self._receivers:
            receiver(*args, **kwargs)


@dataclass(slots=True)
class ChangeSignal:
    """Change notifications for one node. Use it only from the event loop.

    A notification carries no data. The watcher reads the current state again, so it cannot miss an update.
    """

    _watchers: dict[asyncio.Event, ExecutionId | None] = field(default_factory=dict)
    closed: bool = False
    """True once the node is shutting down and watchers should exit."""

    def notify(self, execution_id: ExecutionId | None = None) -> None:
        """Wake the watchers of one execution, or all watchers if no execution is given."""
        for event, wanted in self._watchers.items():
            if execution_id is None or wanted is None or wanted == execution_id:
                event.set()

    def close(self) -> None:
        """Mark the signal as closed and wake all watchers."""
        self.closed = True
        self.notify()

    @contextmanager
    def watch(self, execution_id: ExecutionId | None) -> Iterator[asyncio.Event]:
        """Yield an `asyncio.Event` that is set whenever the execution changes. The caller must clear the event.

        If no execution is given, the event is set on every change.
        """
        event = asyncio.Event()
        self._watchers[event] = execution_id
        try:
            yield event
        finally:
            del self._watchers[event]

    @property
    def watcher_count(self) -> int:
        """The number of registered watchers."""
        return len(self._watchers)
