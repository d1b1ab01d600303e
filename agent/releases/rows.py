"""Describes the announced releases for the status API."""

from typing_extensions import TypedDict

from agent.releases.port import Releases


class ReleaseRow(TypedDict):
    """The state of one announced release on this agent."""

    creator: str
    project: str
    digest: str
    announced_at: int
    state: str
    """`announced`, `waiting_for_delay`, `waiting_for_approval`, `rejected`, `installing`, `missing_secret`,
    `missing_endpoint`, `failed` or `ready`.
    """
    detail: str
    """The missing secrets or chains, a failure's reason code and cause, or why no baseline applies."""
    until: int | None
    """The Unix time at which the delay ends, while the release waits for it."""
    compared_with: str | None
    """The digest of the project's previous accepted release, with which `hourglass agent review` compares."""
    decision: str | None
    """`approved_by_command`, `rejected_by_command`, `accepted_automatically`, or the release's value in `decisions`
    followed by `_in_settings`.
    """
    decided_at: int | None
    """The Unix time at which the agent applied the decision."""


def release_rows(releases: Releases) -> list[ReleaseRow]:
    """Return one row for each announced release of an accepted creator."""
    return [
        {
            "creator": str(report.announcement.creator),
            "project": report.announcement.project,
            "digest": f"0x{report.announcement.digest.hex()}",
            "announced_at": report.announcement.announced_at,
            "state": report.state.status.value,
            "detail": report.state.detail,
            "until": report.state.until,
            "compared_with": None if report.previous is None else f"0x{report.previous.digest.hex()}",
            "decision": report.decision or None,
            "decided_at": report.decided_at if report.decision else None,
        }
        for report in releases.reports()
    ]
