"""In-memory test network: real agents and aggregators in one process, on a fake bus and a fake chain.

No subprocess is started, so a test takes a fraction of a second. The fake bus can drop, duplicate and delay messages,
driven by a random seed.

    async with memory_network(oracle) as network:
        execution = await network.execute(b"ETH/USD")
        assert await network.result(execution, agree) == 4998
"""

import asyncio
import tempfile
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from itertools import chain as chained
from pathlib import Path
from random import Random
from typing import Any, TypeVar, overload

import aiohttp

from agent import node as agent_node
from agent.journal.sqlite import Journal
from agent.reading.other_chains import OtherChain, OtherChains
from agent.signer.signer import Signer
from aggregator import node as aggregator_node
from hourglass.certificate.digests import approval_digest
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.keyed_reduction import decode_reports, reduce_keyed
from hourglass.certificate.slots import ObservationSlot, phase_slot
from hourglass.certificate.ticks import CertifiedTick
from hourglass.chain.calls import Account, CancelExecution, ExecuteWorkflow, Trigger
from hourglass.chain.contracts.registration import register
from hourglass.chain.port import ExecutionView
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.consumers import set_consumers
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits, StartRejection
from hourglass.localnet.default_stakes import scale_stakes
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.testing.consumers import (
    ConsumerCallback,
    build_mock_consumers,
    deploy_forwarders,
    noting_consumer_errors,
)
from hourglass.testing.contract_answers import MockContracts, build_mock_contracts
from hourglass.testing.failing_handlers import Listener, waiting
from hourglass.testing.fakes.bus import Faults, MemoryHub
from hourglass.testing.fakes.chain.calls import mock_approval
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.mailbox import MemoryMailbox
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.handlers import logged
from hourglass.testing.memory_nodes import POLL_S, start_agent, start_aggregator, stop_nodes
from hourglass.testing.memory_settings import operator_table_rows
from hourglass.testing.mock_chains import ChainSpecs, MockChain, build_mock_chains
from hourglass.testing.mock_http import MockHttp, MockSecret, mock_egress
from hourglass.testing.phase_waits import parse_status, wait_for_status
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_encoding import decode as decode_condition
from hourglass.workflow.conditions.trigger_rules import build_trigger_data
from hourglass.workflow.definition import PhaseDefinition, is_stream_metadata
from hourglass.workflow.encoding import abi_signatures
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.encoding.value_codecs import INT, Struct, encode_by_runtime_type, payload_bytes
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    ChainId,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    Tick,
    WorkflowId,
    to_address,
)
from hourglass.workflow.schedules.terms import Overlap, Schedule
from hourglass.workflow.starting_event import (
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
)
from hourglass.workflow.streams.alarms import Found
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.keyed.tree import MerkleRoot
from hourglass.workflow.streams.latest import Latest, StreamValue
from hourglass.workflow.streams.series import tick_schedule_of
from messages.subjects import PHASES, RESPONSES, VERB_OF
from messages.types import Proposal, Refusal, TickCertificate
from messages.wire import Message, decode

T = TypeVar("T")
WEIGHTS = (400, 250, 150, 120, 80)
TICK_SUBJECT_PREFIX = f"{VERB_OF[TickCertificate]}."
TIMEOUT_S = 30.0
DEFAULT_OPERATOR_SET = 1
NO_WORKFLOW = WorkflowId(bytes(WORD_BYTES))


