"""Runs handlers in the simulation's event loop, with injected delays and nondeterministic results."""

import asyncio
from dataclasses import dataclass
from hashlib import sha256

from agent.performers.port import PerformerCall
from hourglass.devtools.simulator.node import SimulatedNode
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.phases import PLANS

NOISE_BYTES = 8
"""Number of trailing bytes that are replaced in a nondeterministic result."""


@dataclass(frozen=True, slots=True)
class SlowPerformer(DirectPerformer):
    """A simulated node's `Performer`. Reducers and event filters are pure computations and are never delayed."""

    node: SimulatedNode

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the handler after the injected delay, and corrupt its result if that fault is active."""
        await self._wait(timeout_s)
        result = await DirectPerformer.perform(self, work, timeout_s)
        # Observations are expected to differ, so only deterministic results are corrupted.
        if self.node.is_nondeterministic and not PLANS[work.phase_type].observes:
            result = _perturb_result(result, work)
            self.node.fault_exposure.nondeterministic_results.add(result)
        return result

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's watch function after the injected delay."""
        await self._wait(timeout_s)
        return await DirectPerformer.watch(self, work, timeout_s)

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Evaluate the phase's condition after the injected delay."""
        await self._wait(timeout_s)
        return await DirectPerformer.compute_condition(self, work, timeout_s)

    async def _wait(self, timeout_s: float) -> None:
        if latency_s := self.node.endpoint_faults.latency_s:
            await asyncio.sleep(latency_s)  # a typical handler makes a request to its node's endpoint
        if self.node.handler_delay_s:
            self.node.fault_exposure.slow_at = asyncio.get_running_loop().time()
            await asyncio.sleep(min(self.node.handler_delay_s, timeout_s))
            if self.node.handler_delay_s >= timeout_s:
                raise HandlerError(Reason.HANDLER_TIMED_OUT)


def _perturb_result(result: bytes, work: PerformerCall) -> bytes:
    """Return a result of the same type that is unique to this operator and the current time."""
    moment = repr(asyncio.get_running_loop().time()).encode()
    noise = sha256(work.operator + moment).digest()[:NOISE_BYTES]
    return result[:-NOISE_BYTES] + noise
