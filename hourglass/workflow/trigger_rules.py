"""Decides whether a trigger condition holds, by the rules of the contract's `TriggerConditions.holds`.

Besides the chain's own facts a condition is judged by `data`, whose form depends on the condition:

- a price or an oracle's value: abi.encode(int256)
- DATA_HASH: any bytes
- MULTI_SIG: abi.encode(bytes[]), approvals (`approval_encoding`) in ascending order of their signers
- CHAIN_EVENT: abi.encode(address emitter, bytes32[] topics, bytes data), one log
- ALL and ANY: abi.encode(bytes[]), one for each of their conditions
- NOT: the data of the condition that it negates
- all others: ignored

With empty data the condition does not hold. All children of ALL and ANY are evaluated, even if one alone decides, so
that malformed data is always an error.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.common.keccak import keccak
from hourglass.workflow import abi
from hourglass.workflow.approval_encoding import SIGNATURE_BYTES, is_approval, with_standard_v
from hourglass.workflow.identifiers import WORD_BYTES, Address, Digest, PhaseIndex
from hourglass.workflow.trigger_conditions import (
    MAX_SIGNERS,
    MAX_TOPICS,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    ChainEvent,
    Condition,
    DataHash,
    DecidedByCode,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)

Recover = Callable[[Digest, bytes], Address | None]
"""Returns the signer of an approval of this digest, or None if the approval is invalid."""


class TriggerDataError(ValueError):
    """The data does not fit its condition: the contract's TriggerDataMalformed."""


@dataclass(frozen=True, slots=True)
class Facts:
    """Facts from the chain, the same for everybody: the contract's struct, field by field."""

    timestamp: int
    """Unix seconds of the block."""
    block_number: int
    approval_digest: Digest
    """The digest that approvals of this attempt sign."""
    dependencies: tuple[PhaseIndex, ...]
    results: tuple[bytes, ...]
    """Each dependency's result, in order."""
    present: tuple[bool, ...]
    """Whether each dependency has a result."""

    def __post_init__(self) -> None:
        if not len(self.dependencies) == len(self.results) == len(self.present):
            raise ValueError("each dependency needs a result and a flag whether it exists")


def holds(condition: Condition, facts: Facts, data: bytes, recover: Recover) -> bool:
    """Whether the condition holds. Raises TriggerDataError for data that does not fit it."""
    match condition:
        case Always():
            return True
        case TimeThreshold(timestamp):
            return facts.timestamp >= timestamp
        case BlockThreshold(number):
            return facts.block_number >= number
        case ResultCompare():
            return _compares(condition, facts)
        case DataHash(digest):
            return keccak(data) == digest
        case PriceThreshold(threshold, is_greater):
            price = _value(data)
            return price is not None and (price > threshold if is_greater else price < threshold)
        case OracleValue(expected, tolerance):
            value = _value(data)
            return value is not None and abs(value - expected) <= tolerance
        case MultiSig():
            return _is_approved(condition, facts, data, recover)
        case ChainEvent():
            return _has_happened(condition, data)
        case ResultDelivered() | DecidedByCode():
            return _has_happened(condition.event, data)
        case AllOf(conditions):
            return all(_each(conditions, facts, data, recover))
        case AnyOf(conditions):
            return any(_each(conditions, facts, data, recover))
        case Not(child):
            return not holds(child, facts, data, recover)


def decided(condition: Condition, results: Iterable[tuple[PhaseIndex, bytes | None]]) -> bool | None:
    """Whether the dependencies' results alone decide the condition, and how; None: they do not.

    The contract's `decide`. A false part decides ALL, and a true part decides ANY, whatever the others are.
    """
    return _decided(condition, dict(results))


def _decided(condition: Condition, results: Mapping[PhaseIndex, bytes | None]) -> bool | None:
    match condition:
        case Always():
            return True
        case ResultCompare(phase_index):
            return _stands(condition, results.get(phase_index))
        case Not(child):
            opposite = _decided(child, results)
            return None if opposite is None else not opposite
        case AllOf(conditions):
            found = {_decided(child, results) for child in conditions}
            return False if False in found else None if None in found else True
        case AnyOf(conditions):
            found = {_decided(child, results) for child in conditions}
            return True if True in found else None if None in found else False
        case _:
            return None


def _each(conditions: tuple[Condition, ...], facts: Facts, data: bytes, recover: Recover) -> list[bool]:
    (parts,) = _strictly(("bytes[]",), data)
    if len(parts) != len(conditions):
        raise TriggerDataError(f"there is data for {len(parts)} conditions, but there are {len(conditions)}")
    return [holds(child, facts, part, recover) for child, part in zip(conditions, parts, strict=True)]


def _compares(condition: ResultCompare, facts: Facts) -> bool:
    for dependency, result, present in zip(facts.dependencies, facts.results, facts.present, strict=True):
        if dependency == condition.phase_index:
            return _stands(condition, result if present else None)
    return False


def _stands(condition: ResultCompare, result: bytes | None) -> bool:
    return (
        result is not None
        and len(result) == WORD_BYTES
        and condition.comparison.holds(int.from_bytes(result, "big", signed=True), condition.value)
    )


