"""The trigger conditions of CONDITIONAL phases, with one frozen dataclass per condition type.

The constructors enforce the same rules as the contract. Each error carries the name of the matching contract error. The
limits on total size, depth and number of conditions are checked separately, in `trigger_encoding`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.truth_values import HasNoTruthValue
from hourglass.workflow.encoding.abi_signatures import EventSignature
from hourglass.workflow.encoding.scaled_integers import is_plain_integer
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, ChainId, PhaseIndex

MIN_CHECK_INTERVAL_S = 1
MAX_CHECK_INTERVAL_S = 3_600
"""The longest allowed value of the `look_every` option, in seconds. Operators that checked less often would rarely see
a condition hold at the same time.
"""
MAX_CHILDREN = 8
MAX_SIGNERS = 32
MAX_TOPICS = 4
"""The maximum number of topics in an EVM log."""
MAX_VALUE = 2**255 - 1
"""The largest price or oracle value. The contract compares these values as int256."""
UINT256_MAX = 2**256 - 1
UINT32_MAX = 2**32 - 1
UINT64_MAX = 2**64 - 1
ANY_TOPIC = bytes(WORD_BYTES)
"""A wildcard in an event filter. It is not allowed as the first topic."""
DELIVERIES = Address(bytes(ADDRESS_BYTES))
"""The address that stands for the `Deliveries` contract in an event condition.

A workflow definition does not contain the contract's real address. The zero address is used instead, because it never
emits logs.
"""
DELIVERED_TOPIC = bytes.fromhex("93b85159ecda3646860e2779ab7763bb098cfd67185b25b031316fdff87cbcbf")
"""keccak256("Delivered(bytes32,uint32,address)"), precomputed so that loading a workflow file does not need keccak."""
DECIDED_BY_CODE = bytes.fromhex("788f72dbea322a598a5e8492feb0204e8ff500db4e01ac0a9100f9122110bb76")
"""The event topic that marks a trigger condition as computed by the workflow's code.

The definition stores an event condition with this topic as a placeholder. No real log has the topic. Its value is
keccak256("Hourglass: the workflow's code gives the condition").
"""
HAS_RESULT_TOPIC = bytes.fromhex("7f74faa3db6f5e5b40a5b5805c973c736002cd72440b0b2593f835f5fb259674")
"""keccak256("Hourglass: the phase has a result"), the topic that stands for `HasResult` in a definition."""
PHASE_TOPIC_OFFSET = 1 << 255
"""An offset added to a phase index in a topic filter, because a topic of 0 would be a wildcard."""


class TriggerError(DefinitionError):
    """A trigger condition is invalid. `rule` is the matching contract error, or empty for a Python-only check."""


class TriggerConditionType(IntEnum):
    """The type tag of an encoded condition. The values match the contract's enum."""

    NONE = 0
    PRICE_THRESHOLD = 1
    TIME_THRESHOLD = 2
    DATA_HASH = 3
    MULTI_SIG = 4
    ORACLE_VALUE = 5
    BLOCK_THRESHOLD = 6
    RESULT_COMPARE = 7
    CHAIN_EVENT = 8
    ALL = 9
    ANY = 10
    NOT = 11


class Comparison(IntEnum):
    """The operator that compares a result with a value. The values match the contract's enum."""

    EQUAL = 0
    NOT_EQUAL = 1
    LESS = 2
    AT_MOST = 3
    GREATER = 4
    AT_LEAST = 5

    def evaluate(self, left: int, right: int) -> bool:
        """Apply this comparison to `left` and `right`."""
        match self:
            case Comparison.EQUAL:
                return left == right
            case Comparison.NOT_EQUAL:
                return left != right
            case Comparison.LESS:
                return left < right
            case Comparison.AT_MOST:
                return left <= right
            case Comparison.GREATER:
                return left > right
            case Comparison.AT_LEAST:
                return left >= right


@dataclass(frozen=True, slots=True)
class Always(HasNoTruthValue):
    """The condition always holds."""


@dataclass(frozen=True, slots=True)
class PriceThreshold(HasNoTruthValue):
    """The watched value is strictly above the threshold if `is_greater` is true, and strictly below it otherwise."""

    threshold: int
    is_greater: bool

    def __post_init__(self) -> None:
        _require_int_in_range(self.threshold, "a threshold", 0, MAX_VALUE, "TriggerValueOutOfRange")


@dataclass(frozen=True, slots=True)
class TimeThreshold(HasNoTruthValue):
    """The block timestamp has reached the given Unix time."""

    timestamp: int

    def __post_init__(self) -> None:
        _require_int_in_range(self.timestamp, "a time", 0, UINT256_MAX)


