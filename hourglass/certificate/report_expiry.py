"""Expiry times of cross-chain reports.

Operators add an expiry time to each report that they sign. A workflow's creator may later replace the consumer
contract, or withdraw an account's permission to start executions. The expiry ensures that older reports become invalid
soon after such a change.

Each expiry time has its own slot, so signing a report again with a later expiry is not double-signing. Expiry times are
multiples of a fixed period, and old results get no new expiry. These two rules limit how many signatures anyone can
request.
"""

from collections.abc import Sequence
from typing import Any

from hourglass.certificate.digests import expiring_report_id, report_id, report_id_with_definition
from hourglass.workflow.identifiers import WORD_BYTES, ChainTime, OperatorSetId

PERIOD_S = 1_800
"""Every expiry is a multiple of this period."""
MAX_LIFETIME_S = 3_600
"""The maximum lifetime, in seconds, of a report that an operator signs.

The lifetime starts at the block in which the operator read the report.
"""
MIN_LIFETIME_S = 900
"""The minimum lifetime, in seconds, that an aggregator requests for a report.

An operator still accepts the request if its view of the chain lags by up to 15 minutes.
"""
MAX_RESULT_AGE_S = 30 * 86_400
"""Seconds from a phase's start until all cross-chain reports of its result have expired."""
CERTIFIED = 3
"""The position of `certified` in the contract's `Report`."""
PHASE_STARTED_AT = 9
"""The position of `phaseStartedAt` in the contract's `CertifiedResult`."""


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
    operator_set: OperatorSetId,
    encoded: bytes,
    report: Sequence[Any],
    now: ChainTime,
    definition_hash: bytes | None = None,
) -> dict[bytes, bytes]:
    """Return the encoded reports that an operator may sign at chain time `now`, by report ID.

    The first entry is the report without an expiry. Only older `RemoteDeliveries` contracts accept that form.

    Args:
        operator_set: The operator set that signs.
        encoded: The raw return value of `Reports.reportOf`.
        report: The same value, decoded.
        now: A block timestamp of the source chain, no later than the block at which the report was read.
        definition_hash: The hash of the definition that produced the result. With it, each expiry also gets the form
            that `GuardedRemoteDeliveries` accepts.
    """
    base_id = report_id(operator_set, report)
    signable = {base_id: encoded}
    for expiry in valid_expiries(report, now):
        expiring_id = expiring_report_id(base_id, expiry)
        expiry_word = expiry.to_bytes(WORD_BYTES, "big")
        signable[expiring_id] = encoded + expiry_word
        if definition_hash is not None:
            identifier = report_id_with_definition(expiring_id, definition_hash)
            signable[identifier] = encoded + definition_hash + expiry_word
    return signable
