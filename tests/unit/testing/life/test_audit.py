"""The checks that a life makes without being asked, on histories that the real nodes and contracts never produce."""

from types import SimpleNamespace

import pytest

from hourglass import Call
from hourglass.extensions.services.health import (
    EventAccount,
    EventOutcome,
    ServiceEvent,
    ServiceHealth,
    ServiceState,
)
from hourglass.testing.life.audit import Audit
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.history import Action, EventKey, Execution, History, MatchingEvent
from hourglass.testing.life.report import Report
from hourglass.testing.life.timeline import Timeline
from hourglass.workflow.identifiers import Address

FORWARDER, MARKET = Address(b"\x01" * 20), Address(b"\x02" * 20)
PAY = Call(MARKET, "0x12345678")
FIRST, SECOND = (EventKey("service", bytes([number]) * 32, 0) for number in (1, 2))


def act(event, at, decided_at, phase="pay", lifetime_s=0, has_logs=True):
    execution = Execution(f"execution {at}", "service", 0, event)
    return Action(at, FORWARDER, (PAY,), execution, phase, decided_at, lifetime_s, has_logs)


def audit_of(*actions):
    project = SimpleNamespace(definitions={"service": SimpleNamespace(consumers={0: FORWARDER})})
    history = History(project, None, None, Timeline(), new_actions=list(actions))
    history.events = {
        key: MatchingEvent(0, f"Borrow({block})", block, 0) for block, key in enumerate((FIRST, SECOND))
    }
    audit = Audit(history, Report())
    audit.check_actions()
    return audit


def test_a_phase_that_acts_twice_for_one_event_fails_even_in_a_later_story():
    audit = audit_of(act(FIRST, 100, 60))
    audit.history.new_actions.append(act(FIRST, 9_000, 8_960, has_logs=False))
    with pytest.raises(
        CheckError, match="twice for one event: in `pay` of execution 100, and in `pay` of execution 9000"
    ):
        audit.check_actions()


def test_two_phases_may_repeat_a_call_only_after_they_have_seen_it():
    assert audit_of(act(FIRST, 100, 60), act(FIRST, 200, 160, "again")).report.actions.total() == 2
    with pytest.raises(CheckError, match="twice for one event"):
        audit_of(act(FIRST, 100, 60), act(FIRST, 112, 60, "again"))


@pytest.mark.parametrize(
    ("decided_at", "has_logs", "warnings"), [(60, True, 1), (60, False, 0), (105, True, 0)]
)
def test_the_same_call_for_two_events_is_a_warning_if_both_took_effect_at_once(
    decided_at, has_logs, warnings
):
    report = audit_of(act(FIRST, 100, 60), act(SECOND, 112, decided_at, has_logs=has_logs)).report
    assert len(report.warnings) == warnings


def test_a_call_that_acts_after_its_lifetime_fails():
    audit_of(act(FIRST, 360, 60, lifetime_s=300))
    with pytest.raises(CheckError, match="has acted 5m1s after its decision"):
        audit_of(act(FIRST, 361, 60, lifetime_s=300))


@pytest.mark.parametrize(
    ("outcomes", "text"),
    [
        (["acted", "not_needed"], None),
        (["acted"], r"does not list the event Borrow\(1\)"),
        (["acted", "acted"], r"Borrow\(1\) as acted, but the service has not acted"),
        (["not_needed", "not_needed"], r"Borrow\(0\) as not_needed, but the service has acted"),
    ],
)
def test_the_account_must_have_each_events_true_outcome(outcomes, text):
    entries = tuple(
        ServiceEvent(EventOutcome(outcome), key.transaction, block, 0)
        for block, (key, outcome) in enumerate(zip((FIRST, SECOND), outcomes, strict=False))
    )
    healths = [ServiceHealth("service", None, ServiceState.HEALTHY, (), events=EventAccount(0, entries))]
    audit = audit_of(act(FIRST, 100, 60))
    if text is None:
        audit.check_account(healths, since=0)
        assert audit.report.events == 2
        return
    with pytest.raises(CheckError, match=text):
        audit.check_account(healths, since=0)
