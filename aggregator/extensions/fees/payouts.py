"""The aggregator job that pays each operator table's pool once a week."""

from collections.abc import Iterable
from dataclasses import dataclass, field

import structlog

from aggregator.extensions.fees.calls import PayOut, SealPool
from aggregator.extensions.fees.payout_rule import (
    USUAL_DIVISOR,
    PayoutDecision,
    is_worth_finishing,
    judge_payout,
    usual_payout_gas,
)
from aggregator.extensions.fees.records import GROWING
from aggregator.extensions.fees.vault_watch import Vault, VaultWatch
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork, backed_off_interval_s
from aggregator.session_driver import SendCall
from hourglass.chain.fees.pools import DAY_S, PAGE_SIZE, Earnings, Pool, PoolTable
from hourglass.workflow.identifiers import Address, CurveType

SEAL_GAS = 150_000
"""The gas of `seal` after the Amsterdam fork, which the vault does not reimburse."""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class UnpaidPool(VaultItem):
    """A pool that has earnings, or whose payout is not final."""

    vault: Vault
    table: PoolTable
    awaited_hold: int | None = None
    """The end of the hold for which the due pool has waited. If the pool is held beyond it, it needs a seal."""
    owed_since: int | None = None
    """The chain time from which this node has found the pool due and large enough."""


@dataclass(eq=False, kw_only=True)
class PayoutWork(VaultWork[UnpaidPool]):
    """Pays the pools of all tables in all vaults, and reports who was absent."""

    name: str = "payouts"
    watch: VaultWatch
    send: SendCall
    pools: dict[tuple[Address, PoolTable], UnpaidPool] = field(default_factory=dict)

    def add_pool(self, vault: Vault, table: PoolTable) -> None:
        """Visit a pool that may have earnings."""
        self.wake(self.pools.setdefault((vault.address, table), UnpaidPool(vault, table)))

    def pending_items(self) -> Iterable[UnpaidPool]:
        """Return the unpaid pools."""
        return self.pools.values()

    def log_fields(self, item: UnpaidPool) -> dict[str, object]:
        """Return the fields that identify the pool in logs."""
        return {"operator_set": str(item.table.operator_set_id), "table": item.table.reference_timestamp}

    async def process_item(self, item: UnpaidPool) -> None:
        """Send the pool's next page or its seal, if that is due, worth its gas, and this node's turn."""
        earnings = await item.vault.pools.earnings(item.table)
        now = self.chain_time
        pool = earnings.set_aside or earnings.open
        is_growing = earnings.set_aside is None
        if is_growing and not pool.total:
            item.owed_since = item.awaited_hold = None
            if await self.is_final(item):
                del self.pools[item.vault.address, item.table]
            return
        item.done_by = None
        if now < pool.due_at:
            item.owed_since = item.awaited_hold = None
            # A reorg can undo the payout that came before these earnings, so the pool is read once a day.
            self.wait_until(item, min(pool.due_at, now + DAY_S))
        elif now >= pool.held_until:
            item.awaited_hold = None
            await self._advance(item, earnings, pool, needs_seal=False)
        elif is_growing and item.awaited_hold is not None and item.awaited_hold <= now:
            await self._advance(item, earnings, pool, needs_seal=True)
        else:
            item.awaited_hold = item.awaited_hold or pool.held_until
            self.wait_until(item, item.awaited_hold if is_growing else pool.held_until)

    async def _advance(self, item: UnpaidPool, earnings: Earnings, pool: Pool, needs_seal: bool) -> None:
        vault = item.vault
        table = item.table
        first = earnings.next_operator
        price = await self.read_gas_price()
        if (
            not first
            and judge_payout(pool, 1, usual_payout_gas(1), price, self.chain_time) is PayoutDecision.TOO_SMALL
        ):
            self._wait_for_more(item, pool, is_owed=False)
            return
        item.owed_since = item.owed_since or self.chain_time
        members = await self.chain.operator_table(table.operator_set_id, table.reference_timestamp)
        size = len(members.operators)
        await self.watch.search()
        since_day = GROWING if earnings.set_aside is None else pool.since_day
        tally = self.watch.attendance.records.tally_of(vault.address, table.key, since_day)
        if not self.is_my_turn(item, table.key, (pool.since_day, first, needs_seal), not tally.has_sample):
            return
        call: PayOut | SealPool
        if needs_seal:
            missed = {}
            call = SealPool.of(vault.pools.build_seal_call(table))
            gas = usual_payout_gas(size) + SEAL_GAS
        else:
            is_ecdsa = table.curve == CurveType.ECDSA
            missed = tally.report(pool.operators + pool.protocol, len(self.turns.allowlist), is_ecdsa)
            page = PayOut.of(vault.pools.build_payout_call(table, members, first, missed))
            call = await page.simulated(self.chain, self.turns.me)
            gas = call.used_gas * max(size - first, PAGE_SIZE) // PAGE_SIZE
        if not await self._is_affordable(item, pool, size, gas, price, is_begun=bool(first)):
            self._wait_for_more(item, pool, is_owed=bool(first) or gas * price * USUAL_DIVISOR <= pool.total)
            return
        await self.send(call)
        item.owed_since = None
        item.progress.reset(self.now)
        item.progress.mark_done(self.now)
        self.watch.request_search()
        event = "sealed a pool" if needs_seal else "paid a page of a pool"
        log.info(event, first=first, absences=missed, **self.log_fields(item))

    async def _is_affordable(
        self, item: UnpaidPool, pool: Pool, size: int, gas: int, price: int, is_begun: bool
    ) -> bool:
        shared = await item.vault.pools.shared_earnings()
        if is_begun:
            return is_worth_finishing(pool, gas * price, shared)
        terms = item.vault.terms = await item.vault.reader.terms()
        verdict = judge_payout(
            pool,
            size,
            gas,
            price,
            self.chain_time,
            shared_wei=shared,
            max_gas_price_wei=terms.max_gas_price_wei,
        )
        if verdict is not PayoutDecision.PAY:
            log.info(
                "a payout waits",
                kind=self.name,
                cause=verdict.value,
                pool_wei=pool.total,
                cost_wei=gas * price,
                **self.log_fields(item),
            )
        return verdict is PayoutDecision.PAY

    def _wait_for_more(self, item: UnpaidPool, pool: Pool, is_owed: bool) -> None:
        """Wait for more earnings or cheaper gas."""
        if not is_owed:
            item.owed_since = None
        self.wait_for_multiple(item, backed_off_interval_s(self.chain_time - pool.due_at))
