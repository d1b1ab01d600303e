"""Subscribes to a phase's results across all executions, and handles outages, restarts and reorgs."""

import asyncio
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Self

from hourglass.chain.block_time import SETTLED_SPAN, measure_block_time_s
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.chain.port import Block, ExecutionView
from hourglass.client.execution import Execution, resolve_phase_index
from hourglass.common.keccak import keccak
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.connection import Connection
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import value_errors
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted
from hourglass.workflow.identifiers import SETTLED_DEPTH, Address, BlockNumber, ExecutionId, PhaseIndex

MAX_STATE_MISMATCHES = 30
"""How many times the contract state may contradict an event before the client raises an error. A few mismatches are
normal if the RPC endpoint lags.
"""

CURSOR_CATCH_UP_TIMEOUT_S = 10.0
"""Seconds to wait for an endpoint to catch up with a cursor, before assuming that the cursor is from another chain."""
EXECUTION_CACHE_SIZE = 10_000
"""The maximum number of executions for which the client remembers which phases it follows.

With this cache, the client can skip the results of other phases without an RPC request.
"""
UNKNOWN_TIME = datetime.fromtimestamp(0, UTC)

log = Logger()
VERSION = "1"
EXECUTION_PREFIX_BYTES, RESULT_HASH_PREFIX_BYTES = 16, 8
"""The number of leading bytes of the execution ID and of the result's hash that a cursor stores for each result."""


@dataclass(frozen=True, slots=True)
class KnownResult:
    """A result that has already been yielded to the caller."""

    result: bytes
    """A prefix of the result's hash."""
    block: BlockNumber | None
    """The number of the block that contains the result.

    The value is None if the block is unknown, or if a reorg removed it. The result may then appear again in any later
    block.
    """


@dataclass(slots=True)
class Cursor:
    """Tracks which results have been yielded. All results before block `first` count as yielded.

    A block number alone is not enough, because a reorg can move a result to another block. The cursor therefore stores
    two things: a block that is too old to be reorged, and the results yielded since that block.
    """

    first: BlockNumber
    settled_depth: int = field(default=SETTLED_DEPTH, compare=False)
    """The depth in blocks that is considered safe from reorgs, derived from the chain's block time."""
    _yielded: dict[bytes, KnownResult] = field(default_factory=dict)
    """The yielded results, keyed by execution ID prefix."""

    def add(self, execution_id: ExecutionId, result: bytes, block: BlockNumber) -> bool:
        """Record a result mined in `block`. Return True if it has not been yielded before."""
        if block < self.first:
            return False
        key = execution_id[:EXECUTION_PREFIX_BYTES]
        seen = KnownResult(keccak(result)[:RESULT_HASH_PREFIX_BYTES], block)
        before = self._yielded.get(key)
        self._yielded[key] = seen
        self.advance(block)
        return before is None or before.result != seen.result

    def replaces_earlier_result(self, execution_id: ExecutionId, result: bytes) -> bool:
        """Return True if a different result of this execution was yielded before a reorg. Call this before `add`."""
        before = self._yielded.get(execution_id[:EXECUTION_PREFIX_BYTES])
        return before is not None and before.result != keccak(result)[:RESULT_HASH_PREFIX_BYTES]

    def advance(self, block: BlockNumber) -> None:
        """Record that all blocks before `block` were read, and drop entries that are too deep to be reorged."""
        self.first = max(self.first, BlockNumber(block - self.settled_depth))
        self._yielded = {
            key: known
            for key, known in self._yielded.items()
            if known.block is None or known.block >= self.first
        }

    def rewind(self, first_removed: BlockNumber) -> None:
        """Handle a reorg that replaced every block from `first_removed` on."""
        for key, known in self._yielded.items():
            if known.block is not None and known.block >= first_removed:
                self._yielded[key] = KnownResult(known.result, None)

    def __str__(self) -> str:
        entries = b"".join(key + known.result for key, known in self._yielded.items())
        return f"{VERSION}:{self.first}:{urlsafe_b64encode(entries).decode('ascii')}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the string form of a cursor. Raises ConfigError(INVALID_CONFIG) if it is malformed."""
        size = EXECUTION_PREFIX_BYTES + RESULT_HASH_PREFIX_BYTES
        with value_errors(f"{text[:80]!r} is not a cursor"):
            version, first, entries = text.split(":")
            raw = urlsafe_b64decode(entries)
            if version != VERSION or len(raw) % size or int(first) < 0:
                raise ValueError("unsupported version or format")
            cursor = cls(BlockNumber(int(first)))
        for start in range(0, len(raw), size):
            entry = raw[start : start + size]
            cursor._yielded[entry[:EXECUTION_PREFIX_BYTES]] = KnownResult(
                entry[EXECUTION_PREFIX_BYTES:], None
            )
        return cursor


