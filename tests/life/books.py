"""The facts from which the bill and the pay are judged, on either chain. Times are those of the life."""

from collections import defaultdict
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple


class Entry(NamedTuple):
    """One event of the fee vault."""

    name: str
    fields: dict
    time: int
    tx_hash: bytes
    sender: bytes


class Sent(NamedTuple):
    """A mined transaction of a node."""

    time: int
    tx_hash: bytes
    sender: bytes
    kind: str
    """The name of its class in `hourglass.chain`."""
    gas_used: int
    price_wei: int
    base_fee_wei: int
    repaid_wei: int | None
    """What its sender got back at once, or None if no rule says how much that must be."""
    has_reverted: bool
    is_cancellation: bool
    """True if it only uses up a nonce."""
    is_to_self: bool
    jobs: tuple = ()
    """What it does, with one item for each result of a batch. Only the in-memory chain's books have them."""

    @property
    def cost_wei(self):
        return self.gas_used * self.price_wei

    @property
    def is_wasted(self):
        return self.has_reverted or self.is_cancellation


class Stream(NamedTuple):
    """The last attempt of a phase with ticks."""

    index: int
    interval_s: int
    start: int
    deadline: int
    members: frozenset


class Ended(NamedTuple):
    """An execution that has ended."""

    id: bytes
    time: int
    base_fee_wei: int
    streams: list


@dataclass
class Books:
    epoch: int
    """The chain's time at the life's start."""
    end: int
    periods: list
    absent_periods: dict
    """For each operator, the start and the end of each time in which it could not take part."""
    rotated_at: list
    """The times at which all aggregators changed their accounts, and so lost their fee records."""
    unmetered_gas: int = 0
    """The gas of a delivery, a refund or a timeout that the contract cannot measure, and so does not reimburse."""
    entries: list = field(default_factory=list)
    sent: list = field(default_factory=list)
    ended: list = field(default_factory=list)
    attempt_starts: dict = field(default_factory=dict)
    """For each execution and phase, the start of its last attempt."""
    members: dict = field(default_factory=dict)
    """The operators of each table, by its reference timestamp."""
    reports: dict = field(default_factory=dict)
    """For each report of absences, whether it is open, and the basis points that each operator has missed by now."""
    pools: list = field(default_factory=list)
    """The pools that are unpaid at the end."""
    overdue: set = field(default_factory=set)
    """The chain times of the refunds and payouts that stayed due for `pay.GRACE_S`."""

    @cached_property
    def by_execution(self):
        grouped = defaultdict(list)
        for entry in self.entries:
            grouped[entry.fields.get("executionId")].append(entry)
        return grouped

    def entries_named(self, name):
        return [entry for entry in self.entries if entry.name == name]

    def periods_of(self, *causes):
        return [(period.start, period.end) for period in self.periods if period.cause in causes]


def overlap_s(periods, start, end):
    """Return the part of a time span that at least one of the periods covers."""
    total = 0
    for first, last in sorted(periods):
        first = max(first, start)
        last = min(last, end)
        if first < last:
            total += last - first
            start = last
    return total


def sum_withdrawals(entries, sender):
    """Return the wei that the vault has paid to a transaction's sender, from the transaction's entries."""
    withdrawals = (entry.fields for entry in entries if entry.name == "Withdrawn")
    return sum(fields["amount"] for fields in withdrawals if fields["recipient"] == sender)
