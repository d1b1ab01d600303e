"""Holds back the starts of a burst that the schedule's funds cannot pay for together, and that would revert on-chain.

A simulation does not show this: it sees neither a private mempool, nor reliably a public one. Each aggregator therefore
counts the events that precede a start, whoever leads them. All arrive at the same order without communication.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import NamedTuple

import structlog

from aggregator.extensions.schedules.jobs.due_starts import DueStart, DueStarts
from aggregator.leader_rotation import LeaderRotation
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, LOCKED_START_GAS, Terms
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI, refunded_tip
from hourglass.common.bounded_cache import BoundedCache
from hourglass.extensions.schedules.contracts.budget import Funding, Usage
from hourglass.extensions.schedules.contracts.overviews import FORECAST_ERRORS, apply_funding
from hourglass.extensions.schedules.contracts.port import (
    MAX_WATCHED,
    Occurrence,
    ScheduleOverview,
    Schedules,
)
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import decode_event_payload

MAX_DECISIONS = 10_000
MIN_HOLD_S = 1.0
ROOM_TTL_S = 1.0
"""Seconds for which the starts of a burst share one read of the funds."""
FUNDING_TTL_S = 60.0
"""Seconds for which a workflow's fees are reused. Reading them takes up to ten requests."""
NEXT_BASE_FEE_PERMILLE = 1_125
"""The highest base fee of the next block, relative to the latest (EIP-1559)."""
RUNNING_UNIT_WEI = 10**13
"""`VaultLedger.RUNNING_UNIT`, to which the vault rounds up the daily cost of each running execution."""

log = structlog.get_logger(__name__)


class Room(NamedTuple):
    """The numbers of starts that can be paid for together."""

    own: float = inf
    """Within the schedule's own limits and deposit."""
    shared: float = inf
    """Within its owner's balance and budget, which the owner's other schedules also spend."""


def count_room(overview: ScheduleOverview, funding: Funding) -> Room:
    """Return the room for an event schedule's starts at the current gas price. It errs on the low side."""
    usage = overview.usage
    limits = overview.limits
    priced = apply_funding(overview, funding)
    if usage is None or limits is None:
        return Room()
    left_wei = max(0, limits.per_day_wei - overview.spent_today_wei)
    if overview.sponsor is None or funding.terms is None:
        left_wei = min(left_wei, overview.balance_wei + funding.credit_wei)
        start_wei = priced.start_wei or 0
        return Room(min(limits.runs, _count_payments(left_wei, start_wei)))
    own = min(limits.runs, _count_payments(left_wei, priced.counted_wei))
    return Room(own, _count_locks(overview.sponsor, funding, funding.terms, usage))


def _count_payments(funds_wei: int, payment_wei: int) -> float:
    return funds_wei // (payment_wei * NEXT_BASE_FEE_PERMILLE // 1_000) if payment_wei else inf


