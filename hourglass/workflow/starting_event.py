"""Encodes the contract event that started an execution as the execution's payload. Every operator checks the event
against the chain.

The event may be a `PhaseCompleted` log with another workflow's result. This log does not say which workflow it belongs
to. Schedules and payloads therefore add three synthetic topics to the log: the creator, the workflow name and the phase
name. Nodes look up these values in the state machine. A schedule with an upstream trust policy adds two more: the
policy and the pinned payload. The schedule's contract forces both into every payload. Agents of releases that do not
know these topics find no such log, and reject the execution.
"""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from hourglass.common.keccak import keccak
from hourglass.reasons import Reason
from hourglass.workflow.encoding import abi, abi_signatures
from hourglass.workflow.encoding.abi_values import NamedValues
from hourglass.workflow.encoding.addresses import make_comparable
from hourglass.workflow.encoding.comparable_bytes import ComparableBytes
from hourglass.workflow.encoding.value_codecs import value_type_of
from hourglass.workflow.handler.chain_reads import ChainReadError, HasArguments
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ChainTime,
)
from hourglass.workflow.limits import MAX_PAYLOAD_BYTES, MAX_RESULT_BYTES

PHASE_COMPLETED_TOPIC = bytes.fromhex("72802adb7c79e988bfe9f4bfc2e234691c1c723d529d42da3acf8ac64ca7fd40")
"""keccak256("PhaseCompleted(bytes32,uint32,uint32,uint32,bytes,uint256,uint256,address)")."""
LOGGED_TOPIC_COUNT = 3
EXTENDED_TOPIC_COUNT = 6
GUARDED_TOPIC_COUNT = 8
WILDCARD_TOPIC = bytes(WORD_BYTES)
ANY_PAYLOAD_TOPIC = b"\xff" * WORD_BYTES
"""Replaces the payload's hash if no payload is pinned. A wildcard would let one result start many executions."""
PHASE_COMPLETED_DATA_ABI = ("uint32", "uint32", "bytes", "uint256", "uint256", "address")


@dataclass(frozen=True, slots=True)
class ResultEvent:
    """The log filter with which a schedule matches another workflow's results."""

    emitter: Address
    """The state machine that emits the event."""
    topics: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class UpstreamTrust:
    """The checks that an upstream execution must pass before its result may start another workflow."""

    policy: Address
    payload_hash: bytes | None
    """The keccak256 hash of the only accepted payload, or None if the policy's starters choose the payload."""

    @property
    def topics(self) -> tuple[bytes, bytes]:
        """The two synthetic topics that follow the origin's."""
        return self.policy.rjust(WORD_BYTES, b"\0"), self.payload_hash or ANY_PAYLOAD_TOPIC


@dataclass(frozen=True, slots=True)
class AwaitedResult:
    """A rule that starts a workflow after another workflow's phase, identified by name. See `Workflow.after`."""

    workflow: str
    phase: str
    creator: Address | None = None
    """The upstream workflow's creator, or None for the creator of the workflow being started."""
    state_machine: Address | None = None
    """The upstream workflow's state machine, or None for the state machine of the workflow being started."""
    policy: Address | None = None
    """The upstream workflow's trust policy, or None for the default."""
    payload: bytes | None = None
    """The only accepted payload of upstream executions, or None for the default."""

    def event(
        self, creator: Address, state_machine: Address, trust: UpstreamTrust | None = None
    ) -> ResultEvent:
        """Build the log filter that matches the awaited results. The arguments `creator` and `state_machine` apply if
        this rule does not set its own. `trust` is the policy and payload, resolved against the chain.
        """
        origin = origin_topics(self.creator or creator, self.workflow, self.phase)
        return ResultEvent(
            self.state_machine or state_machine,
            (
                PHASE_COMPLETED_TOPIC,
                WILDCARD_TOPIC,
                WILDCARD_TOPIC,
                *origin,
                *(trust.topics if trust else ()),
            ),
        )


def origin_topics(creator: Address, workflow: str, phase: str) -> tuple[bytes, bytes, bytes]:
    """Return the three synthetic topics that identify a result's creator, workflow and phase."""
    return creator.rjust(WORD_BYTES, b"\0"), *name_topics(workflow, phase)


def name_topics(workflow: str, phase: str) -> tuple[bytes, bytes]:
    """Return the hashes of a workflow name and a phase name, for use as log topics."""
    return keccak(workflow.encode()), keccak(phase.encode())


def is_phase_result_log(topics: tuple[bytes | None, ...]) -> bool:
    """Return True if the topics belong to a `PhaseCompleted` log with the added topics for creator, workflow and
    phase, with or without an upstream policy.
    """
    return len(topics) in (EXTENDED_TOPIC_COUNT, GUARDED_TOPIC_COUNT) and topics[0] == PHASE_COMPLETED_TOPIC


