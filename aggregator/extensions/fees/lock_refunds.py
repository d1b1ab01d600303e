"""The aggregator job that returns the unused lock of each ended execution."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from aggregator.extensions.fees.calls import Refund
from aggregator.extensions.fees.recounts import RecountWork
from aggregator.extensions.fees.vault_watch import Vault
from aggregator.extensions.fees.vault_work import VaultItem, VaultWork, backed_off_interval_s
from aggregator.session_driver import SendCall
from hourglass.workflow.identifiers import ExecutionId

REFUND_GAS = 120_000
"""The usual gas of a refund. The refund pays for it, so a smaller one would return nothing."""
MAX_RECOUNT_WAIT_S = 600.0
"""The longest that a refund waits for this node's own recount, which it would make impossible."""
RECOUNT_POLL_S = 5.0


@dataclass(slots=True, eq=False)
class HeldLock(VaultItem):
    """An ended execution whose refund is not final."""

    vault: Vault
    execution: ExecutionId
    owed_since: int | None = None
    """The chain time from which this node has found the refund due and worth its gas."""
    first_visit_at: float | None = None
    """The event loop time at which this node first found the refund due."""


@dataclass(eq=False, kw_only=True)
class LockRefundWork(VaultWork[HeldLock]):
    """Refunds every held lock, also if this node has seen none of the execution's ticks."""

    name: str = "lock refunds"
    recounts: RecountWork
    send: SendCall
    locks: dict[ExecutionId, HeldLock] = field(default_factory=dict)

    def add_lock(self, vault: Vault, execution: ExecutionId) -> None:
        """Visit an execution that has a pending refund."""
        self.wake(self.locks.setdefault(execution, HeldLock(vault, execution)))

    def pending_items(self) -> Iterable[HeldLock]:
        """Return the held locks."""
        return self.locks.values()

    def log_fields(self, item: HeldLock) -> dict[str, object]:
        """Return the fields that identify the refund in logs."""
        return {"execution": item.execution.hex()}

    async def process_item(self, item: HeldLock) -> None:
        """Send the refund if it is due and this node's turn has come."""
        client = item.vault.recounts
        now = self.chain_time
        due_at = await client.refund_due_at(item.execution)
        if due_at is None:
            item.owed_since = None
            if await self.is_final(item):
                del self.locks[item.execution]
            return
        item.done_by = None
        if now < due_at:
            item.owed_since = None
            self.wait_until(item, due_at)
            return
        item.first_visit_at = item.first_visit_at or self.now
        if self.now < item.first_visit_at + MAX_RECOUNT_WAIT_S and self.recounts.has_unchecked_stream(
            item.execution
        ):
            item.progress.retry_at(self.now + RECOUNT_POLL_S)
            return
        price = await self.read_gas_price()
        if (
            price > item.vault.terms.max_gas_price_wei
            or await client.locked(item.execution) <= REFUND_GAS * price
        ):
            item.owed_since = None
            self.wait_for_multiple(item, backed_off_interval_s(now - due_at))
            return
        item.owed_since = item.owed_since or now
        if self.is_my_turn(item, item.execution, due_at):
            await self.send(Refund.of(client.build_refund_call(item.execution), item.execution))
            item.progress.mark_done(self.now)
