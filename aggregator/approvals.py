"""Approvals that people hand in for phases that wait for them, so that others see who has approved.

The contract decides: a trigger source takes them there, and each is checked again. Anybody who reaches the status API
may hand one in, so only listed approvers' count, one each, and only for attempts that are open.
"""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from aggregator.sources.phases import PhaseSource
from hourglass.certificate.digests import approval_digest
from hourglass.chain.approvals import verified_approvals
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.records.approvals import approvals_of
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.execution import OPEN
from hourglass.workflow.identifiers import Address, Attempt, Digest, ExecutionId, PhaseIndex

PATIENCE_S = 2.0
"""How long the chain may take for a definition that is not known yet."""
MAX_CONTRACT_CHECKS = 20
CHECK_WINDOW_S = 60.0
"""Anybody may post a contract account's approval, and each check costs two RPC requests."""

AttemptId = tuple[ExecutionId, PhaseIndex, Attempt]


@dataclass(slots=True)
class Approvals:
    """One aggregator's."""

    source: PhaseSource
    _given: dict[AttemptId, dict[Address, bytes]] = field(default_factory=dict)
    _checked_at: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_CONTRACT_CHECKS))

    async def hand_in(self, execution_id: ExecutionId, index: PhaseIndex, approval: bytes) -> Address:
        """Keep an approval; returns its signer.

        Raises ConfigError(NOT_WAITING) for a phase that waits for none, and ConfigError(UNAUTHORIZED) for a signature
        that is no listed approver's of this attempt. Raises ChainError if a contract account's cannot be checked now.
        """
        phase, started = await self._phase(execution_id, index), self._open(execution_id, index)
        conditions = () if phase is None else approvals_of(phase)
        if started is None or not conditions:
            raise ConfigError(Reason.NOT_WAITING, f"Phase {index} waits for no approval.")
        digest = approval_digest(self.source.slot(started))
        listed = {signer for condition in conditions for signer in condition.signers}
        valid = await verified_approvals([approval], digest, listed, self._contract_accepts)
        if not valid:
            detail = f"The signature is no listed approver's for attempt {started.attempt}."
            raise ConfigError(Reason.UNAUTHORIZED, detail)
        ((approval, signer),) = valid.items()
        earlier = self._given.get((execution_id, index, started.attempt), {}).get(signer, approval)
        # Anybody can pad a contract's signature, and a long one may not fit into a trigger's data.
        if len(earlier) < len(approval) and await verified_approvals(
            [earlier], digest, listed, self._contract_accepts
        ):
            return signer
        self._given = {which: given for which, given in self._given.items() if self._is_open(which)}
        self._given.setdefault((execution_id, index, started.attempt), {})[signer] = approval
        return signer

    def given_for(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """What was handed in for an execution's open attempts, as plain data."""
        return [
            {
                "phase": index,
                "attempt": attempt,
                "approvals": {str(who): "0x" + one.hex() for who, one in given.items()},
            }
            for (which, index, attempt), given in self._given.items()
            if which == execution_id and self._is_open((which, index, attempt))
        ]

    async def _contract_accepts(self, digest: Digest, account: Address, signature: bytes) -> bool:
        now = asyncio.get_running_loop().time()
        if len(self._checked_at) == MAX_CONTRACT_CHECKS and now - self._checked_at[0] < CHECK_WINDOW_S:
            raise ChainError(
                Reason.BUSY,
                f"This aggregator checks at most {MAX_CONTRACT_CHECKS} approvals of contract accounts a minute. "
                "Retry later, or pass the approval to `workflow trigger --approvals`.",
            )
        self._checked_at.append(now)
        return await self.source.chain.accepts_approval(digest, account, signature)

    async def _phase(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseDefinition | None:
        execution = self.source.history.running.get(execution_id)
        if execution is None:
            return None
        found = await self.source.definitions.look_up([execution.workflow_id], PATIENCE_S)
        definition = found.get(execution.workflow_id)
        return definition.phases[index] if definition and index < len(definition.phases) else None

    def _open(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseStarted | None:
        """The phase's open attempt."""
        execution = self.source.history.running.get(execution_id)
        phase = None if execution is None else execution.phase(index)
        return phase.started if phase is not None and phase.status in OPEN else None

    def _is_open(self, which: AttemptId) -> bool:
        execution_id, index, attempt = which
        started = self._open(execution_id, index)
        return started is not None and started.attempt == attempt
