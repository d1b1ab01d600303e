"""Encodes and decodes trigger conditions in the contract's format: nested `abi.encode(type, params)`.

`decode` applies the same checks as `TriggerConditions.check`, in the same order. Outer conditions come before inner
ones, and siblings are checked from left to right. An encoding is checked before its values.

The agent searches for events, but only the handler process can run `where` predicates. The agent therefore receives the
condition without predicates, and a list of the event conditions that have one. The agent sends each matching event to
the handler process, which runs the predicate.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, fields
from itertools import count
from typing import Any, assert_never

from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Comparison,
    Condition,
    DataHash,
    DynamicCondition,
    FilteredEvent,
    HasResult,
    Leaf,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    TriggerConditionType,
    TriggerError,
    check_child_count,
    leaves_of,
    require_condition,
)
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, PhaseIndex

MAX_CONDITION_BYTES = 2_048
MAX_DEPTH = 4
"""The maximum nesting depth of a condition. A condition without children has depth 1."""
MAX_CONDITIONS = 16
"""The maximum number of nodes in a condition tree, including ALL, ANY and NOT nodes."""

ENVELOPE_ABI = ("uint8", "bytes")
CHILDREN_ABI = ("bytes[]",)
CALL_TYPE = 255
"""The type tag of a view call condition. Only a handler process and its agent use it. The contract rejects it."""
CALL_ABI = ("address", "bytes")
"""The contract and the calldata of a view call condition."""


def encode(condition: Condition) -> bytes:
    """Encode a condition. Raises TriggerError if it is invalid, too deep, too large or has too many parts."""
    require_condition(condition)
    encoded = _encode(condition, _ComplexityLimiter(), 1)
    _require_size(encoded)
    return encoded


def decode(data: bytes, dependencies: Iterable[PhaseIndex]) -> Condition:
    """Decode the condition of a phase with these dependencies. Raises TriggerError if the contract would reject it."""
    _require_size(data)
    return _decode(data, frozenset(dependencies), _ComplexityLimiter(), 1)


def encode_log(emitter: Address, topics: Sequence[bytes], data: bytes) -> bytes:
    """Encode a log as the trigger data for a CHAIN_EVENT condition."""
    return abi.encode(["address", "bytes32[]", "bytes"], [emitter, tuple(topics), data])


@dataclass(slots=True)
class _ComplexityLimiter:
    """Enforces the limits on nesting depth and number of conditions during a traversal."""

    conditions: int = 0
    allows_calls: bool = False

    def add(self, depth: int) -> None:
        if depth > MAX_DEPTH:
            raise TriggerError(
                f"its conditions are nested more than {MAX_DEPTH} deep: flatten them.", "TriggerTooDeep"
            )
        self.conditions += 1
        if self.conditions > MAX_CONDITIONS:
            raise TriggerError(
                f"it has more than {MAX_CONDITIONS} conditions: split the phase in two.",
                "TriggerTooManyConditions",
            )


def _require_size(encoded: bytes) -> None:
    if len(encoded) > MAX_CONDITION_BYTES:
        raise TriggerError(
            f"its condition has {len(encoded)} bytes, but at most {MAX_CONDITION_BYTES} are allowed: "
            "split the phase in two.",
            "TriggerTooLarge",
        )


# ── Leaf conditions ─────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class _LeafCodec:
    """The Python class, ABI parameter types and constructor of one leaf condition type."""

    python_type: type[Condition]
    params: tuple[str, ...]
    read: Callable[..., Condition]


def _build_result_comparison(phase_index: int, comparison: int, value: int) -> ResultCompare:
    try:
        return ResultCompare(PhaseIndex(phase_index), Comparison(comparison), value)
    except ValueError as error:
        raise TriggerError(
            f"{comparison} is not a comparison: use one of Comparison.", "TriggerUnknownComparison"
        ) from error


def _build_event_condition(emitter: Address, topics: tuple[bytes, ...]) -> Condition:
    event = ChainEvent(emitter, topics)
    if event == DynamicCondition().event:
        return DynamicCondition()
    return ResultDelivered.from_event(event) or HasResult.from_event(event) or event


LEAVES: dict[TriggerConditionType, _LeafCodec] = {
    TriggerConditionType.NONE: _LeafCodec(Always, (), Always),
    TriggerConditionType.PRICE_THRESHOLD: _LeafCodec(PriceThreshold, ("uint256", "bool"), PriceThreshold),
    TriggerConditionType.TIME_THRESHOLD: _LeafCodec(TimeThreshold, ("uint256",), TimeThreshold),
    TriggerConditionType.DATA_HASH: _LeafCodec(DataHash, ("bytes32",), DataHash),
    TriggerConditionType.MULTI_SIG: _LeafCodec(MultiSig, ("address[]", "uint256"), MultiSig),
    TriggerConditionType.ORACLE_VALUE: _LeafCodec(OracleValue, ("uint256", "uint256"), OracleValue),
    TriggerConditionType.BLOCK_THRESHOLD: _LeafCodec(BlockThreshold, ("uint256",), BlockThreshold),
    TriggerConditionType.RESULT_COMPARE: _LeafCodec(
        ResultCompare, ("uint32", "uint8", "int256"), _build_result_comparison
    ),
    TriggerConditionType.CHAIN_EVENT: _LeafCodec(
        ChainEvent, ("address", "bytes32[]"), _build_event_condition
    ),
}
TYPE_BY_CLASS = {leaf.python_type: kind for kind, leaf in LEAVES.items()}


# ── Encoding ────────────────────────────────────────────────────────────────────────────────────────────


def _encode(condition: Condition, budget: _ComplexityLimiter, depth: int) -> bytes:
    budget.add(depth)
    match condition:
        case CallReturnsTrue(contract, calldata):
            if not budget.allows_calls:
                raise TriggerError("a definition can't hold a view call: use it only in a phase's `when`.")
            return abi.encode(ENVELOPE_ABI, [CALL_TYPE, abi.encode(CALL_ABI, [contract, calldata])])
        case AllOf(conditions):
            kind = TriggerConditionType.ALL
            params = _encode_children(conditions, budget, depth)
        case AnyOf(conditions):
            kind = TriggerConditionType.ANY
            params = _encode_children(conditions, budget, depth)
        case Not(child):
            kind = TriggerConditionType.NOT
            params = _encode(child, budget, depth + 1)
        case FilteredEvent():
            raise TriggerError(
                "a condition with `where` can't be stored in a definition: use `where` only in a phase's `when`."
            )
        case ResultDelivered() | HasResult() | DynamicCondition():
            kind, params = _encode_leaf(condition.event)
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | BlockThreshold()
            | ResultCompare()
            | ChainEvent()
        ):
            kind, params = _encode_leaf(condition)
        case _:
            assert_never(condition)
    return abi.encode(ENVELOPE_ABI, [int(kind), params])


def _encode_leaf(leaf: Leaf) -> tuple[TriggerConditionType, bytes]:
    """Return the type tag and the parameters of a leaf that has a row in `LEAVES`: its compared fields, in order."""
    kind = TYPE_BY_CLASS[ResultCompare if isinstance(leaf, ResultCompare) else type(leaf)]
    values = [getattr(leaf, leaf_field.name) for leaf_field in fields(leaf) if leaf_field.compare]
    return kind, abi.encode(LEAVES[kind].params, values)


def _encode_children(conditions: tuple[Condition, ...], budget: _ComplexityLimiter, depth: int) -> bytes:
    return abi.encode(CHILDREN_ABI, [[_encode(child, budget, depth + 1) for child in conditions]])


# ── Decoding ────────────────────────────────────────────────────────────────────────────────────────────


def _decode(data: bytes, dependencies: frozenset[int], budget: _ComplexityLimiter, depth: int) -> Condition:
    budget.add(depth)
    number, params = _decode_strictly(ENVELOPE_ABI, data)
    if number == CALL_TYPE and budget.allows_calls:
        return CallReturnsTrue(*_decode_strictly(CALL_ABI, params))
    try:
        kind = TriggerConditionType(number)
    except ValueError as error:
        raise TriggerError(
            f"{number} is not a type of condition: use one of TriggerConditionType.", "TriggerUnknownType"
        ) from error
    match kind:
        case TriggerConditionType.ALL:
            return AllOf(_decode_children(params, dependencies, budget, depth))
        case TriggerConditionType.ANY:
            return AnyOf(_decode_children(params, dependencies, budget, depth))
        case TriggerConditionType.NOT:
            return Not(_decode(params, dependencies, budget, depth + 1))
        case _:
            leaf = LEAVES[kind].read(*_decode_strictly(LEAVES[kind].params, params))
            _require_dependency(leaf, dependencies)
            return leaf


def _decode_children(
    params: bytes, dependencies: frozenset[int], budget: _ComplexityLimiter, depth: int
) -> tuple[Condition, ...]:
    (parts,) = _decode_strictly(CHILDREN_ABI, params)
    check_child_count(len(parts))
    return tuple(_decode(part, dependencies, budget, depth + 1) for part in parts)


def _decode_strictly(types: Sequence[str], data: bytes) -> tuple[Any, ...]:
    try:
        return abi.decode(types, data)
    except ValueError as error:
        raise TriggerError(
            f"its condition is not a valid abi.encode of ({', '.join(types)}): {error}.",
            "TriggerMalformed",
        ) from error


def _require_dependency(leaf: Condition, dependencies: frozenset[int]) -> None:
    if isinstance(leaf, ResultCompare) and leaf.phase_index not in dependencies:
        raise TriggerError(
            f"its condition reads the result of phase number {leaf.phase_index}, but does not depend "
            "on it: add that phase to `after`.",
            "TriggerUnknownDependency",
        )


# ── Events with `where` ───────────────────────────────────────────────────────────────────────────────


def has_event_filters(condition: Condition) -> bool:
    """Return True if the condition contains an event with a `where` predicate."""
    return any(isinstance(leaf, FilteredEvent) for leaf in leaves_of(condition))


def needs_code(condition: Condition) -> bool:
    """Return True if the condition contains a `where` predicate or a view call. Such a condition cannot be stored
    on-chain.
    """
    return any(isinstance(leaf, FilteredEvent | CallReturnsTrue) for leaf in leaves_of(condition))


def encode_filtered_condition(condition: Condition) -> tuple[bytes, bytes]:
    """Encode a condition without its `where` predicates.

    Also return the position of each removed predicate among the leaves of the condition tree, as one byte each. Raises
    TriggerError if the condition is invalid.
    """
    places = [place for place, leaf in enumerate(leaves_of(condition)) if isinstance(leaf, FilteredEvent)]
    plain = map_leaves(
        condition,
        lambda leaf: ChainEvent(leaf.emitter, leaf.topics) if isinstance(leaf, FilteredEvent) else leaf,
    )
    encoded = _encode(plain, _ComplexityLimiter(allows_calls=True), 1)
    _require_size(encoded)
    return encoded, bytes(places)


def decode_filtered_condition(encoded: bytes, places: bytes, dependencies: Iterable[PhaseIndex]) -> Condition:
    """Decode a condition that `encode_filtered_condition` encoded. Raises TriggerError if it is invalid.

    The `where` predicates are not restored. Each affected event records its position in the condition instead.
    """
    numbers = count()

    def filtered(leaf: Condition) -> Condition:
        place = next(numbers)
        if place in places and isinstance(leaf, ChainEvent):
            return FilteredEvent(leaf.emitter, leaf.topics, place=place)
        return leaf

    _require_size(encoded)
    plain = _decode(encoded, frozenset(dependencies), _ComplexityLimiter(allows_calls=True), 1)
    return map_leaves(plain, filtered)


def filtered_event_at(condition: Condition, place: int) -> FilteredEvent:
    """Return the filtered event at leaf position `place`."""
    leaf = tuple(leaves_of(condition))[place]
    assert isinstance(leaf, FilteredEvent), "only filtered events are sent to the code"
    return leaf


def with_computed(stored: Condition, computed: Condition) -> Condition:
    """Return a stored condition with its placeholder replaced by the condition that the workflow's code computed."""
    return map_leaves(stored, lambda leaf: computed if isinstance(leaf, DynamicCondition) else leaf)


def map_leaves(condition: Condition, change: Callable[[Leaf], Condition]) -> Condition:
    """Return a copy of the condition with `change` applied to each leaf, from left to right."""
    match condition:
        case AllOf(conditions):
            return AllOf(tuple(map_leaves(child, change) for child in conditions))
        case AnyOf(conditions):
            return AnyOf(tuple(map_leaves(child, change) for child in conditions))
        case Not(child):
            return Not(map_leaves(child, change))
        case _:
            return change(condition)
