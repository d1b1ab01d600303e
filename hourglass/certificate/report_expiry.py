"""Expiry times of cross-chain reports.

Operators append an expiry to the report that `Reports` returns, so a report becomes invalid soon after the workflow's
creator replaces its consumer or revokes a starter. Each expiry has its own slot, so a renewal is never double-signing.
Expiries are multiples of a fixed period and are capped by the result's age, which bounds the number of signatures that
anyone can request.
"""

from collections.abc import Sequence
from typing import Any

from hourglass.certificate.digests import expiring_report_id, report_id
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, OperatorSetId

PERIOD_S = 1_800
"""Every expiry is a multiple of this period."""
MAX_LIFETIME_S = 3_600
"""The longest validity that an operator signs, counted from the block at which it read the report."""
MIN_LIFETIME_S = 900
"""The shortest validity that an aggregator requests for a report, in seconds.

Operators accept the requested expiry even if their view of the chain is up to 15 minutes behind the aggregator's.
"""
MAX_RESULT_AGE_S = 30 * 86_400
"""Seconds after a phase's start beyond which no report of the phase's result is valid."""
CERTIFIED, PHASE_STARTED_AT = 3, 9
"""Field indices in the contract's `Report` and `CertifiedResult` structs."""


def valid_expiries(report: Sequence[Any], now: ChainTime) -> tuple[ChainTime, ...]:
    """Return the expiries that an operator may sign at chain time `now`, in ascending order.

    Args:
        report: The decoded return value of `Reports.reportOf`.
        now: A block timestamp of the source chain.
    """
    last = min(now + MAX_LIFETIME_S, report[CERTIFIED][PHASE_STARTED_AT] + MAX_RESULT_AGE_S)
    return tuple(map(ChainTime, range((now // PERIOD_S + 1) * PERIOD_S, last + 1, PERIOD_S)))


def next_expiry(report: Sequence[Any], now: ChainTime) -> ChainTime | None:
    """Return the expiry that an aggregator requests at chain time `now`, or None if the result is too old."""
    return next((expiry for expiry in valid_expiries(report, now) if expiry >= now + MIN_LIFETIME_S), None)


def signable_reports(
    operator_set: OperatorSetId, encoded: bytes, report: Sequence[Any], now: ChainTime
) -> dict[bytes, bytes]:
    """Return the bytes that an operator may sign at chain time `now`, by report ID.

    The first entry has no expiry. Only a `RemoteDeliveries` of an earlier release accepts it.

    Args:
        operator_set: The operator set that signs.
        encoded: The raw return value of `Reports.reportOf`.
        report: The same value, decoded.
        now: A block timestamp of the source chain, no later than the block at which the report was read.
    """
    base_id = report_id(operator_set, report)
    return {base_id: encoded} | {
        expiring_report_id(base_id, expiry): encoded + expiry.to_bytes(WORD_BYTES, "big")
        for expiry in valid_expiries(report, now)
    }
