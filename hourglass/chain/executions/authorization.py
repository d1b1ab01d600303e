"""Decides whether a workflow's creator authorized an execution, directly or through upstream executions.

Starting an execution is permissionless, and so is making a schedule start one for an event. Agents apply these rules
before they sign. Aggregators apply the same rules so that they do not request, or pay for, work that agents would
reject.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.kept_authority import Judges, objection_to_sources, read_guard
from hourglass.chain.executions.resume_plan import Objection, PastExecution
from hourglass.chain.executions.resuming import ResumeAccounts, Resumes, read_past_execution
from hourglass.chain.executions.retries import Repetition, find_repetition, find_retried
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.executions.upstream_policy import lists_starters, objection_to_execution
from hourglass.chain.port import Chain, ExecutionView
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.call_marks import is_marked
from hourglass.workflow.definition import SKIPPABLE_MARKER, RegisteredWorkflow
from hourglass.workflow.identifiers import ADDRESS_BYTES, ZERO_ADDRESS, Address, ExecutionId, PhaseIndex
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.starting_event import (
    LOGGED_TOPIC_COUNT,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    UpstreamTrust,
    decode_event_payload,
    is_phase_result_log,
    upstream_trust_of,
)

MALFORMED_RESULT = "has logged a result that no state machine of Hourglass could log"
PLACEHOLDER_RESULT = "has skipped the phase, whose result is only a placeholder"
MAX_LAG_S = 60
MAX_UPSTREAM_DEPTH = 8
"""Maximum number of upstream executions that an authorization check traces.

