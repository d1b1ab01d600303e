"""Evaluates the alert rules on a node's own metrics every 5 seconds, and sends the alerts to a webhook.

Evaluation and sending run in separate tasks, so a slow webhook blocks neither evaluation nor the node. Failed
notifications are retried with exponential backoff, each time with the current state. No state is persisted: after a
restart, alerts whose conditions still hold fire again.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import structlog
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type, wait_exponential

from hourglass.errors import HourglassError, WebhookError
from hourglass.monitoring.alerts.alert_group import AlertGroup, CauseOf, webhook_payload
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES, Rule
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.monitoring.config import AlertsConfig
from hourglass.monitoring.metrics import MetricsExporter
from hourglass.reasons import Reason, reason_by_code

EVALUATION_INTERVAL_S = 5.0
RETRY_S = 1.0
RETRY_CEILING_S = 60.0
RPC_BACKED_ALERTS = (
    "HourglassNodeNotReady",
    "HourglassBalanceLow",
    "HourglassChainLags",
    "HourglassEventsLag",
)
"""The alerts whose metrics can only be refreshed with requests to the RPC endpoint."""

log = structlog.get_logger(__name__)


@asynccontextmanager
async def send_alerts(
    config: AlertsConfig | None,
    exposition: MetricsExporter,
    node: Mapping[str, str],
    cause_of: CauseOf = lambda _name, _value: None,
) -> AsyncIterator[None]:
    """Evaluate alerts and send them to the webhook for the duration of the context. Does nothing if `config` is None.

    `node` holds the labels that identify the node. `cause_of` supplies node-specific causes for alert annotations.
    Raises `ConfigError(KEY_UNUSABLE)` if the token file is invalid.
    """
    if config is None:
        yield
        return
    groups = [AlertGroup(rule, node) for rule in enabled_rules(config)]
    watch = AlertWatch(
        exposition, Webhook.from_config(config), groups, cause_of, readiness_cache_factor(config)
    )
    async with asyncio.TaskGroup() as group:
        tasks = (
            group.create_task(watch.evaluate_forever(), name="alerts"),
            group.create_task(watch.notify_forever(), name="webhook"),
        )
        try:
            with exposition.lag.measure_lag():
                yield
        finally:
            for task in tasks:
                task.cancel()


def enabled_rules(config: AlertsConfig) -> Iterable[Rule]:
    """Yield the enabled alert rules. If `config` overrides a rule's `after_s`, the yielded rule has the new value."""
    for rule in RULES:
        after_s = config.after_s.get(rule.name, rule.after_s)
        if after_s is not None:
            yield replace(rule, after_s=after_s)


def readiness_cache_factor(config: AlertsConfig) -> float:
    """Return the multiplier for the time that alerts may reuse a passed readiness check.

    The multiplier is 1 by default. If `config` makes an alert fire sooner, that alert needs fresher checks. The
    multiplier then shrinks in proportion.
    """
    configured = {rule.name: rule.after_s for rule in enabled_rules(config)}
    costly = (rule for rule in RULES if rule.name in RPC_BACKED_ALERTS and rule.name in configured)
    return min([1.0, *(configured[rule.name] / rule.after_s for rule in costly if rule.after_s)])


async def send_notifications(
    webhook: Webhook, groups: Iterable[AlertGroup], clock: Callable[[], float]
) -> None:
    """Send all due notifications. If some fail, send the rest and then raise the last `WebhookError`."""
    last_error: WebhookError | None = None
    for group in groups:
        notice = group.next_notification(clock())
        if notice is None:
            continue
        try:
            await webhook.post(webhook_payload(notice))
        except WebhookError as error:
            last_error = error
            continue
        group.acknowledge(notice, clock())
        log.info("alerts sent", alert=group.rule.name, firing=len(notice.firing), over=len(notice.resolved))
    if last_error is not None:
        raise last_error


@dataclass(slots=True)
class AlertWatch:
    """Evaluates one node's alert rules and sends notifications to the webhook."""

    exposition: MetricsExporter
    webhook: Webhook
    groups: list[AlertGroup]
    cause_of: CauseOf
    reuse: float = 0.0
    _metrics: MetricHistory = field(default_factory=MetricHistory)
    _evaluated: asyncio.Event = field(default_factory=asyncio.Event)
    _last_failure: Reason | None = None
    """The reason for the last logged webhook failure. A repeated failure with the same reason is not logged again."""

    async def evaluate_forever(self) -> None:
        """Evaluate the rules periodically until cancelled."""
        while True:
            try:
                await self._evaluate()
            except Exception:
                # An error in alerts must not stop the node.
                log.exception("alerts were not looked for")
            await asyncio.sleep(EVALUATION_INTERVAL_S)

    async def _evaluate(self) -> None:
        failures = await self.exposition.readiness.run_checks(self.reuse)
        families = await self.exposition.metric_families(failures)
        # Correct for a fast local clock, which has its own alert and must not make blocks appear stale.
        self._metrics.update(families, time.time() - max(0.0, self.exposition.dependencies.bus.clock_ahead_s))

        def cause_of(label: str, value: str) -> HourglassError | None:
            match label:
                case "check":
                    return failures.get(value)
                case "reason":
                    reason = reason_by_code(value)
                    return None if reason is None else HourglassError(reason)
                case _:
                    return self.cause_of(label, value)

        for group in self.groups:
            group.evaluate(self._metrics, cause_of)
        self._evaluated.set()

    async def notify_forever(self) -> None:
        """Send due notifications after each evaluation, retrying with backoff, until cancelled."""
        retrying = AsyncRetrying(
            retry=retry_if_exception_type(WebhookError),
            wait=wait_exponential(RETRY_S, RETRY_CEILING_S),
            before_sleep=self._log_failure,
        )
        while True:
            await self._evaluated.wait()
            self._evaluated.clear()
            try:
                await retrying(self._send_notifications)
            except Exception:
                log.exception("alerts could not be sent")

    async def _send_notifications(self) -> None:
        await send_notifications(self.webhook, self.groups, time.time)
        self._last_failure = None

    def _log_failure(self, state: RetryCallState) -> None:
        error = state.outcome.exception() if state.outcome is not None else None
        if isinstance(error, WebhookError) and error.reason is not self._last_failure:
            self._last_failure = error.reason
            log.warning(
                error.reason.summary,
                reason=error.reason.code,
                detail=error.detail,
                advice=error.reason.advice,
            )