@dataclass(frozen=True, slots=True)
class Result[T]:
    """A phase's certified result in one execution, as yielded by `Client.results`.

    Attributes:
        value: The decoded result.
        execution: A handle for the execution that produced the result.
        block: The number of the block that contains the result.
    """

    value: T
    execution: Execution
    payload: bytes
    """The payload with which the execution was started."""
    initiator: Address
    """The account that started the execution. Anyone can start one, so check the initiator or the payload before acting
    on the value.
    """
    block: BlockNumber
    replaces: bool
    """True if an earlier result of the same execution was yielded and then removed by a reorg. This result replaces it.
    """
    cursor: str
    """The position just after this result. To resume from here, pass it to `Client.results` as `after`."""
    time: datetime = UNKNOWN_TIME
    """The timestamp of the block that contains the result."""

    def __str__(self) -> str:
        """Format the time, value, payload and execution ID as one line."""
        return f"{self.time:%Y-%m-%d %H:%M:%S} UTC  {self.value!r}  for {self.payload!r}  {self.execution}"


async def cursor_at_head(connection: Connection, workflow: Workflow, phase: Phase[Any]) -> Cursor:
    """Return a cursor positioned after all current results of the phase."""
    indices = workflow.compile().fallback_chain(resolve_phase_index(workflow, phase))
    head, depth = await _confirmed_head_and_reorg_depth(connection)
    cursor = Cursor(BlockNumber(max(0, head - depth)), depth)
    async for _, events in read_in_ranges(connection.confirmed_chain.events, cursor.first, head):
        for logged in events:
            if isinstance(logged.event, PhaseCompleted) and logged.event.phase_index in indices:
                cursor.add(logged.event.execution_id, logged.event.result, logged.block)
    return cursor


async def _confirmed_head_and_reorg_depth(connection: Connection) -> tuple[BlockNumber, int]:
    """Return the latest confirmed block number, and the depth in blocks that is safe from reorgs."""
    head = await connection.confirmed_chain.head()
    return head.number, SETTLED_SPAN.to_blocks(await measure_block_time_s(connection.confirmed_chain, head))


async def follow_results[T](
    connection: Connection,
    workflow: Workflow,
    phase: Phase[T],
    cursor: Cursor,
    creator: Address | None = None,
    until_now: bool = False,
) -> AsyncGenerator[Result[T]]:
    """Yield each confirmed result after `cursor`, indefinitely or, with `until_now`, up to the head block.

    Raises ConfigError(INVALID_CONFIG) if the cursor is beyond the head block.
    """
    await _wait_for_cursor_block(connection, cursor)
    _, cursor.settled_depth = await connection.poll_until(lambda: _confirmed_head_and_reorg_depth(connection))
    followed = workflow.compile()
    index = resolve_phase_index(workflow, phase)
    chain = connection.confirmed_chain
    indices_by_execution = dict[ExecutionId, tuple[PhaseIndex, ...]]()
    async with aclosing(
        watch(chain, cursor.first, connection.poll_interval_s, heads=chain.head_notifier)
    ) as events:
        async for update in events:
            match update:
                case Reorged(first_removed):
                    cursor.rewind(first_removed)
                case HeadAdvanced(block):
                    cursor.advance(block.number)
                    if until_now:
                        return
                case LoggedEvent(block=block_number, event=PhaseCompleted() as completed) if (
                    completed.phase_index
                    in indices_by_execution.get(completed.execution_id, (completed.phase_index,))
                ):
                    confirmed = await _confirm_event(connection, update, completed)
                    if confirmed is None:
                        continue
                    view, block = confirmed
                    registered = await connection.poll_until(partial(chain.workflow, view.workflow_id))
                    if len(indices_by_execution) == EXECUTION_CACHE_SIZE:
                        indices_by_execution.clear()
                    indices = _find_phase_indices(registered, followed, index, creator)
                    indices_by_execution[completed.execution_id] = indices
                    if completed.phase_index not in indices or phase._is_placeholder(completed.result):
                        continue
                    replaces = cursor.replaces_earlier_result(completed.execution_id, completed.result)
                    if cursor.add(completed.execution_id, completed.result, block_number):
                        try:
                            value = phase.result_type.decode(completed.result)
                        except ValueError as error:
                            # Operators running different code may certify undecodable bytes. Skip only this result.
                            log.warning(
                                "result skipped",
                                execution=f"0x{completed.execution_id.hex()}",
                                error=str(error),
                            )
                            continue
                        yield Result(
                            value,
                            Execution(completed.execution_id, workflow, connection),
                            view.payload,
                            view.initiator,
                            block_number,
                            replaces,
                            str(cursor),
                            datetime.fromtimestamp(block.timestamp, UTC),
                        )
                case _:
                    pass


