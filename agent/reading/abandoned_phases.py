"""Stops a running handler once the chain shows that its result can no longer be used."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass

from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.chain.port import Chain, PhaseView
from hourglass.errors import ChainError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ChainTime

CHECK_INTERVAL_S = 3.0
"""Seconds before each read of a running handler's phase. A faster handler causes no RPC request."""
MAX_CHECKS_PER_S = 4
"""The rate of reads for all handlers together, which lengthens the interval if many handlers run."""


@dataclass(slots=True)
class AbandonedPhases:
    """Polls the phases whose handlers are running. An agent receives no events, and trusts no message."""

    chain: Chain
    _running: int = 0

    async def cancel_if_abandoned(
        self, slot: ObservationSlot, deadline: ChainTime, handler: Awaitable[bytes]
    ) -> bytes:
        """Await the handler. Raises HandlerError if the execution fails or is cancelled, or the deadline passes."""
        self._running += 1
        scope, loop = asyncio.timeout(None), asyncio.get_running_loop()
        pollers: list[asyncio.Task[HandlerError]] = []
        # Most handlers end before the first read, and a timer costs much less than a task.
        timer = loop.call_later(
            CHECK_INTERVAL_S, lambda: pollers.append(loop.create_task(self._poll(slot, deadline, scope)))
        )
        try:
            async with scope:
                value = await handler
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._running -= 1
            (pollers[0] if pollers else timer).cancel()
        if scope.expired():  # also if the handler caught the cancellation
            raise pollers[0].result()
        return value

    async def _poll(self, slot: ObservationSlot, deadline: ChainTime, scope: asyncio.Timeout) -> HandlerError:
        waited_s = CHECK_INTERVAL_S
        while True:
            await asyncio.sleep(max(CHECK_INTERVAL_S, self._running / MAX_CHECKS_PER_S) - waited_s)
            waited_s = 0.0
            # A task cannot be cancelled, and an endpoint's failure says nothing about the phase.
            with suppress(ChainError):
                is_phase = slot.kind is ContractKind.PHASE
                view = await self.chain.phase(slot.execution_id, slot.phase_index) if is_phase else None
                if view is not None and (error := _reason_to_stop(view, deadline)):
                    scope.reschedule(asyncio.get_running_loop().time())
                    return error


def _reason_to_stop(view: PhaseView, deadline: ChainTime) -> HandlerError | None:
    """Return why the handler must stop. Others completing the phase is no reason, because a late signature counts."""
    if view.as_of > deadline and view.execution_status is not ExecutionStatus.CANCELLED:
        return HandlerError(Reason.HANDLER_TIMED_OUT, "The handler was stopped after the phase's deadline.")
    if view.execution_status in (ExecutionStatus.FAILED, ExecutionStatus.CANCELLED):
        detail = f"The handler was stopped, because its execution is {view.execution_status.name}."
        return HandlerError(Reason.PHASE_NOT_OPEN, detail)
    return None
