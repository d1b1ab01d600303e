"""Decides whether a release may run, which state it is in, and which releases to evict. Does no I/O.

    announced ─▶ waiting for delay or approval ─▶ installing ─▶ ready
                 └▶ rejected (at any time)        └▶ failed, missing secret or endpoint

The delay is the operator's time for review. It counts only the time in which a running agent saw the announcement and
held the bundle, because only then is the operator alerted and able to read the code.
"""

import hashlib
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from enum import Enum

from hourglass.common.backoff import backoff_s
from hourglass.reasons import Reason
from hourglass.releases.manifest import Manifest
from messages.releases import ReleaseState, ReleaseStatus

FIRST_RETRY_S = 2.0
MAX_RETRY_S = 600.0
MAX_DOWNLOAD_RETRY_S = 30.0
"""Maximum seconds between attempts to download a bundle. It is lower than MAX_RETRY_S, because the check is cheap and
the author may be waiting.
"""
FREE_FAILURES = 8
"""Consecutive failures of one creator's releases after which all of that creator's retries share a backoff."""
RETRY_RESERVE = 0.5
"""The part of a creator's budget that retries leave for new releases."""
ATTEMPT_COST_S = 0.02
"""The CPU time that is charged for the unmeasured work of a background attempt."""
TRIAL_START_COST_S = 0.2
"""The CPU time that is charged for starting the attempt's process."""
MAX_STEP_S = 300
"""Limits how much review time one chain read can add: this many seconds plus the poll interval. A longer gap between
reads means that the agent was suspended or that its endpoint lagged.
"""
CODE_FIELDS = ("workflows", "format", "rules")
WAITING = frozenset({ReleaseStatus.WAITING_FOR_DELAY, ReleaseStatus.WAITING_FOR_APPROVAL})


class Decision(Enum):
    """The operator's approval or rejection of a release. Either one overrides the review delay."""

    APPROVED = "approved"
    REJECTED = "rejected"
    UNREADABLE = "unreadable"
    """The decision is unknown, and could be a rejection. It stops the release while it lasts, and is never saved."""


@dataclass(frozen=True, slots=True)
class ReleaseRecord:
    """The agent's persistent knowledge of one release. Times are block timestamps, except for `used_at`."""

    announced_at: int
    review_s: int = 0
    """Seconds of the release's review delay that have passed."""
    is_accepted: bool = False
    """True if the release has run since it was announced. It then stays accepted even if the operator lengthens the
    review delay.
    """
    is_rejected: bool = False
    """True if the operator rejected the release. This copy keeps the rejection in force if the decision file is lost.
    """
    secrets: tuple[str, ...] | None = None
    """The names of the secrets that the release declares. None until the release has been downloaded."""
    hosts: tuple[str, ...] = ()
    """The hosts that the release declares, recorded only if it also declares secrets. The operator must allow each
    secret for at least one of these hosts.
    """
    has_loaded: bool = False
    """True if the code has loaded in the sandbox. An evicted release stays ready, and is installed again on demand."""
    failure: tuple[Reason, str] | None = None
    """The reason code and description of the failure, if the latest attempt to prepare the release failed."""
    used_at: int = 0
    """The Unix time at which the release was last called."""
    definitions: tuple[str, ...] = ()
    """The hashes, in hex, of the definitions to which the code compiled when it last loaded."""
    loaded_in: str = ""
    """The fingerprint of the software and settings with which the code last loaded."""
    wheels: tuple[str, ...] = ()
    """The hashes of the wheels that were installed, each after its platform. A reinstallation uses the same wheels."""
    is_approved: bool = False
    """True if the operator approved the release. An approval outlasts a withdrawal, so the record must too."""
    needs_no_approval: bool = False
    """True if the release has run since it was announced, while a `delay_s` or a baseline applied to it. It then stays
    accepted if the operator removes that setting.
    """
    chains: tuple[int, ...] = ()
    """The IDs of the chains that the release declares."""
    permissions: str = ""
    """A hash of the release's permissions and dependencies. Empty until the release has been downloaded."""
    decision: str = ""
    """The decision that the agent last logged, and its source. It is for display, and accepts nothing."""
    decided_at: int = 0
    """The Unix time at which `decision` last changed."""


