"""Who is told of an alert, when, and how often."""

import json
from collections.abc import Sequence
from dataclasses import replace
from enum import Enum
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client.metrics_core import GaugeMetricFamily

from hourglass.monitoring.alerts import alert_group
from hourglass.monitoring.alerts.alert_group import (
    REPEAT_INTERVAL_S,
    AlertGroup,
    Notification,
    webhook_payload,
)
from hourglass.monitoring.alerts.expressions import Labels, MetricHistory, MetricSeries
from hourglass.monitoring.alerts.rules import RULES, AlertSeverity, Rule

LOOK_S = 5
AFTER_S = 20
RULE = Rule(
    "Broken", MetricSeries("broken") > 0, AFTER_S, AlertSeverity.WARNING, "{{ $labels.what }}", "Mend it."
)
WHAT = ("pump", "valve", "hose")


class Answer(Enum):
    """What comes of a notice, by the next look."""

    TAKEN = "taken"
    LOST = "lost"
    """It arrives, and the answer does not."""
    NONE = "none"
    """It does not arrive."""
    AWAITED = "awaited"
    """Nobody knows yet."""


class Story:
    """One rule's alerts, looked at every 5 s, and whoever is told."""

    def __init__(self, rule: Rule = RULE) -> None:
        self.group = AlertGroup(rule, {})
        self.numbers = MetricHistory()
        self.now = 0
        self.in_flight: Notification | None = None
        self.heard: list[tuple[int, Notification]] = []
        self.taken_at: list[int] = []

    def look(self, broken: Sequence[str], answer: Answer = Answer.TAKEN) -> None:
        self.now += LOOK_S
        family = GaugeMetricFamily("broken", "", labels=("what",))
        for violation in broken:
            family.add_metric((violation,), 1)
        self.numbers.update([family], self.now)
        self.group.evaluate(self.numbers, lambda _label, _value: None)
        notice = self.in_flight or self.group.next_notification(self.now)
        self.in_flight = notice if answer is Answer.AWAITED else None
        if notice is not None and answer in (Answer.TAKEN, Answer.LOST):
            self.heard.append((self.now, notice))
        if notice is not None and answer is Answer.TAKEN:
            self.group.acknowledge(notice, self.now)
            self.taken_at.append(self.now)

    def told(self) -> list[tuple[int, list[str], list[str]]]:
        """When, what fires, what is over."""
        return [(now, names(notice.firing), names(notice.resolved)) for now, notice in self.heard]


def names(alerts: object) -> list[str]:
    assert isinstance(alerts, dict)
    return sorted(dict(labels)["what"] for labels in alerts)


def test_alert_is_sent_after_its_hold_time_and_again_when_resolved() -> None:
    story = Story()
    for _ in range(10):
        story.look(["pump"])
    for _ in range(10):
        story.look([])
    assert story.told() == [(25, ["pump"], []), (70, [], ["pump"])]
    ((_, over),) = [(now, notice.resolved) for now, notice in story.heard if notice.resolved]
    (pump,) = over.values()
    assert (pump.since, pump.fired_at, pump.last_true_at, pump.resolved_at) == (5, 25, 50, 70)


def test_transient_condition_sends_no_alert() -> None:
    story = Story()
    for turn in range(100):
        story.look(["pump"] if turn % 5 else [])
    assert story.told() == []
    assert len(story.group.alerts) <= 1


def test_flapping_alert_is_sent_once() -> None:
    story = Story()
    for _ in range(5):
        story.look(["pump"])
    for turn in range(100):
        story.look(["pump"] if turn % 4 == 0 else [])
    assert story.told() == [(25, ["pump"], [])]


def test_firing_alert_is_repeated_after_hours() -> None:
    story = Story()
    for _ in range(2 * REPEAT_INTERVAL_S // LOOK_S + 10):
        story.look(["pump"])
    assert story.told() == [(25 + REPEAT_INTERVAL_S * number, ["pump"], []) for number in range(3)]


def test_recovered_webhook_receives_current_and_resolved_alerts() -> None:
    story = Story()
    for _ in range(20):
        story.look(["pump", "valve"], Answer.NONE)
    for _ in range(10):
        story.look(["pump"], Answer.NONE)
    assert story.told() == []
    story.look(["pump"])
    assert story.told() == [(155, ["pump"], ["valve"])]


Turns = st.lists(
    st.tuples(st.sets(st.sampled_from(WHAT)), st.sampled_from(Answer), st.integers(min_value=1, max_value=8)),
    max_size=40,
)


@given(Turns, st.sampled_from([None, 1, 2]))
def test_lost_notifications_leave_no_stale_alert_and_cause_no_excess_repeats(
    turns: list[tuple[set[str], Answer, int]], max_alerts: int | None
) -> None:
    story = Story(replace(RULE, max_alerts=max_alerts))
    for broken, answer, times in turns:
        for _ in range(times):
            story.look(sorted(broken), answer)
    for _ in range(6 * AFTER_S // LOOK_S):
        story.look([])
    assert story.group.alerts == {}

    believed: set[Labels] = set()
    for _, notice in story.heard:
        assert notice.firing or notice.resolved
        believed = (believed | notice.firing.keys()) - notice.resolved.keys()
    assert believed == set()
    assert all(later - earlier >= AFTER_S for earlier, later in pairwise(story.taken_at))


@pytest.mark.parametrize("answer", [Answer.NONE, Answer.AWAITED])
def test_changing_labels_do_not_pile_up_while_the_webhook_is_down(
    monkeypatch: pytest.MonkeyPatch, answer: Answer
) -> None:
    monkeypatch.setattr(alert_group, "MAX_UNREPORTED_RESOLUTIONS", 2)
    story = Story()
    for step in range(200):
        story.look([str(step // 10)], Answer.NONE if step < 100 else answer)
    assert len(story.group.alerts) <= 3
    for _ in range(10):
        story.look(["19"])
    assert story.told()[-1][1] == names(story.group.alerts) == ["19"]


def test_creator_cannot_make_the_review_alert_too_large_for_the_webhook() -> None:
    group = AlertGroup(next(rule for rule in RULES if rule.name == "HourglassReleaseWaits"), {})
    history, heard = MetricHistory(), set[str]()
    for step in range(20):
        # The creator keeps one release, and replaces the other 63 all the time.
        digests = [*range(64 * step + 1, 64 * step + 64), *([0] if step > 5 else [])]
        family = GaugeMetricFamily("hourglass_agent_release_awaits_review", "", labels=("creator", "digest"))
        for digest in digests:
            family.add_metric((f"0x{1:040x}", f"0x{digest:064x}"), 1)
        history.update([family], now := step * LOOK_S)
        group.evaluate(history, lambda *_: None)
        notice = group.next_notification(now)
        assert notice is not None
        if len(json.dumps(body := webhook_payload(notice))) <= 32_768:
            group.acknowledge(notice, now)
            heard |= {alert["labels"]["digest"] for alert in body["alerts"]}
    assert f"0x{0:064x}" in heard
    assert body["truncatedAlerts"] >= 64 - len(notice.firing) > 0
