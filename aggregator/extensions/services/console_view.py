"""View models for the services on the console's first page. This module does no I/O, and judges nothing."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from aggregator.console.formats import DisplayState, Icon
from aggregator.extensions.services.console_listing import ServiceKey
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.extensions.services.activity import DayActivity
from hourglass.extensions.services.health import ServiceHealth, ServiceState
from hourglass.extensions.services.text import describe_service, describe_state, with_names
from hourglass.records.names import Names

ICONS = {
    ServiceState.UNHEALTHY: Icon.FAILED,
    ServiceState.AT_RISK: Icon.WARNING,
    ServiceState.UNKNOWN: Icon.WAITING,
    ServiceState.IDLE: Icon.STOPPED,
    ServiceState.HEALTHY: Icon.DONE,
}
MIN_BAR_HEIGHT = 0.04
"""The height of the smallest amount above zero, so that it differs from none."""


@dataclass(frozen=True, slots=True)
class DayBar:
    """One day's bar. Its height is a fraction of the chart's."""

    day: str
    text: str
    height: float


@dataclass(frozen=True, slots=True)
class DailyChart:
    """One quantity over the last days, oldest first."""

    title: str
    total: str
    highest: str
    """The amount at the top of the scale, or an empty string if every day has none."""
    bars: tuple[DayBar, ...]


@dataclass(frozen=True, slots=True)
class ServiceCard:
    """One service, in the words of `hourglass status`."""

    key: ServiceKey
    state: ServiceState
    health: ServiceHealth | None = None
    """None until the service has been read."""
    charts: tuple[DailyChart, ...] = ()
    targets: tuple[str, ...] = ()
    """The named contracts that the last effect called, each with its address."""

    @property
    def badge(self) -> DisplayState:
        """The state's icon and word."""
        return DisplayState(ICONS[self.state], describe_state(self.state).capitalize())

    @property
    def lines(self) -> list[tuple[str, str]]:
        """The labelled lines. A continued line has an empty label."""
        return [] if self.health is None else list(describe_service(self.health))


def build_card(
    key: ServiceKey, health: ServiceHealth, days: Sequence[DayActivity] | None, names: Names
) -> ServiceCard:
    """Build a service's card. It has no charts if the activity could not be read."""
    calls = health.last_effect.calls if health.last_effect else ()
    health = with_names(health, names)
    targets = tuple(dict.fromkeys(names.label(call.to) for call in calls if call.to in names.contracts))
    if not days:
        return ServiceCard(key, health.state, health, (), targets)
    actions = _build_chart("Actions", {day.start: day.actions for day in days}, "{:,}".format)
    spending = _build_chart("Spending", {day.start: day.spent_wei for day in days}, format_ether)
    return ServiceCard(key, health.state, health, (actions, spending), targets)


def _build_chart(title: str, amounts: dict[int, int], format_amount: Callable[[int], str]) -> DailyChart:
    highest = max(amounts.values())
    bars = tuple(
        DayBar(
            f"{datetime.fromtimestamp(start, UTC):%b %d}",
            format_amount(amount),
            max(amount / highest, MIN_BAR_HEIGHT) if amount else 0.0,
        )
        for start, amount in amounts.items()
    )
    return DailyChart(
        title, format_amount(sum(amounts.values())), format_amount(highest) if highest else "", bars
    )
