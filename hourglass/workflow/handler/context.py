"""The inputs passed to handlers: `Context` for phases and `TaskContext` for TaskMailbox tasks."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from typing import Any

from hourglass.reasons import Reason
from hourglass.workflow.encoding.addresses import make_comparable
from hourglass.workflow.encoding.comparable_bytes import with_comparable_bytes
from hourglass.workflow.encoding.scaled_integers import ScaledInteger, mark_scaled
from hourglass.workflow.encoding.value_codecs import ValueType, decode_struct
from hourglass.workflow.handler.chain_reads import ChainReader, ChainReadError, SeenEvent
from hourglass.workflow.handler.http_access import HttpAccess, HttpSession
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.starting_event import (
    EventPosition,
    StartingEvent,
    decode_event_payload,
    is_phase_result_log,
    name_topics,
    name_topics_of,
)
from hourglass.workflow.streams.decimals import unscale


class NoResultError(LookupError):
    """The phase ended without a result: it was skipped, or failed with `on_failure="continue"`."""


class EarlyStop(Exception):
    """Raise this in a CONTINUOUS phase's handler to end the series at the current tick.

    The series ends if the operators that raise this exception at a tick hold more than half of that tick's observing
    stake, which is at least a quorum. Otherwise `value` counts as an ordinary observation.

    Args:
        value: The operator's observation for this tick.
    """

    def __init__(self, value: object) -> None:
        super().__init__(value)
        self.value = value


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class PhaseReference[T]:
    """A typed reference to a phase, used to look up and decode its result.

    Attributes:
        name: The phase's name, unique within its workflow.
        index: The phase's zero-based position in its workflow.
    """

    name: str
    index: PhaseIndex
    result_type: ValueType[T]
    """The codec of the on-chain result. For a CONTINUOUS phase, the result is a `Series` or a `Latest`."""
    workflow: str = ""
    """The name of the workflow that contains the phase."""
    decimals: int | None = None
    """The number of decimals in the phase's values, or None if it states none."""

    def _is_placeholder(self, result: bytes) -> bool:
        """Return True if this certified result only says that the phase was skipped."""
        return False

    def to_decimal(self, value: int) -> Decimal:
        """Convert one of the phase's certified integers to the unit that its handler returns.

        Args:
            value: The integer, as from `ctx.result` or `Client.stream`.

        Returns:
            The exact value, such as `Decimal("4998.12")` for 499812 with `decimals=2`.

        Raises:
            ValueError: The phase states no `decimals`, or the value is not an int, or is a result with other
                `decimals`.
        """
        if self.decimals is None:
            raise ValueError(f"phase {self.name!r} states no `decimals`")
        if not issubclass(type(value), int) or type(value) is bool:
            raise ValueError(f"expected a certified int of phase {self.name!r}, not {type(value).__name__}")
        if isinstance(value, ScaledInteger) and value.decimals != self.decimals:
            raise ValueError(
                f"the result of {value.phase!r} has {value.decimals} decimals, and phase {self.name!r} has "
                f"{self.decimals}: write `{value.phase}.to_decimal(…)`"
            )
        return unscale(value, self.decimals)


