"""Collects the facts about a service from the chains, the aggregators and the bus."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import product
from math import ceil

from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.endpoints.one_reading import one_reading
from hourglass.chain.port import Chain
from hourglass.chain.tables.acceptance import LATEST, TableId
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.stream_feed import read_table_limits
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.renewals import RenewalAccount
from hourglass.extensions.services.activity import ActivityCounter, DayActivity
from hourglass.extensions.services.events.facts import EventHistory
from hourglass.extensions.services.events.reader import AccountReader, AccountReading
from hourglass.extensions.services.facts import (
    DeclaredService,
    Receiver,
    Run,
    ServiceFacts,
    TableUse,
    separate_payloads,
)
from hourglass.extensions.services.funds import list_vaults, read_gas_funds, read_vault_funds
from hourglass.extensions.services.health import ServiceFunds, ServiceHealth
from hourglass.extensions.services.receivers import ReceiverReader
from hourglass.extensions.services.recent_logs import RecentLogs
from hourglass.extensions.services.runs import (
    EDGE_RUNS,
    MACHINE,
    MAX_RUNS,
    RunReader,
    Start,
    add_awaited_deliveries,
    check_cause,
    find_latest_start,
    find_starts,
    longest_days,
    read_creation_time,
)
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.extensions.services.triggers import (
    is_budget_exposed,
    list_event_schedules,
    read_schedules,
    read_trigger,
)
from hourglass.extensions.services.verdict import judge_service
from hourglass.records.progress import MAX_PROGRESS_EXECUTIONS
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.recovery import Step
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, ExecutionId, PhaseIndex
from hourglass.workflow.schedules.occurrences import measure_gaps
from hourglass.workflow.schedules.terms import DAY_S

MIN_DAYS = 7
"""The days of history that are read for every service."""
MAX_DAYS = 62
"""The most days of history that are read. Only a long execution or a rare schedule needs more than the minimum."""
MAX_LOCKS = 100
"""The most running executions of events whose locked ether is read."""
YOUNG_S = 2 * DAY_S
"""The age up to which a service's searches stop at the budget. Later, a daily check could otherwise never catch up."""
YOUNG_BLOCKS = 14_400
"""A service with fewer blocks to search counts as young at any age."""


@dataclass(slots=True)
class ServiceReader:
    """Reads services of one network. Keep it between reads, because it caches what cannot change."""

    sources: ServiceSources
    _logs: dict[ChainId, RecentLogs] = field(default_factory=dict)
    _runs: RunReader = field(default_factory=RunReader)
    _accounts: AccountReader = field(init=False)

    def __post_init__(self) -> None:
        self._accounts = AccountReader(self.sources)

    async def read_events(
        self, creator: Address, name: str, urgent: Collection[bytes] = ()
    ) -> AccountReading | None:
        """Return only the account of events, or None if the service has no event schedule. Raises ChainError.

        The events of the `urgent` transactions are read first.
        """
        facts = ServiceFacts(name=name, creator=creator)
        chain = self.sources.chain
        with one_reading():
            latest = await chain.latest_workflow(creator, name)
            if latest is None or not (schedules := await list_event_schedules(self.sources, creator, name)):
                return None
            facts = replace(facts, now=(await chain.head()).timestamp)
            survey = _Survey(
                self.sources, self._logs, self._runs, self._accounts, creator, DeclaredService(name), facts
            )
            survey.created_at = await read_creation_time(chain, latest)
            window = survey.window = await survey.open_window(chain, MIN_DAYS)
            reading = await survey.read_account(window, latest, schedules, MIN_DAYS, urgent)
            # An endpoint that lags hides the latest deliveries.
            return reading._replace(blind_spots=(*reading.blind_spots, *survey.facts.unread))

    async def read_health(self, creator: Address, service: DeclaredService) -> ServiceHealth:
        """Return the verdict on a service. A failed read is a problem in the verdict, not an exception."""
        return judge_service((await self._survey(creator, service)).facts)

    async def read_with_activity(
        self, creator: Address, name: str
    ) -> tuple[ServiceHealth, Sequence[DayActivity] | None]:
        """Return the verdict and the last days' activity, oldest first. The activity is None if a read failed."""
        survey = await self._survey(creator, DeclaredService(name))
        try:
            activity = await survey.count_activity()
        except HourglassError:
            activity = None
        return judge_service(survey.facts), activity

    async def _survey(self, creator: Address, service: DeclaredService) -> _Survey:
        facts = ServiceFacts(
            name=service.name,
            creator=creator,
            declared_triggers=service.triggers,
            token_calls=service.token_calls,
        )
        survey = _Survey(self.sources, self._logs, self._runs, self._accounts, creator, service, facts)
        with survey.noting_failure("The chain"), one_reading():
            await survey.run()
            survey.compare_receivers()
            await survey.report_coverage()
        return survey


