"""Finds the running streams that began before the events that this node has read.

Agents observe every tick without a request, so their responses name each running stream. If the agents have restarted
too, the subjects of the stored tick certificates name it. Both are only hints: the attempt is read from the contract.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.bus.port import Bus
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import BusError, ChainError, DecodeError
from hourglass.workflow.identifiers import (
    Address,
    ExecutionId,
    PhaseIndex,
)
from hourglass.workflow.limits import MAX_PHASES
from messages.subjects import PHASES, VERB_OF, Subject
from messages.types import TickCertificate

Hint = tuple[ExecutionId, PhaseIndex]
"""A phase that may be a running stream."""
READ_INTERVAL_S = 0.1
"""Pause after each read. It limits what false hints cost, together with the end of the backfill."""
MAX_OPERATORS = 1_024
MAX_HINTS_PER_OPERATOR = 64
MAX_CHECKED = 4_096


async def list_stored_hints(bus: Bus) -> list[Hint]:
    """Return the phases whose tick certificates the bus stores, or nothing if the bus fails.

    Phases with the most and the fewest certificates alternate. A stream has many after a short outage, and only its
    samples after a long one. The order affects only the delay, because every hint is checked.
    """
    try:
        counts = await bus.count_by_subject(PHASES.name, f"{VERB_OF[TickCertificate]}.>")
    except BusError:
        return []
    hints = []
    ranked = sorted(counts, key=counts.__getitem__)
    for text in dict.fromkeys(text for pair in zip(reversed(ranked), ranked, strict=True) for text in pair):
        with suppress(DecodeError):
            subject = Subject.parse(text)
            if len(subject.execution_id) == 32 and 0 <= subject.phase_index < MAX_PHASES:
                hints.append((subject.execution_id, subject.phase_index))
    return hints


@dataclass(slots=True)
class StreamHints:
    """The phases that operators or the bus have named. They take turns, so that none can delay the others.

    They reveal running streams that began before the events that this node has read. Agents observe every tick without
    a request, so their responses name each running stream. If the agents have restarted too, the subjects of the stored
    tick certificates name it. Both are only hints: the attempt is read from the contract.
    """

    _waiting: BoundedCache[Address, dict[Hint, None]] = field(
        default_factory=lambda: BoundedCache(MAX_OPERATORS)
    )
    _checked: BoundedCache[Hint, bool] = field(default_factory=lambda: BoundedCache(MAX_CHECKED))
    _has_hints: asyncio.Event = field(default_factory=asyncio.Event)

    def add(self, operator: Address, hint: Hint) -> None:
        """Queue a phase that an operator has named. The bus's hints use the zero address."""
        hints = self._waiting.get(operator, {})
        if hint not in self._checked and len(hints) < MAX_HINTS_PER_OPERATOR:
            self._waiting[operator] = hints | {hint: None}
            self._has_hints.set()

    def clear(self) -> None:
        """Forget all hints, because the history is read again."""
        self._waiting.clear()
        self._checked.clear()

    async def check_all(self, check: Callable[[Hint], Awaitable[None]]) -> None:
        """Call `check` for each hint until cancelled. After a ChainError, the next tick or refill repeats it."""
        while True:
            if not self._waiting:
                self._has_hints.clear()
                await self._has_hints.wait()
                continue
            operator = next(iter(self._waiting))
            hint, *others = self._waiting.pop(operator)
            if others:
                self._waiting[operator] = dict.fromkeys(others)
            if hint not in self._checked:
                with suppress(ChainError):
                    await check(hint)
                    self._checked[hint] = True
                await asyncio.sleep(READ_INTERVAL_S)
