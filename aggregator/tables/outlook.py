"""Forecasts when work stops for want of an operator table, so that alerts come before it does.

Phases, feeds and schedules each report what they need of a table. The forecast applies `judge_table` to each need.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import structlog
from prometheus_client.metrics_core import Metric as Family

from aggregator.attempt.terms import AttemptContext
from aggregator.metrics import STALE, TABLE_DUE, TABLE_REJECTED
from aggregator.sources.phases import PhaseSource
from aggregator.streams.latest import StreamKey
from aggregator.streams.tables import StreamTables
from aggregator.work.phases import PhaseWork
from hourglass.certificate.table_rule import TableFacts, TableFault, TableLimits, TableVerdict, judge_table
from hourglass.chain.tables.acceptance import LATEST, TableCheck, TableId
from hourglass.common.keccak import keccak
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ChainId, OperatorSetId, PhaseIndex

FIRST_POLL_S = 10.0
POLL_INTERVAL_S = 120.0
SHORT_NOTICE_S = 6 * 3_600
"""The notice of a table's expiry on a chain whose tables have no known interval."""
MAX_SETS = 64
"""The most operator sets in the forecast. Those of running phases come first."""


IDLE_AFTER_S = 3_600
"""Seconds without a phase after which an operator set needs no table, unless a schedule uses it."""


log = structlog.get_logger(__name__)


class TableNeed(NamedTuple):
    """The requirements of a phase or a feed for an operator set's tables."""

    operator_set: OperatorSetId
    subject: str
    """Names the phase or feed in alerts, so it must contain no text from an author."""
    limits: TableLimits = TableLimits()
    chain_id: ChainId | None = None
    """The feed's chain. None for a phase, to which the state machine's limit applies too."""
    stops_at: int | None = None
    """The time at which the table of a running execution expires, if that is before the execution ends."""
    is_idle: bool = False
    """True for a schedule without a stream that a quorum serves. Any creator can add one without paying a fee."""


class _Forecast(NamedTuple):
    subject: str
    chain_id: ChainId
    facts: TableFacts
    verdict: TableVerdict
    stops_at: int | None


def needs_to_start(workflow: RegisteredWorkflow, first: int = 0) -> Iterator[TableNeed]:
    """Yield what each phase of a workflow needs in order to start, from index `first` on."""
    for index, phase in enumerate(workflow.definition.phases[first:], first):
        yield TableNeed(
            workflow.operator_set(PhaseIndex(index)),
            f"Phase {index} of workflow 0x{workflow.workflow_id.hex()}",
            TableLimits(min_stake=phase.required_stake, needed_s=phase.timeout_s),
        )