def _count_locks(account: PayerAccount, funding: Funding, terms: Terms, usage: Usage) -> int:
    """Count the starts that pass `VaultStarts._check` in a row without the overdraft, which depends on more reads."""
    base_fee = max(0, usage.gas_price_wei - usage.tip_wei) * NEXT_BASE_FEE_PERMILLE // 1_000
    phases = len(funding.definition.phases)
    lock_price = terms.lock_price_wei(base_fee)
    price = min(lock_price, base_fee + refunded_tip(base_fee) + LOWEST_REFUNDED_TIP_WEI)
    results_gas = phases * LOCKED_RESULT_GAS
    fees_wei = funding.fee_wei - phases * terms.gas_deposit
    lock_wei = max(0, fees_wei) + results_gas * lock_price + RUNNING_UNIT_WEI
    by_balance = account.balance // (lock_wei + LOCKED_START_GAS * lock_price)
    by_running = (account.budget - account.running) // lock_wei
    # Only a start's own gas is spent at once, but the rest of the budget must cover the results of the last start.
    spare_wei = account.budget - account.spent_today - results_gas * price
    return max(0, min(by_balance, by_running, spare_wei // max(1, LOCKED_START_GAS * price)))


@dataclass(slots=True)
class StartBudget:
    """Decides which starts of a burst wait. A schedule's first start never waits, and costs no request."""

    schedules: Schedules
    starts: DueStarts
    turns: LeaderRotation
    find_schedule: Callable[[Address], ScheduleOverview | None]
    _is_held: BoundedCache[Occurrence, bool] = field(default_factory=partial(BoundedCache, MAX_DECISIONS))
    """The latest decision for each start: True if it waits, and False if it is being sent."""
    _started: BoundedCache[tuple[Address, bytes, int], bool] = field(
        default_factory=partial(BoundedCache, MAX_DECISIONS)
    )
    """The events whose starts are mined, by schedule, transaction and index."""
    _rooms: BoundedCache[Address, CachedRead[Room]] = field(
        default_factory=partial(BoundedCache, MAX_WATCHED)
    )
    _fundings: BoundedCache[Address, tuple[float, Funding | None]] = field(
        default_factory=partial(BoundedCache, MAX_WATCHED)
    )

    def record_start(self, started: WorkflowExecutionStarted) -> None:
        """Stop counting an event that has an execution. A backup would otherwise notice that only in its turn."""
        if started.initiator in self.starts.by_schedule and (event := decode_event_payload(started.payload)):
            self._started[started.initiator, event.transaction_hash, event.index] = True

    async def still_holds(self, start: DueStart) -> bool:
        """Return True if a start that was held must wait again. Call it first, because that saves the simulation."""
        if self._is_held.get(start.occurrence) and await self.holds(start):
            return True
        self._is_held.pop(start.occurrence, None)
        return False

    async def holds(self, start: DueStart) -> bool:
        """Return True if a start that passed its simulation must wait, and set the time of its next try."""
        is_held = self._is_held[start.occurrence] = not await self._fits(start)
        if is_held:
            start.progress.hold_until(loop_time() + self._hold_s)
        return is_held

    @property
    def _hold_s(self) -> float:
        return max(MIN_HOLD_S, self.turns.pace.block_s)

    async def _fits(self, start: DueStart) -> bool:
        overview = self.find_schedule(start.occurrence.schedule)
        if overview is None or overview.usage is None or start.occurrence.event is None:
            return True
        if not (before := self._count_pending(overview.schedule, before=start)):
            return True
        if (read := self._rooms.get(overview.schedule)) is None:
            read = self._rooms[overview.schedule] = CachedRead(
                partial(self._read_room, overview.schedule), ROOM_TTL_S
            )
        room = await read.read()
        # A start that was mined during the read may be missing from the funds that were read.
        count = max(before, self._count_pending(overview.schedule, before=start)) + 1
        return count <= room.own and count + self._count_neighbours(overview, count) <= room.shared

    def _count_pending(self, schedule: Address, before: DueStart | None = None) -> int:
        """Count the other starts that this node is sending, and the earlier ones that any aggregator may send now."""
        count = 0
        is_earlier = True
        soon = loop_time() + self._hold_s
        for other in self.starts.by_schedule.get(schedule, {}).values():
            is_earlier &= other is not before
            is_held = self._is_held.get(other.occurrence)
            progress = other.progress
            is_sending = is_held is False and progress.is_in_flight
            # A start that has an execution is held only if it needs a restart.
            is_wanted = is_held is True if other.is_started else not self._has_execution(other.occurrence)
            is_due = is_wanted and progress.next_try <= soon
            count += other is not before and (is_sending or (is_earlier and is_due))
        return count

    def _has_execution(self, occurrence: Occurrence) -> bool:
        event = occurrence.event
        return (
            event is not None and (occurrence.schedule, event.transaction_hash, event.index) in self._started
        )

    def _count_neighbours(self, overview: ScheduleOverview, most: int) -> int:
        """Count the starts of the other schedules of one balance. They take turns, so that a flood starves none."""
        others = (
            self.find_schedule(address) for address in self.starts.by_schedule if address != overview.schedule
        )
        return sum(
            min(most, self._count_pending(other.schedule))
            for other in others
            if other is not None and other.owner == overview.owner and other.sponsor is not None
        )

    async def _read_room(self, schedule: Address) -> Room:
        try:
            (overview,) = await self.schedules.read_overviews([schedule], ScheduleKind.EVENT)
            expires_at, funding = self._fundings.get(schedule, (-inf, None))
            if loop_time() >= expires_at:
                funding = await self.schedules.read_funding(overview)
                self._fundings[schedule] = loop_time() + FUNDING_TTL_S, funding
            return Room() if funding is None else count_room(overview, funding)
        except FORECAST_ERRORS as error:
            # A wasted transaction costs less than a late start.
            log.info("a schedule's fees could not be read", schedule=str(schedule), detail=str(error))
            return Room()
