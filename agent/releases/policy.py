"""Decides whether a release may run, which state it is in, and which releases to evict. Does no I/O.

    announced ─▶ waiting for delay or approval ─▶ installing ─▶ ready
                 └▶ rejected (at any time)        └▶ failed, missing secret

The delay is the operator's time for review. It counts only the time in which a running agent saw the announcement and
held the bundle, because only then is the operator alerted and able to read the code.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from hourglass.reasons import Reason
from hourglass.releases.manifest import Manifest
from messages.releases import ReleaseState, ReleaseStatus

FIRST_RETRY_S = 2.0
MAX_RETRY_S = 600.0
MAX_DOWNLOAD_RETRY_S = 30.0
"""Lower than MAX_RETRY_S, because a missing bundle is cheap to check and its author is waiting after uploading it."""
MAX_STEP_S = 300
"""The most that one read of the chain adds to a review, beyond the poll interval. A longer step means that the agent
was suspended or that its endpoint lagged.
"""
WAITING = frozenset({ReleaseStatus.WAITING_FOR_DELAY, ReleaseStatus.WAITING_FOR_APPROVAL})


class Decision(Enum):
    """An operator's explicit decision. It overrides the delay."""

    APPROVED = "approved"
    REJECTED = "rejected"


@dataclass(frozen=True, slots=True)
class Record:
    """The agent's persistent knowledge of one release. Times are block timestamps, except for `used_at`."""

    announced_at: int
    review_s: int = 0
    """How much of the delay has passed."""
    is_accepted: bool = False
    """True if the release has run since this announcement. A longer delay then does not stop it."""
    is_rejected: bool = False
    """A copy of the operator's rejection, which outlasts the loss of the decision's file."""
    secrets: tuple[str, ...] | None = None
    """The manifest's secret names, or None before the first download."""
    hosts: tuple[str, ...] = ()
    """The manifest's hosts, if it has secrets. A secret counts as supplied only if it is bound to one of them."""
    has_loaded: bool = False
    """True if the code has loaded in the sandbox. An evicted release stays ready, and is installed again on demand."""
    failure: tuple[Reason, str] | None = None
    """The reason and detail of the latest attempt, if it failed."""
    used_at: int = 0
    """The Unix time at which the release was last called."""


def observe(record: Record | None, announced_at: int) -> Record:
    """Return a release's record after reading its announcement. A new announcement restarts the delay."""
    if record is None:
        return Record(announced_at)
    if record.announced_at == announced_at:
        return record
    return replace(record, announced_at=announced_at, review_s=0, is_accepted=False)


def reviewed(record: Record, step_s: int, poll_interval_s: float) -> Record:
    """Return the record after two consecutive reads, `step_s` apart, at both of which a review was possible."""
    return replace(record, review_s=record.review_s + min(max(step_s, 0), MAX_STEP_S + int(poll_interval_s)))


def downloaded(record: Record, manifest: Manifest) -> Record:
    """Return the record after a successful download."""
    return replace(record, secrets=manifest.secrets, hosts=manifest.hosts if manifest.secrets else ())


def hold(record: Record, decision: Decision | None, delay_s: float | None, now: int) -> ReleaseState | None:
    """Return the state that keeps the release from being installed and run, or None if it is accepted."""
    if decision is Decision.REJECTED or (decision is None and record.is_rejected):
        return ReleaseState(ReleaseStatus.REJECTED)
    if decision is Decision.APPROVED or delay_s == 0:
        return None
    if delay_s is None:
        return ReleaseState(ReleaseStatus.WAITING_FOR_APPROVAL, _failure_text(record))
    if record.is_accepted or record.review_s >= delay_s:
        return None
    until = int(now + delay_s - record.review_s)
    return ReleaseState(ReleaseStatus.WAITING_FOR_DELAY, _failure_text(record), until)


def accepted_state(record: Record, missing_secrets: Collection[str], is_installing: bool) -> ReleaseState:
    """Return the state of a release that is not on hold."""
    if record.failure is not None:
        return ReleaseState(ReleaseStatus.FAILED, _failure_text(record))
    if missing_secrets:
        return ReleaseState(ReleaseStatus.MISSING_SECRET, ", ".join(missing_secrets))
    if record.has_loaded:
        return ReleaseState(ReleaseStatus.READY)
    return ReleaseState(ReleaseStatus.INSTALLING if is_installing else ReleaseStatus.ANNOUNCED)


def retry_after_s(reason: Reason, failures: int) -> float:
    """Return the backoff after this many consecutive failures."""
    limit = MAX_DOWNLOAD_RETRY_S if reason is Reason.BUNDLE_UNAVAILABLE else MAX_RETRY_S
    return float(min(FIRST_RETRY_S * 2 ** min(failures - 1, 16), limit))


def evictions(
    oldest_first: Sequence[bytes],
    installed: Mapping[bytes, int],
    bundles: Mapping[bytes, int],
    max_releases: int,
    max_bytes: int,
) -> tuple[list[bytes], list[bytes]]:
    """Return the installations and the bundles to delete, given their sizes and the releases that are not in use.

    Bundles go last: they are small, and an installation can be rebuilt from one after the bus has lost it.
    """
    excess = sum(installed.values()) + sum(bundles.values()) - max_bytes
    uninstall: list[bytes] = []
    delete: list[bytes] = []
    for digest in oldest_first:
        if digest in installed and (excess > 0 or len(installed) - len(uninstall) > max_releases):
            uninstall.append(digest)
            excess -= installed[digest]
    for digest in oldest_first:
        if digest in bundles and excess > 0:
            delete.append(digest)
            excess -= bundles[digest]
    return uninstall, delete


def _failure_text(record: Record) -> str:
    return "" if record.failure is None else f"{record.failure[0].code}: {record.failure[1]}"
