"""The rule that decides whether a contract accepts an operator table, and until when.

The rule mirrors the certificate verifiers, `StakeTables.sol`, `Quorum.sol`, `StreamProofs.sol` and `GuardedStream.sol`.
Contracts differ only in their `TableLimits`.
"""

from dataclasses import dataclass
from enum import Enum

from hourglass.common.timestamps import format_timestamp
from hourglass.reasons import Reason

TRANSPORT_GRACE_S = 3 * 3_600
"""Seconds by which a table may be late before it is overdue. A transported table's reference block must become final
first, a refresh may wait for cheaper gas, and a handover follows it by less than half an hour.
"""


class TableFault(Enum):
    """Why a contract rejects a table. If several apply, the first counts."""

    MISSING = "missing"
    DISABLED = "disabled"
    STALE = "stale"
    """The table is older than the verifier allows."""
    REPLACED = "replaced"
    EXPIRED = "expired"
    """The table is older than the contract allows."""
    TOO_LITTLE_STAKE = "too_little_stake"
    BEFORE_RESUME = "before_resume"


REASONS = {
    TableFault.MISSING: Reason.TABLE_UNAVAILABLE,
    TableFault.STALE: Reason.TABLE_STALE,
    TableFault.DISABLED: Reason.TABLE_DISABLED,
    TableFault.REPLACED: Reason.STREAM_TABLE_REJECTED,
    TableFault.EXPIRED: Reason.TABLE_STALE,
    TableFault.TOO_LITTLE_STAKE: Reason.REQUIRED_STAKE_NOT_MET,
    TableFault.BEFORE_RESUME: Reason.STREAM_TABLE_REJECTED,
}


