"""The aggregator job that refreshes an AVS's own operator tables when their verifier allows it.

No event announces that a refresh is due, so the job polls. The verifier accepts one refresh for each cause, which makes
restarts, reorgs and other senders harmless.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any

import structlog

from aggregator.extensions.tables import refresh_rule
from aggregator.extensions.tables.refresh_rule import POLLS_PER_SURVEY, Funds, Hold, Losses, Need
from aggregator.session_driver import SendCall
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import TABLE_RETRY_POLICY
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.port import Chain
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refreshing import OptionalRefresh, RefreshCause, TableRefresher
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId

NOT_DUE = "RefreshNotDue"

OpenVerifiers = Callable[[], Awaitable[Sequence[TableRefresher]]]

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class TrackedSet:
    """An operator set that has a table in one of the AVS's verifiers."""

    verifier: TableRefresher
    operator_set: OperatorSetId
    losses: Losses = field(default_factory=Losses)
    due: DueRefresh | None = None
    failure: Reason | None = None
    """The error that kept the latest attempt from refreshing the table."""
    failed_optional_call: Call | None = None
    """The call of an optional refresh that has failed. Its transaction may cost gas later."""


@dataclass(slots=True, eq=False)
class DueRefresh:
    """The replacement of one table."""

    tracked: TrackedSet
    latest: int
    """The timestamp of the table to replace."""
    progress: RetryState
    cause: RefreshCause = RefreshCause.NONE
    age_s: int = 0
    need: Need | None = None
    """None for an optional refresh, which only follows moved stake."""
    hold: Hold | None = None
    is_ready: bool = False


