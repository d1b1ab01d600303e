"""Generates the reference page for phase types, statuses, failure policies and limits."""

from collections.abc import Iterator, Mapping
from enum import IntEnum
from types import ModuleType

from agent import duty
from aggregator import session_driver as driver
from generators.prose import NOTE, table
from hourglass.cli.config.json_schema import attribute_docstrings, collapse_to_one_line
from hourglass.testing.fakes.chain import calls as memory_performance
from hourglass.workflow import limits, validation
from hourglass.workflow.definition import FailurePolicy, TriggerMode
from hourglass.workflow.execution import state as execution
from hourglass.workflow.execution.after_deadline import DeadlineAction
from hourglass.workflow.execution.state import (
    EXECUTION_TRANSITIONS,
    TRANSITIONS,
    ExecutionStatus,
    PhaseStatus,
)
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.streams import tick_clock
from messages import fields, wire

LIMITS: tuple[tuple[ModuleType, str, str], ...] = (
    (validation, "MAX_NAME_BYTES", "Workflow or phase name, in bytes (minimum 1)"),
    (limits, "MAX_PHASES", "Phases per workflow (minimum 1)"),
    (validation, "MAX_METADATA_BYTES", "Phase metadata, in bytes"),
    (validation, "MAX_TIMEOUT_S", "Phase timeout or tick interval, in seconds (minimum 1)"),
    (validation, "MAX_EXECUTION_TIMEOUT_S", "Execution timeout, in seconds (0 means no limit)"),
    (
        validation,
        "MAX_THRESHOLD_BPS",
        "Threshold, in basis points (0 only for CONTINUOUS and CONDITIONAL phases)",
    ),
    (validation, "MAX_ATTEMPTS", "Attempts per phase"),
    (limits, "MAX_TICKS", "Ticks of a CONTINUOUS phase that is not a stream"),
    (memory_performance, "MAX_TRIGGERS", "Trigger sources per workflow"),
    (limits, "MAX_PAYLOAD_BYTES", "Execution payload, in bytes"),
    (limits, "MAX_TRIGGER_DATA_BYTES", "Trigger data, in bytes"),
    (limits, "MAX_RESULT_BYTES", "Phase result, in bytes"),
    (limits, "MAX_STORED_RESULT_BYTES", "Result that the contract stores in full, in bytes"),
    (limits, "MAX_OBSERVATION_BYTES", "Observation or tick value, in bytes"),
    (limits, "MAX_LARGE_OBSERVATION_BYTES", "Observation with `large_observations`, in bytes"),
    (wire, "MAX_MESSAGE_BYTES", "Message on the message bus, in bytes"),
    (fields, "MAX_OPERATORS", "Operators per operator set"),
    (duty, "MAX_RESENT_ROUNDS", "Recent rounds for which an agent resends its attestations"),
    (
        driver,
        "MAX_INBOX_BYTES_PER_OPERATOR",
        "Queued responses per operator and aggregator session, in bytes",
    ),
)
"""The module, constant name and description of each limit. Limits on trigger conditions are on the triggers page."""

DESCRIPTIONS = {
    PhaseType.IMMEDIATE: (
        "run a deterministic handler once, so that all honest operators sign the same bytes",
        "the handler's result",
    ),
    PhaseType.COORDINATION: (
        (
            "each send an observation, then sign the value that the reducer computes from a quorum of "
            "observations"
        ),
        "the reduced observations",
    ),
    PhaseType.CONTINUOUS: (
        "observe and agree again at every tick; a tick without a quorum is recorded as missed",
        "the reduced observations of each tick, and finally the series of certified ticks",
    ),
    PhaseType.CONDITIONAL: (
        "wait until the trigger condition holds, then run the handler",
        "the handler's result, which implies that the condition held",
    ),
    PhaseType.AGGREGATION: (
        "combine the results of the phase's dependencies with a reducer or a handler",
        "the combined value",
    ),
}
"""The work and the signed value of each type of phase."""
INTRODUCTION = """\
This page lists the phase types, the statuses of phases and executions, and the limits that the contracts and nodes
enforce. To define phases, see [Write a workflow](../developers/write-a-workflow.md). For the messages that nodes
exchange, see the [protocol](../protocol.md).
"""
COLUMNS = (
    "Type",
    "Operators",
    "Signed value",
    "Proposal rounds",
    "Ticks",
    "Trigger condition",
    "Allows threshold 0",
)
COMPUTED = """\
A phase that is {open} counts as TIMED_OUT from the second after its deadline, even before the
contract records the timeout. The phase stays TIMED_OUT unless another attempt follows.
"""
TIME = """\
Deadlines use block timestamps. The contract accepts a result only in a block whose timestamp is at or before the
phase's deadline.

Ticks do not wait for blocks. Each tick is due at a fixed offset from the phase's start, and operators make their
observations according to their local clocks. If a node's clock is behind the head block's timestamp, or more than
{lead} s ahead of it, the node uses a time derived from that block instead. Operators accept a tick from {tolerance} s
before it is due until {tolerance} s after it closes, and also later, as long as no block timestamp shows that the tick
has closed. A handler reads the chain at the head block, so with 12 s blocks, two ticks that are 6 s apart may see the
same state.
"""
AFTER_DEADLINE = """\
Any account can call `checkPhaseTimeout` after a phase's deadline, and aggregators do so automatically. The contract
then applies the first matching rule:
"""


