"""Decides whether an aggregator sends a refresh that the verifier would accept, and bounds what it can lose."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from aggregator.leader_rotation import DAY_S, backoff_s
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.calls import FeeQuote
from hourglass.chain.quorum_limits import REFRESH_INTERVAL_S
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import RefreshCause
from hourglass.chain.transactions.pricing import BASE_FEE_GROWTH, reimbursable_price

POLL_BLOCKS = 15
MIN_POLL_S = 2.0
MAX_POLL_S = 180.0
USUAL_GAS_PRICE_WEI = 2 * 10**9
"""The price at which `avs apply` funds a verifier. A regular refresh waits while the base fee is higher."""
MAX_GAS_WAIT_S = TRANSPORT_GRACE_S - 3_600
"""The longest wait for cheaper gas. The last hour before the table is overdue is left for failover."""
FIRST_PAUSE_S = 1_800.0
MAX_PAUSE_S = DAY_S


class Hold(Enum):
    """The reason for which an aggregator does not send a due refresh yet."""

    EXPENSIVE_GAS = "a regular refresh waits for cheaper gas"
    UNFUNDED = "the verifier's balance would not reimburse a refresh for moved stake"
    RECENT_LOSS = "a refresh with this cause has recently cost gas that was not reimbursed"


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


def count_funded_refreshes(balance_wei: int, row_counts: Iterable[int]) -> int | None:
    """Return how often the balance refreshes tables of these sizes at the usual price, or None if all are empty."""
    gas = sum(estimate_refresh_gas(rows, strategies=1) for rows in row_counts if rows)
    return balance_wei // (gas * USUAL_GAS_PRICE_WEI) if gas else None


@dataclass(slots=True)
class Losses:
    """The pauses that follow one operator set's unpaid refreshes. Times are on the event loop's clock.

    A refresh reverts, after reading the whole set, if its cause is undone or another account refreshes first. Each
    cause has its own pause, so that no staker or operator can postpone the regular refresh of a table with stake.
    """

    _paused_until: dict[RefreshCause, float] = field(default_factory=dict)
    _reverts: Counter[tuple[RefreshCause, int]] = field(default_factory=Counter)

    def is_paused(self, cause: RefreshCause, age_s: int, now: float) -> bool:
        """Return True if a refresh with this cause must wait. `age_s` is the latest table's age."""
        return now < self._paused_until.get(_pause_key(cause, age_s), 0.0)

    def record(self, cause: RefreshCause, age_s: int, latest: int, now: float) -> None:
        """Start a pause after a loss. It doubles with each attempt to replace the table of the timestamp `latest`."""
        key = _pause_key(cause, age_s), latest
        self._reverts = Counter(
            {known: count for known, count in self._reverts.items() if known[1] == latest}
        )
        self._reverts[key] += 1
        first_s = MAX_PAUSE_S if cause is RefreshCause.STAKE else FIRST_PAUSE_S
        self._paused_until[key[0]] = now + backoff_s(self._reverts[key], first_s, MAX_PAUSE_S)

    def resume_for_new_roster(self) -> None:
        """End the pause of refreshes for the roster. Nobody can undo a join, an exit or a slash to make one revert."""
        self._paused_until.pop(RefreshCause.ROSTER, None)


def _pause_key(cause: RefreshCause, age_s: int) -> RefreshCause:
    """The verifier reports a changed roster even if the table's age allows a refresh too."""
    return RefreshCause.AGE if age_s >= REFRESH_INTERVAL_S else cause
