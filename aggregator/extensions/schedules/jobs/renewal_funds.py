"""Reads whether creators' renewal accounts can still pay for replacing their streams."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from aggregator.extensions.schedules.jobs.forecasts import LOW_DEPOSIT_AGE_S, MAX_READS_PER_REFRESH, MIN_AGE_S
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS
from hourglass.extensions.schedules.contracts.renewals import RENEWAL_GAS, RenewalAccounts
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId

ACCOUNT_AGE_S = 3_600.0
"""Seconds until the next read of an account that is not low, unless its creator's executions change."""
MAX_QUOTES = 10
"""The streams of one creator whose fees are read. Any others are assumed to cost the average."""


log = structlog.get_logger(__name__)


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
