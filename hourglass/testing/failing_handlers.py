"""Ends a test's wait as soon as failing handlers keep a phase from reaching its quorum."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from agent.handlers import Handlers, Invocation
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.identifiers import Address

Listener = Callable[[str, Invocation, HandlerError | None], None]
"""Receives the kind of code that ran, its inputs, and its error if it failed."""
MAX_FAILURES = 3
"""The number of consecutive failures after which an operator is not expected to recover. Agents run a failed handler
again for each request, and a mock may fail on purpose the first time.
"""


@dataclass(frozen=True, slots=True)
class ReportingHandlers(Handlers):
    """An agent's `Handlers` that reports the outcome of each call to the waits in progress."""

    listeners: list[Listener] = field(default_factory=list)

    def raise_if_given_up(self, code: Invocation) -> None:
        """Report a repeated `PermanentError`. A conditional phase repeats it without calling `run`."""
        try:
            Handlers.raise_if_given_up(self, code)
        except HandlerError as error:
            for listener in self.listeners:
                listener("handler", code, error)
            raise

    async def run(self, code: Invocation) -> bytes:
        """Run the handler."""
        return await self._report("handler", code, Handlers.run(self, code))

    async def watch(self, code: Invocation) -> list[bytes] | None:
        """Run the phase's `watch` function."""
        return await self._report("`watch` function", code, Handlers.watch(self, code))

    async def compute_condition(self, code: Invocation) -> Condition:
        """Run the phase's `when` function."""
        return await self._report("`when` function", code, Handlers.compute_condition(self, code))

    async def _report[T](self, kind: str, code: Invocation, call: Awaitable[T]) -> T:
        listeners = tuple(self.listeners)
        try:
            value = await call
        except HandlerError as error:
            for listener in listeners:
                listener(kind, code, error)
            raise
        for listener in listeners:
            listener(kind, code, None)
        return value


@asynccontextmanager
async def waiting(
    listeners: list[Listener],
    timeout_s: float,
    is_awaited: Callable[[ObservationSlot], bool],
    describe: Callable[[], str],
) -> AsyncIterator[None]:
    """Limit a wait to `timeout_s`, and end it earlier if a slot that it depends on cannot reach a quorum.

    Raises TimeoutError with the text of `describe`. Its cause is the handler's exception, if a handler has failed.
    """
    # A new block can change the outcome, so failures are counted per block.
    failures: dict[tuple[str, ObservationSlot, int], dict[Address, int]] = {}
    summary = f"Timed out after {timeout_s:.0f} s."
    cause = None
    is_waiting = True

    def count(kind: str, code: Invocation, error: HandlerError | None) -> None:
        nonlocal summary, cause, is_waiting
        slot = code.request.slot
        snapshot = code.snapshot
        if not is_waiting or timeout.expired() or snapshot.is_speculative or not is_awaited(slot):
            return
        counts = failures.setdefault((kind, slot, snapshot.view.block), {})
        counts[code.operator] = 0 if error is None else counts.get(code.operator, 0) + 1
        if error is None:
            return
        cause = error.__cause__ or error
        if error.reason is Reason.PERMANENT_ERROR:
            counts[code.operator] = MAX_FAILURES
        if _blocks_quorum({operator for operator, count in counts.items() if count >= MAX_FAILURES}, code):
            summary = f"The {kind} of {snapshot.phase.name!r} fails on too many operators for a quorum."
            is_waiting = False
            timeout.reschedule(asyncio.get_running_loop().time())

    listeners.append(count)
    try:
        async with asyncio.timeout(timeout_s) as timeout:
            yield
    except TimeoutError as error:
        raise TimeoutError(f"{summary} {describe()}".strip()) from cause or error
    finally:
        is_waiting = False
        listeners.remove(count)


def _blocks_quorum(failing: set[Address], code: Invocation) -> bool:
    table = code.snapshot.table
    remaining = table.weight_of(table.members - failing)
    return not quorum_reached(remaining, table.total_weights, code.snapshot.view.consensus_threshold)
