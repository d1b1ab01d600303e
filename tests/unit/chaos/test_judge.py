"""Whoever breaks a promise is named; whoever keeps all of them is not."""

from dataclasses import replace

import pytest
from e2e.chaos.facts import Facts, Journal, Ledger, Submission
from e2e.chaos.judge import count, judge
from e2e.chaos.story import story, true_value

from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseState, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    BlockNumber,
    ChainId,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
    WorkflowId,
)
from messages.types import Attestation, Observation

MACHINE, AVS = Address(bytes(20)), Address(b"\x01" * 20)
ANNA, BERT, CLEO = (Address(bytes([number]) * 20) for number in (0xA, 0xB, 0xC))
RUN = ExecutionId(b"\x07" * 32)
MEASURE = PhaseIndex(0)
SLOT = ObservationSlot(ChainId(1), MACHINE, RUN, MEASURE, Attempt(1), Tick(0))
INPUTS = InputsHash(bytes(32))
PAYLOAD = b"payload"


def result(value: int) -> bytes:
    return story.phases[MEASURE].result_type.encode(value)


def attested(who: Address, value: int) -> Attestation:
    return Attestation(
        SLOT.in_round(Round(0)),
        OperatorSetId(AVS, 1),
        who,
        INPUTS,
        ReferenceTimestamp(1),
        result(value),
        bytes([value % 256]) * 64,
    )


def observed(who: Address, value: int) -> Observation:
    return Observation(
        SLOT, OperatorSetId(AVS, 1), INPUTS, SignedObservation(who, result(value), bytes([value % 256]) * 65)
    )


def completed(value: int) -> PhaseCompleted:
    return PhaseCompleted(RUN, MEASURE, Attempt(1), Round(0), result(value), 70, 100, ANNA)


TRUTH = true_value(PAYLOAD)


def execution(value: int, status: ExecutionStatus = ExecutionStatus.COMPLETED) -> ExecutionState:
    state = PhaseState(PhaseStatus.COMPLETED, completed=completed(value))
    return ExecutionState(RUN, WorkflowId(bytes(32)), ANNA, PAYLOAD, status, {MEASURE: state})


def ledger(value: int = TRUTH, status: ExecutionStatus = ExecutionStatus.COMPLETED) -> Ledger:
    return Ledger(
        {RUN: execution(value, status)},
        (completed(value),),
        (Submission(RUN, MEASURE, ANNA, BlockNumber(1)),),
    )


SAID = (attested(ANNA, TRUTH), attested(BERT, TRUTH))
FINE = Facts(
    weights={ANNA: 40, BERT: 35, CLEO: 25},
    attested=SAID,
    observed=(),
    journals={attestation.operator: Journal((attestation,), ()) for attestation in SAID},
    ledger=ledger(),
    in_the_calm=frozenset({RUN}),
    unasked_ends=(),
    complaints=(),
    duplicates_allowed=1,
    memory_mb={"agent": [50.0] * 30},
)


def test_a_run_that_keeps_every_promise_is_let_pass() -> None:
    assert judge(FINE) == ()
    counts = count(FINE)
    assert (counts.completed, counts.phases, counts.duplicates) == (1, 1, 0)


BROKEN = {
    "signed twice": replace(FINE, attested=(*SAID, attested(ANNA, 5)), journals={BERT: FINE.journals[BERT]}),
    "observed twice": replace(FINE, observed=(observed(ANNA, 1), observed(ANNA, 2))),
    "its journal does not hold": replace(FINE, journals={ANNA: Journal((), ())}),
    "was completed twice": replace(FINE, ledger=replace(ledger(), completions=(completed(TRUTH),) * 2)),
    "Two results have a quorum": replace(
        FINE, attested=(*SAID, attested(ANNA, 5), attested(BERT, 5)), journals={}
    ),
    "wrong result": replace(FINE, ledger=ledger(TRUTH + 1)),
    "never ended": replace(FINE, ledger=ledger(status=ExecutionStatus.RUNNING), in_the_calm=frozenset()),
    "started after the storm, is FAILED": replace(FINE, ledger=ledger(status=ExecutionStatus.FAILED)),
    "unknown to the chain": replace(FINE, in_the_calm=frozenset({ExecutionId(bytes(32))})),
    "ended by itself": replace(FINE, unasked_ends=("agent ended by itself.",)),
    "a duty failed": replace(FINE, complaints=("agent says: a duty failed",)),
    "has grown by 100 MB": replace(FINE, memory_mb={"agent": [50.0] * 20 + [150.0]}),
    "were in vain": replace(
        FINE,
        ledger=replace(
            ledger(), submissions=(Submission(RUN, MEASURE, ANNA, BlockNumber(1), "PhaseNotActive"),) * 2
        ),
    ),
}


@pytest.mark.parametrize("sentence", BROKEN)
def test_a_broken_promise_is_named(sentence: str) -> None:
    assert any(sentence in violation for violation in judge(BROKEN[sentence])), judge(BROKEN[sentence])


def test_an_execution_that_its_own_deadlines_ended_in_the_storm_is_no_broken_promise() -> None:
    assert judge(replace(FINE, ledger=ledger(status=ExecutionStatus.FAILED), in_the_calm=frozenset())) == ()
