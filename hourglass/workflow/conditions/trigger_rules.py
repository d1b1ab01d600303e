"""Evaluates trigger conditions with the same rules as the contract's `TriggerConditions.holds`.

A condition is evaluated against chain state and trigger data. The format of the data depends on the condition type:

- PRICE_THRESHOLD and ORACLE_VALUE: `abi.encode(int256)`.
- DATA_HASH: any bytes.
- MULTI_SIG: `abi.encode(bytes[])`, the approvals in ascending order of signer address.
- CHAIN_EVENT: `abi.encode(address emitter, bytes32[] topics, bytes data)`, one log.
- ALL and ANY: `abi.encode(bytes[])`, one entry per child condition.
- NOT: the data of the child condition.
- All other types ignore the data.

A PRICE_THRESHOLD, ORACLE_VALUE, MULTI_SIG or CHAIN_EVENT condition does not hold if its data is empty. ALL and ANY do
not short-circuit, so malformed data for any child is always an error.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, assert_never

from hourglass.common.keccak import keccak
from hourglass.workflow.conditions.approval_encoding import SIGNATURE_BYTES, is_approval, with_standard_v
from hourglass.workflow.conditions.leaf_kinds import LeafInput, input_of, is_watched
from hourglass.workflow.conditions.trigger_conditions import (
    MAX_SIGNERS,
    MAX_TOPICS,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    assert_uncombined,
    leaves_of,
)
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address, Digest, PhaseIndex

Recover = Callable[[Digest, bytes], Address | None]
"""A function that returns the account that signed an approval of the given digest. It returns None for an invalid
approval.
"""


class TriggerDataError(ValueError):
    """The trigger data has the wrong format for its condition. Matches the contract's `TriggerDataMalformed` error."""


@dataclass(frozen=True, slots=True)
class ConditionFacts:
    """The chain state against which a condition is evaluated. The fields mirror the contract's struct."""

    timestamp: int
    """The block's timestamp, in Unix seconds."""
    block_number: int
    approval_digest: Digest
    """The digest that approvers sign for this phase attempt."""
    dependencies: tuple[PhaseIndex, ...]
    results: tuple[bytes, ...]
    """Each dependency's result, in the order of `dependencies`."""
    present: tuple[bool, ...]
    """One flag per dependency, True if the dependency has a result."""

    def __post_init__(self) -> None:
        if not len(self.dependencies) == len(self.results) == len(self.present):
            raise ValueError("`dependencies`, `results` and `present` must have the same length")


def condition_holds(condition: Condition, facts: ConditionFacts, data: bytes, recover: Recover) -> bool:
    """Return True if the condition holds. Raises TriggerDataError if `data` has the wrong format."""
    match condition:
        case Always():
            return True
        case TimeThreshold(timestamp):
            return facts.timestamp >= timestamp
        case BlockThreshold(number):
            return facts.block_number >= number
        case ResultCompare():
            return _compare_dependency(condition, facts)
        case HasResult(phase_index):
            return (phase_index, True) in zip(facts.dependencies, facts.present, strict=True)
        case DataHash(digest):
            return keccak(data) == digest
        case PriceThreshold(threshold, is_greater):
            price = _decode_value(data)
            return price is not None and (price > threshold if is_greater else price < threshold)
        case OracleValue(expected, tolerance):
            value = _decode_value(data)
            return value is not None and abs(value - expected) <= tolerance
        case MultiSig():
            return _is_approved(condition, facts, data, recover)
        case ChainEvent():
            return _log_matches(condition, data)
        case ResultDelivered() | DynamicCondition():
            return _log_matches(condition.event, data)
        case CallReturnsTrue():
            return condition.accepts(data)
        case AllOf(conditions):
            return all(_evaluate_children(conditions, facts, data, recover))
        case AnyOf(conditions):
            return any(_evaluate_children(conditions, facts, data, recover))
        case Not(child):
            return not condition_holds(child, facts, data, recover)
        case _:
            assert_never(condition)