@dataclass(slots=True)
class MemoryNetwork:
    """A running in-memory network, as yielded by `memory_network`.

    `agents` and `aggregators` hold the nodes' asyncio tasks. Cancel a task to stop that node.

    A method that waits raises TimeoutError at once if a handler keeps failing on too many operators for a quorum. The
    error's `__cause__` is the handler's exception.
    """

    ledger: Ledger
    hub: MemoryHub
    chain: MemoryChain
    workflow_id: WorkflowId
    operators: tuple[Address, ...]
    agents: list[asyncio.Task[None]] = field(default_factory=list)
    aggregators: list[asyncio.Task[None]] = field(default_factory=list)
    agent_nodes: dict[Address, agent_node.AgentNode] = field(default_factory=dict)
    """The agents that are ready to accept requests, by operator address."""
    aggregator_nodes: list[aggregator_node.AggregatorNode] = field(default_factory=list)
    """The running aggregators, in the order in which they started."""
    collector: str | None = None
    """The URL to which all nodes send traces."""
    consumer_errors: list[Exception] = field(default_factory=list)
    """The distinct exceptions that mock consumers have raised, oldest first."""
    _signers: list[Signer] = field(default_factory=list)
    _listeners: list[Listener] = field(default_factory=list)
    _aggregator_starts: list[Callable[[], asyncio.Task[None]]] = field(default_factory=list)
    other_chains: OtherChains = field(default_factory=dict)
    """The mock chains behind `ctx.chain.on`, by chain ID."""

    async def execute(self, payload: bytes | Struct = b"") -> ExecutionId:
        """Start an execution of the workflow.

        Args:
            payload: The execution's input, which handlers read as `ctx.payload`.

        Returns:
            The ID of the new execution.
        """
        sender = TransactionSender(self.chain, ADMIN)
        receipt = await sender.send(ExecuteWorkflow(self.workflow_id, payload_bytes(payload)))
        (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))
        if self.ledger.latest_block.state.forwarders:
            self.ledger.mine()  # The first tick reads the start block, and a forwarder needs that block's hash.
        return started.execution_id

    async def run_schedule(self, schedule: Schedule, span: timedelta) -> AsyncIterator[ExecutionId]:
        """Create a schedule and fast-forward the chain's clock through the schedule's occurrences.

        The clock advances each time the caller requests the next execution, so simulating a month takes seconds. If the
        previous execution is still running, the schedule's `overlap` policy applies.

        Args:
            schedule: The schedule to create for the workflow.
            span: How much chain time to simulate.

        Yields:
            The ID of each execution that the schedule starts.

        Raises:
            RuntimeError: The schedule could not start a due execution.
        """
        name = self.ledger.latest_block.state.workflows[self.workflow_id].definition.name
        schedules, sender = MemorySchedules(self.chain), TransactionSender(self.chain, ADMIN)
        now, limits = self.ledger.head.timestamp, SpendingLimits(UNLIMITED_WEI, UNLIMITED_WEI, schedule.runs)
        await sender.send(
            build_create_call(SCHEDULES, ADMIN.address, name, schedule, limits, now, UNLIMITED_WEI)
        )
        previous_execution = None
        after_skip = 0  # a skip sends no transaction, so the contract still reports the skipped occurrence
        while True:
            overview = (await schedules.list_timed_overviews())[-1]
            if overview.next_at is None:
                return
            due_at = max(overview.next_at, after_skip)
            if due_at > now + span.total_seconds():
                return
            self._advance_clock_to(due_at)
            if schedule.overlap is Overlap.WAIT and previous_execution is not None:
                await self.ended(previous_execution)
            ready = await schedules.prepare_start(Occurrence(overview.schedule, due_at), ADMIN.address)
            if isinstance(ready, StartRejection):
                if ready.skip is None:
                    raise RuntimeError(f"The schedule could not start an execution: {ready.detail}.")
                after_skip = ready.skip.next_at
                continue
            for logged_event in (await sender.send(ready)).events:
                if isinstance(logged_event.event, WorkflowExecutionStarted):
                    previous_execution = logged_event.event.execution_id
                    yield previous_execution

    async def run_out(self, execution: ExecutionId, phase: Phase[Any]) -> None:
        """Fast-forward the chain's clock to the last tick of a running stream.

        A stream with `until` then ends without an alarm, unless its handler reports one in that tick.

        Args:
            execution: The execution ID.
            phase: The stream's phase.

        Raises:
            ValueError: The phase is not a running stream.
        """
        view = await self.chain.phase(execution, phase.index)
        if view is None or view.status is not PhaseStatus.ACTIVE or not is_stream_metadata(phase.metadata):
            raise ValueError(f"phase {phase.name!r} is not a running stream")
        schedule = tick_schedule_of(phase.metadata, view.started_at, view.deadline)
        self._advance_clock_to(schedule.due_time(schedule.tick_count))

    def _advance_clock_to(self, moment: int) -> None:
        """Advance the chain's clock to the given Unix time.

        The agents record a heartbeat on the way. Otherwise they would consider their journals outdated and refuse to
        sign.
        """
        # After hours of inactivity, a journal only permits signing for phases that start after its next heartbeat.
        self.ledger.advance(max(1, moment - 2 - self.ledger.head.timestamp))
        for signer in self._signers:
            signer.record_heartbeat(self.ledger.head.timestamp)
        self.ledger.advance(2)

    async def execute_after(self, awaited: AwaitedResult, result: object) -> ExecutionId:
        """Start an execution as if another workflow had just produced a result. Use this to test a `Workflow.after`
        rule.

        Args:
            awaited: The value that `Workflow.after` returned.
            result: The other workflow's result.

        Returns:
            The ID of the new execution.
        """
        event = awaited.event(ADMIN.address, self.chain.state_machine)
        return await self._execute_for_event(
            event.emitter, event.topics, encode_result_log_data(encode_by_runtime_type(result))
        )

    async def execute_on(
        self, emitter: Contract | Address | str, event: abi_signatures.EventLike, *arguments: Any
    ) -> ExecutionId:
        """Emit a contract event and start an execution for the event, as an event schedule would.

        Args:
            emitter: The address of the contract that emits the event.
            event: The event signature, such as `"Transfer(address,address,uint256)"`.
            *arguments: The event's arguments.

        Returns:
            The ID of the new execution.

        Raises:
            ValueError: The arguments do not match the signature.
        """
        topics, data = abi_signatures.parse_event_signature(event).encode_log(arguments)
        return await self._execute_for_event(to_address(emitter), topics, data)

    async def _execute_for_event(self, emitter: Address, topics: Sequence[bytes], data: bytes) -> ExecutionId:
        self.ledger.emit_log(emitter, topics, data)
        (log,) = self.ledger.latest_block.logs
        return await self.execute(
            encode_event_payload(StartingEvent(log.emitter, log.tx_hash, 0, log.topics, data))
        )

    def log(
        self, emitter: Contract | Address | str, event: abi_signatures.EventLike, *arguments: Any
    ) -> None:
        """Emit a contract event in a new block: `network.log(TOKEN, "Paid(address,uint256)", ALICE, 5)`.

        Args:
            emitter: The address of the contract that emits the event.
            event: The event signature. If no parameter is marked `indexed`, the first three are indexed.
            *arguments: The event's arguments.

        Raises:
            ValueError: The arguments do not match the signature.
        """
        seen_event = logged(emitter, event, *arguments)
        self.ledger.emit_log(seen_event.emitter, seen_event.topics, seen_event.data)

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
        async with self._waiting(execution, timeout_s):
            while True:
                view = await self.chain.execution(execution)
                if view is not None and view.status is not ExecutionStatus.RUNNING:
                    return view
                await asyncio.sleep(POLL_S)

    async def result(self, execution: ExecutionId, phase: Phase[T], timeout_s: float = TIMEOUT_S) -> T:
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
        await self.ended(execution, timeout_s)
        return self._decode_result(execution, phase)

    async def completed(self, execution: ExecutionId, phase: Phase[T], timeout_s: float = TIMEOUT_S) -> T:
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
        async with self._waiting(execution, timeout_s, phase.index):
            has_reached = await wait_for_status(self.ledger, execution, phase.index, parse_status(status))
        if not has_reached:
            raise ValueError(
                f"phase {phase.name!r} can no longer become {parse_status(status).name}. "
                f"{self._describe_execution(execution)}"
            )

    def _decode_result(self, execution: ExecutionId, phase: Phase[T]) -> T:
        # Read the result from the event: the contract stores only the hash of a long result, and an empty result is
        # valid.
        completed = self._phase_state(execution, phase.index).completed
        if completed is None:
            raise ValueError(f"phase {phase.name!r} has no result. {self._describe_execution(execution)}")
        return phase.result_type.decode(completed.result)

    async def delivered(
        self, execution: ExecutionId, phase: Phase[Any], timeout_s: float = TIMEOUT_S
    ) -> None:
        """Wait until a phase's result has been delivered to the phase's consumer, or until a `watch` has acted.

        Args:
            execution: The execution ID.
            phase: A phase with `deliver_to`.
            timeout_s: The maximum wait, in seconds.

        Raises:
            TimeoutError: The result was not delivered in time. The message describes each phase's status.
        """
        async with self._waiting(execution, timeout_s, phase.index):
            while not self._is_delivered(execution, phase.index):
                await asyncio.sleep(POLL_S)

    def _is_delivered(self, execution: ExecutionId, phase: PhaseIndex) -> bool:
        deliveries = chained.from_iterable(self.ledger.latest_block.state.processed_results.values())
        return any(
            (delivery.execution_id, delivery.phase_index) == (execution, phase) for delivery in deliveries
        )

    def create_task(
        self, payload: bytes, operator_set: int = DEFAULT_OPERATOR_SET, sla_s: int = 120
    ) -> TaskHash:
        """Create a TaskMailbox task.

        Args:
            payload: The task's input.
            operator_set: The number of the AVS's operator set that executes the task.
            sla_s: Seconds until the task expires.

        Returns:
            The task hash.

        Raises:
            RevertedError: The TaskMailbox reverted.
        """
        return self.ledger.create_task(OperatorSetId(self.ledger.home.avs, operator_set), payload, sla_s)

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
        async with waiting(self._listeners, timeout_s, lambda slot: slot.execution_id == task, str):
            while True:
                view = await MemoryMailbox(self.chain).task(task)
                if view is not None and view.status is not TaskStatus.CREATED:
                    return view
                await asyncio.sleep(POLL_S)

    async def trigger(self, execution: ExecutionId, phase: Phase[Any], data: bytes = b"") -> None:
        """Trigger a waiting conditional phase, acting as an authorized trigger source.

        Args:
            execution: The execution ID.
            phase: The phase to trigger.
            data: The trigger data against which the contract evaluates the condition.

        Raises:
            RevertedError: The contract reverted, for example because the condition is not met.
        """
        await TransactionSender(self.chain, ADMIN).send(Trigger(execution, phase.index, data))

    async def approve(
        self, execution: ExecutionId, phase: Phase[Any], *approvers: Address | str, value: int | None = None
    ) -> None:
        """Trigger a waiting phase with simulated approvals. The approvers' private keys are not needed.

        Args:
            execution: The execution ID.
            phase: The phase whose condition requires approvals.
            *approvers: The addresses of the approving accounts.
            value: The price or value to compare, if the condition contains a comparison.

        Raises:
            ValueError: The phase has not started.
            RevertedError: The contract reverted, for example because there are too few approvals.
        """
        started = self._phase_state(execution, phase.index).started
        if started is None:
            raise ValueError(f"phase {phase.name!r} has not started")
        digest = approval_digest(phase_slot(self.chain.chain_id, self.chain.state_machine, started))
        approvals = {mock_approval(digest, approver): approver for approver in map(to_address, approvers)}
        workflow = self.ledger.latest_block.state.workflows[self.workflow_id]
        defined = workflow.definition.phases[phase.index]
        data = build_trigger_data(
            decode_condition(defined.trigger_condition, defined.dependencies),
            None if value is None else INT.encode(value),
            tuple(approvals),
            lambda _: None,
            approvals.get,
        )
        await self.trigger(execution, phase, data)

    async def cancel(self, execution: ExecutionId) -> None:
        """Cancel an execution, acting as its initiator.

        Args:
            execution: The execution ID.

        Raises:
            RevertedError: The execution is not running, or a schedule started it.
        """
        await TransactionSender(self.chain, ADMIN).send(CancelExecution(execution))

    async def restart_aggregators(self) -> None:
        """Restart all aggregators. They keep their keys and lose their in-memory state."""
        for task in self.aggregators:
            task.cancel()
        await asyncio.gather(*self.aggregators, return_exceptions=True)
        self.aggregator_nodes.clear()
        self.aggregators = [start() for start in self._aggregator_starts]

    def status(self, execution: ExecutionId, phase: int) -> PhaseStatus:
        """Return a phase's current on-chain status.

        Args:
            execution: The execution ID.
            phase: The phase index.
        """
        return self._phase_state(execution, phase).status

    def attempt(self, execution: ExecutionId, phase: int) -> int:
        """Return how many attempts of a phase have started.

        Args:
            execution: The execution ID.
            phase: The phase index.
        """
        started = self._phase_state(execution, phase).started
        return 0 if started is None else started.attempt

    def refusals(self, execution: ExecutionId) -> list[str]:
        """Return the reason codes with which operators refused to sign for an execution.

        Args:
            execution: The execution ID.

        Returns:
            One entry per operator and reason code, in no particular order.
        """
        distinct_refusals = {
            (refusal.operator, refusal.reason_code) for refusal in self._refusal_messages(execution)
        }
        return [code for _, code in distinct_refusals]

    def _refusal_messages(self, execution: ExecutionId) -> Iterator[Refusal]:
        for message in self._published_messages(RESPONSES.name):
            if isinstance(message, Refusal) and message.slot.execution_id == execution:
                yield message

    async def known(self, execution: ExecutionId, phase: int) -> dict[str, Any]:
        """Fetch a phase's entry from the first aggregator's status API.

        Args:
            execution: The execution ID.
            phase: The phase index.

        Returns:
            The JSON object for the phase. It is empty if no aggregator has started or the phase is not listed.
        """
        if not self.aggregator_nodes:
            return {}
        url = f"http://127.0.0.1:{self.aggregator_nodes[0].port}/executions/0x{execution.hex()}"
        async with aiohttp.ClientSession() as session, session.get(url) as response:
            body: dict[str, Any] = await response.json()
        return next((entry for entry in body["phases"] if entry["phase"] == phase), {})

    def _phase_state(self, execution: ExecutionId, phase: int) -> PhaseState:
        return self.ledger.latest_block.state.executions[execution].phase(PhaseIndex(phase))

    async def certified(
        self, execution: ExecutionId, phase: PhaseIndex, tick: Tick, timeout_s: float = TIMEOUT_S
    ) -> CertifiedTick:
        """Wait until a quorum has certified a tick of a CONTINUOUS phase.

        Args:
            execution: The execution ID.
            phase: The phase index.
            tick: The tick number, starting at 1.
            timeout_s: The maximum wait, in seconds.

        Returns:
            The certified tick, with its encoded value.

        Raises:
            TimeoutError: The tick was not certified in time. The message describes each phase's status.
        """
        async with self._waiting(execution, timeout_s, phase, tick):
            while True:
                for message in self._published_messages(PHASES.name, TICK_SUBJECT_PREFIX):
                    if (
                        isinstance(message, TickCertificate)
                        and (message.slot.execution_id, message.slot.phase_index) == (execution, phase)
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
    async def streamed(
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
            TimeoutError: The tick was not certified in time. The message describes each phase's status.
        """
        signed = await self.certified(execution, phase.index, Tick(tick), timeout_s)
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

    def _waiting(
        self, execution: ExecutionId, timeout_s: float, phase: PhaseIndex | None = None, tick: int = 0
    ) -> AbstractAsyncContextManager[None]:
        """Limit a wait for a phase or one of its ticks, or for the whole execution if `phase` is None."""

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

    def _describe_execution(self, execution: ExecutionId) -> str:
        state = self.ledger.latest_block.state
        phases = state.workflows[self.workflow_id].definition.phases
        statuses = (node.report.execution_status(execution) for node in self.aggregator_nodes)
        failed = {
            delivery["phase"]: delivery["error"]
            for status in statuses
            for delivery in status.get("deliveries", ())
        }
        return _format_execution_state(
            state.executions[execution], phases, self._refusal_messages(execution), failed
        )

    def _published_messages(self, stream: str, verb: str = "") -> Iterator[Message]:
        stored_stream = self.hub.streams.get(stream)
        for stored in stored_stream.messages if stored_stream is not None else ():
            # Filter by subject before decoding: a week of ticks is thousands of messages, and callers poll this method.
            if stored.subject.startswith(verb):
                yield decode(stored.data)


@asynccontextmanager
async def memory_network(
    workflow: Workflow,
    weights: Sequence[int] = WEIGHTS,
    aggregators: int = 1,
    others: Mapping[int, Workflow] | None = None,
    faults: Faults | None = None,
    seed: int = 0,
    stakes: Mapping[int, Sequence[int]] | None = None,
    ecdsa_sets: Collection[int] = (),
    tasks: bool = False,
    collector: str | None = None,
    consumers: Mapping[Address | str, ConsumerCallback] | None = None,
    chain: MockContracts | None = None,
    http: MockHttp | None = None,
    secrets: Mapping[str, str | MockSecret] | None = None,
    chains: ChainSpecs | None = None,
) -> AsyncIterator[MemoryNetwork]:
    """Run a workflow on an in-memory network for the duration of an `async with` block.

        async with memory_network(oracle) as network:
            execution = await network.execute(b"ETH/USD")
            assert await network.result(execution, agree) == 4998

    Args:
        workflow: The workflow to register and serve.
        weights: One stake weight per operator, used in every operator set. The default is scaled up to meet the
            phases' `required_stake`.
        aggregators: The number of aggregators.
        others: Replacement workflows by operator index. Use them to simulate faulty operators.
        faults: The probabilities with which the bus drops, duplicates and delays messages.
        seed: The random seed for the bus's faults.
        stakes: Weights that override `weights`, by operator set number. A weight of 0 excludes an operator from the
            set.
        ecdsa_sets: The numbers of the operator sets that sign with ECDSA instead of BN254.
        tasks: Whether nodes also serve TaskMailbox tasks with the `@workflow.task` handler. Always enabled for a
            workflow without phases, whose tasks run on operator set 1.
        collector: The OTLP/HTTP endpoint to which every node sends traces.
        consumers: Functions that mock the `deliver_to` contracts, by address. Each function is called once per result,
            and retried if it raises. Its exceptions are logged, kept in `consumer_errors`, and shown with any failure
            inside the block. Consumers without a function accept every result. The function of a `watch`'s
            forwarder stands in for all targets, and is called once per `Action`.
        chain: Mock contracts that handlers read through `ctx.chain`, in the format of
            `hourglass.testing.contract_answers`. Their events are emitted just before the network starts.
        http: Mocks the servers behind `ctx.http`: a function from `httpx.Request` to `httpx.Response`, or an httpx
            transport. Only the workflow's declared hosts are reachable.
        secrets: The values of the workflow's secrets by name, each a string or a `MockSecret`.
        chains: Mock contracts of the workflow's `chains` by chain ID, each in the format of `chain`. These chains have
            one block per second, and follow the source chain's clock.

    Yields:
        The running network.

    Raises:
        ValueError: An argument refers to an unknown operator, operator set, consumer or secret.
    """
    tasks = tasks or workflow.has_only_tasks
    operator_accounts = [new_account() for _ in weights]
    submitters = [new_account() for _ in range(aggregators)]
    settings = StateMachineSettings(
        ChainId(31_337), Address(b"\xaa" * 20), Address(b"\xbb" * 20), ADMIN.address
    )
    ledger = Ledger(settings, tuple(submitter.address for submitter in submitters))
    used_sets = {OperatorSetId(settings.avs, DEFAULT_OPERATOR_SET)}
    if not workflow.has_only_tasks:
        phases = workflow.compile().phases
        used_sets = {
            OperatorSetId(phase.options.avs or settings.avs, phase.operator_set_id) for phase in phases
        }
        if weights is WEIGHTS:
            weights = scale_stakes(WEIGHTS, max(phase.required_stake for phase in phases))
    sets = {operator_set: (stakes or {}).get(operator_set.number, weights) for operator_set in used_sets}
    _validate_overrides(
        len(weights),
        {operator_set.number: members for operator_set, members in sets.items()},
        stakes or {},
        others or {},
    )
    keys = [
        operator_keys(
            account,
            [operator_set for operator_set, members in sorted(sets.items()) if members[index]],
            ecdsa_sets,
        )
        for index, account in enumerate(operator_accounts)
    ]
    for operator_set, members in sorted(sets.items()):
        ledger.publish_table(operator_set, operator_table_rows(operator_set, members, keys))
    ledger.contracts = mock_contracts = build_mock_contracts(chain or {})
    for contract in mock_contracts.values():
        for log in contract.at(ledger.head.number).logs:
            ledger.emit_log(contract.address, log.topics, log.data)
    endpoint, workflow_id, consumer_errors = MemoryChain(ledger), NO_WORKFLOW, list[Exception]()
    if not workflow.has_only_tasks:
        ledger.code.update(build_mock_consumers(workflow, consumers or {}, consumer_errors))
        deploy_forwarders(ledger, ADMIN.address, workflow.compile())
        workflow_id = await _register_workflow(workflow, endpoint)
    hub = MemoryHub(Random(seed), faults or Faults())
    operators = tuple(account.address for account in operator_accounts)
    network = MemoryNetwork(ledger, hub, endpoint, workflow_id, operators, collector=collector)
    network.consumer_errors = consumer_errors
    network.other_chains = {
        chain_id: OtherChain(MockChain(contracts, ledger, ledger.head.timestamp))
        for chain_id, contracts in build_mock_chains(chains, workflow.chains).items()
    }
    async with AsyncExitStack() as stack:
        stack.enter_context(noting_consumer_errors(consumer_errors))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hourglass-")))
        stack.push_async_callback(stop_nodes, network)
        for index, signing_keys in enumerate(keys):
            signer = Signer(stack.enter_context(Journal.open(folder / f"journal-{index}")), signing_keys)
            # The keys are new, so the empty journal cannot be missing a signature.
            signer.record_heartbeat(ledger.head.timestamp)
            network._signers.append(signer)
            served = (others or {}).get(index, workflow)
            own_sets = (*signing_keys.bls, *signing_keys.ecdsa)
            egress = mock_egress(workflow.permissions, http, secrets)
            network.agents.append(
                start_agent(network, own_sets, signer, served, tasks, egress, network._listeners)
            )
        network._aggregator_starts = [
            partial(start_aggregator, network, account, tasks) for account in submitters
        ]
        network.aggregators = [start() for start in network._aggregator_starts]
        yield network


async def _register_workflow(workflow: Workflow, chain: MemoryChain) -> WorkflowId:
    sender, definition = TransactionSender(chain, ADMIN), workflow.compile()
    registered = (await register(sender, definition)).event.workflow_id
    if definition.consumers:
        await set_consumers(sender, MemoryDeliveries(chain), registered, definition)
    return registered


def _validate_overrides(
    operators: int,
    sets: Mapping[int, Sequence[int]],
    stakes: Mapping[int, Sequence[int]],
    others: Mapping[int, Workflow],
) -> None:
    """Check that the test's options refer only to existing operator sets and operators. An unnoticed typo could make
    the test pass for the wrong reason.
    """
    for number, members in stakes.items():
        if number not in sets:
            raise ValueError(f"`stakes` contains operator set {number}, but the workflow uses {sorted(sets)}")
        if len(members) != operators:
            raise ValueError(f"`stakes` of set {number} has {len(members)} weights for {operators} operators")
    for index in range(operators):
        if not any(members[index] for members in sets.values()):
            raise ValueError(f"operator {index} has no stake in any operator set of the workflow: remove it")
    for index in others:
        if not 0 <= index < operators:
            raise ValueError(
                f"`others` contains operator {index}, but operators are numbered 0 to {operators - 1}"
            )


def _format_execution_state(
    execution: ExecutionState,
    phases: Sequence[PhaseDefinition],
    refusals: Iterable[Refusal],
    undelivered: Mapping[int, str],
) -> str:
    """Describe an execution's phases, refusals and delivery errors for a test failure message.

    `undelivered` maps phase indices to the errors of their consumers.
    """
    statuses = {phase.name: execution.phase(PhaseIndex(index)).status for index, phase in enumerate(phases)}
    refusal_texts = dict.fromkeys(
        f"{phases[refusal.slot.phase_index].name!r}: {refusal.reason_code}. {refusal.detail}".strip()
        for refusal in refusals
        if statuses[phases[refusal.slot.phase_index].name] is not PhaseStatus.COMPLETED
    )
    listed = ", ".join(f"{name!r} {status.name}" for name, status in statuses.items())
    failed = [
        f"The consumer of {phases[index].name!r} failed: {error}."
        for index, error in undelivered.items()
        if error
    ]
    return " ".join([f"Phases: {listed}.", *(f"Operators refused {text}" for text in refusal_texts), *failed])


UNLIMITED_WEI = 2**63
ADMIN = Account(address_of(b"\x11" * WORD_BYTES), b"\x11" * WORD_BYTES)
"""The fake chain's admin account, which registers and executes workflows."""
CLOCK_HINT = (
    "The chain's clock does not follow real time: call `network.ledger.advance(seconds)` to advance it."
)