@dataclass(frozen=True, slots=True)
class Context(HttpAccess):
    """The inputs of one handler call.

    In an IMMEDIATE, CONDITIONAL or AGGREGATION phase, the handler must be deterministic: it must compute the same
    result on every operator from these inputs alone. In a COORDINATION or CONTINUOUS phase, the handler returns an
    observation, which may differ between operators.

    Attributes:
        workflow_name: The name of the workflow.
        execution_id: The 32-byte ID of the execution.
        phase_index: The zero-based index of the phase.
        attempt: The number of the current attempt, starting at 1.

    Example:
        ```python
        @workflow.immediate(operator_set=1, threshold="67%", timeout="1m", after=[price])
        async def holdings(ctx: Context) -> int:
            holder = ctx.payload.decode()
            balance = await ctx.chain.call(token, "balanceOf(address)(uint256)", holder)
            return balance * ctx.result(price)
        ```
    """

    workflow_name: str
    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    tick: Tick
    """The current tick of a CONTINUOUS phase, starting at 1. Always 0 in other phases."""
    payload: bytes
    """The payload with which the execution was started."""
    results: Mapping[PhaseIndex, bytes | None]
    """Maps the index of each phase in `after` to its encoded result. A missing result is None. Use the `result` method
    to get decoded values.
    """
    trigger_data: bytes | None
    """The data with which a trigger source activated this CONDITIONAL phase, or None."""
    operator: Address
    """The address of the operator running the handler. A deterministic result must not depend on it."""
    deadline: ChainTime
    """The deadline of the phase, in Unix seconds. In a CONTINUOUS phase, this is the deadline of the current tick."""
    awaited_event: SeenEvent | None = None
    """The contract event that satisfied the phase's trigger condition, or None if there is no such event."""
    phases: Sequence[PhaseReference[Any]] = field(default=(), repr=False, compare=False)
    """All phases of the workflow, or an empty sequence if they are unknown. The list is used to detect a request for a
    phase of another workflow.
    """
    reader: ChainReader | None = field(default=None, repr=False, compare=False)
    """The object behind `ctx.chain`, or None if the handler cannot read the chain."""
    http_session: HttpSession | None = field(default=None, repr=False, compare=False)
    """The session that provides the `ctx.http` client, or None if HTTP is unavailable."""
    _event_position: EventPosition | None = field(default=None, repr=False, kw_only=True)
    _failed_reads: list[ChainReadError] = field(default_factory=list, repr=False, compare=False, kw_only=True)
    """The errors of all failed reads. With a reader, this is the reader's list."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "operator", make_comparable(self.operator))
        if self.reader is not None:
            object.__setattr__(self, "_failed_reads", self.reader.failures)

    @property
    def event(self) -> StartingEvent:
        """The contract event that started the execution. Every operator has verified it on-chain.

        Decode it with `ctx.event.args(signature)`. See `Workflow.on_event`.

        Raises:
            LookupError: The execution was not started by an event.
        """
        event = decode_event_payload(self.payload)
        if event is None:
            raise LookupError("this execution was not started by an event")
        return with_comparable_bytes(event, _position=self._event_position, _failures=self._failed_reads)

    @property
    def awaited(self) -> SeenEvent:
        """The contract event that satisfied a CONDITIONAL phase's condition. If there are several, this is the first.

        Raises:
            LookupError: The condition held without an event, or the handler runs in a gRPC performer.
        """
        if self.awaited_event is None:
            raise LookupError(
                "this phase's condition held without an event, or this is a gRPC performer, which receives no "
                "events"
            )
        return with_comparable_bytes(self.awaited_event)

    @property
    def chain(self) -> ChainReader:
        """A `ChainReader` for reading chain state. In deterministic phases, all operators read the same block.

        Raises:
            ChainReadError: Chain reads are unavailable: in a gRPC performer, in a context that was sent to another
                process, or in a test without mock contracts.
        """
        if self.reader is None:
            raise ChainReadError(Reason.NO_CHAIN)
        return self.reader

    def payload_as[T](self, kind: type[T]) -> T:
        """Decode the payload as a frozen dataclass. A contract encodes it with `abi.encode(value)`.

        Args:
            kind: The dataclass.

        Returns:
            The decoded payload.

        Raises:
            ValueError: The payload is not the canonical encoding of such a value.
        """
        return decode_struct(kind, self.payload)

    def result[T](self, phase: PhaseReference[T]) -> T:
        """Return the certified result of an earlier phase.

        Args:
            phase: A phase in `after`, or the phase of another workflow whose result started this execution (see
                `Workflow.after`).

        Returns:
            The decoded result of the phase, or of its fallback if the phase failed.

        Raises:
            NoResultError: The phase ended without a result.
            KeyError: The phase is not in `after` and did not start this execution.
            TypeError: `phase` is a name instead of a `Phase`.
        """
        raw = self._raw_result(phase)
        if raw is None:
            raise NoResultError(f"phase {phase.name!r} ended without a result")
        value: T = make_comparable(phase.result_type.decode(raw))
        return value if phase.decimals is None else mark_scaled(value, phase.name, phase.decimals)

    def has_result[T](self, phase: PhaseReference[T]) -> bool:
        """Check whether an earlier phase produced a result.

        Args:
            phase: A phase in `after`.

        Returns:
            False if the phase was skipped or failed with `on_failure="continue"`, otherwise True.

        Raises:
            KeyError: The phase is not in `after`.
        """
        return self._raw_result(phase) is not None

    def __reduce__(self) -> tuple[Any, ...]:
        # A handler may send its context to another process. Omit the phases, whose functions cannot be pickled, and the
        # reader and HTTP session, which work only in this process.
        excluded = ("phases", "reader", "http_session", "_event_position", "_failed_reads")
        rebuild = partial(Context, _event_position=self._event_position)
        return rebuild, tuple(getattr(self, name) for name in self.__slots__ if name not in excluded)

    def _raw_result[T](self, phase: PhaseReference[T] | str) -> bytes | None:
        if isinstance(phase, str):
            raise TypeError(f"use the phase itself, not its name {phase!r}: it has the result's type")
        if phase.workflow != self.workflow_name and (started_by := self._upstream_result(phase)) is not None:
            return started_by
        if self.phases and not any(_is_same_phase(phase, own) for own in self.phases):
            raise KeyError(
                f"phase {phase.name!r} belongs to another workflow; if a file has two functions of "
                "one name, give them different names"
            )
        if phase.index not in self.results:
            raise KeyError(f"phase {phase.name!r} is not in this phase's `after`")
        result = self.results[phase.index]
        return None if result is not None and phase._is_placeholder(result) else result

    def _upstream_result[T](self, phase: PhaseReference[T]) -> bytes | None:
        """Return the result of a phase in another workflow, provided that the result started this execution. Otherwise
        return None.
        """
        event = decode_event_payload(self.payload)
        if event is None or not is_phase_result_log(event.topics):
            return None
        return (
            event.raw_result
            if name_topics_of(event.topics) == name_topics(phase.workflow, phase.name)
            else None
        )


@dataclass(frozen=True, slots=True)
class SpeculativeContext(Context):
    """The context of a handler that runs speculatively, before its phase has started on-chain.

    Reading `ctx.chain` or `ctx.deadline` raises ChainReadError. After such a read, the handler runs again once the
    phase has started. This happens even if the handler caught the error.
    """

    denied_reads: list[ChainReadError] = field(default_factory=list, repr=False, compare=False)
    """The errors raised for the handler's attempts to read `chain` or `deadline`."""
    can_read_chain: bool = False
    """True for a phase with `reads_at`, whose block exists already."""

    def __getattribute__(self, name: str) -> Any:
        if name == "deadline" or (name == "chain" and not self.can_read_chain):
            self._deny_read(name)
        return object.__getattribute__(self, name)

    def __reduce__(self) -> tuple[Any, ...]:
        self._deny_read("deadline")
        return ()

    def _deny_read(self, name: str) -> None:
        self.denied_reads.append(ChainReadError(Reason.NOT_AHEAD, f"The handler reads `ctx.{name}`."))
        raise self.denied_reads[-1]