@dataclass(eq=False, kw_only=True)
class RefreshWork(Work[DueRefresh]):
    """Polls the AVS's verifiers, and sends due refreshes. Use it only from the event loop."""

    max_concurrency = 1
    """Sets share their verifier's balance, and a large refresh ties up much of the account's."""

    name: str = "table refreshes"
    chain: Chain
    open_verifiers: OpenVerifiers
    send: SendCall
    find_last_loss: Callable[[Call], Awaitable[float | None]]
    head_poll_s: float
    sets: dict[OperatorSetId, TrackedSet] = field(default_factory=dict)
    funds: dict[Address, Funds] = field(default_factory=dict)
    unpaid_wei: int = 0
    """The cost of this process's successful refreshes that verifiers did not reimburse."""

    @property
    def poll_s(self) -> float:
        """The seconds between two polls."""
        return refresh_rule.poll_interval_s(self.turns.pace.block_s, self.head_poll_s)

    # ── Finding due refreshes ─────────────────────────────────────────────────────────────────────────

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that keeps `sets` and `funds` up to date."""
        return (self._poll_forever(),)

    async def _poll_forever(self) -> None:
        surveyed_at = -inf
        while True:
            is_survey = self.now >= surveyed_at + POLLS_PER_SURVEY * self.poll_s
            if is_survey and await self._survey():
                surveyed_at = self.now
            for tracked in list(self.sets.values()):
                if tracked.due is None or not tracked.due.progress.is_in_flight:
                    await self._poll(tracked, rechecks_funds=is_survey)
            self.wakeup.set()
            await asyncio.sleep(self.poll_s)

    async def _survey(self) -> bool:
        """Read the verifiers with their sets and balances. Returns False if a read failed."""
        try:
            for verifier in await self.open_verifiers():
                sets = await verifier.operator_sets()
                for operator_set in sets:
                    self.sets.setdefault(operator_set, TrackedSet(verifier, operator_set))
                if sets:
                    await self._read_funds(verifier)
        except ChainError as error:
            log.info("the verifiers could not be read", reason=error.reason.code, detail=error.detail)
            return False
        return True

    async def _read_funds(self, verifier: TableRefresher) -> None:
        sets = [key for key, tracked in self.sets.items() if tracked.verifier.address == verifier.address]
        rows = [await verifier.count_rows(key) for key in sets]
        balance_wei = await verifier.balance()
        self.funds[verifier.address] = Funds(
            balance_wei, refresh_rule.count_funded_refreshes(balance_wei, rows)
        )

    async def _poll(self, tracked: TrackedSet, *, rechecks_funds: bool) -> None:
        try:
            await self._assess(tracked, rechecks_funds=rechecks_funds)
        except ChainError as error:
            if isinstance(error, RevertedError) and error.error_name != NOT_DUE:
                tracked.failure = error.reason
            log.info(
                "a table's refresh could not be assessed", set=str(tracked.operator_set), detail=error.detail
            )

    async def _assess(self, tracked: TrackedSet, *, rechecks_funds: bool = True) -> None:
        """Update `tracked.due` from the chain. Raises ChainError.

        Without `rechecks_funds`, a refresh that waits for the verifier's balance keeps waiting, which saves
        requests. The cause is always read, because a join, an exit or a slash does not wait for that balance.
        """
        cause = await tracked.verifier.refresh_cause(tracked.operator_set)
        if cause is RefreshCause.NONE:
            tracked.due = tracked.failure = None
            await self._record_late_loss(tracked)
            return
        is_unfunded = tracked.due is not None and tracked.due.hold is Hold.UNFUNDED
        if is_unfunded and cause is RefreshCause.STAKE and not rechecks_funds:
            return
        latest = await tracked.verifier.latest_timestamp(tracked.operator_set)
        due = tracked.due
        if due is None or due.latest != latest:
            due = DueRefresh(tracked, latest, RetryState(self.now, TABLE_RETRY_POLICY))
            tracked.due = due
            tracked.failure = None
        await self._update_need(due, cause)
        hold = await self._find_hold(due)
        if hold is not None and hold is not due.hold:
            log.info("a table's refresh is postponed", detail=hold.value, **self.log_fields(due))
        if hold is None and not due.is_ready:
            due.progress.restart_turns(self.now)  # All aggregators see a hold end at about the same time.
        if hold is not None and cause is RefreshCause.STAKE:
            tracked.failure = None
        due.hold = hold
        due.is_ready = hold is None

    async def _update_need(self, due: DueRefresh, cause: RefreshCause) -> None:
        """Read what the refresh is due for. A new need does not wait for the retries of an earlier one."""
        age_s = (await self.chain.head()).timestamp - due.latest
        need = None
        if cause is not RefreshCause.STAKE:
            roster = await due.tracked.verifier.roster(due.tracked.operator_set)
            need = Need(due.latest, roster, is_regular=age_s >= REFRESH_INTERVAL_S)
        if need != due.need and due.progress.error:
            due.progress.reset(self.now)
        due.cause = cause
        due.age_s = age_s
        due.need = need

    async def _find_hold(self, due: DueRefresh) -> Hold | None:
        verifier = due.tracked.verifier
        operator_set = due.tracked.operator_set
        if due.cause is RefreshCause.STAKE:
            await self._record_late_loss(due.tracked)
        if due.tracked.losses.is_paused(due.need, self.now):
            return Hold.RECENT_LOSS
        if due.cause is RefreshCause.ROSTER:
            return None
        quote = await self.chain.fees()
        if due.cause is RefreshCause.AGE:
            return Hold.EXPENSIVE_GAS if refresh_rule.waits_for_cheaper_gas(due.age_s, quote) else None
        gas = await self.chain.estimate_gas(await verifier.build_refresh_call(operator_set), self.turns.me)
        return None if refresh_rule.is_covered(gas, quote, await verifier.balance()) else Hold.UNFUNDED

    async def _record_late_loss(self, tracked: TrackedSet) -> None:
        """Count an optional refresh that has cost gas after its attempt ended. One that was only dropped has not.

        This cannot wait until the next one is due, because the sender remembers only its latest transactions.
        """
        if tracked.failed_optional_call is None:
            return
        lost_at = await self.find_last_loss(tracked.failed_optional_call)
        if lost_at is not None and not tracked.losses.is_paused(None, self.now):
            tracked.losses.record(None, lost_at)

    # ── Refreshing ────────────────────────────────────────────────────────────────────────────────────

    def pending_items(self) -> Iterable[DueRefresh]:
        """Return the due refreshes, beginning with the oldest table."""
        due = (tracked.due for tracked in self.sets.values() if tracked.due is not None)
        return sorted(due, key=lambda item: item.latest)

    def earliest_start_time(self, item: DueRefresh) -> float:
        """Return the start of this node's turn. A turn includes a poll, because the leader may poll last."""
        if not item.is_ready or not self.turns.allowlist:
            return inf
        seed = ExecutionId(keccak(item.tracked.operator_set.key + item.latest.to_bytes(4)))
        turn_s = self.poll_s + 2 * self.turns.leader_turn_s
        return max(item.progress.since, item.progress.next_try) + len(self.turns.predecessors(seed)) * turn_s

    async def process_item(self, item: DueRefresh) -> None:
        """Send the refresh if it is still due."""
        tracked = item.tracked
        await self._assess(tracked)
        if tracked.due is not item or not item.is_ready or self.stopping.is_set():
            return
        call = await tracked.verifier.build_refresh_call(tracked.operator_set)
        if item.cause is RefreshCause.STAKE:
            call = OptionalRefresh(call.to, call.data, most_gas=call.most_gas)
        try:
            receipt = await self.send(call)
        except ChainError as error:
            self._record_failure(item, call, error)
            raise
        tracked.failure = None
        item.progress.mark_done(self.now)
        self._record_receipt(item, receipt)
        await self._survey()

    def _record_failure(self, item: DueRefresh, call: Call, error: ChainError) -> None:
        tracked = item.tracked
        is_optional = item.cause is RefreshCause.STAKE
        was_mined = isinstance(error, RevertedError) and error.was_mined
        if not is_optional and not (isinstance(error, RevertedError) and error.error_name == NOT_DUE):
            tracked.failure = error.reason
        if was_mined:
            tracked.losses.record(item.need, self.now)
        elif is_optional:
            tracked.failed_optional_call = call

    def _record_receipt(self, item: DueRefresh, receipt: Receipt) -> None:
        log.info("refreshed a table", gas_used=receipt.gas_used, **self.log_fields(item))
        if refresh_rule.is_repaid(receipt):
            return
        self.unpaid_wei += receipt.net_cost_wei
        if item.cause is RefreshCause.STAKE:
            item.tracked.losses.record(item.need, self.now)
        log.warning(
            "a refresh was not reimbursed",
            cost_wei=receipt.cost_wei,
            paid_wei=receipt.credited_wei,
            advice=f"Send ether to the verifier {item.tracked.verifier.address}, or run `hourglass avs apply`.",
            **self.log_fields(item),
        )

    def log_fields(self, item: DueRefresh) -> dict[str, object]:
        """Return the log fields that identify the set and the refresh's cause."""
        return {"set": str(item.tracked.operator_set), "cause": item.cause.name.lower()}
