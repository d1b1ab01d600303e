"""Collects approval signatures for waiting phases, so that users can see who has approved.

This store is not authoritative: a trigger source submits the approvals to the contract, which verifies them again.
Anyone who can reach the status API can post an approval, so the store keeps only one per allowlisted approver, and only
for open attempts.
"""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from aggregator.sources.phases import PhaseSource
from hourglass.certificate.digests import approval_digest
from hourglass.chain.executions.approvals import verified_approvals
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.records.approvals import multisig_conditions
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.execution.state import OPEN
from hourglass.workflow.identifiers import Address, Attempt, Digest, ExecutionId, PhaseIndex

DEFINITION_TIMEOUT_S = 2.0
"""Timeout for reading a workflow definition that is not cached yet."""
MAX_CONTRACT_CHECKS = 20
CHECK_WINDOW_S = 60.0
"""The time window, in seconds, of the rate limit on checking approvals from contract accounts.

The limit is needed because anyone can post an approval, and each check costs two RPC requests.
"""

AttemptId = tuple[ExecutionId, PhaseIndex, Attempt]


@dataclass(slots=True)
class Approvals:
    """The approvals submitted to this aggregator, by phase attempt and signer."""

    source: PhaseSource
    _by_attempt: dict[AttemptId, dict[Address, bytes]] = field(default_factory=dict)
    _checked_at: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_CONTRACT_CHECKS))

    async def submit(self, execution_id: ExecutionId, index: PhaseIndex, approval: bytes) -> Address:
        """Verify and store an approval, and return its signer.

        Raises:
            ConfigError: NOT_WAITING if the phase is not waiting for an approval, or UNAUTHORIZED if the signature is
                not from an allowlisted approver for this attempt.
            ChainError: A contract account's signature cannot be checked at the moment.
        """
        phase = await self._phase_definition(execution_id, index)
        started = self._find_open_attempt(execution_id, index)
        conditions = () if phase is None else multisig_conditions(phase)
        if started is None or not conditions:
            raise ConfigError(Reason.NOT_WAITING, f"Phase {index} is not waiting for an approval.")
        digest = approval_digest(self.source.slot(started))
        approvers = {signer for condition in conditions for signer in condition.signers}
        valid = await verified_approvals([approval], digest, approvers, self._is_contract_approval_valid)
        if not valid:
            detail = f"The signature is not from an allowlisted approver for attempt {started.attempt}."
            raise ConfigError(Reason.UNAUTHORIZED, detail)
        ((approval, signer),) = valid.items()
        earlier = self._by_attempt.get((execution_id, index, started.attempt), {}).get(signer, approval)
        # Keep the shorter signature: anyone can pad a contract signature until it overflows the trigger data.
        if len(earlier) < len(approval) and await verified_approvals(
            [earlier], digest, approvers, self._is_contract_approval_valid
        ):
            return signer
        self._by_attempt = {
            attempt_id: given for attempt_id, given in self._by_attempt.items() if self._is_open(attempt_id)
        }
        self._by_attempt.setdefault((execution_id, index, started.attempt), {})[signer] = approval
        return signer

    def list_execution_approvals(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """Return the approvals stored for an execution's open attempts as JSON-compatible data."""
        return [
            {
                "phase": index,
                "attempt": attempt,
                "approvals": {str(signer): "0x" + signature.hex() for signer, signature in given.items()},
            }
            for (approved_execution, index, attempt), given in self._by_attempt.items()
            if approved_execution == execution_id and self._is_open((approved_execution, index, attempt))
        ]

    async def _is_contract_approval_valid(self, digest: Digest, account: Address, signature: bytes) -> bool:
        now = asyncio.get_running_loop().time()
        if len(self._checked_at) == MAX_CONTRACT_CHECKS and now - self._checked_at[0] < CHECK_WINDOW_S:
            raise ChainError(
                Reason.BUSY,
                f"This aggregator checks at most {MAX_CONTRACT_CHECKS} approvals of contract accounts a minute. "
                "Retry later, or pass the approval to `workflow trigger --approvals`.",
            )
        self._checked_at.append(now)
        return await self.source.chain.is_contract_approval_valid(digest, account, signature)

    async def _phase_definition(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseDefinition | None:
        execution = self.source.history.running.get(execution_id)
        if execution is None:
            return None
        definitions = await self.source.definitions.look_up([execution.workflow_id], DEFINITION_TIMEOUT_S)
        definition = definitions.get(execution.workflow_id)
        return definition.phases[index] if definition and index < len(definition.phases) else None

    def _find_open_attempt(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseStarted | None:
        """Return the start event of the phase's open attempt, or None if no attempt is open."""
        execution = self.source.history.running.get(execution_id)
        phase = None if execution is None else execution.phase(index)
        return phase.started if phase is not None and phase.status in OPEN else None

    def _is_open(self, attempt_id: AttemptId) -> bool:
        execution_id, index, attempt = attempt_id
        started = self._find_open_attempt(execution_id, index)
        return started is not None and started.attempt == attempt
