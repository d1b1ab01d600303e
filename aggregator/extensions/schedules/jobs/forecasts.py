"""Reads whether the served schedules and renewal accounts can keep starting: their funding and their tables."""

import asyncio
from collections import Counter
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from aggregator.sources.phases import PhaseSource
from aggregator.tables.outlook import TableNeed, needs_to_start
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.listing import rank_schedules
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS, apply_funding
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, Schedules
from hourglass.extensions.schedules.contracts.renewals import RENEWAL_GAS, RenewalAccounts
from hourglass.extensions.schedules.contracts.status import is_deposit_low
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId

MAX_READS_PER_REFRESH = 5
"""Anyone can create schedules, and each read takes up to ten requests."""
MIN_AGE_S = 60.0
"""Seconds until the next read after the balance has changed."""
LOW_DEPOSIT_AGE_S = 240.0
"""Seconds until the next read while a creator's deposit is low."""
MAX_AGE_S = 6 * 3_600.0
"""Seconds until the next read if nothing has changed and no deposit is low."""
ACCOUNT_AGE_S = 3_600.0
"""Seconds until the next read of an account that is not low, unless its creator's executions change."""
MAX_QUOTES = 10
"""The streams of one creator whose fees are read. Any others are assumed to cost the average."""
MAX_READS_PER_POLL = 50
"""The most workflows that one poll reads. The next poll continues with the rest."""
WORKFLOW_TTL_S = 86_400.0
"""Seconds after which a workflow is read again, in case of a reorg or a lagging endpoint."""
RETRY_S = 60.0
"""Seconds after which a workflow that was missing or unreadable is read again."""

log = structlog.get_logger(__name__)


class _Reading(NamedTuple):
    at: float
    funds: PayerAccount | int | None
    """None if the read failed."""
    funding: Funding | None


def _funds_of(overview: ScheduleOverview) -> PayerAccount | int:
    return overview.sponsor or overview.balance_wei


@dataclass(slots=True)
class Forecasts:
    """Reads each schedule's funding when it is likely to have changed."""

    schedules: Schedules
    _readings: dict[Address, _Reading] = field(default_factory=dict)
    _applied: dict[Address, tuple[ScheduleOverview, ScheduleOverview]] = field(default_factory=dict)
    """Each schedule's last overview, without and with the forecast from its current reading."""

    def apply(self, overview: ScheduleOverview) -> ScheduleOverview:
        """Return the overview with its forecast, if the schedule's funding has been read."""
        schedule = overview.schedule
        if (reading := self._readings.get(schedule)) is None:
            return overview
        if schedule not in self._applied or self._applied[schedule][0] is not overview:
            try:
                self._applied[schedule] = overview, apply_funding(overview, reading.funding)
            except FORECAST_ERRORS as error:
                log.warning("a schedule has no forecast", schedule=str(schedule), detail=str(error))
                self._readings[schedule] = reading._replace(funding=None)
                return overview
        return self._applied[schedule][1]

    async def refresh(self, overviews: Iterable[ScheduleOverview], now: float) -> None:
        """Read a few outdated schedules, and forget those that are no longer served. `now` is the event loop time."""
        served = {
            overview.schedule: overview
            for overview in rank_schedules(overviews)
            if overview.usage is not None and overview.is_registered and overview.is_active
        }
        self._readings = {address: known for address, known in self._readings.items() if address in served}
        self._applied = {address: known for address, known in self._applied.items() if address in served}
        outdated = [overview for overview in served.values() if self._is_outdated(overview, now)]
        outdated.sort(key=lambda overview: (not overview.is_creator_owned, self._reading(overview).at))
        for overview in outdated[:MAX_READS_PER_REFRESH]:
            try:
                reading = _Reading(now, _funds_of(overview), await self.schedules.read_funding(overview))
            except FORECAST_ERRORS as error:
                log.info(
                    "a schedule's fees could not be read",
                    schedule=str(overview.schedule),
                    detail=str(error),
                )
                reading = _Reading(now, None, self._reading(overview).funding)
            self._readings[overview.schedule] = reading
            self._applied.pop(overview.schedule, None)

    def _reading(self, overview: ScheduleOverview) -> _Reading:
        return self._readings.get(overview.schedule, _Reading(float("-inf"), None, None))

    def _is_outdated(self, overview: ScheduleOverview, now: float) -> bool:
        assert overview.usage is not None
        reading = self._reading(overview)
        if reading.funds != _funds_of(overview):
            return now >= reading.at + MIN_AGE_S
        is_low = overview.is_creator_owned and (
            overview.obstacle or is_deposit_low(overview, overview.usage.now)
        )
        return now >= reading.at + (LOW_DEPOSIT_AGE_S if is_low else MAX_AGE_S)


class CoveredStream(NamedTuple):
    """The latest execution of a stream whose replacement a renewal account would pay for."""

    execution_id: ExecutionId
    workflow: RegisteredWorkflow
    payload: bytes


class LowAccount(NamedTuple):
    """A renewal account that was low at the chain time `at`."""

    address: Address
    owner: Address
    at: int


class _AccountReading(NamedTuple):
    due_at: float
    executions: frozenset[ExecutionId] = frozenset()
    low: LowAccount | None = None


