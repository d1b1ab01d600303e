"""The performer of one release."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from agent.performers.port import Performer, PerformerCall, Reduction
from agent.releases.creator import CreatorReleases
from hourglass.certificate.slots import ContractKind
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import ConfinedText, redact
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import PhaseIndex


@dataclass(frozen=True, slots=True)
class ReleasePerformer:
    """Forwards calls to a release's process. The release must be accepted and must match the on-chain workflow
    definition.
    """

    creator: CreatorReleases
    digest: bytes

    async def perform(self, work: PerformerCall, timeout_s: float) -> bytes:
        """Run the phase's handler. TaskMailbox tasks are refused, because releases serve only their creator's
        workflows.
        """
        if work.kind is not ContractKind.PHASE:
            raise HandlerError(Reason.UNKNOWN_WORKFLOW, "Releases do not run TaskMailbox tasks.")
        return await self._call(
            work.definition_hash, timeout_s, lambda code, left_s: code.perform(work, left_s)
        )

    async def watch(self, work: PerformerCall, timeout_s: float) -> list[bytes] | None:
        """Run the phase's `watch` function."""
        return await self._call(
            work.definition_hash, timeout_s, lambda code, left_s: code.watch(work, left_s)
        )

    def runs_definition(self, definition_hash: bytes) -> bool:
        """Return True. `Releases.require_loaded` compares a release with a definition."""
        return True

    def poll_interval_s(self, definition_hash: bytes, phase_index: PhaseIndex) -> int | None:
        """Return the condition's polling interval, or None if the release's process is not running."""
        code = self.creator.calls.running_code(self.digest)
        return None if code is None else code.poll_interval_s(definition_hash, phase_index)

    async def compute_condition(self, work: PerformerCall, timeout_s: float) -> Condition:
        """Compute the phase's condition."""
        return await self._call(
            work.definition_hash, timeout_s, lambda code, left_s: code.compute_condition(work, left_s)
        )

    async def find_first_accepted_event(
        self, work: PerformerCall, filter_index: int, events: Sequence[SeenEvent], timeout_s: float
    ) -> int | None:
        """Run the condition's event filter."""
        return await self._call(
            work.definition_hash,
            timeout_s,
            lambda code, left_s: code.find_first_accepted_event(work, filter_index, events, left_s),
        )

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        """Run the phase's reducer."""
        return await self._call(
            reduction.definition_hash, timeout_s, lambda code, left_s: code.reduce(reduction, left_s)
        )

    async def _call[T](
        self, definition_hash: bytes, timeout_s: float, call: Callable[[Performer, float], Awaitable[T]]
    ) -> T:
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout_s
        try:
            async with self.creator.calls.serving(self.digest, timeout_s) as code:
                if definition_hash not in code.definition_hashes:
                    raise HandlerError(
                        Reason.RELEASE_MISMATCH,
                        f"Release 0x{self.digest.hex()}, definition 0x{definition_hash.hex()}.",
                    )
                return await call(code, max(deadline - clock(), 0.0))
        except HandlerError as error:
            # Any error may quote the author's text, such as a file name, so none is searched for other secrets.
            error.detail = ConfinedText(redact(error.detail, self.creator.state.runtime.known_secrets))
            raise