def name_topics_of(topics: tuple[bytes | None, ...]) -> tuple[bytes | None, ...]:
    """Return the hashes of the workflow name and the phase name in a result's topics."""
    return topics[LOGGED_TOPIC_COUNT + 1 : EXTENDED_TOPIC_COUNT]


def upstream_trust_of(topics: tuple[bytes | None, ...]) -> UpstreamTrust | None:
    """Return the policy and payload in a result's topics, or None if there are none. A wildcard is read as zero."""
    if len(topics) != GUARDED_TOPIC_COUNT or topics[0] != PHASE_COMPLETED_TOPIC:
        return None
    policy, payload = (topic or WILDCARD_TOPIC for topic in topics[EXTENDED_TOPIC_COUNT:])
    return UpstreamTrust(Address(policy[-ADDRESS_BYTES:]), None if payload == ANY_PAYLOAD_TOPIC else payload)


def encode_result_log_data(result: bytes) -> bytes:
    """Encode the data of a `PhaseCompleted` log for `result`, with placeholder values for the other fields."""
    return abi.encode(PHASE_COMPLETED_DATA_ABI, (1, 0, result, 1, 1, WILDCARD_TOPIC[:ADDRESS_BYTES]))


EVENT_PAYLOAD_PREFIX = bytes.fromhex("40386f0e33567c0ea4be782fadd75ce2ca5baa8a5504c10ff225c7d6ee5d7281")
"""The prefix of an event payload: keccak256("Hourglass event")."""
EVENT_PAYLOAD_ABI = ("bytes32", "address", "bytes32", "uint32", "bytes32[]", "bytes")
MAX_DATA_BYTES = MAX_RESULT_BYTES + 7 * WORD_BYTES
"""The maximum data size of an event that can start an execution. It fits a `PhaseCompleted` log with the largest
possible result.
"""
MAX_EVENT_AGE_S = 86_400
"""The maximum delay, in seconds, between an event and the start of an execution that owes no calls.

Operators reject an execution that starts later, unless the workflow's creator started it directly.
"""
MAX_GUARDED_RESULT_AGE_S = 900
"""The same limit for a result that is awaited under an upstream policy. It also applies to the workflow's creator,
and to retries.

A consumer's `maxResultAge` counts from the downstream phase, so a schedule's owner can add this delay unnoticed.
"""
MAX_OWED_AGE_S = 30 * 86_400
"""The same limit for work that is owed or half done, and for a retry by the schedule's owner.

It leaves time for an outage, or for a fix and a trust policy's delay.
"""
RETRY_INDEX = 2**32 - 1
"""The log index that marks a retry. Agents of earlier releases find no such log, and reject the execution."""


def max_start_delay_s(topics: tuple[bytes | None, ...], is_owed: bool = False) -> int:
    """Return the maximum delay between an event with these topics and the start of its execution."""
    if is_owed:
        return MAX_OWED_AGE_S
    return MAX_EVENT_AGE_S if upstream_trust_of(topics) is None else MAX_GUARDED_RESULT_AGE_S


def max_retry_delay_s(topics: tuple[bytes | None, ...], life_s: int) -> int:
    """Return the maximum delay of a retry by the owner or of half-done work, given the event's life."""
    return MAX_OWED_AGE_S if upstream_trust_of(topics) is None else life_s


class EventPosition(NamedTuple):
    """Where a starting event is on the chain. Each operator looks it up, because a payload does not contain it."""

    block: BlockNumber
    block_hash: bytes
    time: ChainTime
    log_index: int


