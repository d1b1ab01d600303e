"""Encodes and decodes the state of each release on an agent.

An agent publishes these states in the metadata of its bus consumer. Authors read the states to decide when to register
a release. The states are unsigned hints, and never affect what an agent signs.

The metadata has one entry for each creator that the agent accepts. An entry is a JSON object that maps release digests
to states. A creator that the agent accepts only in certain operator sets has a second entry, which lists them.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import islice

from hourglass.common.bounded_json import parse_json
from hourglass.workflow.identifiers import Address, OperatorSetId

KEY_PREFIX = "hourglass.releases."
SETS_KEY_PREFIX = "hourglass.release-sets."
MAX_SETS_BYTES = 32 * 1024
"""The maximum total size of the entries that list operator sets."""
MAX_DETAIL_LENGTH = 200
MAX_METADATA_BYTES = 64 * 1024
"""The maximum total size of the release states in an agent's bus metadata. NATS allows 128 KiB of metadata."""


class ReleaseStatus(Enum):
    """The stage that a release has reached on one agent."""

    NOT_ACCEPTED = "not_accepted"
    """The agent does not accept this creator's releases.

    Agents never publish this status. `decode_release_state` infers it.
    """
    UNKNOWN = "unknown"
    """The agent accepts this creator's releases, but has published no state for this release.

    Agents never publish this status. `decode_release_state` infers it.
    """
    ANNOUNCED = "announced"
    """The agent knows about the release, and has queued it behind the creator's other pending releases."""
    WAITING_FOR_DELAY = "waiting_for_delay"
    WAITING_FOR_APPROVAL = "waiting_for_approval"
    REJECTED = "rejected"
    INSTALLING = "installing"
    MISSING_SECRET = "missing_secret"
    MISSING_ENDPOINT = "missing_endpoint"
    FAILED = "failed"
    """Fetching, installing or loading failed. The agent retries with backoff."""
    READY = "ready"


@dataclass(frozen=True, slots=True)
class ReleaseState:
    """One agent's state of one release."""

    status: ReleaseStatus
    detail: str = ""
    """Details of the status: the names of missing secrets, or the reason code and cause of a failure.

    After decoding, the text contains only printable ASCII.
    """
    until: int | None = None
    """The Unix time at which the agent stops waiting. It is set only if the status is `WAITING_FOR_DELAY`."""

    @property
    def is_ready(self) -> bool:
        """True if the agent serves the release."""
        return self.status is ReleaseStatus.READY


def encode_release_states(states: Mapping[Address, Mapping[bytes, ReleaseState]]) -> dict[str, str]:
    """Encode the states of releases as metadata for an agent's bus consumer.

    `states` maps each accepted creator to the states of that creator's releases, by digest. The available space is
    shared equally among creators, and unused space goes to the others.

    List the most important releases first. When a creator's space runs low, later releases lose their details, and the
    last ones are omitted.
    """
    metadata: dict[str, str] = {}
    unused = MAX_METADATA_BYTES
    for creator, by_digest in sorted(states.items(), key=lambda item: _full_size(item[1])):
        key = _key(creator)
        room = unused // (len(states) - len(metadata)) - len(key)
        entries = []
        for digest, state in by_digest.items():
            entry = _entry(digest, state, _printable(state.detail))
            if len(entry) + 2 > room // 2:
                entry = _entry(digest, state, "")
            room -= len(entry) + 2
            if room < 0:
                break
            entries.append(entry)
        metadata[key] = "{" + ",".join(entries) + "}"
        unused -= len(key) + len(metadata[key])
    return metadata


def decode_release_state(notes: Mapping[str, str], creator: Address, digest: bytes) -> ReleaseState:
    """Return a release's state from an agent's untrusted consumer metadata. Malformed entries count as UNKNOWN."""
    if _key(creator) not in notes:
        return ReleaseState(ReleaseStatus.NOT_ACCEPTED)
    try:
        status, detail, until = islice(parse_json(notes[_key(creator)])[digest.hex()], 3)
        if isinstance(detail, str) and (until is None or (type(until) is int and 0 <= until < 2**37)):
            return ReleaseState(ReleaseStatus(status), _printable(detail), until)
    except ValueError, TypeError, KeyError, RecursionError:
        pass
    return ReleaseState(ReleaseStatus.UNKNOWN)


def encode_operator_sets(allowed: Mapping[Address, Sequence[str] | None]) -> dict[str, str]:
    """Encode the operator sets to which creators are bound. Entries beyond `MAX_SETS_BYTES` are omitted."""
    metadata: dict[str, str] = {}
    unused = MAX_SETS_BYTES
    for creator, names in allowed.items():
        if names is None:
            continue
        key = SETS_KEY_PREFIX + creator.hex()
        value = ",".join(names) or "none"
        if len(key) + len(value) <= unused:
            metadata[key] = value
            unused -= len(key) + len(value)
    return metadata


def is_creator_barred(notes: Mapping[str, str], creator: Address, operator_set: OperatorSetId) -> bool:
    """Return True if an agent's metadata binds the creator to other operator sets."""
    allowed = notes.get(SETS_KEY_PREFIX + creator.hex())
    return allowed is not None and str(operator_set) not in allowed.split(",")


def _full_size(states: Mapping[bytes, ReleaseState]) -> int:
    return sum(
        len(_entry(digest, state, state.detail[:MAX_DETAIL_LENGTH])) for digest, state in states.items()
    )


def _entry(digest: bytes, state: ReleaseState, detail: str) -> str:
    fields = json.dumps([state.status.value, detail, state.until], separators=(",", ":"))
    return f'"{digest.hex()}":{fields}'


def _key(creator: Address) -> str:
    return KEY_PREFIX + creator.hex()


def _printable(text: str) -> str:
    return "".join(char if " " <= char <= "~" else "?" for char in text[:MAX_DETAIL_LENGTH])
