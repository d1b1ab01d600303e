"""Adds up a life's bill, and checks that the author's deposits cover it."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.loop_time import loop_time
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.services.health import ServiceHealth
from hourglass.operations.declared.connected import find_workflow_feeds
from hourglass.operations.declared.feed import with_feeds
from hourglass.operations.review.funding_review import forecast_on_network, format_wei
from hourglass.testing.life.failures import CheckError
from hourglass.testing.life.report import Report
from hourglass.testing.life.units import DAY, format_moment
from hourglass.testing.life.world import World
from hourglass.workflow.schedules.terms import longest_stream_s


@dataclass(slots=True)
class Books:
    """The author's money. Work that a life leaves out is charged at the forecast of `hourglass release publish`."""

    world: World
    report: Report
    paused_s: float = 0.0
    """The time for which the frequent timers have been paused."""
    _deposited_wei: int = field(init=False)
    _skipped_before_s: int = field(init=False)
    _streams_day_wei: int = field(init=False)
    _timers_day_wei: int = field(init=False)

    async def open(self, healths: Sequence[ServiceHealth]) -> None:
        """Record the funds after the launch."""
        project = self.world.setting.project
        author = self.world.author
        self._deposited_wei = _sum_funds(healths)
        self._skipped_before_s = self.world.clock.skipped_s
        streams = [name for name, definition in project.definitions.items() if longest_stream_s(definition)]
        self._streams_day_wei = await self._forecast_day(streams)
        self._timers_day_wei = await self._forecast_day(author.frequent_workflows)

    def check(self, healths: Sequence[ServiceHealth]) -> None:
        """Update the report. Raises CheckError if the deposits would have run out."""
        report = self.report
        held_wei = _sum_funds(healths)
        skipped_s = self.world.clock.skipped_s - self._skipped_before_s
        deposited_wei = self._deposited_wei + self.world.author.added_wei
        report.bill_wei = deposited_wei - held_wei
        report.skipped_bill_wei = round(
            (skipped_s * self._streams_day_wei + self.paused_s * self._timers_day_wei) / DAY
        )
        report.left_wei = held_wei - report.skipped_bill_wei
        if report.left_wei < 0:
            text = (
                f"The deposits of {format_wei(deposited_wei)} have run out by {format_moment(loop_time())}, with "
                f"{format_wei(report.skipped_bill_wei)} for the ticks and timers between the stories. Raise "
                "`funding.deposit` in hourglass.yaml, or add a story that calls `life.top_up`."
            )
            raise CheckError("money", text)

    async def _forecast_day(self, names: Sequence[str]) -> int:
        project = self.world.setting.project
        account = self.world.author.account
        services = []
        for name in (name for name in names if project.workflows[name].schedules):
            workflow = project.workflows[name]
            definition = project.definitions[name]
            feeds = await find_workflow_feeds(account, project.config, workflow, definition)
            services.append(Service.of(workflow, with_feeds(definition, feeds)))
        vault = await AtCostVault.current(account.chain)
        assert vault is not None
        forecast = await forecast_on_network(vault, services) if services else None
        return 0 if forecast is None else forecast.idle_day + forecast.feed_idle_day


def _sum_funds(healths: Sequence[ServiceHealth]) -> int:
    """Workflows share accounts, but each has its own locked ether."""
    funds = {
        (part.kind, part.address, health.name if part.kind == "locked" else ""): part.wei
        for health in healths
        for part in health.funds or ()
    }
    return sum(funds.values())
