"""Waits for the results of an in-memory network's executions, ticks, deliveries and tasks."""

import asyncio
from contextlib import AbstractAsyncContextManager, suppress
from itertools import chain as chained
from typing import Any, overload

from hourglass.certificate.keyed_reduction import decode_reports, reduce_keyed
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.port import ExecutionView
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.testing.argument_checks import require_kind
from hourglass.testing.failing_handlers import waiting
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.memory_nodes import POLL_S
from hourglass.testing.network_state import NetworkState
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.alarms import Found
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.keyed.tree import MerkleRoot
from hourglass.workflow.streams.latest import Latest, StreamValue
from messages.subjects import PHASES, VERB_OF
from messages.types import Proposal, TickCertificate

TICK_SUBJECT_PREFIX = f"{VERB_OF[TickCertificate]}."
TIMEOUT_S = 30.0
CLOCK_HINT = (
    "The chain's clock does not follow real time: call `network.ledger.advance(seconds)` to advance it."
)
FINAL_STATUSES = (PhaseStatus.COMPLETED, PhaseStatus.SKIPPED)
"""The statuses that a phase never leaves. TIMED_OUT is not among them, because the phase may be retried."""


class NetworkWaits(NetworkState):
    """The methods of `MemoryNetwork` that wait."""

    __slots__ = ()

    async def ended(self, execution: ExecutionId, timeout_s: float = TIMEOUT_S) -> ExecutionView:
        """Wait until an execution completes, fails or is cancelled.

        Args:
            execution: The execution ID.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The execution's final on-chain state.

        Raises:
            TimeoutError: The execution is still running. The message describes each phase's status.
        """
        self._check_execution(execution)
        async with self._waiting(execution, timeout_s):
            while True:
                view = await self.chain.execution(execution)
                if view is not None and view.status is not ExecutionStatus.RUNNING:
                    return view
                await asyncio.sleep(POLL_S)

    async def result[T](self, execution: ExecutionId, phase: Phase[T], timeout_s: float = TIMEOUT_S) -> T:
        """Wait until an execution ends, then return the certified result of a phase.

        To get a result while later phases are still running, use `completed`.

        Args:
            execution: The execution ID.
            phase: The phase whose result to return.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The result, decoded to the phase's result type.

        Raises:
            ValueError: The execution ended without a result for the phase.
            TimeoutError: The execution is still running.
        """
        self._check_phase(execution, phase)
        await self.ended(execution, timeout_s)
        return self._decode_result(execution, phase)

    async def completed[T](self, execution: ExecutionId, phase: Phase[T], timeout_s: float = TIMEOUT_S) -> T:
        """Wait until a phase completes, and return its certified result. Later phases may still be running.

        Args:
            execution: The execution ID.
            phase: The phase to wait for.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The result, decoded to the phase's result type.

        Raises:
            ValueError: The phase was skipped, or the execution ended without a result for the phase.
            TimeoutError: The phase has not completed. The message describes each phase's status.
        """
        await self.reached(execution, phase, PhaseStatus.COMPLETED, timeout_s)
        return self._decode_result(execution, phase)

    async def reached(
        self,
        execution: ExecutionId,
        phase: Phase[Any],
        status: PhaseStatus | str,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        """Wait until a phase has a status: `await network.reached(execution, ruling, "ACTIVE")`.

        The method also returns if the phase had the status earlier and has since moved on. A short-lived status is
        therefore never missed.

        Args:
            execution: The execution ID.
            phase: The phase to wait for.
            status: A `PhaseStatus` or its name, such as `"ACTIVE"`, `"CONDITIONAL_WAITING"` or `"SKIPPED"`.
            timeout_s: The maximum wait, in seconds.

        Raises:
            ValueError: The status is unknown, or the phase can no longer reach it.
            TimeoutError: The phase has not reached the status. The message describes each phase's status.
        """
        self._check_phase(execution, phase)
        async with self._waiting(execution, timeout_s, phase.index):
            has_reached = await wait_for_status(self.ledger, execution, phase.index, parse_status(status))
        if not has_reached:
            raise ValueError(
                f"phase {phase.name!r} can no longer become {parse_status(status).name}. "
                f"{self._describe_execution(execution)}"
            )

    async def delivered(
        self, execution: ExecutionId, phase: Phase[Any], timeout_s: float = TIMEOUT_S
    ) -> None:
        """Wait until a phase's result has been delivered to the phase's consumer, or until a `watch` has acted.

        Args:
            execution: The execution ID.
            phase: A phase with `deliver_to`.
            timeout_s: The maximum wait, in seconds.

        Raises:
            ValueError: The phase has no consumer.
            TimeoutError: The result was not delivered in time. The message describes each phase's status.
        """
        self._check_phase(execution, phase)
        if phase.settings.consumer is None and not phase.settings.remote_consumers:
            raise ValueError(
                f"phase {phase.name!r} has no `deliver_to`, so it is never delivered: use `completed` for its result"
            )
        async with self._waiting(execution, timeout_s, phase.index):
            while not self._is_delivered(execution, phase.index):
                await asyncio.sleep(POLL_S)

    async def task_ended(self, task: TaskHash, timeout_s: float = TIMEOUT_S) -> TaskView:
        """Wait until a TaskMailbox task is verified or expires.

        Args:
            task: The hash that `create_task` returned.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The task's final state.

        Raises:
            TimeoutError: The task is still open.
        """
        expected = "a task's hash, as `create_task` returns it"
        self._check_id("task", task, expected)
        if bytes(task) in self.ledger.latest_block.state.executions:
            raise TypeError(f"`task` must be {expected}, not an execution ID: use `ended`")
        _check_timeout(timeout_s)
        async with waiting(self._listeners, timeout_s, lambda slot: slot.execution_id == task, str):
            while True:
                view = await MemoryMailbox(self.chain).task(task)
                if view is not None and view.status is not TaskStatus.CREATED:
                    return view
                await asyncio.sleep(POLL_S)

    async def certified(
        self, execution: ExecutionId, phase: Phase[Any] | int, tick: int, timeout_s: float = TIMEOUT_S
    ) -> CertifiedTick:
        """Wait until a quorum has certified a tick of a CONTINUOUS phase.

        Args:
            execution: The execution ID.
            phase: The phase, or its index.
            tick: The tick number, starting at 1.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The certified tick, with its encoded value.

        Raises:
            ValueError: The phase has no ticks, or the number is below 1.
            TimeoutError: The tick was not certified in time. The message describes each phase's status.
        """
        index = self._resolve_index(execution, phase)
        if not PLANS[(defined := self._phase_definitions(execution)[index]).phase_type].ticks:
            raise ValueError(f"phase {defined.name!r} is not CONTINUOUS, so it has no ticks: use `completed`")
        require_kind("tick", tick, int, "a tick's number")
        if tick < 1:
            raise ValueError(f"there is no tick {tick}: ticks are numbered from 1")
        async with self._waiting(execution, timeout_s, index, tick):
            while True:
                for message in self._published_messages(PHASES.name, TICK_SUBJECT_PREFIX):
                    if (
                        isinstance(message, TickCertificate)
                        and (message.slot.execution_id, message.slot.phase_index) == (execution, index)
                        and message.certified.tick == tick
                    ):
                        return message.certified
                await asyncio.sleep(POLL_S)

    @overload
    async def streamed(
        self,
        execution: ExecutionId,
        phase: Phase[Latest[MerkleRoot]],
        tick: int = 1,
        timeout_s: float = TIMEOUT_S,
    ) -> dict[str, int]: ...

    @overload
    async def streamed[T](
        self,
        execution: ExecutionId,
        phase: Phase[Latest[T]] | Phase[Found[T]],
        tick: int = 1,
        timeout_s: float = TIMEOUT_S,
    ) -> T: ...

    async def streamed(
        self,
        execution: ExecutionId,
        phase: Phase[Latest[Any]] | Phase[Found[Any]],
        tick: int = 1,
        timeout_s: float = TIMEOUT_S,
    ) -> Any:
        """Wait until a tick of a stream is certified, then return the tick's value.

        Args:
            execution: The execution ID.
            phase: The stream's phase.
            tick: The tick number, starting at 1.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The value, decoded to the phase's value type. A keyed stream gives each key that had a quorum.

        Raises:
            ValueError: The phase is not a stream.
            TimeoutError: The tick was not certified in time. The message describes each phase's status.
        """
        self._check_phase(execution, phase)
        if not self._phase_definitions(execution)[phase.index].is_stream:
            raise ValueError(
                f"phase {phase.name!r} is not a stream: use `completed`, or `certified` for a series' tick"
            )
        signed = await self.certified(execution, phase, tick, timeout_s)
        value = StreamValue.decode(signed.value).value
        if phase.value_type is not KEYED:
            return phase.value_type.decode(value)
        view = await self.chain.phase(execution, phase.index)
        assert view is not None, "a certified tick belongs to an execution"
        table = await self.chain.operator_table(view.operator_set, view.reference_timestamp)
        tolerance = None if phase.tolerance is None else phase.tolerance.per_key
        for message in self._published_messages(PHASES.name, f"{VERB_OF[Proposal]}."):
            if isinstance(message, Proposal) and (message.slot.execution_id, message.slot.tick) == (
                execution,
                tick,
            ):
                with suppress(ValueError):
                    tree = reduce_keyed(
                        decode_reports(message.observations, table),
                        table,
                        view.consensus_threshold,
                        tolerance,
                    )
                    if tree.root == value:
                        return dict(zip(tree.keys.names, tree.values, strict=True))
        raise LookupError(f"the bus no longer has the proposal of tick {tick}")

    def _decode_result[T](self, execution: ExecutionId, phase: Phase[T]) -> T:
        # Read the result from the event: the contract stores only the hash of a long result, and an empty result is
        # valid.
        completed = self._phase_state(execution, phase.index).completed
        if completed is None or phase._is_placeholder(completed.result):
            raise ValueError(f"phase {phase.name!r} has no result. {self._describe_execution(execution)}")
        return phase.result_type.decode(completed.result)

    def _is_delivered(self, execution: ExecutionId, phase: PhaseIndex) -> bool:
        deliveries = chained.from_iterable(self.ledger.latest_block.state.processed_results.values())
        return any(
            (delivery.execution_id, delivery.phase_index) == (execution, phase) for delivery in deliveries
        )

    def _waiting(
        self, execution: ExecutionId, timeout_s: float, phase: PhaseIndex | None = None, tick: int = 0
    ) -> AbstractAsyncContextManager[None]:
        """Limit a wait for a phase or one of its ticks, or for the whole execution if `phase` is None."""
        _check_timeout(timeout_s)

        def is_awaited(slot: ObservationSlot) -> bool:
            if slot.execution_id != execution:
                return False
            if slot.tick:  # a phase survives a missed tick
                return (slot.phase_index, slot.tick) == (phase, tick)
            return phase is None or self._depends_on(phase, slot.phase_index)

        return waiting(
            self._listeners,
            timeout_s,
            is_awaited,
            lambda: f"{self._describe_execution(execution)} {CLOCK_HINT}",
        )

    def _depends_on(self, phase: PhaseIndex, other: PhaseIndex) -> bool:
        phases = self.ledger.latest_block.state.workflows[self.workflow_id].definition.phases
        needed = [phase]
        for index in needed:
            needed += [dependency for dependency in phases[index].dependencies if dependency not in needed]
        return other in needed


def _check_timeout(timeout_s: float | None) -> None:
    require_kind("timeout_s", timeout_s, int | float | None, "a number of seconds")


def parse_status(status: PhaseStatus | str) -> PhaseStatus:
    """Return the status with this name. Raises ValueError for an unknown name, and TypeError."""
    require_kind("status", status, PhaseStatus | str, 'a `PhaseStatus` or its name, such as "ACTIVE"')
    if isinstance(status, PhaseStatus):
        return status
    if status.upper() not in PhaseStatus.__members__:
        raise ValueError(f"{status!r} is not a phase status: use one of {', '.join(PhaseStatus.__members__)}")
    return PhaseStatus[status.upper()]


async def wait_for_status(
    ledger: Ledger, execution: ExecutionId, phase: PhaseIndex, status: PhaseStatus
) -> bool:
    """Wait until the phase has this status in some block, and return True. Return False if the phase can no longer
    reach the status.
    """
    number = 0
    while True:
        # A reorg can shorten the chain.
        number = min(number, ledger.head.number + 1)
        while (block := ledger.get_block(number)) is not None:
            number += 1
            if (state := block.state.executions.get(execution)) is None:
                continue
            current = state.phase(phase).status
            if status in (current, state.status_of(phase, block.header.timestamp)):
                return True
            if current in FINAL_STATUSES or state.status is not ExecutionStatus.RUNNING:
                return False
        await asyncio.sleep(POLL_S)
