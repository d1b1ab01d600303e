"""Verifies the cause of an execution: that its event happened, and that the workflow's creator authorized it.

The state machine contract lets anybody start an execution with any payload, and cannot read event logs. Only these
checks stop an operator from signing a result for an event that never happened.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from agent.reading.retired_versions import check_retirement
from agent.reading.retry_checks import RetryChecks
from agent.rules.checks import Rejection
from agent.rules.starting_event_checks import StartingEventChecks
from agent.verification.pipeline import ExecutionOrigin, VerifiedEvent
from hourglass.certificate.slots import ContractKind
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.executions.objections import objection_to_dismissal
from hourglass.chain.executions.retries import Repetition
from hourglass.chain.executions.starting_event import locate_starting_event
from hourglass.chain.port import Chain, ExecutionView
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId
from hourglass.workflow.starting_event import (
    EventPosition,
    StartingEvent,
    decode_event_payload,
    encode_full_event_payload,
    upstream_trust_of,
)

MAX_EXECUTIONS = 1_024
"""Maximum number of executions whose verified cause is cached. An evicted execution is verified again."""

Head = tuple[BlockNumber, ChainTime]


class _Starter(NamedTuple):
    creator: Address
    initiator: Address


@dataclass(frozen=True, slots=True)
class _VerifiedCause:
    """The cached result of successfully verifying an execution's cause."""

    head: Head | None
    """The block at which the cause was verified. None if the verification holds at every later block, because the
    execution ID is derived from the cause.
    """
    event: VerifiedEvent | None = None
    starter: _Starter | None = None
    """Set if only the creator's trust in the initiator can change. The execution ID is derived from both accounts."""