def evaluate_from_results(
    condition: Condition, results: Iterable[tuple[PhaseIndex, bytes | None]]
) -> bool | None:
    """Evaluate a condition using only the results of the phase's dependencies. Return None if more data is needed.

    As in the contract's `decide` function, one false child makes an ALL condition false. One true child makes an ANY
    condition true. A dependency without a result can never be delivered.
    """
    return _evaluate_from_results(condition, dict(results))


def _evaluate_from_results(condition: Condition, results: Mapping[PhaseIndex, bytes | None]) -> bool | None:
    match condition:
        case Always():
            return True
        case ResultCompare(phase_index):
            return _result_satisfies(condition, results.get(phase_index))
        case HasResult(phase_index) if phase_index in results:
            return results[phase_index] is not None
        case ResultDelivered(phase_index) if phase_index in results:
            return False if results[phase_index] is None else None
        case Not(child):
            opposite = _evaluate_from_results(child, results)
            return None if opposite is None else not opposite
        case AllOf(conditions):
            outcomes = {_evaluate_from_results(child, results) for child in conditions}
            return False if False in outcomes else None if None in outcomes else True
        case AnyOf(conditions):
            outcomes = {_evaluate_from_results(child, results) for child in conditions}
            return True if True in outcomes else None if None in outcomes else False
        case (
            PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | BlockThreshold()
            | HasResult()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
        ):
            return None
        case _:
            assert_never(condition)


def _evaluate_children(
    conditions: tuple[Condition, ...], facts: ConditionFacts, data: bytes, recover: Recover
) -> list[bool]:
    (parts,) = _decode_strictly(("bytes[]",), data)
    if len(parts) != len(conditions):
        raise TriggerDataError(
            f"the trigger data has entries for {len(parts)} conditions, expected {len(conditions)}"
        )
    return [
        condition_holds(child, facts, part, recover) for child, part in zip(conditions, parts, strict=True)
    ]


def _compare_dependency(condition: ResultCompare, facts: ConditionFacts) -> bool:
    for dependency, result, present in zip(facts.dependencies, facts.results, facts.present, strict=True):
        if dependency == condition.phase_index:
            return _result_satisfies(condition, result if present else None)
    return False


def _result_satisfies(condition: ResultCompare, result: bytes | None) -> bool:
    return (
        result is not None
        and len(result) == WORD_BYTES
        and condition.comparison.evaluate(int.from_bytes(result, "big", signed=True), condition.value)
    )


def _decode_value(data: bytes) -> int | None:
    if not data:
        return None
    (value,) = _decode_strictly(("int256",), data)
    return int(value)


def _is_approved(condition: MultiSig, facts: ConditionFacts, data: bytes, recover: Recover) -> bool:
    if not data:
        return False
    (signatures,) = _decode_strictly(("bytes[]",), data)
    if len(signatures) > MAX_SIGNERS or not all(map(is_approval, signatures)):
        raise TriggerDataError(
            f"the trigger data must hold at most {MAX_SIGNERS} approvals, each a signature of {SIGNATURE_BYTES} "
            "bytes or a contract approval"
        )
    previous_signer = b""
    for signature in signatures:
        signer = recover(facts.approval_digest, with_standard_v(signature))
        if signer is None or signer <= previous_signer or signer not in condition.signers:
            return False
        previous_signer = signer
    return len(signatures) >= condition.required


def _log_matches(condition: ChainEvent, data: bytes) -> bool:
    if not data:
        return False
    emitter, topics, _ = _decode_strictly(("address", "bytes32[]", "bytes"), data)
    if len(topics) > MAX_TOPICS:
        raise TriggerDataError(f"a log must have at most {MAX_TOPICS} topics, not {len(topics)}")
    return condition.matches(emitter, topics)


def _decode_strictly(types: tuple[str, ...], data: bytes) -> tuple[Any, ...]:
    try:
        return abi.decode(types, data)
    except ValueError as error:
        raise TriggerDataError(f"the data is not abi.encode({', '.join(types)}): {error}") from error


def chain_events(condition: Condition) -> tuple[ChainEvent, ...]:
    """Return the distinct event filters in a condition."""
    return tuple(dict.fromkeys(leaf for leaf in leaves_of(condition) if isinstance(leaf, ChainEvent)))


