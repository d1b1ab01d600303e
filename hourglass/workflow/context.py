"""The inputs of a handler: `Context` for phases, `TaskContext` for plain tasks."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from hourglass.reasons import Reason
from hourglass.workflow.chain_reads import ChainReader, ChainReadError, SeenEvent
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.starting_event import StartingEvent, event_in, is_result, name_topics
from hourglass.workflow.value_codecs import ValueType

T = TypeVar("T")


class NoResultError(LookupError):
    """The phase ended without a result: it was skipped, or failed with `on_failure="continue"`."""


class EarlyStop(Exception):
    """Raise it in a CONTINUOUS phase's handler to end the series with this tick, whose value is `value`.

    The series ends only if operators with a quorum of stake do so at the same tick; otherwise `value` counts as an
    ordinary observation.
    """

    def __init__(self, value: object) -> None:
        super().__init__(value)
        self.value = value


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class PhaseReference(Generic[T]):
    """A phase's name and type of result, with which its result can be read."""

    name: str
    index: PhaseIndex
    result_type: ValueType[T]
    """The type of the result on-chain; for a CONTINUOUS phase, the series of its handler's values."""
    workflow: str = ""
    """The name of its workflow."""


@dataclass(frozen=True, slots=True)
class Context:
    """The inputs of one handler call.

    In an IMMEDIATE, CONDITIONAL or AGGREGATION phase the handler must compute the same bytes on every operator, only
    from these inputs. In a COORDINATION or CONTINUOUS phase it makes an observation, which may differ.
    """

    workflow_name: str
    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    tick: Tick
    """Counts from 1 in CONTINUOUS phases; 0 in all others."""
    payload: bytes
    """The data with which the execution was started."""
    results: Mapping[PhaseIndex, bytes | None]
    """Raw results of the phases in `after`, None for those without one. `result` returns them decoded."""
    trigger_data: bytes | None
    """The data with which a source triggered a CONDITIONAL phase."""
    operator: Address
    """The operator that runs this handler. A deterministic result must not depend on it."""
    deadline: ChainTime
    """The phase's deadline, or the time when the tick counts as missed."""
    awaited_event: SeenEvent | None = None
    """The event of `awaited`, or None."""
    phases: Sequence[PhaseReference[Any]] = field(default=(), repr=False, compare=False)
    """The workflow's phases, to reject those of other workflows; empty if unknown."""
    reader: ChainReader | None = field(default=None, repr=False, compare=False)
    """The source of `chain`."""

    @property
    def event(self) -> StartingEvent:
        """The event that started the execution. Every operator has verified it on the chain.

        Raises LookupError if the execution was started otherwise.
        """
        found = event_in(self.payload)
        if found is None:
            raise LookupError("this execution was not started by an event")
        return found

    @property
    def awaited(self) -> SeenEvent:
        """The event that fulfilled a CONDITIONAL phase's condition: the first that its operators waited for.

        Raises LookupError if the condition needed no event.
        """
        if self.awaited_event is None:
            raise LookupError(
                "this phase's condition held without an event, or this is a gRPC performer, which gets none"
            )
        return self.awaited_event

    @property
    def chain(self) -> ChainReader:
        """The chain as of one block, the same for all operators where they must agree, otherwise the newest.

        Raises ChainReadError if it is not available: in a gRPC performer, in another process, and in a test without
        played contracts.
        """
        if self.reader is None:
            raise ChainReadError(Reason.NO_CHAIN)
        return self.reader

    def result(self, phase: PhaseReference[T]) -> T:
        """The certified result of a phase in `after`, or of its fallback.

        Also the result of another workflow's phase, if that started the execution (see `Workflow.after`). Raises
        KeyError for any other phase, NoResultError for one that ended without a result.
        """
        raw = self._raw(phase)
        if raw is None:
            raise NoResultError(f"phase {phase.name!r} ended without a result")
        return phase.result_type.decode(raw)

    def has_result(self, phase: PhaseReference[T]) -> bool:
        """Whether the phase ended with a result. Raises KeyError for a phase that is not in `after`."""
        return self._raw(phase) is not None

    def __reduce__(self) -> tuple[Any, ...]:
        # A handler may send its context to another process, but phases hold functions that can't be pickled, and reads
        # work only here.
        left_out = ("phases", "reader")
        return Context, tuple(getattr(self, one) for one in self.__slots__ if one not in left_out)

    def _raw(self, phase: PhaseReference[T] | str) -> bytes | None:
        if isinstance(phase, str):
            raise TypeError(f"use the phase itself, not its name {phase!r}: it has the result's type")
        if phase.workflow != self.workflow_name and (started_by := self._starting_result(phase)) is not None:
            return started_by
        if self.phases and not any(_is_same(phase, own) for own in self.phases):
            raise KeyError(
                f"phase {phase.name!r} belongs to another workflow; if a file has two functions of "
                "one name, give them different names"
            )
        if phase.index not in self.results:
            raise KeyError(f"phase {phase.name!r} is not in this phase's `after`")
        return self.results[phase.index]

    def _starting_result(self, phase: PhaseReference[T]) -> bytes | None:
        """The result of another workflow's phase; None if that did not start the execution."""
        event = event_in(self.payload)
        if event is None or not is_result(event.topics):
            return None
        return event.raw_result if event.topics[-2:] == name_topics(phase.workflow, phase.name) else None


@dataclass(frozen=True, slots=True)
class ContextAhead(Context):
    """The inputs of a handler whose phase the chain has yet to start, so that neither chain nor deadline can be read.

    Code that tries is run again once the phase has started, also if it catches the error.
    """

    wanted: list[ChainReadError] = field(default_factory=list, repr=False, compare=False)
    """What it has tried to read."""

    def __getattribute__(self, name: str) -> Any:
        if name in ("chain", "deadline"):
            self._want(name)
        return object.__getattribute__(self, name)

    def __reduce__(self) -> tuple[Any, ...]:
        self._want("deadline")
        return ()

    def _want(self, name: str) -> None:
        self.wanted.append(ChainReadError(Reason.NOT_AHEAD, f"Its code reads `ctx.{name}`."))
        raise self.wanted[-1]


def _is_same(phase: PhaseReference[Any], own: PhaseReference[Any]) -> bool:
    # Compared by name: a file that another module also imports is loaded twice, with different objects.
    named = phase.workflow, phase.index, phase.name, phase.result_type
    return named == (own.workflow, own.index, own.name, own.result_type)


@dataclass(frozen=True, slots=True)
class TaskContext:
    """A TaskMailbox task. Its handler must compute the same bytes on every operator, only from these inputs."""

    task_hash: ExecutionId
    """32 bytes that bind chain, mailbox, operator set and payload."""
    payload: bytes
    """The payload of `createTask`, unchanged."""
    operator: Address
    """The operator that runs this handler. The result must not depend on it."""
    deadline: ChainTime
    """The mailbox accepts no result after it."""


TaskHandler = Callable[[TaskContext], Awaitable[bytes]]