class Remedy(Enum):
    """The remedy for a rejection. Each value is the advice."""

    RENEW = (
        "The latest table would be accepted, so the stream needs a new execution. Aggregators start one if the "
        "creator has funded `hourglass schedule renewals`."
    )
    AWAIT_TABLE = (
        "Only a newer operator table helps, which EigenLayer publishes. Ask the AVS's owner to report the delay to "
        "EigenLayer. Schedules and renewals resume when the table arrives."
    )
    REFRESH = (
        "The operator table needs a refresh, which a running aggregator sends by itself. Anyone can send it with "
        "`hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL`. Schedules and renewals then "
        "resume."
    )
    HAND_OVER = (
        "The chain needs a handover of the stake chain's next table, which a running aggregator sends by itself. Two "
        "thirds of the stake in the chain's latest table must run their agents, including operators that have left. "
        "`hourglass avs check` shows whether the stake chain's table is late too. If no handover will come before "
        "the table expires, the AVS's owner must reset the chain with `hourglass avs apply`."
    )
    RESET = (
        "The chain has no valid table that could sign a handover. The AVS's owner must reset the chain with "
        "`hourglass avs apply`, which takes the timelock's delay. Schedules and renewals then resume."
    )
    ADD_STAKE = (
        "Operators must allocate more stake, which counts from the next table. The minimum of a feed or a deliveries "
        "contract is immutable, so only a new contract can accept less."
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class TableLimits:
    """A contract's requirements for a table, in addition to the verifier's. The defaults require nothing."""

    max_age_s: int = 0
    """0 means no limit."""
    min_stake: int = 0
    overlap_s: int | None = None
    """Seconds by which the table may precede the latest one, or None for no limit."""
    resumed_at: int = 0
    """The guard's last resume. An earlier table counts only while it is the latest."""
    needed_s: int = 0
    """Seconds for which the table must remain valid. To start a phase, that is the phase's timeout."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TableFacts:
    """One chain's state of one operator table."""

    as_of: int
    """The timestamp of the chain's head."""
    timestamp: int
    """The reference timestamp of the table that these facts describe."""
    latest: int
    """The reference timestamp of the set's latest table on the chain."""
    total_stake: int | None
    """The stake in the first stake weight type, or None if the chain lacks the table."""
    is_disabled: bool = False
    staleness_s: int = 0
    """The verifier's limit on a table's age. 0 means no limit."""
    resumed_at: int = 0
    """The last resume of the AVS's guard on the chain."""
    receiver: TableLimits | None = None
    """The limits of the state machine, or of a destination chain's deliveries contract if that trusts the set."""
    interval_s: int = 0
    """The longest regular time between two tables on the chain. 0 means unknown."""
    is_own: bool = False
    """True if the AVS keeps its own tables, which anyone can refresh on the stake chain."""
    is_handed_over: bool = False
    """True for an AVS's own table on a destination chain."""

    @property
    def remedy_for_age(self) -> Remedy:
        """The way to get a newer table."""
        if self.is_handed_over:
            return Remedy.RESET if self.as_of > self.latest + self.staleness_s else Remedy.HAND_OVER
        return Remedy.REFRESH if self.is_own else Remedy.AWAIT_TABLE

    @property
    def awaits_stake(self) -> bool:
        """True for an AVS's own latest table without stake, which no refresh replaces because of its age."""
        return self.is_own and self.timestamp == self.latest and self.total_stake == 0

    @property
    def overdue_at(self) -> int | None:
        """The time after which the successor of the latest table is late, or None if no such time is known."""
        if not self.interval_s or self.awaits_stake:
            return None
        return self.latest + self.interval_s + TRANSPORT_GRACE_S


@dataclass(frozen=True, slots=True)
class TableVerdict:
    """The outcome of `judge_table`."""

    fault: TableFault | None
    valid_until: int | None
    """The last timestamp at which the table is young enough, or None if it never expires."""
    remedy: Remedy | None = None
    detail: str = ""
    """A sentence with the values that caused the fault."""

    @property
    def is_accepted(self) -> bool:
        """True if the contract accepts the table now."""
        return self.fault is None

    @property
    def reason(self) -> Reason:
        """The reason code of a rejection."""
        assert self.fault is not None
        return Reason.STREAM_TABLE_REJECTED if self.remedy is Remedy.RENEW else REASONS[self.fault]

    @property
    def advice(self) -> str:
        """The advice for a rejection, or "" if it depends on a latest table that was not given."""
        return "" if self.remedy is None else self.remedy.value


def table_lifetime(staleness_s: int, max_table_age_s: int) -> int:
    """Return the shorter of the verifier's and a contract's limit on a table's age. 0 means no limit."""
    return min((limit for limit in (staleness_s, max_table_age_s) if limit), default=0)


def judge_table(
    table: TableFacts, limits: TableLimits = TableLimits(), latest: TableFacts | None = None
) -> TableVerdict:
    """Decide whether a contract with these limits accepts a table.

    The remedy for a table that has a successor is known only with `latest`, the chain's latest table.
    """
    lifetime_s = table_lifetime(table.staleness_s, limits.max_age_s)
    valid_until = (
        table.timestamp + lifetime_s - limits.needed_s if lifetime_s and not table.awaits_stake else None
    )
    if (fault := _find_fault(table, limits)) is None:
        return TableVerdict(None, valid_until)
    remedy = None
    if table.timestamp >= table.latest:
        remedy = Remedy.ADD_STAKE if fault is TableFault.TOO_LITTLE_STAKE else table.remedy_for_age
    elif latest is not None:
        successor = judge_table(latest, limits)
        remedy = Remedy.RENEW if successor.is_accepted else successor.remedy
    return TableVerdict(fault, valid_until, remedy, _describe(fault, table, limits, lifetime_s))


def _find_fault(table: TableFacts, limits: TableLimits) -> TableFault | None:
    if table.total_stake is None:
        return TableFault.MISSING
    if table.awaits_stake:
        return TableFault.TOO_LITTLE_STAKE
    age_s = table.as_of + limits.needed_s - table.timestamp
    behind_s = table.latest - table.timestamp
    checks = {
        TableFault.DISABLED: table.is_disabled,
        TableFault.STALE: 0 < table.staleness_s < age_s,
        TableFault.REPLACED: limits.overlap_s is not None and behind_s > limits.overlap_s,
        TableFault.EXPIRED: 0 < limits.max_age_s < age_s,
        TableFault.TOO_LITTLE_STAKE: table.total_stake < max(limits.min_stake, 1),
        TableFault.BEFORE_RESUME: behind_s > 0 and table.timestamp <= limits.resumed_at,
    }
    return next((fault for fault, applies in checks.items() if applies), None)


def _describe(fault: TableFault, table: TableFacts, limits: TableLimits, lifetime_s: int) -> str:
    match fault:
        case TableFault.MISSING:
            problem = "has not reached the chain"
        case TableFault.DISABLED:
            problem = "has a root that EigenLayer has disabled"
        case TableFault.STALE | TableFault.EXPIRED:
            expiry = table.timestamp + lifetime_s
            problem = f"expired at {format_timestamp(expiry)}"
            if expiry >= table.as_of:
                problem = (
                    f"expires at {format_timestamp(expiry)}, too soon for a phase of {limits.needed_s:,} s"
                )
        case TableFault.REPLACED:
            problem = f"precedes the latest table by more than the allowed {limits.overlap_s:,} s"
        case TableFault.TOO_LITTLE_STAKE:
            problem = f"holds {table.total_stake:,} stake, but {max(limits.min_stake, 1):,} is required"
        case TableFault.BEFORE_RESUME:
            problem = "precedes the guard's last resume and has been replaced"
    return f"The operator table of {format_timestamp(table.timestamp)} {problem}."
