"""Decodes JSON-RPC responses into this package's value types. Performs no I/O."""

from collections.abc import Sequence
from dataclasses import fields
from functools import cache, lru_cache
from typing import Any, get_args

from hourglass.chain.encoding.codec import Contract
from hourglass.chain.encoding.log_bloom import read_bloom
from hourglass.chain.port import Block, ChainLog, ExecutionView, PhaseView
from hourglass.workflow.definition import (
    FailurePolicy,
    PhaseDefinition,
    PhaseOptions,
    RegisteredWorkflow,
    TriggerMode,
    WorkflowDefinition,
)
from hourglass.workflow.execution.events import LoggedEvent, WorkflowEvent
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.limits import MAX_PHASES
from hourglass.workflow.phases import PhaseType

Json = dict[str, Any]

MAX_ERROR_CHARACTERS = 1_024
DECODING_ERRORS = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Exceptions that decoding a malformed RPC response can raise."""

MAX_UINT64 = 2**64 - 1
EMPTY_TRIE_ROOT = bytes.fromhex("56e81f171bcc55a6ff8345e692c0f86e5b48e01b996cadc001622fb5e363b421")

EVENT_CACHE_SIZE = 512
"""Size of the cache of decoded events. An aggregator sees each event several times: in its block, in a receipt, and
when blocks are read again.
"""


def decode_block(header: Json) -> Block:
    """Decode an `eth_getBlockByNumber` result. Raises ValueError if the number or timestamp exceeds 64 bits."""
    number = int(header["number"], 16)
    timestamp = int(header["timestamp"], 16)
    if max(number, timestamp) > MAX_UINT64:
        raise ValueError("a block's number and timestamp must fit in 64 bits")
    return Block(
        BlockNumber(number),
        _from_hex(header["hash"]),
        _from_hex(header["parentHash"]),
        ChainTime(timestamp),
        read_bloom(header.get("logsBloom")),
        *(int(header.get(name) or "0x0", 16) for name in ("baseFeePerGas", "gasUsed", "gasLimit")),
    )


def decode_event(machine: Contract, log: Json) -> LoggedEvent | None:
    """Decode a state machine log. Returns None for events that nodes ignore, such as role changes and upgrades."""
    position = log["blockNumber"], log["blockHash"], log["logIndex"], log["transactionHash"]
    return _decode_event(machine, tuple(log["topics"]), log["data"], *position)


@lru_cache(EVENT_CACHE_SIZE)
def _decode_event(
    machine: Contract, topics: tuple[str, ...], data: str, *position: str
) -> LoggedEvent | None:
    known = decode_log(machine, {"topics": topics, "data": data})
    event = None if known is None else _workflow_event(machine, *known)
    return None if event is None else LoggedEvent(*_parse_log_position(*position), event)


def decode_machine_log(machine: Contract, log: ChainLog) -> LoggedEvent | None:
    """Decode a state machine's log from `logs_matching`, as `decode_event` does."""
    known = machine.event(list(log.topics), log.data)
    event = None if known is None else _workflow_event(machine, *known)
    return (
        None if event is None else LoggedEvent(log.block, log.block_hash, log.log_index, log.tx_hash, event)
    )


def decode_log(contract: Contract, log: Json) -> tuple[str, Json] | None:
    """Decode a log into an event name and fields. Returns None if the event is not in the contract's ABI."""
    return contract.event([bytes.fromhex(topic[2:]) for topic in log["topics"]], _from_hex(log["data"]))


def log_position(log: Json) -> tuple[BlockNumber, bytes, int, TxHash]:
    """Return a log's block number, block hash, log index and transaction hash."""
    return _parse_log_position(log["blockNumber"], log["blockHash"], log["logIndex"], log["transactionHash"])


def _parse_log_position(
    block: str, block_hash: str, index: str, tx_hash: str
) -> tuple[BlockNumber, bytes, int, TxHash]:
    return BlockNumber(int(block, 16)), _from_hex(block_hash), int(index, 16), TxHash(_from_hex(tx_hash))


def decode_events(machine: Contract, logs: list[Json]) -> tuple[LoggedEvent, ...]:
    """Decode the state machine's events from an `eth_getLogs` result, preserving their order."""
    return tuple(decoded for log in logs if (decoded := decode_event(machine, log)) is not None)


