"""Presents the states of releases in the status API."""

from typing_extensions import TypedDict

from agent.releases.port import Releases


class ReleaseRow(TypedDict):
    """The state of one announced release on this agent."""

    creator: str
    digest: str
    state: str
    """`announced`, `waiting_for_delay`, `waiting_for_approval`, `rejected`, `installing`, `missing_secret`,
    `missing_endpoint`, `failed` or `ready`.
    """
    detail: str
    """The missing secrets or chains, or a failure's reason code and cause."""
    until: int | None
    """The Unix time at which the delay ends, while the release waits for it."""


def release_rows(releases: Releases) -> list[ReleaseRow]:
    """Return one row for each announced release of an accepted creator."""
    return [
        {
            "creator": str(creator),
            "digest": f"0x{digest.hex()}",
            "state": state.status.value,
            "detail": state.detail,
            "until": state.until,
        }
        for creator, states in releases.states().items()
        for digest, state in states.items()
    ]