@dataclass(frozen=True, slots=True)
class BlockThreshold(HasNoTruthValue):
    """The chain has reached the given block number."""

    number: int

    def __post_init__(self) -> None:
        _require_int_in_range(self.number, "a block number", 0, UINT256_MAX)


@dataclass(frozen=True, slots=True)
class DataHash(HasNoTruthValue):
    """The keccak256 hash of the watched data equals `digest`."""

    digest: bytes

    def __post_init__(self) -> None:
        _require_word(self.digest, "a data hash")


@dataclass(frozen=True, slots=True)
class MultiSig(HasNoTruthValue):
    """At least `required` of the signers have approved the phase attempt (EIP-712 `TriggerApproval`)."""

    signers: tuple[Address, ...]
    required: int

    def __post_init__(self) -> None:
        if not 1 <= len(self.signers) <= MAX_SIGNERS:
            raise TriggerError(
                f"the approval condition lists {len(self.signers)} signers; it must list 1 to {MAX_SIGNERS}.",
                "TriggerSignersOutOfRange",
            )
        seen: set[bytes] = set()
        for signer in self.signers:
            if not any(signer):
                raise TriggerError("the zero address can't sign: list real signers.", "TriggerZeroSigner")
            if signer in seen:
                raise TriggerError(
                    f"signer {signer} is listed twice: list each once.", "TriggerDuplicateSigner"
                )
            seen.add(signer)
        _require_int_in_range(
            self.required,
            "the number of required approvals",
            1,
            len(self.signers),
            "TriggerRequiredOutOfRange",
        )


@dataclass(frozen=True, slots=True)
class OracleValue(HasNoTruthValue):
    """The watched value is within `tolerance` of the expected one."""

    expected: int
    tolerance: int

    def __post_init__(self) -> None:
        _require_int_in_range(self.expected, "an expected value", 0, MAX_VALUE, "TriggerValueOutOfRange")
        _require_int_in_range(self.tolerance, "a tolerance", 0, UINT256_MAX)


@dataclass(frozen=True, slots=True)
class ResultCompare(HasNoTruthValue):
    """The comparison between a dependency's int256 result and `value` is true."""

    phase_index: PhaseIndex
    comparison: Comparison
    value: int
    workflow: str = field(default="", kw_only=True, compare=False, repr=False)
    """The name of the phase's workflow, if the author passed a phase object. It is not stored."""
    is_unsigned: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """True if a negative `value` stands for the uint256 with the same bits. It is not stored."""
    is_sized_operator: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """True if the author wrote it with an operator, on a phase with a type such as `Uint64`. It is not stored."""

    def __post_init__(self) -> None:
        _require_int_in_range(self.phase_index, "a phase's index", 0, UINT32_MAX)
        if not isinstance(self.comparison, Comparison):
            raise TriggerError(
                f"{self.comparison!r} is not a comparison: use one of Comparison.",
                "TriggerUnknownComparison",
            )
        _require_int_in_range(
            self.value, "the value that a result is compared with", -MAX_VALUE - 1, MAX_VALUE
        )


@dataclass(frozen=True, slots=True)
class ChainEvent(HasNoTruthValue):
    """The contract `emitter` has emitted a log that starts with `topics`. A zero topic matches any value."""

    emitter: Address
    topics: tuple[bytes, ...]
    doubt: str = field(default="", kw_only=True, compare=False, repr=False)
    """The reason why the author's filter can never match, which `validate` reports."""

    def __post_init__(self) -> None:
        if not 1 <= len(self.topics) <= MAX_TOPICS:
            raise TriggerError(
                f"an event filter has {len(self.topics)} topics; it must have 1 to {MAX_TOPICS}, starting with the "
                "event's signature hash.",
                "TriggerTopicsOutOfRange",
            )
        for topic in self.topics:
            _require_word(topic, "an event's topic")
        if self.topics[0] == ANY_TOPIC:
            raise TriggerError(
                "an event filter's first topic names the event and can't be zero.", "TriggerTopicZero"
            )

    def matches(self, emitter: bytes, topics: Sequence[bytes]) -> bool:
        """Return True if a log with this emitter and these topics matches the filter."""
        return (
            emitter == self.emitter
            and len(topics) >= len(self.topics)
            and all(
                wanted in (ANY_TOPIC, actual) for wanted, actual in zip(self.topics, topics, strict=False)
            )
        )


