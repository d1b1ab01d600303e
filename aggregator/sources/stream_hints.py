"""Finds the running streams that began before the events that this node has read.

Agents observe every tick without a request, so their responses name each running stream. A response is only a hint: the
attempt is read from the contract.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

from hourglass.certificate.slots import ObservationSlot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address

READ_INTERVAL_S = 0.1
"""Pause after each read. It limits what false hints cost, together with the end of the backfill."""
MAX_OPERATORS, MAX_HINTS_PER_OPERATOR, MAX_CHECKED = 1_024, 64, 4_096


@dataclass(slots=True)
class StreamHints:
    """The attempts that operators have named. Operators take turns, so that one cannot delay the hints of others."""

    _waiting: BoundedCache[Address, dict[ObservationSlot, None]] = field(
        default_factory=lambda: BoundedCache(MAX_OPERATORS)
    )
    _checked: BoundedCache[ObservationSlot, bool] = field(default_factory=lambda: BoundedCache(MAX_CHECKED))
    _has_hints: asyncio.Event = field(default_factory=asyncio.Event)

    def add(self, operator: Address, slot: ObservationSlot) -> None:
        """Queue an attempt for which the operator has sent a tick's response."""
        slots = self._waiting.get(operator, {})
        if slot not in self._checked and len(slots) < MAX_HINTS_PER_OPERATOR:
            self._waiting[operator] = slots | {slot: None}
            self._has_hints.set()

    def clear(self) -> None:
        """Forget all hints, because the history is read again."""
        self._waiting.clear()
        self._checked.clear()

    async def check_all(self, check: Callable[[ObservationSlot], Awaitable[None]]) -> None:
        """Call `check` for each hint until cancelled. After a ChainError, the next tick brings the hint again."""
        while True:
            if not self._waiting:
                self._has_hints.clear()
                await self._has_hints.wait()
                continue
            operator = next(iter(self._waiting))
            slot, *others = self._waiting.pop(operator)
            if others:
                self._waiting[operator] = dict.fromkeys(others)
            if slot not in self._checked:
                with suppress(ChainError):
                    await check(slot)
                    self._checked[slot] = True
                await asyncio.sleep(READ_INTERVAL_S)