@dataclass(frozen=True, slots=True)
class StartingEvent(HasArguments):
    """The contract event that started an execution, available to handlers as `ctx.event`.

    Attributes:
        emitter: The address of the contract that emitted the log.
        transaction_hash: The hash of the transaction that emitted the log.
        topics: The log's topics, 32 bytes each.
        data: The ABI-encoded arguments that are not indexed.
    """

    emitter: Address
    transaction_hash: bytes
    index: int
    """The log's zero-based index within its transaction."""
    topics: tuple[bytes, ...]
    data: bytes
    _position: EventPosition | None = field(default=None, compare=False, repr=False, kw_only=True)
    _failures: list[ChainReadError] = field(default_factory=list, compare=False, repr=False, kw_only=True)

    @property
    def block(self) -> BlockNumber:
        """The number of the block that contains the log."""
        return self._require_position().block

    @property
    def block_hash(self) -> bytes:
        """The hash of the block that contains the log."""
        return ComparableBytes(self._require_position().block_hash)

    @property
    def time(self) -> ChainTime:
        """That block's timestamp, in Unix seconds."""
        return self._require_position().time

    @property
    def log_index(self) -> int:
        """The log's zero-based index within its block."""
        return self._require_position().log_index

    @property
    def log(self) -> tuple[int, int, bytes, int, bytes, Address, list[bytes], bytes]:
        """The `Log` struct of Chainlink's `checkLog(Log, bytes)`: index, timestamp, txHash, blockNumber, blockHash,
        source, topics and data.
        """
        topics = self.topics[:LOGGED_TOPIC_COUNT] if is_phase_result_log(self.topics) else self.topics
        position = self.log_index, self.time, self.transaction_hash, self.block, self.block_hash
        return *position, self.emitter, list(topics), self.data

    def _require_position(self) -> EventPosition:
        if self._position is None:
            self._failures.append(
                ChainReadError(Reason.NO_CHAIN, "The handler reads the block of `ctx.event`.")
            )
            raise self._failures[-1]
        return self._position

    def __post_init__(self) -> None:
        object.__setattr__(self, "emitter", make_comparable(self.emitter))

    @property
    def is_by_hash(self) -> bool:
        """True if this is a placeholder that holds only the hash of a large event. Handlers always receive the full
        event.
        """
        return self.emitter == ZERO_ADDRESS

    @property
    def is_retry(self) -> bool:
        """True if this is a placeholder whose `transaction_hash` is a failed execution's ID. Handlers never get one."""
        return self.index == RETRY_INDEX

    def args(self, event: abi_signatures.EventLike) -> NamedValues:
        """Decode the event's arguments.

        Args:
            event: The event signature, such as "Transfer(address,address,uint256)". Mark parameters `indexed` unless
                the indexed ones come first.

        Returns:
            The arguments in declaration order. Indexed strings, bytes, arrays and tuples are returned as hashes.

        Raises:
            ValueError: The signature is invalid or does not match the log.
        """
        return abi_signatures.parse_event_signature(event).decode_args(self.topics, self.data)

    def result[T](self, kind: type[T]) -> T:
        """Decode the upstream result that started the execution (see `Workflow.after`).

        If you can import the upstream phase, use `ctx.result(phase)` instead.

        Args:
            kind: The type that the upstream phase returns, such as `int` or `list[int]`.

        Returns:
            The decoded result.

        Raises:
            ValueError: The event is not a workflow's result, or the result cannot be decoded as `kind`.
        """
        value: T = value_type_of(kind, "the other phase").decode(self.raw_result)
        return value

    @property
    def raw_result(self) -> bytes:
        """The undecoded upstream result. Raises ValueError if the event is not a workflow's result."""
        if not is_phase_result_log(self.topics):
            raise ValueError("this execution was started by another event, not by a workflow's result")
        result: bytes = abi.decode(PHASE_COMPLETED_DATA_ABI, self.data)[2]
        return result


def decode_event_payload(payload: bytes) -> StartingEvent | None:
    """Decode the event from an execution's payload. Return None if the payload is not an event payload."""
    if not payload.startswith(EVENT_PAYLOAD_PREFIX):
        return None
    try:
        _, emitter, transaction_hash, index, topics, data = abi.decode(EVENT_PAYLOAD_ABI, payload)
    except ValueError:
        return None
    return StartingEvent(Address(emitter), transaction_hash, index, tuple(topics), data)


def encode_event_payload(event: StartingEvent) -> bytes:
    """Encode the payload with which a schedule starts an execution for this event."""
    return encode_full_event_payload(hash_if_oversized(event))


def hash_if_oversized(event: StartingEvent) -> StartingEvent:
    """Return the event in a form that fits in a payload. A small event is returned unchanged.

    A large event is replaced by a placeholder event. The placeholder's emitter is the zero address, which never emits
    logs. The placeholder's data holds the real emitter and the hash of the real data.
    """
    if len(encode_full_event_payload(event)) <= MAX_PAYLOAD_BYTES or len(event.data) > MAX_DATA_BYTES:
        return event
    hashed = abi.encode(("address", "bytes32"), (event.emitter, keccak(event.data)))
    return replace(event, emitter=ZERO_ADDRESS, data=hashed)


def encode_full_event_payload(event: StartingEvent) -> bytes:
    """Encode the event as a payload with its full data, regardless of size. Handlers receive this form."""
    return abi.encode(
        EVENT_PAYLOAD_ABI,
        (EVENT_PAYLOAD_PREFIX, event.emitter, event.transaction_hash, event.index, event.topics, event.data),
    )