@dataclass(slots=True)
class CauseChecks:
    """Verifies that an execution's starting event happened and that the execution is authorized.

    Results are cached per block, because a reorg or an action by the workflow's creator can invalidate them.
    """

    chain: Chain
    authorization: Authorization
    confirmations: int
    _timing: RetryChecks = field(init=False)
    _verified: BoundedCache[tuple[ExecutionId, bool], _VerifiedCause] = field(
        default_factory=lambda: BoundedCache(MAX_EXECUTIONS)
    )
    _starters: BoundedCache[_Starter, _VerifiedCause] = field(
        default_factory=lambda: BoundedCache(MAX_EXECUTIONS)
    )
    _starter_reads: CoalescedReads[tuple[_Starter, Head], _VerifiedCause | None] = field(
        default_factory=CoalescedReads
    )

    def __post_init__(self) -> None:
        self._timing = RetryChecks(StartingEventChecks(self.chain), self.authorization)

    async def check(self, origin: ExecutionOrigin) -> VerifiedEvent | Rejection | None:
        """Verify the event and the account that started the execution. Raises ChainError.

        This method implements `PipelineIO.check_cause`.
        """
        if origin.kind is ContractKind.TASK:
            if origin.payload is None or decode_event_payload(origin.payload) is None:
                return None
            return Rejection(
                Reason.EVENT_UNSEEN,
                "The task's payload refers to an event, but schedules never create TaskMailbox tasks.",
            )
        key = origin.execution_id, origin.is_stream
        cause: _VerifiedCause | Rejection | None = self._verified.get(key)
        if not isinstance(cause, _VerifiedCause) or cause.head not in (None, origin.head):
            starter = cause.starter if isinstance(cause, _VerifiedCause) else None
            cause = await (self._verify_starter(starter, origin) if starter else self._verify_cause(origin))
            if isinstance(cause, Rejection):
                return cause
            self._verified.put_most_recent(key, cause)
        return cause.event

    async def _verify_cause(self, origin: ExecutionOrigin) -> _VerifiedCause | Rejection:
        if (
            origin.payload is not None
            and decode_event_payload(origin.payload) is None
            and not origin.is_stream
        ):
            return _VerifiedCause(None)
        execution, workflow = await self._read_execution(origin.execution_id)
        creator = workflow.creator
        started_by_creator = execution.initiator == creator
        claimed_event = decode_event_payload(execution.payload)
        cause = None if claimed_event is None else await self._find_event(claimed_event, origin)
        if isinstance(cause, Rejection):
            return cause
        plan = None
        if claimed_event is not None and cause is not None:
            plan = await self._timing.check(workflow, execution, claimed_event, cause[1], origin.head[0])
        if isinstance(plan, Rejection):
            return plan
        if cause is not None:
            rejection = await self._check_upstream(creator, cause[0], started_by_creator)
            if rejection is not None:
                return rejection
        if claimed_event is None or cause is None:
            if started_by_creator or not origin.is_stream:
                return _VerifiedCause(None)
            return await self._verify_starter(_Starter(creator, execution.initiator), origin)
        rejection = await self._check_sponsorship(workflow, execution, origin)
        if rejection is not None:
            return rejection
        if not started_by_creator:
            rejection = await self._check_dismissal(workflow, execution, cause[0])
            if rejection is not None:
                return rejection
        payload = None if cause[0] == claimed_event else encode_full_event_payload(cause[0])
        accounts = self.authorization.accounts
        retired = (
            None if accounts is None else await check_retirement(self.chain, accounts, workflow, execution)
        )
        return _VerifiedCause(origin.head, VerifiedEvent(payload, cause[1], plan, retired))

    async def _check_upstream(
        self, creator: Address, event: StartingEvent, started_by_creator: bool
    ) -> Rejection | None:
        """Reject an event that is the result of an execution which the creator did not authorize or does not trust."""
        if started_by_creator and upstream_trust_of(event.topics) is None:
            return None
        upstream = await self.authorization.find_unauthorized_upstream(creator, event)
        if upstream is None:
            return None
        if upstream.policy_objection:
            waits = upstream.repetition is Repetition.UNDECIDED
            return Rejection(Reason.PHASE_NOT_OPEN if waits else Reason.START_UNAUTHORIZED, str(upstream))
        return self._unauthorized_rejection(str(upstream))

    async def _check_sponsorship(
        self, workflow: RegisteredWorkflow, execution: ExecutionView, origin: ExecutionOrigin
    ) -> Rejection | None:
        """Reject an event-triggered execution that has a stream, unless the creator sponsors the execution."""
        # An event-triggered execution cannot be replaced once any phase has a result, so check all of its phases.
        has_stream = any(phase.is_stream for phase in workflow.definition.phases)
        if not (origin.is_stream or has_stream):
            return None
        if await self.authorization.is_sponsored_execution(workflow.creator, execution):
            return None
        return self._unauthorized_rejection(f"The stream was started by {execution.initiator}.")

    async def _check_dismissal(
        self, workflow: RegisteredWorkflow, execution: ExecutionView, event: StartingEvent
    ) -> Rejection | None:
        """Reject a schedule's execution for an event that the creator has given up. An account may serve it by hand."""
        accounts = self.authorization.accounts
        if accounts is None or (objection := await objection_to_dismissal(accounts, workflow, event)) is None:
            return None
        is_by_schedule = await accounts.event_starter(execution.initiator, event) is not None
        return Rejection(objection.reason, objection.detail) if is_by_schedule else None

    async def _verify_starter(self, starter: _Starter, origin: ExecutionOrigin) -> _VerifiedCause | Rejection:
        """Verify the account that started a stream without an event. Its streams share one check per block."""
        cause = self._starters.get(starter)
        if cause is None or cause.head not in (None, origin.head):
            check = partial(self._read_starter, starter, origin.head)
            cause = await self._starter_reads.read((starter, origin.head), check)
            if cause is None:
                return self._unauthorized_rejection(f"The stream was started by {starter.initiator}.")
            self._starters.put_most_recent(starter, cause)
        return cause

    async def _read_starter(self, starter: _Starter, head: Head) -> _VerifiedCause | None:
        owner = await self.authorization.owner_of(starter.initiator)
        if owner == starter.creator:
            return _VerifiedCause(None)  # A schedule's address is derived from its owner.
        is_trusted = await self.authorization.has_authorized_any(starter.creator, starter.initiator, owner)
        return _VerifiedCause(head, starter=starter) if is_trusted else None

    async def _read_execution(self, execution_id: ExecutionId) -> tuple[ExecutionView, RegisteredWorkflow]:
        execution = await self.chain.execution(execution_id)
        workflow = None if execution is None else await self.chain.workflow(execution.workflow_id)
        if execution is None or workflow is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        return execution, workflow

    async def _find_event(
        self, event: StartingEvent, origin: ExecutionOrigin
    ) -> tuple[StartingEvent, EventPosition] | Rejection:
        """Return the full event if it exists on-chain and has enough confirmations."""
        located = await locate_starting_event(self.chain, event)
        if located is None:
            where = f"log {event.index} of transaction 0x{event.transaction_hash.hex()}"
            emitter_text = "" if event.is_by_hash else f" of {event.emitter}"
            return Rejection(
                Reason.EVENT_UNSEEN, f"The execution refers to {where}{emitter_text}, which was not found."
            )
        block = located[1].block
        (head, _time) = origin.head
        if head < block + self.confirmations:
            detail = f"The event is in block {block} and needs {self.confirmations} confirmations; the head is {head}."
            return Rejection(Reason.EVENT_UNSEEN, detail)
        return located

    def _unauthorized_rejection(self, detail: str) -> Rejection:
        lacks_accounts_contract = self.authorization.accounts is None
        return Rejection(
            Reason.STARTERS_UNKNOWN if lacks_accounts_contract else Reason.START_UNAUTHORIZED, detail
        )
