"""Presents the states of releases on the bus and in the status API."""

from typing_extensions import TypedDict

from agent.releases.port import Releases
from messages.releases import encode_release_states
from messages.subjects import NO_DEFINITION, SERVES_METADATA_KEY


class ReleaseRow(TypedDict):
    """The state of one announced release on this agent."""

    creator: str
    digest: str
    state: str
    """`announced`, `waiting_for_delay`, `waiting_for_approval`, `rejected`, `installing`, `missing_secret`, `failed` or
    `ready`.
    """
    detail: str
    """The missing secrets' names, or a failure's reason code and cause."""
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


def release_metadata(releases: Releases) -> dict[str, str]:
    """Return the consumer metadata for the releases. Merge the local workflows' metadata over it."""
    states = releases.states()
    # Without the key, authors would assume an agent of an earlier release that may serve any local workflow.
    return {SERVES_METADATA_KEY: NO_DEFINITION} | encode_release_states(states) if states else {}
