"""The aggregator extension that starts scheduled executions and collects the payments for them."""

from collections.abc import Iterator, Mapping, Sequence

from prometheus_client.metrics_core import Metric as Family

from aggregator.console.node_data import ConsolePage
from aggregator.extension import Extension, Job, NodeCore
from aggregator.extensions.schedules.console_pages import SchedulePages
from aggregator.extensions.schedules.jobs.payments import PaymentWork
from aggregator.extensions.schedules.jobs.pending_actions import PendingActions
from aggregator.extensions.schedules.jobs.renewal_funds import RenewalFunds
from aggregator.extensions.schedules.jobs.renewals import RenewalWork
from aggregator.extensions.schedules.jobs.starts import StartWork
from aggregator.extensions.schedules.jobs.table_needs import ScheduleNeeds
from aggregator.extensions.schedules.metrics import schedule_metric_families
from aggregator.extensions.schedules.sponsorship import classify_start_sponsor
from hourglass.chain.calls import Call
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, Schedules, StartOccurrence
from hourglass.extensions.schedules.contracts.renewals import RenewalAccounts, RenewStream
from hourglass.workflow.identifiers import Address, ExecutionId


class SchedulesExtension(Extension):
    """Aggregator extension for schedules. Without a `Schedules` contract, it runs no jobs and its metrics are zero.

    Args:
        schedules: The client of the schedule contracts.
        renewals: The client of the accounts that pay for replacing streams.
    """

    def __init__(
        self, schedules: Schedules | None, core: NodeCore, renewals: RenewalAccounts | None = None
    ) -> None:
        if renewals is not None:
            core.streams.is_renewal_account = renewals.is_account
        self._authorization = core.source.causes.authorization
        self._starts = None if schedules is None else _build_start_job(core, schedules)
        self._renewals = (
            ()
            if renewals is None or self._starts is None
            else (_build_renewal_job(core, renewals, self._starts),)
        )
        if (starts := self._starts) is not None:
            needs = ScheduleNeeds(core.source, lambda: starts.overview, starts.find_streaming)
            core.outlook.sources.append(needs.list_needs)

    def served_schedules(self) -> Sequence[ScheduleOverview]:
        """Return the schedules that the node tracks, as of its latest poll."""
        return () if self._starts is None else self._starts.overview

    def jobs(self) -> Sequence[Job]:
        """Return the payment job, the start job and the renewal job."""
        return () if self._starts is None else (self._starts.payments, self._starts, *self._renewals)

    def transaction_labels(self) -> Mapping[type[Call], str]:
        """Return the label of transactions that start scheduled executions."""
        return {StartOccurrence: "start", RenewStream: "start"}

    async def classify_sponsor(self, call: Call) -> TransactionCause | None:
        """Return the sponsor category of a scheduled start, or None for any other call."""
        if self._starts is None or isinstance(call, RenewStream):
            return None  # Only executions that the workflow's creator has authorized are renewed.
        return await classify_start_sponsor(self._authorization, self._starts.find_schedule, call)

    def metrics(self) -> Iterator[Family]:
        """Return the metrics of due starts and deposits."""
        renewals = [renewal for job in self._renewals for renewal in job.pending_items()]
        low = [account for job in self._renewals for account in job.funds.low_accounts()]
        return schedule_metric_families(self._starts, renewals, low)

    def console_pages(self) -> Sequence[ConsolePage]:
        """Return the schedule list and the page of a single schedule."""
        return SchedulePages(self._starts).pages()


def _build_renewal_job(core: NodeCore, renewals: RenewalAccounts, starts: StartWork) -> RenewalWork:
    return RenewalWork(
        turns=core.turns,
        stopping=core.stopping,
        renewals=renewals,
        funds=RenewalFunds(renewals, core.source.chain),
        is_timed_schedule=lambda address: address in starts.timed,
        trust_checks=core.trust_checks,
        phases=core.phases,
        source=core.source,
        tables=core.streams.tables,
        send=core.order.send_deferred,
    )


def _build_start_job(core: NodeCore, schedules: Schedules) -> StartWork:
    send = core.order.send_deferred

    def find_streaming() -> dict[Address, ExecutionId]:
        known = core.source.history.executions
        return {known[id].initiator: id for id in sorted(core.ticking.executions()) if id in known}

    return StartWork(
        find_streaming=find_streaming,
        actions=PendingActions(schedules, core.source, core.delivery_checks),
        known_execution=lambda execution: core.source.history.executions.get(execution),
        turns=core.turns,
        stopping=core.stopping,
        schedules=schedules,
        send=send,
        payments=PaymentWork(turns=core.turns, stopping=core.stopping, schedules=schedules, send=send),
        authorization=core.source.causes.authorization,
        poll_interval_s=core.config.chain.poll_interval_s,
    )
