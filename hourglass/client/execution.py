"""The client's handle for one execution."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import Trigger
from hourglass.chain.executions.results import is_stale, read_phase_result
from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.client.safe import acting_connection
from hourglass.errors import ChainError, ConfigError, ExecutionError
from hourglass.operations.cancelling import cancel
from hourglass.operations.connection import Connection
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import Explanation, explain_execution
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.handler.context import NoResultError
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.release import with_release

UNKNOWN_EXECUTION_GRACE_S = 30.0
"""Seconds to wait for an execution that the RPC endpoint does not know yet.

The endpoint may be lagging, or a reorg may have temporarily removed the execution.
"""

EXPLANATION_TIMEOUT_S = 5.0
"""Seconds allowed for finding out why an execution failed or is stuck. A call can exceed its own timeout by this much.
"""


@dataclass(slots=True, eq=False)
class Execution:
    """A handle for one execution of a workflow.

    `Client.execute` returns a handle, and `Client.execution` recreates one from the ID. `str(execution)` is the ID in
    hexadecimal.

    Attributes:
        id: The 32-byte execution ID.
        workflow: The workflow that the execution runs.
    """

    id: ExecutionId
    workflow: Workflow
    _connection: Connection = field(repr=False)
    _unknown_since: float | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return f"0x{self.id.hex()}"

    async def result[T](self, phase: Phase[T], timeout_s: float | None = None) -> T:
        """Wait for a phase's certified result.

        Args:
            phase: A phase of this execution's workflow.
            timeout_s: The maximum number of seconds to wait. None waits indefinitely.

        Returns:
            The decoded result of the phase, or of its fallback if the phase failed.

        Raises:
            NoResultError: The phase ended without a result.
            ExecutionError: The execution failed or was cancelled first. The message explains why.
            TimeoutError: The timeout elapsed. The message explains what the execution is waiting for.
            ConfigError: The phase belongs to another workflow, or the execution does not exist or runs a different
                version.
        """
        index = resolve_phase_index(self.workflow, phase)
        definition = self.workflow.compile()
        data = await self._poll_with_timeout(lambda: self._read_result(definition, index), timeout_s)
        if phase._is_placeholder(data):
            raise NoResultError(f"phase {phase.name!r} was skipped with the branch before it")
        return phase.result_type.decode(data)

    async def ended(self, timeout_s: float | None = None) -> ExecutionStatus:
        """Wait until the execution ends.

        Args:
            timeout_s: The maximum number of seconds to wait. None waits indefinitely.

        Returns:
            The final status: COMPLETED, FAILED or CANCELLED.

        Raises:
            TimeoutError: The timeout elapsed. The message explains what the execution is waiting for.
            ConfigError: The execution does not exist.
        """
        return (await self._poll_with_timeout(self._read_execution_if_ended, timeout_s)).status

    async def trigger(self, phase: Phase[Any], data: bytes = b"") -> None:
        """Trigger a CONDITIONAL phase with `triggered_by="source"`. The client's account must be a trigger source.

        Args:
            phase: The waiting phase.
            data: The data against which the contract checks the condition. The handler reads it as `ctx.trigger_data`.

        Raises:
            RevertedError: The contract rejected the trigger.
            ConfigError: The client is read-only, or the phase belongs to another workflow.
        """
        await acting_connection(self._connection).required_sender.send(
            Trigger(self.id, resolve_phase_index(self.workflow, phase), data)
        )

    async def cancel(self) -> None:
        """Cancel the execution. The client's account must have started it, or own the schedule that did.

        Raises:
            RevertedError: The contract rejected the cancellation.
            ConfigError: The client is read-only.
        """
        connection = acting_connection(self._connection)
        await cancel(connection.chain, connection.required_sender, self.id)

    async def why(self) -> str:
        """Explain what the execution is waiting for, or why it failed, like `hourglass why`.

        Without `aggregators`, the explanation uses on-chain data only.

        Returns:
            The explanation. If the chain cannot be read, the text says so and no exception is raised.
        """
        return (await self._explain()).sentence

    # ── Waiting ───────────────────────────────────────────────────────────────────────────────────────

    async def _poll_with_timeout[T](
        self, read: Callable[[], Awaitable[T | None]], timeout_s: float | None
    ) -> T:
        try:
            async with asyncio.timeout(timeout_s) as limit:
                return await self._connection.poll_until(read)
        except TimeoutError as error:
            if not limit.expired():
                raise
            raise TimeoutError(
                f"Execution {self} is still running after {timeout_s} s. {await self.why()}"
            ) from error

    async def _read_execution_if_ended(self) -> ExecutionView | None:
        return view_if_ended(await self._read_execution())

    async def _read_result(self, definition: WorkflowDefinition, index: PhaseIndex) -> bytes | None:
        """Return the phase's raw result, or None if the phase may still produce one."""
        # Read the execution before the phase, so that the phase's state is normally at least as recent.
        execution = await self._read_execution()
        if execution is None:
            return None
        phase = await self._read_phase(definition, index)
        while phase.status is not PhaseStatus.COMPLETED:
            fallback = definition.phases[index].fallback
            if execution.status is ExecutionStatus.RUNNING and index not in execution.resolved:
                return None
            if is_stale(phase, index, execution):
                return None
            has_failed = phase.status in (PhaseStatus.TIMED_OUT, PhaseStatus.FAILED)
            if has_failed and fallback is not None:
                index = fallback
                phase = await self._read_phase(definition, index)
                continue
            if execution.status in (ExecutionStatus.FAILED, ExecutionStatus.CANCELLED):
                explanation = await self._explain()
                raise ExecutionError(explanation.cause or Reason.FORGOTTEN, explanation.sentence)
            name = definition.phases[index].name
            raise NoResultError(f"Phase {name!r} of execution {self} ended without a result.")
        result = await read_phase_result(self._connection.confirmed_chain, self.id, index, phase)
        if result is None:
            detail = f"The RPC endpoint did not return the event with the result of phase {index} of {self}."
            raise ChainError(Reason.ENDPOINT_REFUSED, detail)
        return result

    async def _explain(self) -> Explanation:
        try:
            async with asyncio.timeout(EXPLANATION_TIMEOUT_S):
                log = EventLog(self._connection.chain)
                await log.read_execution(self.id)
                return await explain_execution(log, self._connection.sources, self.id)
        except (ChainError, ConfigError, TimeoutError) as error:
            return Explanation(f"The cause is unknown: {str(error) or 'the RPC request timed out.'}", None)

    async def _read_execution(self) -> ExecutionView | None:
        """Return the execution's state, or None if its start is not confirmed yet.

        Raises ConfigError(UNKNOWN_NAME) if the execution stays unknown for `UNKNOWN_EXECUTION_GRACE_S` seconds.
        """
        view = await self._connection.confirmed_chain.execution(self.id)
        if view is not None or await self._connection.chain.execution(self.id) is not None:
            self._unknown_since = None
            return view
        now = asyncio.get_running_loop().time()
        if self._unknown_since is None:
            self._unknown_since = now
        if now - self._unknown_since > UNKNOWN_EXECUTION_GRACE_S:
            raise ConfigError(Reason.UNKNOWN_NAME, f"The chain has no execution {self}.")
        return None

    async def _read_phase(self, definition: WorkflowDefinition, index: PhaseIndex) -> PhaseView:
        view = await self._connection.confirmed_chain.phase(self.id, index)
        if view is None:
            raise ChainError(
                Reason.ENDPOINT_REFUSED,
                f"The RPC endpoint returned execution {self} but not its phase {index}.",
            )
        if view.definition_hash != definition_hash(definition) and not await self._is_release_of(
            definition, view
        ):
            detail = f"Execution {self} runs a different version of workflow {definition.name!r}."
            raise ConfigError(Reason.UNKNOWN_NAME, detail)
        return view

    async def _is_release_of(self, definition: WorkflowDefinition, view: PhaseView) -> bool:
        """Return True if the execution runs this definition, ignoring the release that it was registered with."""
        registered = await self._connection.chain.workflow(view.workflow_id)
        if registered is None:
            raise ChainError(
                Reason.ENDPOINT_REFUSED, f"The RPC endpoint lacks the workflow of execution {self}."
            )
        return definition_hash(with_release(registered.definition, None)) == definition_hash(definition)


def view_if_ended(view: ExecutionView | None) -> ExecutionView | None:
    """Return the view if the execution has ended, or None if it is unknown or still running."""
    return None if view is None or view.status is ExecutionStatus.RUNNING else view


async def wait_until_ended(connection: Connection, execution_id: ExecutionId) -> ExecutionView:
    """Wait until an execution ends, retrying while the RPC endpoint is down."""

    async def read() -> ExecutionView | None:
        return view_if_ended(await connection.confirmed_chain.execution(execution_id))

    return await connection.poll_until(read)


def resolve_phase_index(workflow: Workflow, phase: Phase[Any]) -> PhaseIndex:
    """Return the phase's index. Raises ConfigError(UNKNOWN_NAME) if the phase belongs to another workflow."""
    if not any(phase is candidate for candidate in workflow.phases):
        raise ConfigError(Reason.UNKNOWN_NAME, f"{phase.name!r} is not a phase of {workflow.name!r}.")
    return phase.index