def _is_same_phase(phase: PhaseReference[Any], own: PhaseReference[Any]) -> bool:
    # Compare by name, not identity: a workflow file that another module also imports is loaded twice.
    identity = phase.workflow, phase.index, phase.name, phase.result_type
    return identity == (own.workflow, own.index, own.name, own.result_type)


@dataclass(frozen=True, slots=True)
class TaskContext(HttpAccess):
    """The inputs of the handler for a TaskMailbox task. The handler must return the same bytes on every operator, so it
    may use only these inputs.
    """

    task_hash: ExecutionId
    """The 32-byte task hash, which commits to the chain, mailbox, operator set and payload."""
    payload: bytes
    """The payload that was passed to `createTask`."""
    operator: Address
    """The address of the operator running the handler. The result must not depend on it."""
    deadline: ChainTime
    """The Unix time after which the mailbox rejects the result."""
    http_session: HttpSession | None = field(default=None, repr=False, compare=False)
    """The session that provides the `http` client, or None if HTTP is unavailable."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "operator", make_comparable(self.operator))

    def __reduce__(self) -> tuple[Any, ...]:
        # The HTTP session works only in this process.
        return TaskContext, (self.task_hash, self.payload, self.operator, self.deadline)


TaskHandler = Callable[[TaskContext], Awaitable[bytes]]
