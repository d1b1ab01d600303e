"""Converts an endpoint's answers to this project's own values. Pure."""

from collections.abc import Sequence
from dataclasses import fields
from functools import lru_cache
from typing import Any, get_args

from hourglass.chain.codec import Contract
from hourglass.chain.log_bloom import read_bloom
from hourglass.chain.port import Block, ChainLog, ExecutionView, PhaseView
from hourglass.workflow.definition import (
    MAX_PHASES,
    FailurePolicy,
    PhaseDefinition,
    PhaseOptions,
    RegisteredWorkflow,
    TriggerMode,
    WorkflowDefinition,
)
from hourglass.workflow.events import (
    LoggedEvent,
    WorkflowEvent,
)
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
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
from hourglass.workflow.phases import PhaseType

Json = dict[str, Any]

MAX_ERROR_CHARACTERS = 1_024
NOT_UNDERSTOOD = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Exceptions raised for an answer of unknown form: an endpoint may answer anything."""

MAX_UINT64 = 2**64 - 1

MOST_REMEMBERED = 512
"""Decoded events. An aggregator gets each several times: in its block, in a receipt, and when blocks are read twice."""


def block(found: Json) -> Block:
    """From eth_getBlockByNumber. Raises ValueError for an impossible number or time."""
    number, timestamp = int(found["number"], 16), int(found["timestamp"], 16)
    if max(number, timestamp) > MAX_UINT64:
        raise ValueError("a block's number and time have 64 bits")
    return Block(
        BlockNumber(number),
        _bytes(found["hash"]),
        _bytes(found["parentHash"]),
        ChainTime(timestamp),
        read_bloom(found.get("logsBloom")),
    )


def event(machine: Contract, log: Json) -> LoggedEvent | None:
    """From a log; None for an event that is not used (roles, upgrades)."""
    where = log["blockNumber"], log["blockHash"], log["logIndex"], log["transactionHash"]
    return _event(machine, tuple(log["topics"]), log["data"], *where)


@lru_cache(MOST_REMEMBERED)
def _event(machine: Contract, topics: tuple[str, ...], data: str, *where: str) -> LoggedEvent | None:
    known = named(machine, {"topics": topics, "data": data})
    found = None if known is None else _workflow_event(machine, *known)
    return None if found is None else LoggedEvent(*_position(*where), found)


def named(contract: Contract, log: Json) -> tuple[str, Json] | None:
    """The name and fields of a log's event; None for an event that this contract lacks."""
    return contract.event([bytes.fromhex(topic[2:]) for topic in log["topics"]], _bytes(log["data"]))


def standing(log: Json) -> tuple[BlockNumber, bytes, int, TxHash]:
    """A log's position: block, block hash, index and transaction."""
    return _position(log["blockNumber"], log["blockHash"], log["logIndex"], log["transactionHash"])


def _position(
    block: str, block_hash: str, index: str, tx_hash: str
) -> tuple[BlockNumber, bytes, int, TxHash]:
    return BlockNumber(int(block, 16)), _bytes(block_hash), int(index, 16), TxHash(_bytes(tx_hash))


def events(machine: Contract, logs: list[Json]) -> tuple[LoggedEvent, ...]:
    """From eth_getLogs, in the chain's order."""
    return tuple(one for log in logs if (one := event(machine, log)) is not None)


def in_camel_case(name: str) -> str:
    """The contract's name for a field of an event."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))


EVENTS: dict[str, tuple[type[WorkflowEvent], list[str]]] = {
    kind.__name__: (kind, [in_camel_case(one.name) for one in fields(kind)])
    for kind in get_args(WorkflowEvent)
}
"""Each event's class and the contract's names for its fields, by the event's name."""


def _workflow_event(machine: Contract, name: str, values: Json) -> WorkflowEvent | None:
    """Events and their fields have the contract's names, apart from those that are composed here."""
    if name in ("PhaseStarted", "ConditionalTriggerSet"):
        values["operatorSet"] = OperatorSetId(values["avs"], values["operatorSetId"])
        name, values["waiting"] = "PhaseStarted", name == "ConditionalTriggerSet"
    elif name == "PhaseFailed":
        values["error"] = machine.error_name(values["errorSelector"])
    if name not in EVENTS:
        return None
    kind, names = EVENTS[name]
    return kind(*[values[one] for one in names])


def log(found: Json) -> ChainLog:
    """From a log of any contract."""
    return ChainLog(
        BlockNumber(int(found["blockNumber"], 16)),
        Address.parse(found["address"]),
        tuple(map(_bytes, found["topics"])),
        _bytes(found["data"]),
        TxHash(_bytes(found["transactionHash"])),
        int(found["logIndex"], 16),
    )


def logs(found: list[Json]) -> tuple[ChainLog, ...]:
    """From eth_getLogs, in the chain's order."""
    return tuple(map(log, found))


def workflow(
    view: tuple[Any, ...], phases: tuple[tuple[Any, ...], ...], options: tuple[tuple[Any, ...], ...]
) -> RegisteredWorkflow:
    """From `WorkflowView`, its phases and their options. Raises ValueError unless there are as many of each."""
    (found_id, creator, version, _created, hash_, avs, execution_timeout, name, triggers) = view
    definition = WorkflowDefinition(
        name,
        tuple(_phase_definition(*both) for both in zip(phases, options, strict=True)),
        execution_timeout,
    )
    return RegisteredWorkflow(found_id, creator, version, hash_, avs, triggers, definition)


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


def execution(view: tuple[Any, ...]) -> ExecutionView:
    """From the contract's `ExecutionView`."""
    (as_of, which, workflow_id, initiator, status, started_at, deadline, phases, resolved, payload) = view
    if phases > MAX_PHASES:
        raise ValueError(f"no workflow has {phases} phases")
    return ExecutionView(
        ChainTime(as_of),
        ExecutionId(which),
        WorkflowId(workflow_id),
        initiator,
        ExecutionStatus(status),
        ChainTime(started_at),
        ChainTime(deadline) if deadline else None,
        payload,
        phases,
        phases_in(resolved, phases),
    )


def phases_in(bits: int, count: int) -> frozenset[PhaseIndex]:
    """A set of phases, phase i being bit i."""
    return frozenset(PhaseIndex(index) for index in range(count) if bits >> index & 1)


def phase(view: tuple[Any, ...]) -> PhaseView:
    """From the contract's `PhaseView`, whose fields have the same order."""
    as_of, execution_status, workflow_id, hash_, kind, status, attempt, avs, number, *others, _curve = view
    return PhaseView(
        as_of,
        ExecutionStatus(execution_status),
        workflow_id,
        hash_,
        PhaseType(kind),
        PhaseStatus(status),
        attempt,
        OperatorSetId(avs, number),
        *others,
    )


def in_words(error: str, fields: Sequence[object]) -> str:
    """A contract's error in readable form, cut short: any contract can revert with megabytes of text."""
    shown = ", ".join("0x" + one.hex() if isinstance(one, bytes) else str(one) for one in fields)
    text = f"{error}({shown})"
    return text if len(text) <= MAX_ERROR_CHARACTERS else f"{text[:MAX_ERROR_CHARACTERS]}…"


def _bytes(text: str) -> bytes:
    return bytes.fromhex(text[2:])
