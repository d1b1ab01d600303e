"""Sample calls to performers, for TaskMailbox tasks and phases."""

from dataclasses import replace
from typing import Any

from support import samples

from agent.performers.port import PerformerCall
from hourglass.certificate.slots import ContractKind
from hourglass.workflow.identifiers import Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType

TASK_HASH = ExecutionId(bytes(range(32)))


def task(payload: bytes, **changes: Any) -> PerformerCall:
    """Return the call for a TaskMailbox task."""
    made = PerformerCall(
        definition_hash=bytes(32),
        execution_id=TASK_HASH,
        phase_index=PhaseIndex(0),
        phase_name="task",
        phase_type=PhaseType.IMMEDIATE,
        metadata=b"",
        attempt=Attempt(0),
        tick=Tick(0),
        payload=payload,
        results=(),
        trigger_data=None,
        operator=samples.OPERATORS[0],
        deadline=ChainTime(2_000_000_000),
        kind=ContractKind.TASK,
    )
    return replace(made, **changes)


def phase(phase_type: PhaseType = PhaseType.IMMEDIATE, **changes: Any) -> PerformerCall:
    """Return the call for a phase's first attempt."""
    made = task(
        b"payload", kind=ContractKind.PHASE, attempt=Attempt(1), phase_type=phase_type, phase_name="work"
    )
    return replace(made, **changes)


def word(value: int) -> bytes:
    """Encode an integer as handlers do."""
    return value.to_bytes(32, "big", signed=True)