@dataclass(frozen=True, slots=True)
class FilteredEvent(ChainEvent):
    """An event condition with a `where` predicate or a filter for zero. It cannot be stored in a definition."""

    signature: str | EventSignature = ""
    where: Callable[..., object] | None = None
    """The function that accepts or rejects an event, given the event's arguments. The value is None in a process that
    does not run the workflow's code.
    """
    place: int = 0
    """The position of this event among the leaves of the condition tree. The handler process uses the position to find
    the event's `where` function.
    """
    zero_topics: tuple[int, ...] = ()
    """The positions of the topics that must be zero. In `topics` they are wildcards."""

    def find_first_accepted_event(self, events: Iterable[SeenEvent]) -> int | None:
        """Return the index of the first event that satisfies `where`, or None.

        Exceptions from `where` propagate. Raises ValueError if an event does not match the signature.
        """
        return next((number for number, event in enumerate(events) if self._passes_filter(event)), None)

    def _passes_filter(self, event: SeenEvent) -> bool:
        assert self.where or self.zero_topics, "the filters are only available in the handler process"
        if any(any(event.topics[position]) for position in self.zero_topics):
            return False
        if self.where is None:
            return True
        accepted = self.where(*event.args(self.signature))
        if not isinstance(accepted, bool):
            raise TriggerError(f"`where` of {self.signature!r} must return True or False, not {accepted!r}.")
        return accepted


@dataclass(frozen=True, slots=True)
class ResultDelivered(HasNoTruthValue):
    """A condition that holds once a dependency's result has been delivered to its consumer contract.

    The condition is stored on-chain as a CHAIN_EVENT that waits for the delivery event. If the consumer is on another
    chain, the event never occurs on the workflow's own chain. Operators then need access to the other chain to see the
    delivery.
    """

    phase_index: PhaseIndex
    chain_id: ChainId | None = None
    """The ID of the consumer's destination chain, or None for the workflow's own chain."""
    workflow: str = field(default="", kw_only=True, compare=False, repr=False)
    """The name of the phase's workflow, if the author passed a phase object. It is not stored."""

    def __post_init__(self) -> None:
        _require_int_in_range(self.phase_index, "a phase's index", 0, UINT32_MAX)
        if self.chain_id is not None:
            _require_int_in_range(self.chain_id, "a chain's id", 1, UINT64_MAX)

    @property
    def event(self) -> ChainEvent:
        """The event filter that represents this condition on-chain."""
        where = () if self.chain_id is None else (self.chain_id.to_bytes(WORD_BYTES, "big"),)
        return ChainEvent(DELIVERIES, (DELIVERED_TOPIC, ANY_TOPIC, _phase_topic(self.phase_index), *where))

    @classmethod
    def from_event(cls, event: ChainEvent) -> ResultDelivered | None:
        """Return the delivery condition that an event filter represents, or None for an ordinary event filter."""
        numbers = [int.from_bytes(topic, "big") for topic in event.topics[2:]]
        phase = numbers[0] - PHASE_TOPIC_OFFSET if numbers else -1
        chain_id = numbers[1] if len(numbers) > 1 else None
        if not 0 <= phase <= UINT32_MAX or (chain_id is not None and not 0 < chain_id <= UINT64_MAX):
            return None
        delivery = cls(PhaseIndex(phase), None if chain_id is None else ChainId(chain_id))
        return delivery if delivery.event == event else None


@dataclass(frozen=True, slots=True)
class HasResult(HasNoTruthValue):
    """A dependency, or its fallback, has a result of any type. This condition skips what follows a skipped branch.

    It is stored as a CHAIN_EVENT that never occurs, which every state machine accepts. One before 0.9.0 cannot decide
    it, so operators refuse to sign and the phase is skipped at its deadline.
    """

    phase_index: PhaseIndex

    @property
    def event(self) -> ChainEvent:
        """The event filter that represents this condition on-chain."""
        return ChainEvent(DELIVERIES, (HAS_RESULT_TOPIC, ANY_TOPIC, _phase_topic(self.phase_index)))

    @classmethod
    def from_event(cls, event: ChainEvent) -> HasResult | None:
        """Return the condition that an event filter represents, or None for any other filter."""
        index = int.from_bytes(event.topics[-1], "big") - PHASE_TOPIC_OFFSET
        condition = cls(PhaseIndex(index))
        return condition if 0 <= index <= UINT32_MAX and condition.event == event else None


@dataclass(frozen=True, slots=True)
class CallReturnsTrue(HasNoTruthValue):
    """A condition that holds when a contract's view function returns true.

    Only operators can evaluate this condition. It cannot be stored in an on-chain definition.
    """

    contract: Address
    calldata: bytes

    @staticmethod
    def accepts(returned: bytes) -> bool:
        """Return True if Solidity decodes the return data as `true`."""
        return returned[:WORD_BYTES] == (1).to_bytes(WORD_BYTES, "big")


