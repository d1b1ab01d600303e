"""Records the mined calls that repaid less than a contract had promised, and stops serving whoever keeps causing that.

No read before a transaction proves its repayment. A payer can change its terms first, and the fee vaults up to release
0.9.0 let a consumer erase the repayment of its own delivery.

No third party may be able to use this limit against a payer. The limit therefore depends on no other payer's losses,
and a revert does not count, because anyone can cause one by delivering first.
"""

from dataclasses import dataclass, field

from hourglass.chain.calls import Call, Promise, Receipt
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason

PAYER_PERCENT = 50
"""Percentage of the limit that one payer's shortfalls may reach. A single race between aggregators stays below it."""

log = Logger()


@dataclass(slots=True)
class Shortfalls:
    """One account's shortfalls, tracked in memory. Without a limit, they are only logged and counted."""

    count: int = 0
    lost_wei: int = 0
    """The cost of the counted transactions, less what they did repay."""
    _by_payer: dict[Promise, RollingBudget] = field(default_factory=dict)
    """A payer's starts count apart from its deliveries, whose repayment a consumer can erase in earlier vaults."""

    def record(self, call: Call, receipt: Receipt, nonce: int, limit_wei: int | None, is_new: bool) -> None:
        """Compare a mined call's repayment with its promise. `is_new` is False after a reorg."""
        if (promise := call.promise) is None or not receipt.succeeded or receipt.reverted:
            return
        if (paid_wei := promise.find_underpayment(receipt)) is None:
            return
        now = loop_time()
        lost_wei = receipt.cost_wei - paid_wei
        if (payer := promise.payer) is not None:
            self._by_payer.setdefault(promise, RollingBudget(limit_wei)).spend(nonce, lost_wei, now)
            self._by_payer = {key: lost for key, lost in self._by_payer.items() if lost.used_wei(now)}
        if is_new:
            self.count += 1
            self.lost_wei += lost_wei
            log.warning(
                "a transaction was repaid less than promised",
                call=type(call).__name__,
                transaction=f"0x{receipt.tx_hash.hex()}",
                payer=payer and str(payer),
                cost_wei=receipt.cost_wei,
                paid_wei=paid_wei,
            )

    def require_credit(self, call: Call, limit_wei: int | None) -> None:
        """Raise ChainError(STRANGERS_CAPPED) if the call's payer has caused too many shortfalls in 24 hours."""
        promise = call.promise
        if limit_wei is None or promise is None or promise not in self._by_payer:
            return
        allowed_wei = limit_wei * PAYER_PERCENT // 100
        if (lost_wei := self._by_payer[promise].used_wei(loop_time())) > allowed_wei:
            raise ChainError(
                Reason.STRANGERS_CAPPED,
                f"In the last 24 hours, {promise.payer} has not repaid {format_units(lost_wei, ETHER_DECIMALS, 3)} ETH "
                "of the gas that it promised to pay. "
                f"The limit is {format_units(allowed_wei, ETHER_DECIMALS, 3)} ETH.",
            )