@dataclass(slots=True)
class RenewalFunds:
    """Reads the accounts of the creators in `streams`, which the renewal job keeps up to date.

    A renewal cannot be foreseen, and a rejected table affects all streams at once. An account is therefore low as soon
    as it cannot pay for one renewal of each stream.
    """

    renewals: RenewalAccounts
    chain: Chain
    streams: Sequence[CoveredStream] = ()
    _readings: dict[Address, _AccountReading] = field(default_factory=dict)

    def low_accounts(self) -> list[LowAccount]:
        """Return the accounts that were low at their last successful read."""
        return [reading.low for reading in self._readings.values() if reading.low]

    async def poll_forever(self) -> None:
        """Refresh the readings, apart from the renewal job's scan, which slow reads must not delay."""
        while True:
            await asyncio.sleep(MIN_AGE_S)
            await self.refresh(loop_time())

    async def refresh(self, now: float) -> None:
        """Read a few outdated accounts, and forget creators without streams. `now` is the event loop time."""
        by_creator: dict[Address, list[CoveredStream]] = {}
        for stream in self.streams:
            by_creator.setdefault(stream.workflow.creator, []).append(stream)
        readings = {}
        for creator, streams in by_creator.items():
            last = self._readings.get(creator, _AccountReading(now))
            executions = frozenset(stream.execution_id for stream in streams)
            due_at = last.due_at if executions == last.executions else min(last.due_at, now)
            readings[creator] = _AccountReading(due_at, executions, last.low)
        self._readings = readings
        due = sorted(
            (reading.due_at, creator) for creator, reading in readings.items() if reading.due_at <= now
        )
        for _, creator in due[:MAX_READS_PER_REFRESH]:
            try:
                low = await self._read(creator, by_creator[creator])
                age_s = LOW_DEPOSIT_AGE_S if low else ACCOUNT_AGE_S
            except FORECAST_ERRORS as error:
                log.info("a renewal account could not be read", creator=str(creator), detail=str(error))
                low = readings[creator].low
                age_s = MIN_AGE_S
            readings[creator] = readings[creator]._replace(due_at=now + age_s, low=low)

    async def _read(self, creator: Address, streams: list[CoveredStream]) -> LowAccount | None:
        account = await self.renewals.account_of(creator)
        if account is None or account.is_paused or not account.limits.runs or not account.is_trusted:
            return None  # The creator has chosen to run without renewals.
        quotes = [
            await self.renewals.quote_funding(account.address, stream.workflow, stream.payload)
            for stream in streams[:MAX_QUOTES]
        ]
        fees = await self.chain.fees()
        gas_wei = RENEWAL_GAS * min(
            fees.base_fee_wei + fees.priority_fee_wei, account.limits.max_gas_price_wei
        )
        needed_wei = sum(quote.fee_wei + gas_wei for quote in quotes) * len(streams) // len(quotes)
        funds_wei = account.balance_wei + quotes[0].credit_wei
        if (sponsor := quotes[0].sponsor) is not None:
            needed_wei = (
                sum(quote.needed_wei(fees.base_fee_wei) for quote in quotes) * len(streams) // len(quotes)
            )
            # A renewal runs beside its original, so the budget must cover a day of both.
            funds_wei = sponsor.balance if sponsor.budget >= 2 * sponsor.running else 0
        if funds_wei >= needed_wei:
            return None
        return LowAccount(account.address, creator, (await self.chain.head()).timestamp)


class _Known(NamedTuple):
    registrations: int
    """The number of versions with the workflow's name when it was read. A release changes the number."""
    read_at: float
    expires_at: float
    needs: list[TableNeed]


@dataclass(slots=True)
class ScheduleNeeds:
    """Caches the latest version of each workflow that its creator has scheduled.

    Their needs of operator tables show whether an idle schedule is able to start.
    """

    source: PhaseSource
    overviews: Callable[[], Iterable[ScheduleOverview]]
    find_streaming: Callable[[], Container[Address]] = frozenset
    """Returns the schedules with a stream that a quorum serves."""
    _known: dict[tuple[Address, str], _Known] = field(default_factory=dict)

    async def list_needs(self) -> list[TableNeed]:
        """Return the needs of the creators' active, funded schedules. A failed read keeps the previous needs."""
        scheduled = dict.fromkeys(
            (overview.creator, overview.workflow)
            for overview in rank_schedules(self.overviews())
            if overview.is_creator_owned
            and overview.is_registered
            and overview.is_active
            and overview.funds_wei
            and overview.can_pay
        )
        known = self._known = {key: self._known[key] for key in scheduled if key in self._known}
        counts = Counter(self.source.history.names.values())
        outdated = [
            key
            for key in scheduled
            if key not in known
            or known[key].registrations != counts[key[1]]
            or known[key].expires_at < loop_time()
        ]
        # Unreadable workflows must not use up every poll's reads.
        outdated.sort(key=lambda key: known[key].read_at if key in known else float("-inf"))
        for key in outdated[:MAX_READS_PER_POLL]:
            needs = known[key].needs if key in known else []
            ttl_s = RETRY_S
            try:
                if workflow := await self.source.chain.latest_workflow(*key):
                    needs = list(needs_to_start(workflow))
                    ttl_s = WORKFLOW_TTL_S
            except FORECAST_ERRORS as error:
                log.info("a scheduled workflow could not be read", creator=str(key[0]), detail=str(error))
            known[key] = _Known(counts[key[1]], loop_time(), loop_time() + ttl_s, needs)
        streaming = self.find_streaming()
        served = {(each.creator, each.workflow) for each in self.overviews() if each.schedule in streaming}
        return [
            need._replace(is_idle=key not in served) for key, entry in known.items() for need in entry.needs
        ]