async def _wait_for_cursor_block(connection: Connection, cursor: Cursor) -> None:
    """Wait for the endpoint to reach the cursor's block. Raises ConfigError(INVALID_CONFIG) on timeout."""
    clock = asyncio.get_running_loop().time
    since = clock()
    while (head := (await connection.poll_until(connection.confirmed_chain.head)).number) < cursor.first:
        if clock() - since > CURSOR_CATCH_UP_TIMEOUT_S:
            detail = (
                f"The cursor is at block {cursor.first}, but the head block is {head}. "
                "The cursor is probably from another chain: delete it to start again."
            )
            raise ConfigError(Reason.INVALID_CONFIG, detail)
        await asyncio.sleep(connection.poll_interval_s)


async def _confirm_event(
    connection: Connection, logged: LoggedEvent, completed: PhaseCompleted
) -> tuple[ExecutionView, Block] | None:
    """Wait until the contract's state agrees with a result event, then return the event's execution and block.

    Returns None if a reorg removed the event. Raises ChainError(ENDPOINTS_DISAGREE) if the state keeps contradicting
    the event.
    """
    chain = connection.confirmed_chain
    contradictions = 0

    async def look() -> tuple[tuple[ExecutionView, Block] | None] | None:
        nonlocal contradictions
        block = await chain.block(logged.block)
        if block is not None and block.hash != logged.block_hash:
            return (None,)
        phase = await chain.phase(completed.execution_id, completed.phase_index)
        execution = await chain.execution(completed.execution_id)
        state_matches = (
            execution is not None and phase is not None and phase.result_hash == keccak(completed.result)
        )
        if execution is not None and block is not None and state_matches:
            return ((execution, block),)
        contradictions += 1
        if contradictions > MAX_STATE_MISMATCHES:
            detail = (
                f"The result in an event of execution 0x{completed.execution_id.hex()} does not match the contract's "
                "state."
            )
            raise ChainError(Reason.ENDPOINTS_DISAGREE, detail)
        return None

    (confirmed,) = await connection.poll_until(look)
    return confirmed


def _find_phase_indices(
    registered: RegisteredWorkflow, followed: WorkflowDefinition, index: PhaseIndex, creator: Address | None
) -> tuple[PhaseIndex, ...]:
    """Return the indices that the followed phase and its fallbacks have in `registered`, if it is another version.

    Anyone can register a workflow with the same name, so the name is not enough. A workflow matches if the expected
    creator registered it, or if its definition differs only in timeouts and attempt counts.
    """
    definition = registered.definition
    if _without_time_limits(definition) == _without_time_limits(followed):
        return definition.fallback_chain(index)
    names = [phase.name for phase in definition.phases]
    name = followed.phases[index].name
    if registered.creator != creator or definition.name != followed.name or name not in names:
        return ()
    return definition.fallback_chain(PhaseIndex(names.index(name)))


def _without_time_limits(definition: WorkflowDefinition) -> WorkflowDefinition:
    phases = (
        replace(phase, timeout_s=0, options=replace(phase.options, max_attempts=0))
        for phase in definition.phases
    )
    return replace(definition, execution_timeout_s=0, phases=tuple(phases))
