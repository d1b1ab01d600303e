"""Converts an endpoint's answers to this project's own values. Pure."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from hourglass.chain.codec import Contract
from hourglass.chain.log_bloom import read_bloom
from hourglass.chain.port import Block, ChainLog, ExecutionView, LoggedEvent, PhaseView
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
    ConditionalTriggerActivated,
    PhaseCompleted,
    PhaseFailed,
    PhaseFellBack,
    PhaseGivenUp,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowExecutionStarted,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    Attempt,
    BasisPoints,
    BlockNumber,
    ChainTime,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.phases import PhaseType

Json = dict[str, Any]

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


def _workflow_event(machine: Contract, name: str, f: Json) -> WorkflowEvent | None:
    if "attempt" in f:
        return _attempt_event(machine, name, f)
    match name:
        case "WorkflowRegistered":
            return WorkflowRegistered(
                WorkflowId(f["workflowId"]),
                f["creator"],
                f["name"],
                f["version"],
                f["definitionHash"],
            )
        case "WorkflowExecutionStarted":
            return WorkflowExecutionStarted(
                ExecutionId(f["executionId"]),
                WorkflowId(f["workflowId"]),
                f["initiator"],
                f["payload"],
            )
        case "WorkflowCompleted":
            return WorkflowCompleted(ExecutionId(f["executionId"]))
        case "WorkflowFailed":
            return WorkflowFailed(ExecutionId(f["executionId"]), PhaseIndex(f["phaseIndex"]))
        case "WorkflowCancelled":
            return WorkflowCancelled(ExecutionId(f["executionId"]), f["initiator"])
        case "PhaseFellBack":
            return PhaseFellBack(
                ExecutionId(f["executionId"]), PhaseIndex(f["phaseIndex"]), PhaseIndex(f["fallbackPhase"])
            )
        case "PhaseGivenUp":
            return PhaseGivenUp(ExecutionId(f["executionId"]), PhaseIndex(f["phaseIndex"]))
        case _:
            return None


def _attempt_event(machine: Contract, name: str, f: Json) -> WorkflowEvent | None:
    which = (ExecutionId(f["executionId"]), PhaseIndex(f["phaseIndex"]), Attempt(f["attempt"]))
    match name:
        case "PhaseStarted" | "ConditionalTriggerSet":
            return PhaseStarted(
                *which,
                OperatorSetId(f["avs"], f["operatorSetId"]),
                ReferenceTimestamp(f["referenceTimestamp"]),
                ChainTime(f["deadline"]),
                InputsHash(f["inputsHash"]),
                waiting=name == "ConditionalTriggerSet",
            )
        case "ConditionalTriggerActivated":
            return ConditionalTriggerActivated(*which, f["source"], f["data"], InputsHash(f["inputsHash"]))
        case "PhaseCompleted":
            return PhaseCompleted(
                *which,
                Round(f["round"]),
                f["result"],
                f["signedWeight"],
                f["totalWeight"],
                f["submitter"],
            )
        case "PhaseFailed":
            return PhaseFailed(*which, machine.error_name(f["errorSelector"]))
        case "PhaseTimedOut":
            return PhaseTimedOut(*which, ChainTime(f["deadline"]))
        case "PhaseSkipped":
            return PhaseSkipped(*which)
        case _:
            return None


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
    return RegisteredWorkflow(
        WorkflowId(found_id),
        creator,
        version,
        hash_,
        avs,
        tuple(map(Address.parse, triggers)),
        definition,
    )


def _phase_definition(defined: tuple[Any, ...], options: tuple[Any, ...]) -> PhaseDefinition:
    (name, kind, timeout, dependencies, trigger, operator_set, metadata, stake, threshold) = defined
    return PhaseDefinition(
        name,
        PhaseType(kind),
        timeout,
        tuple(map(PhaseIndex, dependencies)),
        trigger,
        operator_set,
        metadata,
        stake,
        BasisPoints(threshold),
        _phase_options(options),
    )


def _phase_options(options: tuple[Any, ...]) -> PhaseOptions:
    (avs, max_attempts, on_failure, fallback_phase, trigger_mode, skip_if_unmet) = options
    return PhaseOptions(
        None if avs == ZERO_ADDRESS else avs,
        max_attempts,
        FailurePolicy(on_failure),
        PhaseIndex(fallback_phase),
        TriggerMode(trigger_mode),
        skip_if_unmet,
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
    """From the contract's `PhaseView`."""
    (
        as_of,
        execution_status,
        workflow_id,
        definition_hash,
        phase_type,
        status,
        attempt,
        avs,
        operator_set_id,
        threshold,
        reference_timestamp,
        started_at,
        deadline,
        block_number,
        started_block,
        inputs_hash,
        result,
        result_hash,
        aggregators,
        _curve,
    ) = view
    return PhaseView(
        ChainTime(as_of),
        ExecutionStatus(execution_status),
        WorkflowId(workflow_id),
        definition_hash,
        PhaseType(phase_type),
        PhaseStatus(status),
        Attempt(attempt),
        OperatorSetId(avs, operator_set_id),
        BasisPoints(threshold),
        ReferenceTimestamp(reference_timestamp),
        ChainTime(started_at),
        ChainTime(deadline),
        BlockNumber(block_number),
        BlockNumber(started_block),
        InputsHash(inputs_hash),
        result,
        result_hash,
        aggregators,
    )


def in_words(error: str, fields: Sequence[object]) -> str:
    """A contract's error in readable form."""
    shown = ", ".join("0x" + one.hex() if isinstance(one, bytes) else str(one) for one in fields)
    return f"{error}({shown})"


def _bytes(text: str) -> bytes:
    return bytes.fromhex(text[2:])