def observe(record: ReleaseRecord | None, announced_at: int) -> ReleaseRecord:
    """Return a release's record, updated from its announcement. A new announcement restarts the review delay."""
    if record is None:
        return ReleaseRecord(announced_at)
    if record.announced_at == announced_at:
        return record
    return replace(record, announced_at=announced_at, needs_no_approval=False, review_s=0, is_accepted=False)


def reviewed(record: ReleaseRecord, step_s: int, poll_interval_s: float) -> ReleaseRecord:
    """Return the record with `step_s` seconds added to its review time. Unusually long steps are capped."""
    return replace(record, review_s=record.review_s + min(max(step_s, 0), MAX_STEP_S + int(poll_interval_s)))


def downloaded(record: ReleaseRecord, manifest: Manifest) -> ReleaseRecord:
    """Return the record after a successful download."""
    return replace(
        record,
        secrets=manifest.secrets,
        hosts=manifest.hosts if manifest.secrets else (),
        chains=manifest.chains,
        permissions=_hash_permissions(manifest),
    )


def _hash_permissions(manifest: Manifest) -> str:
    """Hash all fields that do not describe the bundle's own code, so that a future permission is covered too."""
    fields = {name: value for name, value in asdict(manifest).items() if value and name not in CODE_FIELDS}
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()


def missing_chains(record: ReleaseRecord, available: Collection[int]) -> tuple[int, ...]:
    """Return the release's chains for which the operator has no endpoint."""
    return tuple(chain_id for chain_id in record.chains if chain_id not in available)


def hold(
    record: ReleaseRecord, decision: Decision | None, delay_s: float | None, now: int
) -> ReleaseState | None:
    """Return the release's state if it is rejected or waiting for review. Return None if it is accepted."""
    if decision is Decision.REJECTED or (decision is None and record.is_rejected):
        return ReleaseState(ReleaseStatus.REJECTED)
    if decision is Decision.UNREADABLE:
        return ReleaseState(ReleaseStatus.REJECTED, "The agent cannot read the operator's decision")
    if decision is Decision.APPROVED or delay_s == 0 or record.needs_no_approval:
        return None
    if delay_s is None:
        return ReleaseState(ReleaseStatus.WAITING_FOR_APPROVAL, _failure_text(record))
    if record.is_accepted or record.review_s >= delay_s:
        return None
    until = int(now + delay_s - record.review_s)
    return ReleaseState(ReleaseStatus.WAITING_FOR_DELAY, _failure_text(record), until)


def accepted_state(
    record: ReleaseRecord,
    missing_secrets: Collection[str],
    is_installing: bool,
    is_stale: bool = False,
    missing_chains: Collection[int] = (),
) -> ReleaseState:
    """Return the state of a release that the operator has accepted. A stale one loaded only with other settings."""
    if record.failure is not None:
        return ReleaseState(ReleaseStatus.FAILED, _failure_text(record))
    if missing_secrets:
        return ReleaseState(ReleaseStatus.MISSING_SECRET, ", ".join(missing_secrets))
    if missing_chains:
        return ReleaseState(
            ReleaseStatus.MISSING_ENDPOINT, ", ".join(f"chain {chain_id}" for chain_id in missing_chains)
        )
    if record.has_loaded and not is_stale:
        return ReleaseState(ReleaseStatus.READY)
    return ReleaseState(ReleaseStatus.INSTALLING if is_installing else ReleaseStatus.ANNOUNCED)


def retry_after_s(reason: Reason, failures: int) -> float:
    """Return the backoff after this many consecutive failures."""
    limit = MAX_DOWNLOAD_RETRY_S if reason is Reason.BUNDLE_UNAVAILABLE else MAX_RETRY_S
    return backoff_s(failures, FIRST_RETRY_S, limit)


def evictions(
    oldest_first: Sequence[bytes],
    installed: Mapping[bytes, int],
    bundles: Mapping[bytes, int],
    max_releases: int,
    max_bytes: int,
) -> tuple[list[bytes], list[bytes]]:
    """Choose the installations and bundles to delete in order to meet the creator's limits.

    `oldest_first` lists the releases that may be deleted. Installations are deleted before bundles. Bundles are small,
    and the bus may no longer have a copy from which to reinstall.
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


def _failure_text(record: ReleaseRecord) -> str:
    return "" if record.failure is None else f"{record.failure[0].code}: {record.failure[1]}"
