"""A backup gives the leader a whole turn to submit, unless its earlier wait was such a turn."""

from dataclasses import replace

import pytest
from support import samples
from unit.aggregator.test_series_session import answer, certified, clock, of, session, value_of

from aggregator.attempt.events import AttestationReceived, Certify, Submit, TimerFired
from aggregator.attempt.session import MIN_BACKUP_WAIT_DIVISOR, PhaseSession
from aggregator.timing import TimingConfig
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.phases import PhaseType

SLOT, TURN_S = samples.OBSERVATION_SLOT, 5.0


def open_backup(phase, sends_privately=False):
    """Return the session of a backup that has waited for one turn."""
    order = submission_order(samples.OPERATORS[:2], SLOT.execution_id, SLOT.phase_index)
    terms = replace(session().terms, phase=phase, me=order[1], aggregators=tuple(order), delay_s=TURN_S)
    made = PhaseSession(terms, TimingConfig(grace_s=0, sends_privately=sends_privately))
    clock(made, 0)
    return made


def seconds_to_submission(made):
    for number in range(3):
        effects = made.receive(
            AttestationReceived(samples.attestation(number, b"result", SLOT.in_round(0))), 0.0
        )
    (certify,) = of(Certify, effects)
    assert not of(Submit, certified(made, certify))
    times = (step / 4 for step in range(100))
    return next(time for time in times if of(Submit, made.receive(TimerFired(), time)))


@pytest.mark.parametrize(
    ("is_private", "wait_s"), [(False, TURN_S / MIN_BACKUP_WAIT_DIVISOR), (True, TURN_S)]
)
def test_the_earlier_wait_counts_only_if_the_leaders_transaction_would_be_visible(is_private, wait_s):
    made = open_backup(samples.phase(PhaseType.IMMEDIATE), is_private)
    assert seconds_to_submission(made) == pytest.approx(wait_s)


def test_the_wait_before_an_alarm_does_not_count():
    made = open_backup(samples.continuous())
    answer(made, 1, value_of(1, stop=True))
    assert seconds_to_submission(made) == pytest.approx(TURN_S)
