"""Evaluates the alert rules on a node's own metrics every 5 seconds, and sends the alerts to a webhook.

Evaluation and sending run in separate tasks, so a slow webhook blocks neither evaluation nor the node. Failed
notifications are retried with exponential backoff, each time with the current state. No state is persisted: after a
restart, alerts whose conditions still hold fire again.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import structlog
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type, wait_exponential

from hourglass.errors import HourglassError, WebhookError
from hourglass.monitoring.alerts.alert_group import AlertGroup, CauseOf, body
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES, Rule
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.monitoring.config import AlertsConfig
from hourglass.monitoring.metrics import Exposition
from hourglass.reasons import Reason, reason_by_code

LOOK_S = 5.0
RETRY_S = 1.0
RETRY_CEILING_S = 60.0
READ_FROM_CHAIN = ("HourglassNodeNotReady", "HourglassBalanceLow", "HourglassChainLags", "HourglassEventsLag")
"""Alerts whose inputs cost requests to the RPC endpoint."""

log = structlog.get_logger(__name__)


@asynccontextmanager
async def telling_alerts(
    config: AlertsConfig | None,
    exposition: Exposition,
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
    groups = [AlertGroup(rule, node) for rule in rules_of(config)]
    watch = AlertWatch(exposition, Webhook.from_config(config), groups, cause_of, reuse_of(config))
    async with asyncio.TaskGroup() as group:
        tasks = (
            group.create_task(watch.look(), name="alerts"),
            group.create_task(watch.tell(), name="webhook"),
        )
        try:
            with exposition.lag.measured():
                yield
        finally:
            for task in tasks:
                task.cancel()


def rules_of(config: AlertsConfig) -> Iterable[Rule]:
    """Yield the rules that `config` does not disable, with their configured `after_s`."""
    for rule in RULES:
        after_s = config.after_s.get(rule.name, rule.after_s)
        if after_s is not None:
            yield replace(rule, after_s=after_s)


def reuse_of(config: AlertsConfig) -> float:
    """Return the `reuse` argument for `Readiness.failures`. Alerts that are set to fire sooner get fresher values."""
    configured = {rule.name: rule.after_s for rule in rules_of(config)}
    costly = (rule for rule in RULES if rule.name in READ_FROM_CHAIN and rule.name in configured)
    return min([1.0, *(configured[rule.name] / rule.after_s for rule in costly if rule.after_s)])


@dataclass(slots=True)
class AlertWatch:
    """Evaluates one node's alert rules and sends notifications to the webhook."""

    exposition: Exposition
    webhook: Webhook
    groups: list[AlertGroup]
    cause_of: CauseOf
    reuse: float = 0.0
    _numbers: MetricHistory = field(default_factory=MetricHistory)
    _looked: asyncio.Event = field(default_factory=asyncio.Event)
    _trouble: Reason | None = None
    """The last logged reason for a webhook failure, kept so that the same failure is not logged repeatedly."""

    async def look(self) -> None:
        """Evaluate the rules periodically until cancelled."""
        while True:
            try:
                await self._look()
            except Exception:
                # An error in alerts must not stop the node.
                log.exception("alerts were not looked for")
            await asyncio.sleep(LOOK_S)

    async def _look(self) -> None:
        failures = await self.exposition.readiness.failures(self.reuse)
        families = await self.exposition.families(failures)
        # Correct for a fast local clock, which has its own alert and must not make blocks appear stale.
        self._numbers.update(families, time.time() - max(0.0, self.exposition.surroundings.bus.clock_ahead_s))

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
            group.look(self._numbers, cause_of)
        self._looked.set()

    async def tell(self) -> None:
        """Send due notifications after each evaluation, retrying with backoff, until cancelled."""
        retrying = AsyncRetrying(
            retry=retry_if_exception_type(WebhookError),
            wait=wait_exponential(RETRY_S, RETRY_CEILING_S),
            before_sleep=self._say_why,
        )
        while True:
            await self._looked.wait()
            self._looked.clear()
            try:
                await retrying(self._tell)
            except Exception:
                log.exception("alerts could not be sent")

    async def _tell(self) -> None:
        """Send all due notifications, even if some fail. Raises the last `WebhookError`."""
        last_error: WebhookError | None = None
        for group in self.groups:
            notice = group.offer(time.time())
            if notice is None:
                continue
            try:
                await self.webhook.post(body(notice))
            except WebhookError as error:
                last_error = error
                continue
            group.told(notice, time.time())
            log.info("alerts sent", alert=group.rule.name, firing=len(notice.firing), over=len(notice.over))
        if last_error is not None:
            raise last_error
        self._trouble = None

    def _say_why(self, state: RetryCallState) -> None:
        error = state.outcome.exception() if state.outcome is not None else None
        if isinstance(error, WebhookError) and error.reason is not self._trouble:
            self._trouble = error.reason
            log.warning(
                error.reason.summary,
                reason=error.reason.code,
                detail=error.detail,
                advice=error.reason.advice,
            )
