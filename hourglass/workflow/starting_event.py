"""Payloads that name the event for which an execution was started. Every operator verifies it on the chain.

The event may be another workflow's certified result. The state machine logs `PhaseCompleted` with the execution's id
and the phase's number, not with the workflow. Schedules for results, and the payloads of the executions they start,
therefore add three topics to the log, as if it had these indexed arguments: (address creator, string workflow, string
phase). Readers get them from the state machine.
"""

from dataclasses import dataclass, replace
from typing import Any, TypeVar

from hourglass.common.keccak import keccak
from hourglass.workflow import abi, abi_signatures
from hourglass.workflow.definition import MAX_PAYLOAD_BYTES, MAX_RESULT_BYTES
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, ZERO_ADDRESS, Address
from hourglass.workflow.value_codecs import value_type_of

COMPLETED = bytes.fromhex("72802adb7c79e988bfe9f4bfc2e234691c1c723d529d42da3acf8ac64ca7fd40")
"""keccak256("PhaseCompleted(bytes32,uint32,uint32,uint32,bytes,uint256,uint256,address)")."""
LOGGED_TOPICS = 3
ALL_TOPICS = 6
ANY = bytes(WORD_BYTES)
DATA = ("uint32", "uint32", "bytes", "uint256", "uint256", "address")


@dataclass(frozen=True, slots=True)
class ResultEvent:
    """The event for which a schedule waits."""

    emitter: Address
    """The state machine that logs it."""
    topics: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class AwaitedResult:
    """The results of a phase, by its name and its workflow's name. See `Workflow.after`."""

    workflow: str
    phase: str
    creator: Address | None = None
    """None: the creator of the workflow that is started."""
    state_machine: Address | None = None
    """None: the state machine of the workflow that is started."""

    def event(self, creator: Address, state_machine: Address) -> ResultEvent:
        """The event, for a workflow of this creator on this state machine."""
        whose = origin_topics(self.creator or creator, self.workflow, self.phase)
        return ResultEvent(self.state_machine or state_machine, (COMPLETED, ANY, ANY, *whose))


def origin_topics(creator: Address, workflow: str, phase: str) -> tuple[bytes, bytes, bytes]:
    """The added topics, which name the result's workflow and phase."""
    return creator.rjust(WORD_BYTES, b"\0"), *name_topics(workflow, phase)


def name_topics(workflow: str, phase: str) -> tuple[bytes, bytes]:
    """The last two of these topics."""
    return keccak(workflow.encode()), keccak(phase.encode())


def is_result(topics: tuple[bytes | None, ...]) -> bool:
    """Whether this is a phase's result with the added topics."""
    return len(topics) == ALL_TOPICS and topics[0] == COMPLETED


def logged_data(result: bytes) -> bytes:
    """The log's data for a result, as of a successful first attempt."""
    return abi.encode(DATA, (1, 0, result, 1, 1, ANY[:ADDRESS_BYTES]))


T = TypeVar("T")

MARK = bytes.fromhex("40386f0e33567c0ea4be782fadd75ce2ca5baa8a5504c10ff225c7d6ee5d7281")
"""The first bytes of such payloads: keccak256("Hourglass event")."""
SHAPE = ("bytes32", "address", "bytes32", "uint32", "bytes32[]", "bytes")
MAX_DATA_BYTES = MAX_RESULT_BYTES + 7 * WORD_BYTES
"""The most data of an event that starts executions: the longest result, as it is logged."""
MAX_EVENT_AGE_S = 86_400
"""Operators reject an execution that started later than this after its event, unless the workflow's creator started it
directly. It exceeds the 2,000 blocks that aggregators catch up on after an outage: under seven hours on Ethereum."""


@dataclass(frozen=True, slots=True)
class StartingEvent:
    """The event for which an execution was started."""

    emitter: Address
    transaction_hash: bytes
    index: int
    """Its index among the logs of its transaction, from 0."""
    topics: tuple[bytes, ...]
    data: bytes

    @property
    def is_by_hash(self) -> bool:
        """Whether it stands for a long event: see `shortened`. Handlers get the whole one."""
        return self.emitter == ZERO_ADDRESS

    def args(self, event: str) -> tuple[Any, ...]:
        """Its arguments, decoded by its signature: "Transfer(address,address,uint256)".

        The first ones count as indexed, as many as the log has. For other events mark them, as in "Paid(uint256,address
        indexed)". Indexed texts and lists are only available as hashes. Raises ValueError for another event's
        signature.
        """
        return abi_signatures.event(event).args(self.topics, self.data)

    def result(self, kind: type[T]) -> T:
        """The certified result that started the execution (`Workflow.after`).

        `kind` is the type that the phase returns: `int`, `list[int]`. `ctx.result(phase)` needs no type. Raises
        ValueError for another event or type.
        """
        found: T = value_type_of(kind, "the other phase").decode(self.raw_result)
        return found

    @property
    def raw_result(self) -> bytes:
        """The result's bytes. Raises ValueError if a result did not start the execution."""
        if not is_result(self.topics):
            raise ValueError("this execution was started by another event, not by a workflow's result")
        result: bytes = abi.decode(DATA, self.data)[2]
        return result


def event_in(payload: bytes) -> StartingEvent | None:
    """The event that a payload names; None if it names none."""
    if not payload.startswith(MARK):
        return None
    try:
        _, emitter, transaction_hash, index, topics, data = abi.decode(SHAPE, payload)
    except ValueError:
        return None
    return StartingEvent(Address(emitter), transaction_hash, index, tuple(topics), data)


def payload_of(event: StartingEvent) -> bytes:
    """The payload with which schedules start an execution for an event."""
    return whole_payload(shortened(event))


def shortened(event: StartingEvent) -> StartingEvent:
    """The event as payloads name it.

    Payloads have no room for a long one. In its place they name one of the zero address, which logs nothing, with the
    real emitter and the hash of the real data.
    """
    if len(whole_payload(event)) <= MAX_PAYLOAD_BYTES or len(event.data) > MAX_DATA_BYTES:
        return event
    hashed = abi.encode(("address", "bytes32"), (event.emitter, keccak(event.data)))
    return replace(event, emitter=ZERO_ADDRESS, data=hashed)


def whole_payload(event: StartingEvent) -> bytes:
    """The payload that names an event with all its data: handlers get it, however long it is."""
    return abi.encode(
        SHAPE, (MARK, event.emitter, event.transaction_hash, event.index, event.topics, event.data)
    )
