"""The parts of an in-memory network, and the state that a test can read from them at any time."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from agent import node as agent_node
from agent.reading.other_chains import OtherChains
from agent.signer.signer import Signer
from aggregator import node as aggregator_node
from hourglass.testing.argument_checks import require_kind, require_phase, wrong_kind_error
from hourglass.testing.failing_handlers import Listener
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.state import PhaseState, PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)
from messages.subjects import RESPONSES
from messages.types import Refusal
from messages.wire import Message, decode


@dataclass(slots=True)
class NetworkState:
    """The fields of `MemoryNetwork`, and its methods that return the current state."""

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
    _workflow: Workflow = field(kw_only=True)

    def status(self, execution: ExecutionId, phase: Phase[Any] | int) -> PhaseStatus:
        """Return a phase's current on-chain status, or INTERRUPTED if its execution ended first.

        Args:
            execution: The execution ID.
            phase: The phase, or its index.
        """
        index = self._resolve_index(execution, phase)
        return self.ledger.latest_block.state.executions[execution].status_of(index, ChainTime(0))

    def attempt(self, execution: ExecutionId, phase: Phase[Any] | int) -> int:
        """Return how many attempts of a phase have started.

        Args:
            execution: The execution ID.
            phase: The phase, or its index.
        """
        started = self._phase_state(execution, self._resolve_index(execution, phase)).started
        return 0 if started is None else started.attempt

    def refusals(self, execution: ExecutionId) -> list[str]:
        """Return the reason codes with which operators refused to sign for an execution.

        Args:
            execution: The execution ID.

        Returns:
            One entry per operator and reason code, in no particular order.
        """
        self._check_id("execution", execution, "an execution ID or a task's hash")
        distinct_refusals = {
            (refusal.operator, refusal.reason_code) for refusal in self._refusal_messages(execution)
        }
        return [code for _, code in sorted(distinct_refusals)]

    async def known(self, execution: ExecutionId, phase: Phase[Any] | int) -> dict[str, Any]:
        """Fetch a phase's entry from the first aggregator's status API.

        Args:
            execution: The execution ID.
            phase: The phase, or its index.

        Returns:
            The JSON object for the phase. It is empty if no aggregator has started or the phase is not listed.
        """
        index = self._resolve_index(execution, phase)
        if not self.aggregator_nodes:
            return {}
        url = f"http://127.0.0.1:{self.aggregator_nodes[0].port}/executions/0x{execution.hex()}"
        async with aiohttp.ClientSession() as session, session.get(url) as response:
            body: dict[str, Any] = await response.json()
        return next((entry for entry in body["phases"] if entry["phase"] == index), {})

    def _check_id(self, name: str, value: object, expected: str) -> None:
        """Raise TypeError unless the value can identify an execution or a task.

        An unknown ID passes, because its start may be pending, or a reorg may have removed it.
        """
        if not isinstance(value, bytes) or len(value) != WORD_BYTES:
            raise wrong_kind_error(name, value, expected)
        if value in self.ledger.latest_block.state.workflows:
            raise TypeError(f"`{name}` must be {expected}, not the workflow's ID")

    def _check_execution(self, execution: ExecutionId) -> None:
        expected = "an execution ID, as `execute` returns it"
        self._check_id("execution", execution, expected)
        if bytes(execution) in self.ledger.latest_block.state.tasks:
            raise TypeError(f"`execution` must be {expected}, not a task's hash: use `task_ended`")

    def _check_phase(self, execution: ExecutionId, phase: Phase[Any]) -> None:
        """Raise TypeError or ValueError unless the arguments are an execution and one of its phases."""
        require_phase(phase)
        self._resolve_index(execution, phase)

    def _resolve_index(self, execution: ExecutionId, phase: Phase[Any] | int) -> PhaseIndex:
        """Return the index of one of the execution's phases. Raises TypeError or ValueError for anything else."""
        self._check_execution(execution)
        require_kind(
            "phase", phase, Phase | int, "a phase, which is the decorated handler itself, or its index"
        )
        names = [defined.name for defined in self._phase_definitions(execution)]
        # Names are compared, because a test may build its workflow several times.
        if isinstance(phase, Phase):
            if (phase.index, phase.name) not in enumerate(names):
                raise ValueError(
                    f"phase {phase.name!r} belongs to another workflow, {phase.workflow!r}: the execution has the "
                    f"phases {names}"
                )
            return phase.index
        if not 0 <= phase < len(names):
            raise ValueError(f"the execution has no phase {phase}: its indices are 0 to {len(names) - 1}")
        return PhaseIndex(phase)

    def _phase_definitions(self, execution: ExecutionId) -> Sequence[PhaseDefinition]:
        state = self.ledger.latest_block.state
        if execution in state.executions:
            return state.phases_of(execution)
        return self._workflow.compile().phases

    def _refusal_messages(self, execution: ExecutionId) -> Iterator[Refusal]:
        for message in self._published_messages(RESPONSES.name):
            if isinstance(message, Refusal) and message.slot.execution_id == execution:
                yield message

    def _phase_state(self, execution: ExecutionId, phase: int) -> PhaseState:
        return self.ledger.latest_block.state.executions[execution].phase(PhaseIndex(phase))

    def _describe_execution(self, execution: ExecutionId) -> str:
        """Describe an execution's phases, refusals and delivery errors for a test failure message."""
        state = self.ledger.latest_block.state
        names = [repr(phase.name) for phase in state.phases_of(execution)]
        statuses = [
            state.executions[execution].status_of(PhaseIndex(index), ChainTime(0))
            for index in range(len(names))
        ]
        refused = dict.fromkeys(
            f"Operators refused {names[refusal.slot.phase_index]}: {refusal.reason_code}. {refusal.detail}".strip()
            for refusal in self._refusal_messages(execution)
            if statuses[refusal.slot.phase_index] is not PhaseStatus.COMPLETED
        )
        errors = {
            delivery["phase"]: delivery["error"]
            for node in self.aggregator_nodes
            for delivery in node.report.execution_status(execution).get("deliveries", ())
        }
        failed = [
            f"The consumer of {names[index]} failed: {error}." for index, error in errors.items() if error
        ]
        listed = ", ".join(f"{name} {status.name}" for name, status in zip(names, statuses, strict=True))
        return " ".join([f"Phases: {listed}.", *refused, *failed])

    def _published_messages(self, stream: str, verb: str = "") -> Iterator[Message]:
        stored_stream = self.hub.streams.get(stream)
        for stored in stored_stream.messages if stored_stream is not None else ():
            # Filter by subject before decoding: a week of ticks is thousands of messages, and callers poll this method.
            if stored.subject.startswith(verb):
                yield decode(stored.data)