def page() -> str:
    """Render docs/reference/phases.md."""
    lines = [
        NOTE + "# Phase types, statuses and limits\n",
        INTRODUCTION,
        "## Types\n",
    ]
    lines += table(
        COLUMNS,
        (
            (
                f"{kind.value} {kind.name}",
                *DESCRIPTIONS[kind],
                *map(_format_flag, (plan.observes, plan.ticks, plan.gated, plan.any_stake)),
            )
            for kind, plan in PLANS.items()
        ),
    )
    lines += [
        'With a threshold of 0 (`"none"` in Python), any positive stake is a quorum.\n',
        "## Time\n",
        TIME.format(lead=tick_clock.LEAD_S, tolerance=tick_clock.TOLERANCE_S),
        "## Phase statuses\n",
    ]
    lines += _state_diagram(TRANSITIONS, PhaseStatus.PENDING)
    lines += table(("Value", "Status", "Description"), _enum_rows(PhaseStatus))
    lines += [
        COMPUTED.format(open=" or ".join(sorted(status.name for status in execution.OPEN))),
        "## Execution statuses\n",
    ]
    lines += _state_diagram(EXECUTION_TRANSITIONS, ExecutionStatus.NONE)
    lines += table(("Value", "Status", "Description"), _enum_rows(ExecutionStatus))
    lines += [
        "## After a missed deadline\n",
        AFTER_DEADLINE,
        *(f"{number}. **{rule.name}**: {rule.value}." for number, rule in enumerate(DeadlineAction, 1)),
        "",
        "## Failure policies\n",
        f"{collapse_to_one_line(FailurePolicy.__doc__)}\n",
    ]
    lines += table(("Value", "Policy", "Description"), _enum_rows(FailurePolicy))
    lines += ["## Trigger modes\n", f"{collapse_to_one_line(TriggerMode.__doc__)}\n"]
    lines += table(("Value", "Mode", "Description"), _enum_rows(TriggerMode))
    lines += ["## Limits\n"]
    lines += table(("Limit", "Maximum", "Notes", "Constant"), _limit_rows())
    return "\n".join(lines)


def _format_flag(flag: bool) -> str:
    return "yes" if flag else "–"


def _state_diagram[S: (PhaseStatus, ExecutionStatus)](steps: Mapping[S, frozenset[S]], first: S) -> list[str]:
    ends: list[S] = [before for before, after in steps.items() if not after]
    return [
        "```mermaid",
        "stateDiagram-v2",
        f"    [*] --> {first.name}",
        *(
            f"    {before.name} --> {after.name}"
            for before, later in steps.items()
            for after in sorted(later)
        ),
        *(f"    {end.name} --> [*]" for end in ends),
        "```\n",
    ]


def _enum_rows(enum: type[IntEnum]) -> Iterator[tuple[object, ...]]:
    descriptions = attribute_docstrings(enum)
    for member in enum:
        yield member.value, member.name, descriptions[member.name]


def _limit_rows() -> Iterator[tuple[str, ...]]:
    for module, name, description in LIMITS:
        yield (
            description,
            f"{getattr(module, name):,}",
            attribute_docstrings(module).get(name, ""),
            f"`{name}`",
        )