@dataclass(slots=True)
class TableOutlook:
    """The latest table of each operator set in use, on each chain. Use it only from the event loop."""

    checks: Mapping[ChainId, TableCheck]
    """The check of each chain, starting with the source chain."""
    sources: list[Callable[[], Awaitable[Iterable[TableNeed]]]] = field(default_factory=list)
    """Functions that list current needs. Each may raise ChainError, which keeps its previous needs."""
    _needs: dict[int, list[TableNeed]] = field(default_factory=dict)
    _latest: dict[tuple[OperatorSetId, ChainId], TableFacts | None] = field(default_factory=dict)
    _forecasts: dict[str, list[_Forecast]] = field(default_factory=dict)

    async def run(self) -> None:
        """Refresh the forecast until cancelled."""
        await asyncio.sleep(FIRST_POLL_S)
        while True:
            await self.refresh()
            await asyncio.sleep(POLL_INTERVAL_S)

    async def refresh(self) -> None:
        """Read the needs and the latest tables. A failed read keeps the previous value."""
        needs = await self._list_needs()
        self._latest = {key: facts for key, facts in self._latest.items() if key[0] in needs}
        async with asyncio.TaskGroup() as group:
            for chain_id in self.checks:
                group.create_task(self._read_chain(chain_id, needs))
        self._forecasts = {str(key): list(self._forecast(key, of_set)) for key, of_set in needs.items()}

    async def _list_needs(self) -> dict[OperatorSetId, list[TableNeed]]:
        by_set: dict[OperatorSetId, list[TableNeed]] = {}
        for number, source in enumerate(self.sources):
            try:
                self._needs[number] = list(dict.fromkeys(await source()))
            except ChainError as error:
                log.info("the uses of operator tables could not be read", reason=error.reason.code)
            for need in self._needs.get(number, ()):
                if need.operator_set in by_set or len(by_set) < MAX_SETS:
                    by_set.setdefault(need.operator_set, []).append(need)
        return by_set

    async def _read_chain(self, chain_id: ChainId, sets: Iterable[OperatorSetId]) -> None:
        for operator_set in sets:
            try:
                self._latest[operator_set, chain_id] = await self.checks[chain_id](
                    TableId(operator_set, LATEST)
                )
            except ChainError as error:
                log.info("the latest table could not be read", chain=chain_id, reason=error.reason.code)

    def _forecast(self, operator_set: OperatorSetId, needs: list[TableNeed]) -> Iterator[_Forecast]:
        source, *destinations = self.checks
        receivers = [
            TableNeed(operator_set, "The deliveries contract", facts.receiver, chain_id)
            for chain_id in destinations
            if (facts := self._latest.get((operator_set, chain_id))) and facts.receiver
        ]
        for need in (*needs, *receivers):
            chain_id = need.chain_id or source
            limits = need.limits
            if (facts := self._latest.get((operator_set, chain_id))) is None:
                continue
            if need.chain_id is None and facts.receiver is not None:
                limits = replace(limits, max_age_s=facts.receiver.max_age_s)
            verdict = judge_table(facts, limits)
            due_at = facts.overdue_at or facts.latest
            if need.is_idle and verdict.valid_until is not None and verdict.valid_until < due_at:
                # Even punctual tables cannot cover this timeout, so it would keep the whole set's alerts firing.
                verdict = judge_table(facts, replace(limits, needed_s=0))
            stops_at = _earliest((verdict.valid_until, need.stops_at))
            yield _Forecast(need.subject, chain_id, facts, verdict, stops_at)

    def metric_families(self) -> Iterator[Family]:
        """Yield the metrics on which the table alerts are based."""
        sets = self._forecasts.items()
        stops = {name: _earliest(forecast.stops_at for forecast in of_set) for name, of_set in sets}
        due = {name: _earliest(forecast.facts.overdue_at for forecast in of_set) for name, of_set in sets}
        yield STALE.with_samples({(name,): at for name, at in stops.items() if at is not None})
        yield TABLE_DUE.with_samples({(name,): at for name, at in due.items() if at is not None})
        yield TABLE_REJECTED.with_samples(
            {
                (name, forecast.verdict.reason.code): 1
                for name, of_set in sets
                for forecast in of_set
                if not forecast.verdict.is_accepted
            }
        )

    def warnings(self) -> list[HourglassError]:
        """Return the most urgent problem of each operator set. A lack of stake can last, so it is listed separately."""
        return [
            problem
            for operator_set in self._forecasts
            for lacks_stake in (True, False)
            if (problem := self._find_problem(operator_set, lacks_stake))
        ]

    def _find_problem(self, operator_set: str, lacks_stake: bool) -> HourglassError | None:
        """Return what rejects a set's latest table, or else what stops first if no table is expected in time."""
        forecasts = sorted(
            (
                forecast
                for forecast in self._forecasts[operator_set]
                if (forecast.verdict.fault is TableFault.TOO_LITTLE_STAKE) == lacks_stake
            ),
            key=lambda forecast: forecast.stops_at or float("inf"),
        )
        for subject, chain_id, facts, verdict, _ in forecasts:
            if not verdict.is_accepted:
                detail = (
                    f"{subject} on chain {chain_id} cannot use operator set {operator_set}. {verdict.detail}"
                )
                problem = HourglassError(verdict.reason, detail)
                if facts.is_handed_over:
                    problem.advice = verdict.advice
                return problem
        for subject, chain_id, facts, _, stops_at in forecasts:
            if facts.overdue_at is not None and facts.as_of > facts.overdue_at:
                detail = (
                    f"Chain {chain_id} has no table of {operator_set} after {format_timestamp(facts.latest)}."
                )
                if stops_at is not None:
                    detail += f" {subject} needs a newer one by {format_timestamp(stops_at)}."
                problem = HourglassError(Reason.TABLE_OVERDUE, detail)
                problem.advice = facts.remedy_for_age.value
                return problem
            if stops_at is not None and stops_at < (facts.overdue_at or facts.as_of + SHORT_NOTICE_S):
                detail = f"{subject} on chain {chain_id} needs a newer table by {format_timestamp(stops_at)}."
                return HourglassError(Reason.TABLE_STALE, detail)
        return None


def _earliest(times: Iterable[int | None]) -> int | None:
    return min((time for time in times if time is not None), default=None)


async def list_running_needs(
    works: Iterable[PhaseWork], source: PhaseSource, tables: StreamTables
) -> list[TableNeed]:
    """Return the needs of recent phases, of the phases that follow open ones, and of feeds. Raises ChainError."""
    needs = list[TableNeed]()
    streams = dict[StreamKey, list[AttemptContext]]()
    for driver in [driver for work in works for driver in work.all_drivers()]:
        terms = driver.session.terms
        if terms.is_declined or driver.seconds_since_close >= IDLE_AFTER_S:
            continue
        needs.append(TableNeed(terms.operator_set, "A new phase"))
        if driver.closed_at is None and (execution := source.history.executions.get(terms.slot.execution_id)):
            index = terms.slot.phase_index
            needs += needs_to_start(await source.workflow(execution.workflow_id), index + 1)
            streams.setdefault((execution.workflow_id, index, keccak(terms.payload)), []).append(terms)
    for key, attempts in streams.items():
        needs += _list_feed_needs(key, max(attempts, key=lambda terms: terms.started.deadline), tables)
    return needs


def _list_feed_needs(key: StreamKey, last: AttemptContext, tables: StreamTables) -> Iterator[TableNeed]:
    """Yield the needs of a stream's feeds. `last` is the attempt that ends last."""
    table = TableId(last.operator_set, last.started.reference_timestamp)
    for chain_id, feed in tables.feeds_of(key).items():
        verdict = tables.judge(table, chain_id, key)
        expiry = None if verdict is None else verdict.valid_until
        stops_at = expiry if expiry is not None and expiry < last.started.deadline else None
        yield TableNeed(
            last.operator_set, f"The feed of workflow 0x{key[0].hex()}", feed.limits, chain_id, stops_at
        )