def _value(data: bytes) -> int | None:
    if not data:
        return None
    value: int
    (value,) = _strictly(("int256",), data)
    return value


def _is_approved(condition: MultiSig, facts: Facts, data: bytes, recover: Recover) -> bool:
    if not data:
        return False
    (signatures,) = _strictly(("bytes[]",), data)
    if len(signatures) > MAX_SIGNERS or not all(map(is_approval, signatures)):
        raise TriggerDataError(
            f"approvals must be at most {MAX_SIGNERS} signatures of {SIGNATURE_BYTES} bytes or contract approvals"
        )
    before = b""
    for signature in signatures:
        signer = recover(facts.approval_digest, with_standard_v(signature))
        if signer is None or signer <= before or signer not in condition.signers:
            return False
        before = signer
    return len(signatures) >= condition.required


def _has_happened(condition: ChainEvent, data: bytes) -> bool:
    if not data:
        return False
    emitter, topics, _ = _strictly(("address", "bytes32[]", "bytes"), data)
    if len(topics) > MAX_TOPICS:
        raise TriggerDataError(f"a log has at most {MAX_TOPICS} topics, not {len(topics)}")
    return condition.matches(emitter, topics)


def _strictly(types: tuple[str, ...], data: bytes) -> tuple[Any, ...]:
    try:
        return abi.decode(types, data)
    except ValueError as error:
        raise TriggerDataError(f"the data is not abi.encode({', '.join(types)}): {error}") from error


def chain_events(condition: Condition) -> tuple[ChainEvent, ...]:
    """The events to look for, each once."""
    return tuple(dict.fromkeys(leaf for leaf in leaves_of(condition) if isinstance(leaf, ChainEvent)))


def awaited_deliveries(condition: Condition) -> tuple[ResultDelivered, ...]:
    """The deliveries to look for, each once."""
    return tuple(dict.fromkeys(leaf for leaf in leaves_of(condition) if isinstance(leaf, ResultDelivered)))


def approvers(condition: Condition) -> frozenset[Address]:
    """The accounts that any MULTI_SIG in the condition lists."""
    return frozenset(
        signer for leaf in leaves_of(condition) if isinstance(leaf, MultiSig) for signer in leaf.signers
    )


def vetoers(condition: Condition) -> frozenset[Address]:
    """The approvers under a NOT: leaving out one of their approvals can make the condition hold."""
    match condition:
        case AllOf(conditions) | AnyOf(conditions):
            return frozenset[Address]().union(*map(vetoers, conditions))
        case Not(child):
            return approvers(child)
        case _:
            return frozenset()


def reads_data(condition: Condition) -> bool:
    """Whether it needs a value or approvals from outside the chain."""
    return any(
        isinstance(leaf, PriceThreshold | OracleValue | DataHash | MultiSig) for leaf in leaves_of(condition)
    )


def compares_value(condition: Condition) -> bool:
    """Whether it compares a watched number."""
    return any(isinstance(leaf, PriceThreshold | OracleValue) for leaf in leaves_of(condition))


def watched_data(
    condition: Condition,
    value: bytes | None,
    approvals: Sequence[bytes],
    log_of: Callable[[ChainEvent], bytes | None],
    signer_of: Callable[[bytes], Address | None] | None = None,
) -> bytes:
    """The data for `holds`, from what was found.

    Prices, oracles' values and data hashes use the watched value, empty if it is None; each CHAIN_EVENT uses its log
    (`encode_log`), empty if none was found; each MULTI_SIG uses the approvals. Approvals must come only from its listed
    signers, in ascending order. With `signer_of` they are filtered and sorted for each MULTI_SIG, so that a surplus
    approval does no harm.
    """

    def data_of(one: Condition) -> bytes:
        match one:
            case AllOf(conditions) | AnyOf(conditions):
                return abi.encode(["bytes[]"], [[data_of(child) for child in conditions]])
            case Not(child):
                return data_of(child)
            case PriceThreshold() | OracleValue():
                # A condition with a number and approvals may have only one approval so far.
                return value if value and not is_approval(value) else b""
            case DataHash():
                return value or b""
            case MultiSig():
                usable = approvals if signer_of is None else _of_listed(one, approvals, signer_of)
                return abi.encode(["bytes[]"], [tuple(usable)[:MAX_SIGNERS]]) if usable else b""
            case ChainEvent():
                return log_of(one) or b""
            case ResultDelivered():
                return log_of(one.event) or b""
            case _:
                return b""

    return data_of(condition)


def _of_listed(
    condition: MultiSig, approvals: Sequence[bytes], signer_of: Callable[[bytes], Address | None]
) -> tuple[bytes, ...]:
    """Select every key's approval, and only as many contract approvals as are still needed, shortest first.

    A contract can burn gas or change its answer in the transaction, so none is called without need.
    """
    chosen: dict[Address, bytes] = {}
    for approval in sorted(approvals, key=len):
        signer = signer_of(approval)
        is_wanted = len(approval) == SIGNATURE_BYTES or len(chosen) < condition.required
        if signer is not None and signer in condition.signers and is_wanted:
            chosen.setdefault(signer, approval)
    return tuple(chosen[signer] for signer in sorted(chosen))
