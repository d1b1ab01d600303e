"""Builds phase and task requests from public chain state, as any attacker could. They include requests that an honest
aggregator would not send.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot, phase_slot, task_slot
from hourglass.chain.tasks.values import TaskStatus
from hourglass.devtools.simulator.adversary.coalition import Claim, Coalition
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.task_rules import MAILBOX
from hourglass.workflow.execution.state import ExecutionState, PhaseStatus
from hourglass.workflow.identifiers import Address, Attempt, BasisPoints, PhaseIndex, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import TickSchedule, tick_schedule_of
from messages.types import PhaseRequest


class Target(NamedTuple):
    """A slot to attack, with a valid request for it."""

    request: PhaseRequest
    threshold: BasisPoints
    opened_at: int
    """Start time of the slot's first round."""
    length_s: int
    """The phase's timeout or tick interval, in seconds. The duration of the slot's rounds is derived from this value.
    """
    series: TickSchedule | None = None
    """The tick schedule, if the slot covers a whole CONTINUOUS attempt."""


def find_targets(coalition: Coalition, sender: Address, now: float) -> Iterator[Target]:
    """Yield every open phase, its current and next tick, every speculative phase, and every open task."""
    ledger = coalition.ledger
    state = ledger.latest_block.state
    for execution in state.executions.values():
        for index in execution.open_phases:
            yield from _open_phase_targets(ledger, execution, index, sender, now)
        if execution.open_phases:
            yield from _speculative_targets(coalition, execution, sender)
    for task_hash, task_state in state.tasks.items():
        if task_state.status_at(ledger.head.timestamp) is TaskStatus.CREATED:
            task = task_state.created
            slot = task_slot(ledger.home.chain_id, MAILBOX, task_hash)
            terms = task.operator_set, task.reference_timestamp, inputs_hash(task.payload, ())
            request = PhaseRequest(slot, *terms, task.payload, (), None, (), sender)
            yield Target(request, task_state.threshold or BasisPoints(0), task_state.created_at, 0)


def _open_phase_targets(
    ledger: Ledger, execution: ExecutionState, index: PhaseIndex, sender: Address, now: float
) -> Iterator[Target]:
    state = ledger.latest_block.state
    phase = execution.phase(index)
    definition = state.workflows[execution.workflow_id].definition.phases[index]
    started = phase.started
    assert started is not None
    slot = phase_slot(ledger.home.chain_id, ledger.home.state_machine, started)
    terms = started.operator_set, started.reference_timestamp, started.inputs_hash
    inputs = execution.payload, execution.results(definition.dependencies), phase.trigger_data
    opened_at = state.attempt_starts[execution.execution_id, index].at
    threshold = definition.consensus_threshold
    schedule = None
    if PLANS[definition.phase_type].ticks:
        schedule = tick_schedule_of(definition.metadata, opened_at, started.deadline)
    yield Target(
        PhaseRequest(slot, *terms, *inputs, (), sender), threshold, opened_at, definition.timeout_s, schedule
    )
    if schedule is not None:
        current = schedule.tick_at(now)
        for tick in range(max(1, current), min(current + 1, schedule.tick_count) + 1):
            request = PhaseRequest(slot.at_tick(Tick(tick)), *terms, *inputs, (), sender)
            yield Target(request, threshold, schedule.due_time(tick), schedule.interval_s)


def _speculative_targets(
    coalition: Coalition, execution: ExecutionState, sender: Address
) -> Iterator[Target]:
    """Yield the phases that can be attacked before they start. Each dependency of such a phase has completed or has
    enough signatures for a certificate.
    """
    state = coalition.ledger.latest_block.state
    home = coalition.ledger.home
    workflow = state.workflows[execution.workflow_id]
    execution_id = execution.execution_id
    results: dict[PhaseIndex, bytes] = {}
    certified_claims: dict[PhaseIndex, Claim] = {}
    for number, definition in enumerate(workflow.definition.phases):
        index = PhaseIndex(number)
        threshold = definition.consensus_threshold
        phase = execution.phase(index)
        if phase.completed is not None:
            results[index] = phase.completed.result
            continue
        if phase.status is PhaseStatus.PENDING and results.keys() >= set(definition.dependencies):
            slot = ObservationSlot(
                home.chain_id, home.state_machine, execution_id, index, Attempt(1), Tick(0)
            )
            operator_set = workflow.operator_set(index)
            dependency_results = tuple(
                (dependency, results[dependency]) for dependency in definition.dependencies
            )
            table = state.tables[operator_set][-1].reference_timestamp
            inputs = inputs_hash(execution.payload, dependency_results)
            request = PhaseRequest(
                slot, operator_set, table, inputs, execution.payload, dependency_results, None, (), sender
            )
            request = replace(request, certified=_build_certificates(coalition, certified_claims))
            yield Target(request, threshold, 0, definition.timeout_s)
        claims = [
            claim
            for claim in coalition.certifiable_claims(execution_id, index, threshold)
            if not claim.slot.tick
        ]
        if claims:
            certified_claims[index] = coalition.random.choice(claims)
            results[index] = certified_claims[index].result


def _build_certificates(
    coalition: Coalition, certified_claims: Mapping[PhaseIndex, Claim]
) -> tuple[PhaseCertificate, ...]:
    return tuple(
        PhaseCertificate(index, claim.slot.round, claim.result, certificate.encode())
        for index, claim in certified_claims.items()
        if (certificate := coalition.build_certificate(claim)) is not None
    )
