"""The base class of the jobs for an `AtCostVault`, whose deadlines are in chain time."""

from collections.abc import Hashable
from dataclasses import dataclass, field

from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import VAULT_RETRY_POLICY
from hourglass.chain.block_time import MAX_REWIND_SPAN, estimate_span_start_block
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.pools import DAY_S, HOUR_S
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import reimbursable_price
from hourglass.errors import ChainError, RevertedError
from hourglass.workflow.identifiers import BlockNumber, ExecutionId, PhaseIndex

PAID_REVERT_S = 60
RECHECK_S = 600
"""Seconds between two reads of finished work, until no reorg can undo it."""
LEADER_TURNS = 2
"""The turns that each aggregator gets. None of this work is urgent, and it starts with several reads."""


@dataclass(slots=True, eq=False, kw_only=True)
class VaultItem:
    """The scheduling state of one piece of work."""

    progress: RetryState = field(default_factory=lambda: RetryState(0.0, VAULT_RETRY_POLICY))
    visit_at: int = 0
    """The chain time of the next visit."""
    is_woken: bool = False
    """True if an event has arrived since the last visit began."""
    turn: tuple[Hashable, float] | None = None
    """The step that is due, and the event loop time at which this node first found that."""
    done_by: BlockNumber | None = None
    """The head block at the first of the consecutive reads that found the work done."""


@dataclass(eq=False, kw_only=True)
class VaultWork[Item: VaultItem](Work[Item]):
    """A job that visits each item at a time of the chain, and makes no request in between."""

    max_concurrency = 8

    chain: Chain
    chain_time: int = 0

    def on_block(self, head: HeadAdvanced) -> None:
        """Note the chain's time, and wake the scheduler if a visit has become due."""
        before = self.chain_time
        self.chain_time = head.now
        if not before or any(before < item.visit_at <= head.now for item in self.pending_items()):
            self.wakeup.set()

    def earliest_start_time(self, item: Item) -> float:
        """Return 0 if the item's visit is due, and otherwise infinity."""
        is_due = self.chain_time and (item.is_woken or item.visit_at <= self.chain_time)
        return 0.0 if is_due else float("inf")

    def on_scheduled(self, item: Item) -> None:
        """Keep the item due until the visit sets another time, so that a failure is retried."""
        item.is_woken = False
        item.visit_at = 0

    def schedule_retry(self, item: Item, error: ChainError) -> None:
        """Schedule a retry. Each revert that cost gas makes the wait four times as long."""
        super().schedule_retry(item, error)
        if isinstance(error, RevertedError) and error.was_mined:
            wait_s = min(PAID_REVERT_S * 4 ** min(item.progress.paid_failures - 1, 8), DAY_S)
            item.progress.retry_no_earlier_than(self.now + wait_s)

    def wake(self, item: Item) -> None:
        """Visit the item as soon as possible."""
        item.is_woken = True
        item.done_by = None
        self.wakeup.set()

    def wait_until(self, item: Item, chain_time: int) -> None:
        """End a visit that found nothing to send."""
        item.visit_at = chain_time
        item.turn = None
        item.progress.reset(self.now)

    def wait_for_multiple(self, item: Item, interval_s: int) -> None:
        """Wait for a time that all aggregators choose alike, so that their turns begin together."""
        self.wait_until(item, (self.chain_time // interval_s + 1) * interval_s)

    def is_my_turn(self, item: Item, seed: bytes, step: Hashable, goes_last: bool = False) -> bool:
        """Return True if this node may send `step` now. Otherwise, schedule a visit that reads the chain again.

        The leader rotation restarts when `step` changes, so another aggregator must not be able to change it at will.
        """
        listed = self.turns.allowlist
        if self.turns.me not in listed:
            item.progress.retry_at(self.now + (RECHECK_S if listed else self.turns.leader_turn_s))
            return False
        if item.turn is None or item.turn[0] != step:
            item.turn = step, self.now
        position = len(self.turns.predecessors(ExecutionId(seed), PhaseIndex(0)))
        position += len(listed) if goes_last and len(listed) > 1 else 0
        starts_at = item.turn[1] + LEADER_TURNS * position * self.turns.leader_turn_s
        if self.now < starts_at:
            item.progress.retry_at(starts_at)
        return self.now >= starts_at

    async def is_final(self, item: Item) -> bool:
        """Return True if no reorg can undo the item's finished work. Otherwise, schedule another visit."""
        done_by = item.done_by = item.done_by or (await self.chain.head()).number
        if await last_final_block(self.chain) >= done_by and not item.is_woken:
            return True
        self.wait_until(item, self.chain_time + RECHECK_S)
        return False

    async def read_gas_price(self) -> int:
        """Return the wei per gas that a reimbursable transaction would pay now."""
        return reimbursable_price(await self.chain.fees())


def backed_off_interval_s(waited_s: int) -> int:
    """Return the seconds between two checks of the gas price: an hour, and a day once work has waited four weeks."""
    return HOUR_S if waited_s < 28 * DAY_S else DAY_S


async def last_final_block(chain: Chain) -> BlockNumber:
    """Return the finalized block. Raises ChainError.

    Only cross-chain reports require the `finalized` tag. If the endpoint does not serve it, the deepest reorg that an
    aggregator can undo sets the limit instead.
    """
    try:
        return await chain.finalized_block_number()
    except ChainError:
        return await estimate_span_start_block(chain, await chain.head(), MAX_REWIND_SPAN)