@dataclass(frozen=True, slots=True)
class DynamicCondition(HasNoTruthValue):
    """A placeholder for a condition that operators compute by running the phase's `when` function.

    The placeholder is stored on-chain as a CHAIN_EVENT that never occurs.
    """

    @property
    def event(self) -> ChainEvent:
        """The event filter that represents this placeholder on-chain."""
        return ChainEvent(DELIVERIES, (DECIDED_BY_CODE,))


@dataclass(frozen=True, slots=True)
class AllOf(HasNoTruthValue):
    """Every child condition holds."""

    conditions: tuple[Condition, ...]

    def __post_init__(self) -> None:
        _require_children(self.conditions)


@dataclass(frozen=True, slots=True)
class AnyOf(HasNoTruthValue):
    """At least one child condition holds."""

    conditions: tuple[Condition, ...]

    def __post_init__(self) -> None:
        _require_children(self.conditions)


@dataclass(frozen=True, slots=True)
class Not(HasNoTruthValue):
    """The child condition does not hold."""

    condition: Condition

    def __post_init__(self) -> None:
        require_condition(self.condition)


Leaf = (
    Always
    | PriceThreshold
    | TimeThreshold
    | DataHash
    | MultiSig
    | OracleValue
    | BlockThreshold
    | ResultCompare
    | ChainEvent
    | ResultDelivered
    | HasResult
    | CallReturnsTrue
    | DynamicCondition
)
"""A condition without children.

A `match` that treats leaves differently lists every one and ends with `assert_never`, so that mypy names the code that
a new leaf must change. A `match` that treats all other leaves alike ends with `assert_uncombined`.
"""
Condition = Leaf | AllOf | AnyOf | Not


def assert_uncombined(condition: Leaf | Not) -> None:
    """Make mypy reject a `match` whose default case a new way to combine conditions would reach. Does nothing."""


def _phase_topic(index: PhaseIndex) -> bytes:
    return (PHASE_TOPIC_OFFSET + index).to_bytes(WORD_BYTES, "big")


def _require_int_in_range(value: object, label: str, low: int, high: int, rule: str = "") -> None:
    if not is_plain_integer(value):
        raise TriggerError(f"{label} must be a whole number, not {value!r}.", rule)
    if not low <= value <= high:
        raise TriggerError(f"{label} is {value}; it must be {low} to {high}.", rule)


def _require_word(value: object, label: str) -> None:
    if not isinstance(value, bytes) or len(value) != WORD_BYTES:
        raise TriggerError(f"{label} must have {WORD_BYTES} bytes, got {value!r}.")


def _require_children(conditions: tuple[object, ...]) -> None:
    check_child_count(len(conditions))
    for condition in conditions:
        require_condition(condition)


def check_child_count(count: int) -> None:
    """Raise TriggerError unless `count` is a valid number of children for ALL or ANY."""
    if not 1 <= count <= MAX_CHILDREN:
        raise TriggerError(
            f"{count} conditions are combined at one level; the number must be 1 to {MAX_CHILDREN}. Nest conditions "
            "to combine more.",
            "TriggerChildrenOutOfRange",
        )


def require_condition(condition: object) -> None:
    """Raise TriggerError unless the value is a `Condition`."""
    if not isinstance(condition, Condition):
        raise TriggerError(
            f"{condition!r} is not a condition: create one with found, value_above, at_time, all_of and the "
            "like. A function of the context that returns one can't be combined: write `when=lambda "
            "ctx: all_of(…)`."
        )


def alarm_condition(phase_index: PhaseIndex, workflow: str = "") -> Condition:
    """Return the condition behind `found`: the result is not one word, as the result of an idle stream is."""
    return Not(ResultCompare(phase_index, Comparison.AT_LEAST, -MAX_VALUE - 1, workflow=workflow))


def alarm_phase_of(condition: Condition) -> PhaseIndex | None:
    """Return the stream's index if the condition is an `alarm_condition`, otherwise None."""
    match condition:
        case Not(ResultCompare(index, is_unsigned=False)) if condition == alarm_condition(index):
            return index
        case _:
            return None


def alarm_phases_in(condition: Condition) -> Iterator[PhaseIndex]:
    """Yield the streams whose alarms a condition tree refers to."""
    streams = (alarm_phase_of(Not(leaf)) for leaf in leaves_of(condition))
    return (stream for stream in streams if stream is not None)


def leaves_of(condition: Condition) -> Iterator[Leaf]:
    """Yield the leaves of a condition tree, from left to right."""
    match condition:
        case AllOf(conditions) | AnyOf(conditions):
            for child in conditions:
                yield from leaves_of(child)
        case Not(child):
            yield from leaves_of(child)
        case _:
            yield condition


def is_dynamic(condition: Condition) -> bool:
    """Return True if the workflow's code computes the condition, or a part of it."""
    return DynamicCondition() in leaves_of(condition)
