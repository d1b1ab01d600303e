"""One run of a workflow: start it, wait for its results and its end, open its gates, cancel it."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import CancelExecution, ExecuteWorkflow, Trigger
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.chain.results import result_of
from hourglass.chain.tables.operator_sets import require_valid_tables
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.client.connection import Connection
from hourglass.client.paying import Tell, ignore_fee, pay
from hourglass.errors import ChainError, ConfigError, ExecutionError
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import Explanation, explain_execution
from hourglass.workflow.authored_phase import Phase
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.context import NoResultError
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.events import WorkflowExecutionStarted
from hourglass.workflow.execution import OPEN, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex

T = TypeVar("T")
UNKNOWN_S = 30.0
"""How long an execution may be unknown before it counts as none: endpoints may lag, and reorgs mine it again."""

EXPLAINING_S = 5.0
"""The most that an explanation may take, beyond any other time limit."""


@dataclass(slots=True, eq=False)
class Execution:
    """A handle, which may be dropped and made again from the id: `client.execution(workflow, id)`."""

    id: ExecutionId
    workflow: Workflow
    _connection: Connection = field(repr=False)
    _unknown_since: float | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return f"0x{self.id.hex()}"

    async def result(self, phase: Phase[T], timeout_s: float | None = None) -> T:
        """Wait for a phase's certified result; a fallback's, if one stood in for it.

        Raises NoResultError if the phase ended without one, ExecutionError if the execution failed or was cancelled
        before, and TimeoutError, each with the sentence that `hourglass why` gives.
        """
        index = index_of(self.workflow, phase)
        definition = self.workflow.compile()
        data = await self._until(lambda: self._result(definition, index), timeout_s)
        return phase.result_type.decode(data)

    async def ended(self, timeout_s: float | None = None) -> ExecutionStatus:
        """Wait for its end: COMPLETED, FAILED or CANCELLED. Raises TimeoutError as `result` does."""
        return (await self._until(self._end, timeout_s)).status

    async def trigger(self, phase: Phase[Any], data: bytes = b"") -> None:
        """Open the gate of a phase that waits for a source. Raises RevertedError if the contract refuses."""
        await self._connection.paying.send(Trigger(self.id, index_of(self.workflow, phase), data))

    async def cancel(self) -> None:
        """End it; only its initiator can. Raises RevertedError if the contract refuses."""
        await self._connection.paying.send(CancelExecution(self.id))

    async def why(self) -> str:
        """The sentence that `hourglass why` gives: what it stalls on, or has failed for.

        Without an aggregator it says what the chain knows. Never raises: a question less is no failure.
        """
        return (await self._explained()).sentence

    # ── Waiting ───────────────────────────────────────────────────────────────────────────────────────

    async def _until(self, read: Callable[[], Awaitable[T | None]], timeout_s: float | None) -> T:
        try:
            async with asyncio.timeout(timeout_s) as limit:
                return await self._connection.until(read)
        except TimeoutError as error:
            if not limit.expired():
                raise
            raise TimeoutError(f"Execution {self} goes on after {timeout_s} s. {await self.why()}") from error

    async def _end(self) -> ExecutionView | None:
        return if_ended(await self._view())

    async def _result(self, definition: WorkflowDefinition, index: PhaseIndex) -> bytes | None:
        """None while it may still come."""
        # Before the phase: what has ended by then has a result by then.
        execution = await self._view()
        if execution is None:
            return None
        phase = await self._phase(definition, index)
        while phase.status is not PhaseStatus.COMPLETED:
            fallback = definition.phases[index].fallback
            if execution.status is ExecutionStatus.RUNNING and index not in execution.resolved:
                return None
            if phase.status in OPEN and index in execution.resolved:
                # An earlier state than the execution's: while anvil mines a block, it may answer as of either.
                return None
            has_failed = phase.status in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED)
            if has_failed and fallback is not None:
                index = fallback
                phase = await self._phase(definition, index)
                continue
            if execution.status in (ExecutionStatus.FAILED, ExecutionStatus.CANCELLED):
                raise await self._failure()
            name = definition.phases[index].name
            raise NoResultError(f"Phase {name!r} of execution {self} ended without a result.")
        found = await result_of(self._connection.confirmed, self.id, index, phase)
        if found is None:
            detail = f"The endpoint does not have the event with the result of phase {index} of {self}."
            raise ChainError(Reason.ENDPOINT_REFUSED, detail)
        return found

    async def _failure(self) -> ExecutionError:
        answer = await self._explained()
        return ExecutionError(answer.cause or Reason.FORGOTTEN, answer.sentence)

    async def _explained(self) -> Explanation:
        try:
            async with asyncio.timeout(EXPLAINING_S):
                log = EventLog(self._connection.chain)
                await log.read_execution(self.id)
                return await explain_execution(log, self._connection.sources, self.id)
        except (ChainError, ConfigError, TimeoutError) as error:
            return Explanation(f"Why is unknown: {str(error) or 'the chain does not answer in time.'}", None)

    async def _view(self) -> ExecutionView | None:
        """None while its start is not confirmed. Raises ConfigError(UNKNOWN_NAME) if it never was."""
        view = await self._connection.confirmed.execution(self.id)
        if view is not None or await self._connection.chain.execution(self.id) is not None:
            self._unknown_since = None
            return view
        now = asyncio.get_running_loop().time()
        if self._unknown_since is None:
            self._unknown_since = now
        if now - self._unknown_since > UNKNOWN_S:
            raise ConfigError(Reason.UNKNOWN_NAME, f"The chain has no execution {self}.")
        return None

    async def _phase(self, definition: WorkflowDefinition, index: PhaseIndex) -> PhaseView:
        view = await self._connection.confirmed.phase(self.id, index)
        if view is None:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"It knows execution {self} and not its phase {index}.")
        if view.definition_hash != definition_hash(definition):
            detail = f"Execution {self} runs another version than this {definition.name!r}."
            raise ConfigError(Reason.UNKNOWN_NAME, detail)
        return view


def if_ended(view: ExecutionView | None) -> ExecutionView | None:
    """None as long as it is unknown or runs."""
    return None if view is None or view.status is ExecutionStatus.RUNNING else view


async def until_ended(connection: Connection, execution_id: ExecutionId) -> ExecutionView:
    """Wait for an execution's end, also while the endpoint is down."""

    async def read() -> ExecutionView | None:
        return if_ended(await connection.confirmed.execution(execution_id))

    return await connection.until(read)


async def start(
    chain: EvmChain,
    sender: TransactionSender,
    workflow: RegisteredWorkflow,
    payload: bytes,
    max_fee: str | None = None,
    tell: Tell = ignore_fee,
) -> ExecutionId:
    """Start a run. Raises ConfigError(FEE_NOT_MET) above `max_fee`, and ChainError, also if nobody could certify its
    results now (TABLE_DISABLED)."""
    await require_valid_tables(chain, workflow)
    vault, value_wei = await FeeVault.find(chain), 0
    if vault is not None:
        phases = len(workflow.definition.phases)
        price = await vault.quote(workflow.workflow_id, sender.account.address, payload, phases)
        value_wei, _ = await pay(chain, sender, vault, price, max_fee, tell)
    receipt = await sender.send(ExecuteWorkflow(workflow.workflow_id, payload, value_wei))
    (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
    return started.execution_id


def index_of(workflow: Workflow, phase: Phase[Any]) -> PhaseIndex:
    """Raises ConfigError(UNKNOWN_NAME) for a phase of another workflow."""
    if not any(phase is one for one in workflow.phases):
        raise ConfigError(Reason.UNKNOWN_NAME, f"{phase.name!r} is not a phase of {workflow.name!r}.")
    return phase.index
