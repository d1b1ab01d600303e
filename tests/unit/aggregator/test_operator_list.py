"""How operators are shown to have done."""

from dataclasses import dataclass, field

from support import samples

from aggregator.attempt.events import AttestationReceived, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import ResponseTimes, Step, StepTimes
from aggregator.console.formats import OperatorNames
from aggregator.console.operator_list import OperatorSummary, summarize_operators
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.phases import PhaseType

ANSWERED_S = 3_600.0


@dataclass
class Worked:
    """A phase that is over."""

    session: PhaseSession
    answers: ResponseTimes = field(default_factory=lambda: ResponseTimes(samples.TABLE))
    steps: StepTimes = field(default_factory=lambda: StepTimes({Step.OPENED: 0.0, Step.ASKED: 0.0}))


def worked(phase: PhaseDefinition) -> Worked:
    """The first operator alone has signed it, an hour after it was asked."""
    session = PhaseSession(
        AttemptContext(
            me=samples.AGGREGATORS[0].address,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=phase,
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=(samples.AGGREGATORS[0].address,),
        )
    )
    session.receive(SessionOpened(), 0.0)
    made = Worked(session)
    answer = AttestationReceived(samples.attestation(0, b"result"))
    session.receive(answer, ANSWERED_S)
    made.answers.record(answer, ANSWERED_S)
    return made


def shown(*over: Worked) -> OperatorSummary:
    """The first operator."""
    *_, found = summarize_operators(over, [], OperatorNames({}))
    (first,) = (operator for operator in found if operator.signed)
    return first


def test_latency_is_the_time_from_the_request_to_the_signature() -> None:
    latency = shown(worked(samples.phase())).latency
    assert latency["median"] == latency["p99"] == "1 h"


def test_waiting_for_a_condition_makes_no_operator_slow() -> None:
    assert shown(worked(samples.phase(PhaseType.CONDITIONAL))).latency == {}


def test_of_many_answers_as_many_are_looked_at_as_keep_the_node_for_a_tenth_of_a_second() -> None:
    assert shown(*[worked(samples.phase())] * 4_000).asked <= 8_000 / len(samples.OPERATORS)