@dataclass(slots=True)
class _Survey:
    """One read of one service. A part that fails leaves the other parts intact."""

    sources: ServiceSources
    logs: dict[ChainId, RecentLogs]
    runs: RunReader
    accounts: AccountReader
    creator: Address
    service: DeclaredService
    facts: ServiceFacts
    window: Window | None = None
    created_at: int = 0
    """The time at which the first version was registered, or 0 if unknown."""
    starts: Sequence[Start] = ()
    running: list[ExecutionId] = field(default_factory=list)
    """The running executions of the account's events, oldest event first."""
    serving: frozenset[ExecutionId] = frozenset()
    """The executions that work on one of the account's events, or have done so."""
    payloads: Sequence[bytes] = ()
    starters: set[Address] = field(default_factory=set)
    readers: list[tuple[ReceiverReader, list[Receiver]]] = field(default_factory=list)

    @contextmanager
    def noting_failure(self, subject: str) -> Iterator[None]:
        try:
            yield
        except HourglassError as error:
            self._note(f"{subject} could not be read. {error}")

    def _note(self, text: str) -> None:
        self.facts = replace(self.facts, unread=(*self.facts.unread, text))

    async def open_window(self, chain: Chain, days: int) -> Window:
        cache = self.logs.setdefault(chain.chain_id, RecentLogs(chain))
        is_source = chain is self.sources.chain
        cache.cut_at = 0
        floor = BlockNumber(await chain.start_block() + 1 if is_source else 0)
        # Another chain's clock may differ.
        window = await Window.open(cache, days, self.created_at - (0 if is_source else DAY_S), floor)
        with self.noting_failure(f"The current state of chain {chain.chain_id}"):
            await chain.check_lag(window.head, chain.clock())
        age_s = self.facts.now - self.created_at
        blocks = window.head.number - window.first
        is_young = age_s < YOUNG_S or blocks < YOUNG_BLOCKS
        return replace(window, may_stop=self.window.may_stop if self.window else is_young)

    async def run(self) -> None:
        sources = self.sources
        chain = sources.chain
        latest = await chain.latest_workflow(self.creator, self.facts.name)
        self.facts = replace(self.facts, now=(await chain.head()).timestamp, latest=latest)
        if latest is None:
            return
        if sources.find_faults is not None:
            faults = await sources.find_faults(latest, self.service.suspects)
            self.facts = replace(self.facts, faults=tuple(faults))
        self._note_missing_settings()
        schedules = await read_schedules(sources, self.creator, self.facts.name)
        renewal = None if sources.renewals is None else await sources.renewals.account_of(self.creator)
        days = _days_to_search(latest, schedules)
        self.created_at = await read_creation_time(chain, latest)
        window = self.window = await self.open_window(chain, days)
        await self._find_starts(window, latest, schedules, renewal)
        self.payloads = separate_payloads(schedules)
        runs = await self._read_runs(window)
        waiting = await self._add_account(window, latest, schedules, days)
        is_paused = bool(await window.view(MACHINE, chain.state_machine, "paused"))
        served = tuple(run for run in runs if not self._is_refused(run))
        self.facts = replace(self.facts, now=window.head.timestamp, runs=served, is_paused=is_paused)
        await self._add_triggers(window, latest, schedules, waiting)
        await self._read_chains(window, latest, days, schedules, renewal)
        await self._add_vault_switch()
        await self._add_operators(latest)

    def _note_missing_settings(self) -> None:
        if self.sources.schedules is None and self.facts.declared_triggers:
            self._note("The network file has no `chain.schedules`, so the schedules could not be read.")
        if self.sources.deliveries is None:
            self._note("The network file has no `chain.deliveries`, so the consumers could not be read.")

    async def _find_starts(
        self,
        window: Window,
        latest: RegisteredWorkflow,
        schedules: Sequence[ScheduleOverview],
        renewal: RenewalAccount | None,
    ) -> None:
        """Set `starters` and `starts`. If the search of logs was cut short, add each timed schedule's latest start."""
        deliveries = self.sources.deliveries
        self.starters = {self.creator, *(overview.schedule for overview in schedules)}
        if renewal is not None:
            self.starters.add(renewal.address)
        self.starts = await find_starts(window, latest, self.starters, deliveries)
        if not window.cache.cut_at or deliveries is None:
            return
        count = await deliveries.count_executions_before(BlockNumber(window.head.number + 1))
        earlier = [
            await find_latest_start(
                self.sources.chain, latest, overview.schedule, overview.usage.timing.payload, count
            )
            for overview in schedules
            if overview.is_active and overview.usage and overview.usage.timing
        ]
        self.starts = sorted({*self.starts, *filter(None, earlier)}, reverse=True)

    async def _read_runs(self, window: Window) -> list[Run]:
        """Read the latest executions, and the latest ones of each payload that is judged separately."""
        chosen = {start.execution for start in self.starts[:MAX_RUNS]}
        for payload in self.payloads:
            chosen.update([start.execution for start in self.starts if start.payload == payload][:EDGE_RUNS])
        runs = [
            await check_cause(window, await self.runs.read(window, start))
            for start in self.starts
            if start.execution in chosen
        ]
        if (deliveries := self.sources.deliveries) is None:
            return runs
        return [await add_awaited_deliveries(window, deliveries.address, run) for run in runs]

    async def _add_triggers(
        self,
        window: Window,
        latest: RegisteredWorkflow,
        schedules: Sequence[ScheduleOverview],
        waiting: Mapping[Address, EventHistory],
    ) -> None:
        """Add the aggregators' reports, and the state of each schedule."""
        sources = self.sources
        runs = self.facts.runs
        reports = tuple(await sources.read_progress(_choose_reported(runs)))
        triggers = [
            await read_trigger(
                sources, window, latest, overview, runs, reports, waiting.get(overview.schedule)
            )
            for overview in schedules
        ]
        is_exposed = await is_budget_exposed(sources, schedules)
        self.facts = replace(
            self.facts, reports=reports, triggers=tuple(triggers), is_budget_exposed=is_exposed
        )

    async def _add_vault_switch(self) -> None:
        if (find_switch := self.sources.find_vault_switch) is not None:
            with self.noting_failure("The next fee vault"):
                switch = await find_switch(self.creator)
                self.facts = replace(self.facts, vault_switch=switch)

    async def _add_operators(self, latest: RegisteredWorkflow) -> None:
        """Add the operator tables, and the operators' state on the bus."""
        with self.noting_failure("The operator tables"):
            tables = tuple(await self._read_tables(latest))
            self.facts = replace(self.facts, tables=tables)
        if self.sources.read_presence is not None:
            with self.noting_failure("The operators' state on the bus"):
                presence = await self.sources.read_presence(latest)
                self.facts = replace(self.facts, presence=presence)

    def _is_refused(self, run: Run) -> bool:
        """Return True if an execution names a real event, but does no work for it. Anyone can start such executions."""
        execution = run.state.execution_id
        return execution in self.facts.accounted and not (
            run.completions or run.is_void or execution in self.serving
        )

    async def read_account(
        self,
        window: Window,
        latest: RegisteredWorkflow,
        schedules: Sequence[ScheduleOverview],
        days: int,
        urgent: Collection[bytes] = (),
    ) -> AccountReading:
        async def open_destination(chain_id: ChainId) -> Window:
            return await self.open_window(self.sources.destinations[chain_id].chain, days)

        return await self.accounts.read(window, open_destination, latest, schedules, urgent)

    async def _add_account(
        self, window: Window, latest: RegisteredWorkflow, current: Sequence[ScheduleOverview], days: int
    ) -> dict[Address, EventHistory]:
        """Add the account of events, and return each schedule's oldest event that awaits its start."""
        waiting = dict[Address, EventHistory]()
        with self.noting_failure("The account of events"):
            refreshed = {overview.schedule: overview for overview in current}
            listed = await list_event_schedules(self.sources, self.creator, self.facts.name)
            if not (schedules := [refreshed.get(overview.schedule, overview) for overview in listed]):
                return waiting
            reading = await self.read_account(window, latest, schedules, days)
            addresses = {overview.schedule for overview in schedules}
            accounted = reading.executions.union(
                start.execution for start in self.starts if start.initiator in addresses
            )
            self.facts = replace(
                self.facts, events=reading.account, event_gaps=reading.gaps, accounted=accounted
            )
            self.serving = reading.list_serving()
            for _, history in sorted(reading.histories.items()):
                self.running += (
                    execution.start.execution for execution in history.executions if execution.is_running
                )
                # A third party's execution that got no result has changed nothing.
                if history.need.step in (Step.START, Step.RESTART) and history.need.reason is None:
                    waiting.setdefault(history.schedule.address, history)
        return waiting

    async def _read_chains(
        self,
        window: Window,
        latest: RegisteredWorkflow,
        days: int,
        schedules: Sequence[ScheduleOverview],
        renewal: RenewalAccount | None,
    ) -> None:
        """Read the receivers and the funds on every chain."""
        sources = self.sources
        failures = len(self.facts.unread)
        lifetime = replace(await window.with_earlier_blocks(self.created_at), may_stop=True)
        vaults = await list_vaults(lifetime)
        locking = dict.fromkeys(
            (*(run.state.execution_id for run in self.facts.runs), *self.running[-MAX_LOCKS:])
        )
        in_vaults = read_vault_funds(window, self.creator, schedules, renewal, list(locking), vaults)
        funds = [vault_funds async for vault_funds in in_vaults]
        if sources.deliveries is not None:
            funds += await self._read_chain(window, sources.deliveries.address, latest)
        for chain_id in await self._list_destinations(lifetime, latest):
            if (destination := sources.destinations.get(chain_id)) is None:
                self._note(f"The service delivers to chain {chain_id}, which the network's `chains` lacks.")
                continue
            with self.noting_failure(f"Chain {chain_id}"):
                funds += await self._read_chain(
                    await self.open_window(destination.chain, days), destination.deliveries, latest
                )
        if len(self.facts.unread) == failures:
            since = window.since + longest_days(latest) * DAY_S
            self.facts = replace(self.facts, funds=tuple(funds), searched_since=since)

    async def _list_destinations(self, window: Window, latest: RegisteredWorkflow) -> list[ChainId]:
        """Return the other chains on which the latest version has a consumer, or the project has a contract."""
        if (reports := self.sources.reports) is None:
            return []
        logs = await window.logs("Reports", reports.address, "RemoteConsumerSet", latest.workflow_id)
        slots = {
            (PhaseIndex(int.from_bytes(log.topics[2])), ChainId(int.from_bytes(log.topics[3])))
            for log in logs
        }
        if window.cache.cut_at:
            declared = {ChainId(chain) for _, chain in self.service.receivers if chain}
            known = declared.union(self.sources.destinations)
            slots.update(product(map(PhaseIndex, range(len(latest.definition.phases))), known))
        pulled = {chain_id for chain_id, _ in self.service.contracts}.intersection(self.sources.destinations)
        return sorted(
            {*map(ChainId, pulled)}
            | {slot[1] for slot in sorted(slots) if await reports.get_consumer(latest.workflow_id, *slot)}
        )

    async def _read_chain(
        self, window: Window, deliveries: Address, latest: RegisteredWorkflow
    ) -> list[ServiceFunds]:
        assert self.window is not None
        reader = ReceiverReader(
            self.sources,
            window,
            deliveries,
            latest,
            self.starts,
            self.facts.runs,
            self.payloads,
            [trigger.schedule for trigger in self.facts.triggers],
            self.runs,
            self.window,
            self.facts.reports,
            self.facts.accounted,
            self.service.fixed_calls,
        )
        receivers = await reader.read_all(
            address for chain_id, address in self.service.contracts if chain_id == window.chain.chain_id
        )
        self.readers.append((reader, receivers))
        self.facts = replace(self.facts, receivers=(*self.facts.receivers, *receivers))
        feeds = [receiver.address for receiver in receivers if receiver.feed and not receiver.is_pulled]
        if not feeds and window.chain is self.sources.chain:
            return []
        funds = await read_gas_funds(await window.with_earlier_blocks(window.since), self.creator, feeds)
        return [funds] if funds else []

    async def _read_tables(self, latest: RegisteredWorkflow) -> list[TableUse]:
        checks = self.sources.tables
        source = self.sources.chain.chain_id
        uses = []
        for index, phase in enumerate(latest.definition.phases):
            table = await checks[source](TableId(latest.operator_set(PhaseIndex(index)), LATEST))
            max_age_s = table.receiver.max_age_s if table and table.receiver else 0
            limits = TableLimits(
                max_age_s=max_age_s, min_stake=phase.required_stake, needed_s=phase.timeout_s
            )
            uses.append(TableUse(f"Phase {phase.name!r}", table, limits, is_for_start=not phase.dependencies))
        has_own_tables = any(use.table and use.table.is_own for use in uses)
        for reader, receivers in self.readers:
            chain = reader.window.chain
            for receiver in (
                candidate for candidate in receivers if candidate.feed or chain.chain_id != source
            ):
                table = await checks[chain.chain_id](TableId(latest.operator_set(receiver.phase), LATEST))
                limits = (
                    await read_table_limits(chain, receiver.address)
                    if receiver.feed
                    else (table and table.receiver) or TableLimits()
                )
                subject = f"{receiver.address} on chain {chain.chain_id}"
                is_handed_over = has_own_tables and chain.chain_id != source
                uses.append(TableUse(subject, table, limits, is_handed_over=is_handed_over))
        return uses

    def compare_receivers(self) -> None:
        """Note the declared consumers and feeds that the chains lack, as after an interrupted publication."""
        latest = self.facts.latest
        source = self.sources.chain.chain_id
        if latest is None or self.facts.searched_since is None or self.sources.deliveries is None:
            return
        names = [phase.name for phase in latest.definition.phases]
        present = {
            (name, receiver.chain_id)
            for receiver in self.facts.receivers
            if not receiver.is_pulled
            for name in (names[receiver.phase], None)
        }
        declared = {
            (name, chain_id or source) for name, chain_id in self.service.receivers if name in (None, *names)
        }
        if self.sources.reports is None and any(chain_id != source for _, chain_id in declared):
            self._note(
                "The network file has no `chain.reports`, so the consumers on other chains could not be read."
            )
            self.facts = replace(self.facts, funds=None)
            declared = {slot for slot in declared if slot[1] == source}
        missing = (
            f"a feed on chain {chain_id}" if name is None else f"a consumer of {name!r} on chain {chain_id}"
            for name, chain_id in declared - present
        )
        self.facts = replace(self.facts, missing_receivers=tuple(sorted(missing)))

    async def report_coverage(self) -> None:
        """Record the time from which the searches are complete, if one of them stopped at the budget."""
        windows = filter(None, (self.window, *(reader.window for reader, _ in self.readers)))
        if times := [await window.time_of(window.cache.cut_at) for window in windows if window.cache.cut_at]:
            self.facts = replace(self.facts, cut_at=max(times))
            if self.window and self.window.may_stop:
                self.facts = replace(self.facts, lacks_history=True, searched_since=max(times))

    async def count_activity(self) -> Sequence[DayActivity] | None:
        if self.window is None or self.facts.searched_since is None or self.facts.lacks_history:
            return None
        counter = ActivityCounter(Counter(), Counter())
        now = self.window.head.timestamp
        await counter.add_executions(self.window, self.creator, self.starts, self.starters)
        for reader, receivers in self.readers:
            # Several phases can share a forwarder.
            for receiver in {candidate.address: candidate for candidate in receivers}.values():
                await counter.add_receiver(reader, receiver)
        if not self.facts.receivers:
            await counter.add_actions(self.window, [start.block for start in self.starts])
        return counter.days(now - MIN_DAYS * DAY_S, now)


def _choose_reported(runs: Sequence[Run]) -> list[ExecutionId]:
    """Return the executions whose progress is requested from the aggregators, the most important first."""
    # Between two executions of a `watch`, aggregators keep its record under the one that has ended.
    current = [run.state.execution_id for run in runs if run.state.open_phases or run in runs[:2]]
    lacking = [run.state.execution_id for run in runs if run.expired_gates or run.has_timeout]
    return list(dict.fromkeys(current + lacking))[:MAX_PROGRESS_EXECUTIONS]


def _days_to_search(latest: RegisteredWorkflow, schedules: Sequence[ScheduleOverview]) -> int:
    """Return a period with each schedule's latest occurrence, and the start of each execution with a recent effect."""
    timings = [
        schedule.usage.timing
        for schedule in schedules
        if schedule.is_active and schedule.usage and schedule.usage.timing
    ]
    periods = [2 * measure_gaps(timing).longest_s / DAY_S for timing in timings]
    return min(MAX_DAYS, ceil(max((MIN_DAYS, *periods))) + longest_days(latest))