def awaited_deliveries(condition: Condition) -> tuple[ResultDelivered, ...]:
    """Return the distinct `delivered` conditions in a condition."""
    return tuple(dict.fromkeys(leaf for leaf in leaves_of(condition) if isinstance(leaf, ResultDelivered)))


def approvers(condition: Condition) -> frozenset[Address]:
    """Return the signers of all MULTI_SIG conditions in a condition."""
    return frozenset(
        signer for leaf in leaves_of(condition) if isinstance(leaf, MultiSig) for signer in leaf.signers
    )


def negated_approvers(condition: Condition) -> frozenset[Address]:
    """Return the signers whose approvals appear inside a NOT condition. Leaving out such an approval can make the whole
    condition hold.
    """
    match condition:
        case AllOf(conditions) | AnyOf(conditions):
            return frozenset[Address]().union(*map(negated_approvers, conditions))
        case Not(child):
            return approvers(child)
        case _:
            assert_uncombined(condition)
            return frozenset()


def needs_offchain_data(condition: Condition) -> bool:
    """Return True if the condition needs an off-chain value or approvals."""
    return any(is_watched(leaf) or input_of(leaf) is LeafInput.APPROVALS for leaf in leaves_of(condition))


def compares_watched_value(condition: Condition) -> bool:
    """Return True if the condition compares a watched price or oracle value."""
    return any(input_of(leaf) is LeafInput.WATCHED_NUMBER for leaf in leaves_of(condition))


def build_trigger_data(
    condition: Condition,
    value: bytes | None,
    approvals: Sequence[bytes],
    log_of: Callable[[ChainEvent], bytes | None],
    signer_of: Callable[[bytes], Address | None] | None = None,
) -> bytes:
    """Assemble the trigger data for `holds` from the values, logs and approvals that an operator found.

    Price, oracle and hash conditions use `value`. Event conditions use the encoded log from `log_of`. Missing inputs
    become empty data. MULTI_SIG conditions use `approvals`, which must come from listed signers in ascending order. If
    `signer_of` is given, the approvals are filtered and sorted for each MULTI_SIG, so extra approvals are harmless.
    """

    def data_of(node: Condition) -> bytes:
        match node:
            case AllOf(conditions) | AnyOf(conditions):
                return abi.encode(["bytes[]"], [[data_of(child) for child in conditions]])
            case Not(child):
                return data_of(child)
            case PriceThreshold() | OracleValue():
                # In a condition that mixes numbers and approvals, `value` may be a lone approval rather than a number.
                return value if value and not is_approval(value) else b""
            case DataHash():
                return value or b""
            case MultiSig():
                usable = approvals if signer_of is None else _select_approvals(node, approvals, signer_of)
                return abi.encode(["bytes[]"], [tuple(usable)[:MAX_SIGNERS]]) if usable else b""
            case ChainEvent():
                return log_of(node) or b""
            case ResultDelivered():
                return log_of(node.event) or b""
            case (
                Always()
                | TimeThreshold()
                | BlockThreshold()
                | ResultCompare()
                | HasResult()
                | CallReturnsTrue()
                | DynamicCondition()
            ):
                return b""
            case _:
                assert_never(node)

    return data_of(condition)


def _select_approvals(
    condition: MultiSig, approvals: Sequence[bytes], signer_of: Callable[[bytes], Address | None]
) -> tuple[bytes, ...]:
    """Choose the approvals to submit for a MULTI_SIG condition.

    All valid ECDSA approvals are chosen. Approvals by contract accounts are added only until there are enough, starting
    with the shortest. Each of these needs a call to the account, which could waste gas or give a different answer
    on-chain.
    """
    chosen: dict[Address, bytes] = {}
    for approval in sorted(approvals, key=len):
        signer = signer_of(approval)
        is_wanted = len(approval) == SIGNATURE_BYTES or len(chosen) < condition.required
        if signer is not None and signer in condition.signers and is_wanted:
            chosen.setdefault(signer, approval)
    return tuple(chosen[signer] for signer in sorted(chosen))
