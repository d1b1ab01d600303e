"""Evaluates the shipped alert rules on each node's own metrics, as the node or its owner's Prometheus does."""

import asyncio
import re
from contextlib import ExitStack, asynccontextmanager, contextmanager
from types import SimpleNamespace
from unittest.mock import patch

from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.alerts.watch import AlertWatch
from hourglass.reasons import Reason
from life.chain import now
from life.oracle import Firing

(NODE_DOWN,) = (rule for rule in RULES if rule.name == "HourglassNodeDown")
REASON_PATTERNS = re.findall(r'reason=~"(.+?)"', " ".join(str(rule.condition) for rule in RULES))
ALERTED_REASONS = [reason for reason in Reason if re.fullmatch("|".join(REASON_PATTERNS), reason.code)]


class Alerts:
    def __init__(self, epoch):
        self.epoch = epoch
        self.firings = []
        self._watches, self._down_since = {}, {}

    @contextmanager
    def installed(self):
        """Take the place of the nodes' webhooks, and keep the real clock out of their metrics."""
        replacements = {
            "agent.node.send_alerts": self._watch,
            "aggregator.node.send_alerts": self._watch,
            "hourglass.monitoring.alerts.watch.time": SimpleNamespace(time=lambda: self.epoch + now()),
            "hourglass.monitoring.event_loop.time": SimpleNamespace(thread_time=float),
            "hourglass.monitoring.metrics.PROCESS": SimpleNamespace(collect=tuple),
            # Counters for the hundreds of other reason codes would take a quarter of a life's CPU time.
            "hourglass.monitoring.metrics.Reason": ALERTED_REASONS,
        }
        with ExitStack() as stack:
            for target, value in replacements.items():
                stack.enter_context(patch(target, value))
            yield

    @asynccontextmanager
    async def _watch(self, _config, exporter, labels, cause_of):
        prefix = labels["job"].replace("-", "_").removesuffix("s")
        groups = [AlertGroup(rule, labels) for rule in RULES if prefix in str(rule.condition)]
        self._watches[labels["instance"]] = AlertWatch(exporter, None, groups, cause_of, reuse=1.0)
        try:
            yield
        finally:
            del self._watches[labels["instance"]]

    @property
    def has_pending(self) -> bool:
        """True if a condition holds whose alert has yet to fire."""
        groups = (group for watch in self._watches.values() for group in watch.groups)
        return any(alert.fired_at is None for group in groups for alert in group.alerts.values())

    async def evaluate(self, machines):
        """`machines` has the name of each machine whose owner watches it."""
        await asyncio.gather(*(self._evaluate(machine, name) for machine, name in machines.items()))

    async def _evaluate(self, machine, node):
        watch = self._watches.get(str(machine.address))
        if watch is None:
            if now() - self._down_since.setdefault(machine, now()) >= NODE_DOWN.after_s:
                self.firings.append(Firing(now(), node, "NodeDown"))
            return
        self._down_since.pop(machine, None)
        await watch._evaluate()
        for alert in (alert for group in watch.groups for alert in group.alerts.values()):
            if alert.is_firing and alert.last_true_at == watch._metrics.now:
                name = alert.labels["alertname"].removeprefix("Hourglass")
                reason = alert.annotations.get("reason", alert.labels.get("reason", "")).partition(":")[0]
                self.firings.append(Firing(now(), node, f"{name} {reason}".strip()))