Workflows can start each other in a cycle, so the trace needs a limit. Executions beyond the limit are assumed to be
authorized, because operators checked each of them before they signed its result.
"""


class Accounts(ResumeAccounts, Protocol):
    """On-chain relations between the accounts that start executions. Every method may raise ChainError."""


@dataclass(frozen=True, slots=True)
class UnauthorizedUpstream:
    """An upstream execution whose result must not start another workflow."""

    execution: ExecutionView
    policy_objection: str = ""
    """The objection of a trust policy or of a rule for results, or "" if no creator authorized the initiator."""
    repetition: Repetition | None = None

    @property
    def is_about_trust(self) -> bool:
        """True if a change of a policy or of the trusted starters may end the objection."""
        return self.repetition is None and self.policy_objection not in (MALFORMED_RESULT, PLACEHOLDER_RESULT)

    def __str__(self) -> str:
        problem = self.policy_objection or f"was started by {self.execution.initiator}"
        return f"Upstream execution 0x{self.execution.execution_id.hex()} {problem}."


@dataclass(frozen=True, slots=True)
class Authorization:
    """Checks who may start executions for a creator, as of the latest block. Every method may raise ChainError."""

    chain: Chain
    accounts: Accounts | None = None
    """None if no `Deliveries` or `Schedules` contract is configured. In that case only the creator is authorized."""

    async def owner_of(self, account: Address) -> Address:
        """Return a schedule's owner, or the account itself if it is not a known schedule."""
        return account if self.accounts is None else await self.accounts.owner_of(account)

    async def has_authorized_any(self, creator: Address, *accounts: Address) -> bool:
        """Return True if the creator has authorized any of these accounts to start executions."""
        for account in dict.fromkeys(accounts):
            if self.accounts is not None and await self.accounts.is_trusted(creator, account):
                return True
        return False

    async def acts_for_creator(self, creator: Address, account: Address) -> bool:
        """Return True if the account may start executions on the creator's behalf.

        Such an account is the creator, an account that the creator trusts, or a schedule owned by one of them.
        """
        if account == creator or self.accounts is None:
            return account == creator
        owner = await self.accounts.owner_of(account)
        return owner == creator or await self.has_authorized_any(creator, account, owner)

    async def is_sponsored_execution(self, creator: Address, execution: ExecutionView) -> bool:
        """Return True if the execution was started by the workflow's creator, or on the creator's behalf.

        The execution's initiator must pass `acts_for_creator`. If the initiator is an event schedule, the account that
        called the schedule must pass too. Anyone can call a schedule, and calls by third parties bypass the schedule's
        daily limit.
        """
        initiator = execution.initiator
        event = decode_event_payload(execution.payload)
        if not await self.acts_for_creator(creator, initiator):
            return False
        if initiator == creator or event is None or self.accounts is None:
            return True
        # Query the initiator directly: a trusted schedule may come from a factory that this node does not know.
        starter = await self.accounts.event_starter(initiator, event)
        # A schedule never forgets a starter, so a node that names none for a recent start is lagging.
        is_missing = starter == ZERO_ADDRESS and not event.is_by_hash
        if is_missing and (await self.chain.head()).timestamp < execution.started_at + MAX_LAG_S:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The endpoint lacks a start of schedule {initiator}.")
        if starter is None or starter in (creator, await self.accounts.owner_of(initiator)):
            return True
        return starter in await self.chain.aggregators() or await self.has_authorized_any(creator, starter)

    async def find_unauthorized_upstream(
        self, creator: Address, event: StartingEvent
    ) -> UnauthorizedUpstream | None:
        """Return the first upstream execution that is not authorized, or None if the chain of causes has none.

        Args:
            creator: Creator of the workflow that the event starts.
            event: An event that the caller has found on the chain, with all its data. Only another workflow's result
                has an upstream execution.

        An upstream execution is authorized if its initiator acts for its own workflow's creator, or for the creator of
        any workflow downstream of it. If the event names a trust policy, the execution must also pass that policy,
        whose starters replace the creators'. Every earlier link must then name a policy too.
        """
        creators = [creator]
        for _ in range(MAX_UPSTREAM_DEPTH):
            if not is_phase_result_log(event.topics):
                return None
            upstream = await self._read_upstream(event)
            trust = upstream_trust_of(event.topics)
            if objection := await self._object_to_placeholder(event, upstream):
                return UnauthorizedUpstream(upstream, objection)
            creators.append(Address(event.topics[LOGGED_TOPIC_COUNT][-ADDRESS_BYTES:]))
            is_listed = trust is not None and await lists_starters(self.chain, trust.policy)
            if trust is None:
                if upstream.initiator in creators:
                    return None
            elif objection := await self._apply_policy(event.emitter, trust, upstream, is_listed):
                return UnauthorizedUpstream(upstream, objection)
            if not is_listed and not await self._any_acts_for_creator(creators, upstream.initiator):
                return UnauthorizedUpstream(upstream)
            starting_event = decode_event_payload(upstream.payload)
            if starting_event is None:
                return None
            machine = self.chain.for_state_machine(event.emitter)
            if repetition := await find_repetition(
                machine, upstream, PhaseIndex(int.from_bytes(event.topics[2]))
            ):
                return UnauthorizedUpstream(upstream, repetition.value, repetition)
            located = await find_starting_event(machine, starting_event)
            if located is None:
                return UnauthorizedUpstream(upstream)
            event, _block = located
        return None

    async def _read_upstream(self, result: StartingEvent) -> ExecutionView:
        upstream = await self.chain.for_state_machine(result.emitter).execution(ExecutionId(result.topics[1]))
        if upstream is None:
            raise ChainError(
                Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have execution 0x{result.topics[1].hex()}."
            )
        return upstream

    async def _object_to_placeholder(self, result: StartingEvent, upstream: ExecutionView) -> str:
        """Return the objection to the result of an observation that was skipped with its branch, or "".

        Anyone can name a contract of their own as a state machine, so the log may be malformed.
        """
        try:
            if SKIPPED_RESULT not in result.data or result.raw_result != SKIPPED_RESULT:
                return ""
        except ValueError:
            return MALFORMED_RESULT
        machine = self.chain.for_state_machine(result.emitter)
        phases = (await fetch_execution_workflow(machine, upstream.execution_id)).definition.phases
        if (index := int.from_bytes(result.topics[2])) >= len(phases):
            return MALFORMED_RESULT
        return PLACEHOLDER_RESULT if SKIPPABLE_MARKER in phases[index].metadata else ""

    async def _apply_policy(
        self, state_machine: Address, trust: UpstreamTrust, upstream: ExecutionView, has_starters: bool
    ) -> str:
        """Return the reason why an execution fails its link's policy, or ""."""
        workflow = await self.chain.for_state_machine(state_machine).workflow(upstream.workflow_id)
        if workflow is None:
            raise ChainError(
                Reason.ENDPOINT_LAGS,
                f"The RPC endpoint does not have workflow 0x{upstream.workflow_id.hex()}.",
            )
        cause = decode_event_payload(upstream.payload)
        if cause and cause.topics[:1] == (PHASE_COMPLETED_TOPIC,) and upstream_trust_of(cause.topics) is None:
            return "was itself started by a workflow's result, through a schedule that names no policy"
        return await objection_to_execution(
            self.chain, trust, upstream, workflow.definition_hash, has_starters
        ) or await self._object_to_kept_results(state_machine, trust.policy, upstream, workflow)

    async def _object_to_kept_results(
        self, state_machine: Address, policy: Address, upstream: ExecutionView, workflow: RegisteredWorkflow
    ) -> str:
        """Return the objection to a retry that keeps results of an execution that the policy rejects, or ""."""
        machine = self.chain.for_state_machine(state_machine)
        if not (retried := await find_retried(machine, upstream.payload)):
            return ""
        head = await self.chain.head()
        sources = list[PastExecution]()
        if self.accounts is not None and state_machine == self.chain.state_machine:
            kept_from = await Resumes(self.chain, self.accounts).find_sources(upstream, head)
            if isinstance(kept_from, Objection):
                return f"is a retry that operators refuse: {kept_from.detail.removesuffix('.')}"
            sources += kept_from
        else:
            # Without that state machine's schedules and deliveries, its plan is unknown.
            past = [await read_past_execution(machine, view) for view in retried]
            has_calls = any(result.has_calls for earlier in past for result in earlier.list_results())
            sources += past if has_calls or is_marked(workflow.definition) else ()
        guard = await read_guard(self.chain, policy, head)
        judges = Judges(policies=[policy], guards=[guard] if guard else [])
        objection = await objection_to_sources(self.chain, judges, sources, workflow.definition_hash, head)
        return (
            ""
            if objection is None
            else f"continues an execution that is rejected: {objection.detail.removesuffix('.')}"
        )

    async def _any_acts_for_creator(self, creators: Iterable[Address], account: Address) -> bool:
        for creator in dict.fromkeys(creators):
            if await self.acts_for_creator(creator, account):
                return True
        return False