def to_camel_case(name: str) -> str:
    """Convert a snake_case field name to the camelCase name that the contract uses."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))


EVENTS: dict[str, tuple[type[WorkflowEvent], list[str]]] = {
    kind.__name__: (kind, [to_camel_case(event_field.name) for event_field in fields(kind)])
    for kind in get_args(WorkflowEvent)
}
"""Maps each event name to its dataclass and the Solidity names of its fields."""


def _workflow_event(machine: Contract, name: str, values: Json) -> WorkflowEvent | None:
    """Build the dataclass for a decoded contract event, or return None if nodes do not use the event.

    Most dataclasses and fields have the same names as in the contract. This function handles the exceptions.
    """
    if name in ("PhaseStarted", "ConditionalTriggerSet"):
        values["operatorSet"] = OperatorSetId(values["avs"], values["operatorSetId"])
        values["waiting"] = name == "ConditionalTriggerSet"
        name = "PhaseStarted"
    elif name == "PhaseFailed":
        values["error"] = machine.error_name(values["errorSelector"])
    if name not in EVENTS:
        return None
    kind, names = EVENTS[name]
    return kind(*[values[field_name] for field_name in names])


def decode_chain_log(raw_log: Json) -> ChainLog:
    """Decode a JSON-RPC log of any contract into a `ChainLog`."""
    return ChainLog(
        BlockNumber(int(raw_log["blockNumber"], 16)),
        Address.parse(raw_log["address"]),
        tuple(map(_from_hex, raw_log["topics"])),
        _from_hex(raw_log["data"]),
        TxHash(_from_hex(raw_log["transactionHash"])),
        int(raw_log["logIndex"], 16),
        _from_hex(raw_log.get("blockHash") or "0x"),
    )


def decode_chain_logs(raw_logs: list[Json]) -> tuple[ChainLog, ...]:
    """Decode an `eth_getLogs` result, preserving the order of the logs."""
    return tuple(map(decode_chain_log, raw_logs))


def decode_workflow(
    view: tuple[Any, ...], phases: tuple[tuple[Any, ...], ...], options: tuple[tuple[Any, ...], ...]
) -> RegisteredWorkflow:
    """Decode a `WorkflowView` with its phases and their options.

    Raises ValueError if the two lists differ in length.
    """
    (found_id, creator, version, created, hash_, avs, execution_timeout, name, triggers) = view
    definition = WorkflowDefinition(
        name,
        tuple(_phase_definition(*both) for both in zip(phases, options, strict=True)),
        execution_timeout,
    )
    return RegisteredWorkflow(found_id, creator, version, hash_, avs, triggers, definition, created)


def _phase_definition(defined: tuple[Any, ...], options: tuple[Any, ...]) -> PhaseDefinition:
    name, kind, timeout, dependencies, trigger, operator_set, metadata, stake, threshold = defined
    avs, max_attempts, on_failure, fallback_phase, trigger_mode, skip_if_unmet = options
    chosen = PhaseOptions(
        None if avs == ZERO_ADDRESS else avs,
        max_attempts,
        FailurePolicy(on_failure),
        fallback_phase,
        TriggerMode(trigger_mode),
        skip_if_unmet,
    )
    return PhaseDefinition(
        name,
        PhaseType(kind),
        timeout,
        dependencies,
        trigger,
        operator_set,
        metadata,
        stake,
        threshold,
        chosen,
    )


def decode_execution(view: tuple[Any, ...]) -> ExecutionView:
    """Decode the contract's `ExecutionView` struct."""
    (as_of, execution_id, workflow_id, initiator, status, started_at, deadline, phases, resolved, payload) = (
        view
    )
    if phases > MAX_PHASES:
        raise ValueError(f"invalid execution: {phases} phases exceeds the maximum")
    return ExecutionView(
        ChainTime(as_of),
        ExecutionId(execution_id),
        WorkflowId(workflow_id),
        initiator,
        ExecutionStatus(status),
        ChainTime(started_at),
        ChainTime(deadline) if deadline else None,
        payload,
        phases,
        decode_phase_mask(resolved, phases),
    )


def decode_phase_mask(bits: int, count: int) -> frozenset[PhaseIndex]:
    """Convert a bitmask to a set of phase indices, where bit i represents phase i."""
    return frozenset(PhaseIndex(index) for index in range(count) if bits >> index & 1)


# Calling an enum class runs two Python functions. A failed call is not cached, so the members bound these caches.
_execution_status = cache(ExecutionStatus)
_phase_type = cache(PhaseType)
_phase_status = cache(PhaseStatus)


def decode_phase(view: tuple[Any, ...]) -> PhaseView:
    """Decode the contract's `PhaseView` struct, whose fields are in the same order as the Python class's."""
    as_of, execution_status, workflow_id, hash_, kind, status, attempt, avs, number, *others, _curve = view
    return PhaseView(
        as_of,
        _execution_status(execution_status),
        workflow_id,
        hash_,
        _phase_type(kind),
        _phase_status(status),
        attempt,
        OperatorSetId(avs, number),
        *others,
    )


def format_contract_error(error: str, fields: Sequence[object]) -> str:
    """Format a contract error for display. The text is truncated, because revert data can be megabytes long."""
    shown = ", ".join("0x" + value.hex() if isinstance(value, bytes) else str(value) for value in fields)
    text = f"{error}({shown})"
    return text if len(text) <= MAX_ERROR_CHARACTERS else f"{text[:MAX_ERROR_CHARACTERS]}…"


def _from_hex(text: str) -> bytes:
    return bytes.fromhex(text[2:])


def rollup_fee(raw_receipt: dict[str, Any]) -> int:
    """Return the rollup fees charged in addition to gas, in wei.

    Raises TypeError or ValueError for malformed fields.
    """
    return _parse_quantity(raw_receipt, "l1Fee") + _operator_fee(raw_receipt)


def _operator_fee(raw_receipt: dict[str, Any]) -> int:
    """Compute the OP Stack's operator fee in wei from the parameters in a receipt.

    The Isthmus and Jovian upgrades use different formulas. Only Jovian receipts contain `daFootprintGasScalar`. See
    `exec-engine.md` for both upgrades in ethereum-optimism/specs.
    """
    scaled = _parse_quantity(raw_receipt, "gasUsed") * _parse_quantity(raw_receipt, "operatorFeeScalar")
    is_jovian = raw_receipt.get("daFootprintGasScalar") is not None
    return (scaled * 100 if is_jovian else scaled // 10**6) + _parse_quantity(
        raw_receipt, "operatorFeeConstant"
    )


def _parse_quantity(raw_receipt: dict[str, Any], name: str) -> int:
    value = int(raw_receipt.get(name) or "0x0", 16)
    if value < 0:
        raise ValueError(f"The receipt's {name} is negative: {value}.")
    return value
