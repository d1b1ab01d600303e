"""Decides whether a release may run, which state it is in, and which releases to evict. Does no I/O.

    announced ─▶ waiting for delay or approval ─▶ installing ─▶ ready
                 └▶ rejected (at any time)        └▶ failed, missing secret

The delay is the operator's time for review, so it counts only while a review is possible: it starts no earlier than the
announcement became visible, and it is extended by the time for which the bundle could not be downloaded.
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
WAITING = frozenset({ReleaseStatus.WAITING_FOR_DELAY, ReleaseStatus.WAITING_FOR_APPROVAL})


class Decision(Enum):
    """An operator's explicit decision. It overrides the delay."""

    APPROVED = "approved"
    REJECTED = "rejected"


@dataclass(frozen=True, slots=True)
class Record:
    """The agent's persistent knowledge of one release. Times are block timestamps, except for `used_at`."""

    announced_at: int
    delay_from: int
    """The start of the delay. It never decreases."""
    unreviewable_since: int | None = None
    """When the agent began to wait for the bundle during the delay. None once the bundle has arrived."""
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


def observe(
    record: Record | None, announced_at: int, now: int, absent_s: float | None, delay_s: float | None
) -> Record:
    """Return a release's record after reading its announcement.

    Args:
        record: The existing record, if any.
        announced_at: The timestamp of the announcement's block.
        now: The timestamp of the head block.
        absent_s: Seconds since the previous read of the creator's announcements. None for the first read.
        delay_s: The creator's delay.
    """
    if record is not None and record.announced_at == announced_at:
        return record
    # A reorg can reveal an announcement in a block that is older than a read which lacked it.
    visible_from = announced_at if absent_s is None else max(announced_at, int(now - absent_s))
    record = record or Record(announced_at, visible_from)
    delay_from = max(_delay_start(record, now), visible_from)
    is_waiting = delay_s is not None and now < delay_from + delay_s
    return replace(
        record,
        announced_at=announced_at,
        delay_from=delay_from,
        unreviewable_since=now if is_waiting else None,
    )


def downloaded(record: Record, manifest: Manifest, now: int) -> Record:
    """Return the record after a successful download."""
    return replace(
        record,
        secrets=manifest.secrets,
        hosts=manifest.hosts if manifest.secrets else (),
        unreviewable_since=None,
        delay_from=_delay_start(record, now),
    )


def hold(record: Record, decision: Decision | None, delay_s: float | None, now: int) -> ReleaseState | None:
    """Return the state that keeps the release from being installed and run, or None if it is accepted."""
    if decision is Decision.REJECTED:
        return ReleaseState(ReleaseStatus.REJECTED)
    if decision is Decision.APPROVED or delay_s == 0:
        return None
    if delay_s is None:
        return ReleaseState(ReleaseStatus.WAITING_FOR_APPROVAL, _failure_text(record))
    until = int(_delay_start(record, now) + delay_s)
    if record.unreviewable_since is None and now >= until:
        return None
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


def _delay_start(record: Record, now: int) -> int:
    since = record.unreviewable_since
    return record.delay_from + (0 if since is None else max(now - since, 0))


def _failure_text(record: Record) -> str:
    return "" if record.failure is None else f"{record.failure[0].code}: {record.failure[1]}"
