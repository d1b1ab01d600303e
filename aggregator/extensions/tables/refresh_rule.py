"""Decides whether an aggregator sends a refresh that the verifier would accept, and bounds what it can lose."""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from enum import Enum

from aggregator.timing import DAY_S
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.calls import FeeQuote, Receipt
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.transactions.pricing import BASE_FEE_GROWTH, reimbursable_price
from hourglass.common.backoff import backoff_s

POLL_BLOCKS = 15
MIN_POLL_S = 2.0
MAX_POLL_S = 180.0
USUAL_GAS_PRICE_WEI = 2 * 10**9
"""The price at which `avs apply` funds a verifier. A regular refresh waits while the base fee is higher."""
MAX_GAS_WAIT_S = TRANSPORT_GRACE_S - 3_600
"""The longest wait for cheaper gas. The last hour before the table is overdue is left for failover."""
FIRST_PAUSE_S = 1_800.0
MAX_PAUSE_S = DAY_S
POLLS_PER_SURVEY = 10
"""Verifiers, their sets and their balances rarely change, so only every tenth poll reads them."""
REPAID_PERCENT = 90
"""The share of its cost from which a call counts as repaid. The verifier measures slightly less than the receipt."""


class Hold(Enum):
    """The reason for which an aggregator does not send a due refresh yet."""

    EXPENSIVE_GAS = "a regular refresh waits for cheaper gas"
    UNFUNDED = "the verifier's balance would not reimburse a refresh for moved stake"
    RECENT_LOSS = "such a refresh has recently cost gas that was not reimbursed"


def poll_interval_s(block_s: float, head_poll_s: float) -> float:
    """Return the seconds between two reads of a set's refresh cause.

    Args:
        block_s: The measured block time, or 0 if it is unknown.
        head_poll_s: The setting `chain.poll_interval_s`. Local networks set it below one second.
    """
    return MIN_POLL_S if head_poll_s < 1 else min(MAX_POLL_S, max(MIN_POLL_S, POLL_BLOCKS * block_s))


def waits_for_cheaper_gas(age_s: int, quote: FeeQuote) -> bool:
    """Return True if the regular refresh of a table with this age can and should wait."""
    return quote.base_fee_wei > USUAL_GAS_PRICE_WEI and age_s < REFRESH_INTERVAL_S + MAX_GAS_WAIT_S


def is_covered(gas: int, quote: FeeQuote, balance_wei: int) -> bool:
    """Return True if the balance reimburses a refresh even if the base fee rises as far as its transaction allows."""
    return gas * BASE_FEE_GROWTH * reimbursable_price(quote) <= balance_wei


def is_repaid(receipt: Receipt) -> bool:
    """Return True if the verifier has reimbursed a refresh or a handover."""
    return receipt.is_repaid(REPAID_PERCENT)


@dataclass(frozen=True, slots=True)
class Funds:
    """A verifier's balance, and the number of times that it refreshes all tables. None if no table has stake."""

    balance_wei: int
    refreshes: int | None


def count_funded_refreshes(balance_wei: int, row_counts: Iterable[int]) -> int | None:
    """Return how often the balance refreshes tables of these sizes at the usual price, or None if all are empty."""
    gas = sum(estimate_refresh_gas(rows, strategies=1) for rows in row_counts if rows)
    return balance_wei // (gas * USUAL_GAS_PRICE_WEI) if gas else None


@dataclass(frozen=True, slots=True)
class Need:
    """The state for which a set needs a refresh. A staker cannot return a set to an earlier need."""

    latest: int
    """The timestamp of the table to replace."""
    roster: Hashable
    """The set's members, strategies and slashes."""
    is_regular: bool
    """True if the table's age alone allows a refresh."""


@dataclass(slots=True)
class Losses:
    """The backoffs that follow one operator set's unpaid refreshes. Times are on the event loop's clock.

    A refresh reverts, after reading the whole set, if its cause is undone or another account refreshes first. A backoff
    applies only to the need that had the loss, so it cannot delay a later join, exit, slash or regular refresh. The
    need None stands for the optional refreshes for moved stake, which share one backoff.
    """

    _optional_retry_at: float = 0.0
    _failed_need: Need | None = None
    _failures: int = 0
    _retry_at: float = 0.0

    def is_paused(self, need: Need | None, now: float) -> bool:
        """Return True if a refresh for this need must wait."""
        if need is None:
            return now < self._optional_retry_at
        return need == self._failed_need and now < self._retry_at

    def record(self, need: Need | None, now: float) -> None:
        """Start a backoff after a loss. It doubles with each loss for the same need."""
        if need is None:
            self._optional_retry_at = now + MAX_PAUSE_S
            return
        if need != self._failed_need:
            self._failed_need = need
            self._failures = 0
        self._failures += 1
        self._retry_at = now + backoff_s(self._failures, FIRST_PAUSE_S, MAX_PAUSE_S)
