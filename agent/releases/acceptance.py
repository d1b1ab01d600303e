"""Combines the operator's settings and commands into the acceptance of one creator's releases. Does no I/O.

Only the operator names a baseline. It is never inferred from the latest release or from a project's name, because the
creator controls both, by withdrawing releases and announcing them again.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum

from agent.releases import policy
from agent.releases.policy import Decision, ReleaseRecord
from messages.releases import ReleaseState, ReleaseStatus

ACCEPTED_AUTOMATICALLY = "accepted_automatically"


class ListedRelease(Enum):
    """A release's entry in the creator's `decisions` setting."""

    APPROVED = "approved"
    BASELINE = "baseline"
    REJECTED = "rejected"
    EXCLUDED = "excluded"

    @property
    def is_rejection(self) -> bool:
        """True if the release must not run."""
        return self in (ListedRelease.REJECTED, ListedRelease.EXCLUDED)


@dataclass(frozen=True, slots=True)
class Acceptance:
    """A view of the settings, records and command decisions of one creator's releases."""

    delay_s: float | None
    listings: Mapping[bytes, ListedRelease]
    records: Mapping[bytes, ReleaseRecord]
    commands: Mapping[bytes, Decision | None]
    """The decisions of `hourglass agent approve` and `reject`."""

    def decision(self, digest: bytes) -> Decision | None:
        """Return the operator's decision. A rejection from either source overrides an approval from the other."""
        listing = self.listings.get(digest)
        command = self._command(digest)
        if listing is not None and listing.is_rejection:
            return Decision.REJECTED
        return Decision.APPROVED if listing is not None and command is None else command

    def hold(self, digest: bytes, now: int) -> ReleaseState | None:
        """Return the release's state if it is rejected or waiting for review. Return None if it is accepted."""
        record = self.records[digest]
        decision = self.decision(digest)
        # Every call of a running release takes this path, which does not scan the other releases.
        held = policy.hold(record, decision, None, now)
        if held is None or held.status is ReleaseStatus.REJECTED:
            return held
        if (held := policy.hold(record, decision, self.delay_for(digest), now)) is None:
            return None
        return replace(held, detail=held.detail or self._explain_wait(digest))

    def delay_for(self, digest: bytes) -> float | None:
        """Return the delay after which the release is accepted without an approval, or None if it needs one."""
        return self.delay_s if self.baseline_of(digest) is None else 0

    def baseline_of(self, digest: bytes) -> bytes | None:
        """Return a baseline with the release's permissions and dependencies, unless the baselines are suspended."""
        permissions = self._permissions(digest)
        matches = [baseline for baseline in self._baselines() if self._permissions(baseline) == permissions]
        return matches[0] if permissions and matches and self._suspending_release() is None else None

    def without_listing(self, digest: bytes) -> Acceptance:
        """Return the acceptance that would apply if the operator removed the release from `decisions`."""
        return replace(
            self, listings={other: listing for other, listing in self.listings.items() if other != digest}
        )

    def label(self, digest: bytes) -> str:
        """Return the decision and its source, as in `ReleaseRecord.decision`."""
        listing = self.listings.get(digest)
        command = self._command(digest)
        if command is Decision.UNREADABLE:
            return self.records[digest].decision
        if listing is not None and (listing.is_rejection or command is not Decision.REJECTED):
            return f"{listing.value}_in_settings"
        if command is not None:
            return f"{command.value}_by_command"
        return ACCEPTED_AUTOMATICALLY if self.hold(digest, 0) is None else ""

    def previous_releases(self, projects: Mapping[bytes, str]) -> dict[bytes, bytes]:
        """Map each release to the earlier release of its project with which a review compares it, if there is one.

        That is the latest release that is still accepted, and that the operator has approved or the agent has run.
        If the creator has a baseline, only approvals count, or the diff would hide code that nobody was asked to read.
        `projects` has the project of each announced release, oldest first.
        """
        previous: dict[bytes, bytes] = {}
        latest: dict[str, bytes] = {}
        has_baseline = bool(self._baselines())
        for digest, project in projects.items():
            if project in latest:
                previous[digest] = latest[project]
            is_known = self.decision(digest) is Decision.APPROVED or (
                self.records[digest].has_loaded and not has_baseline
            )
            if is_known and self.hold(digest, 0) is None:
                latest[project] = digest
        return previous

    def _command(self, digest: bytes) -> Decision | None:
        was_rejected = digest in self.records and self.records[digest].is_rejected
        return self.commands.get(digest) or (Decision.REJECTED if was_rejected else None)

    def _baselines(self) -> list[bytes]:
        return [digest for digest, listing in self.listings.items() if listing is ListedRelease.BASELINE]

    def _permissions(self, digest: bytes) -> str:
        return self.records[digest].permissions if digest in self.records else ""

    def _suspending_release(self) -> bytes | None:
        """Return a rejected release that suspends the baselines. A one-byte change would otherwise undo a rejection.

        `reject` without `--creator` writes a decision for every creator, so a command counts only if this creator has
        announced the digest.
        """
        # Each waiting release repeats this scan, so it skips the undecided records, whose number the creator controls.
        decided = [
            digest
            for digest, record in self.records.items()
            if record.is_rejected or self.commands.get(digest)
        ]
        rejected = (
            digest
            for digest in (*self.listings, *decided)
            if self.listings.get(digest) is not ListedRelease.EXCLUDED
            and self.decision(digest) in (Decision.REJECTED, Decision.UNREADABLE)
        )
        return next(rejected, None)

    def _explain_wait(self, digest: bytes) -> str:
        if not (baselines := self._baselines()) or not self._permissions(digest):
            return ""
        if (rejected := self._suspending_release()) is not None:
            return f"The rejection of 0x{rejected.hex()} suspends automatic acceptance"
        if unknown := [baseline for baseline in baselines if not self._permissions(baseline)]:
            return f"The agent has not downloaded baseline 0x{unknown[0].hex()}"
        return "The permissions or dependencies differ from every baseline"
