"""Builds an aggregator's in-memory state for the largest execution that the contract allows, for console benchmarks."""

import asyncio
import secrets

from aggregator.attempt.events import (
    AttestationReceived,
    ChainTimeAdvanced,
    Event,
    RefusalReceived,
    SessionOpened,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.node import AggregatorNode
from aggregator.session_driver import SessionDriver
from aggregator.sources.phases import PhaseSource
from hourglass.certificate.ecdsa import SIGNATURE_BYTES
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import TIMEOUT_S, build_phase_definition
from hourglass.workflow.definition import MAX_PHASES, WorkflowDefinition
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    ChainTime,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    StakeWeight,
    WorkflowId,
)
from messages.types import Attestation, Refusal

REFUSAL_EVERY = 10
"""The interval between the operators that refuse to sign: one operator in this many sends a refusal."""
PAYLOAD = b"payload"


def add_largest_execution(node: AggregatorNode, operators: int) -> ExecutionId:
    """Add an execution with 64 phases to an aggregator's state. Each phase depends on all earlier phases. Half of the
    phases are in progress.
    """
    source, me, head = node.phases.source, node.edges.account.address, node.head
    assert isinstance(source, PhaseSource)
    assert head is not None
    workflow, execution = (
        WorkflowId(secrets.token_bytes(WORD_BYTES)),
        ExecutionId(secrets.token_bytes(WORD_BYTES)),
    )
    definition, table = _build_definition(), _build_operator_table(operators)
    source.definitions.put(workflow, definition)
    source.history.add(head.number, WorkflowExecutionStarted(execution, workflow, me, PAYLOAD))
    for number, defined in enumerate(definition.phases):
        attempt_key = execution, PhaseIndex(number), Attempt(1)
        ends, inputs = ChainTime(head.timestamp + TIMEOUT_S), InputsHash(bytes(WORD_BYTES))
        started = PhaseStarted(*attempt_key, table.operator_set, table.reference_timestamp, ends, inputs)
        source.history.add(head.number, started)
        source.history.add(head.number, PhaseCompleted(*attempt_key, Round(0), PAYLOAD, 9, 10, me))
        slot = source.slot(started)
        terms = AttemptContext(me, slot, started, head.timestamp, defined, PAYLOAD, (), None, table, (me,))
        driver = SessionDriver(PhaseSession(terms), node.edges, StepTimes())
        _feed_responses(driver, table)
        if number % 2:
            node.phases.drivers[slot] = driver
        else:
            driver.closed_at = asyncio.get_running_loop().time()
            node.phases.closed_sessions[slot] = driver
    return execution


def _build_definition() -> WorkflowDefinition:
    phases = (
        build_phase_definition(f"phase {number}", *range(number), metadata=b"")
        for number in range(MAX_PHASES)
    )
    return WorkflowDefinition("largest", tuple(phases))


def _build_operator_table(operators: int) -> EcdsaOperatorTable:
    addresses = [Address(secrets.token_bytes(ADDRESS_BYTES)) for _ in range(operators)]
    rows = tuple(EcdsaOperator(address, address, (StakeWeight(100),)) for address in addresses)
    operator_set = OperatorSetId(Address(secrets.token_bytes(ADDRESS_BYTES)), 1)
    return EcdsaOperatorTable(operator_set, ReferenceTimestamp(1), 0, rows, bytes(WORD_BYTES))


def _feed_responses(driver: SessionDriver, table: EcdsaOperatorTable) -> None:
    """Give the aggregator one response from every operator, either an attestation or a refusal."""
    terms, reason = driver.session.terms, Reason.HANDLER_FAILED
    operator_set, events = (
        terms.operator_set,
        list[Event]((SessionOpened(), ChainTimeAdvanced(terms.started_at))),
    )
    for number, operator in enumerate(table.operators):
        address = operator.address
        if number % REFUSAL_EVERY:
            signed = terms.inputs_hash, table.reference_timestamp, PAYLOAD, bytes(SIGNATURE_BYTES)
            events.append(
                AttestationReceived(
                    Attestation(terms.slot.in_round(Round(0)), operator_set, address, *signed)
                )
            )
        else:
            events.append(
                RefusalReceived(Refusal(terms.slot, operator_set, address, reason.code, "No price."))
            )
            driver.diagnostics.record(address, reason, "No price.")
    driver._receive(events, asyncio.get_running_loop().time())
