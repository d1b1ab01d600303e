"""Binds a workflow definition to one release of its code, by writing the bundle's digest into the metadata of every
phase.

The metadata is part of the definition's hash. Each release therefore gives a different definition, on every deployed
state machine.

In most phases, the digest is appended to the metadata as bytes. The metadata of a CONTINUOUS phase must remain a
canonical ABI encoding. There, the digest is appended to the reducer's name in hexadecimal.

With the digest added, an agent no longer recognizes a built-in reducer in the metadata. Only agents that have the
release can therefore reduce the phase's observations.
"""

import re
from dataclasses import replace

from hourglass.errors import DefinitionError
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import DEFAULT_REDUCER
from hourglass.workflow.validation import MAX_METADATA_BYTES

DIGEST_BYTES = 32
RELEASE_MARKER = b"\xffrelease"
"""The bytes that mark a release digest in a phase's metadata. The marker and the digest come last. The marker starts
with a byte that UTF-8 text never contains.
"""
NEEDS_NEWER_AGENT = RELEASE_MARKER + b"no release: needs a newer agent."
"""Ends the metadata of a phase that agents of release 0.9.0 and earlier would run wrongly, even with a gRPC performer.
They take it for the digest of a release that nobody can publish, and so refuse the whole workflow.
"""

_REDUCER_SUFFIX = re.compile(rb"(.*) release=([0-9a-f]{64})", re.DOTALL)
_PLAIN_TICKS_ABI = ("uint256", "uint256")
_TICKS_ABI = ("uint256", "uint256", "bytes")


def with_release(definition: WorkflowDefinition, digest: bytes | None) -> WorkflowDefinition:
    """Return the definition as it is registered for a release.

    Args:
        definition: A compiled or registered definition. Any release that it names is replaced.
        digest: The bundle's SHA-256, or None for the definition without a release.

    Raises:
        DefinitionError: A phase's metadata has no room for the digest.
        ValueError: The digest does not have 32 bytes.
    """
    if digest is not None and len(digest) != DIGEST_BYTES:
        raise ValueError(f"a release's digest has {DIGEST_BYTES} bytes, not {len(digest)}")
    return replace(definition, phases=tuple(phase_with_release(phase, digest) for phase in definition.phases))


def release_of(definition: WorkflowDefinition) -> bytes | None:
    """Return the release digest that is stored in this workflow definition, or None if there is none.

    A handmade definition may have a digest in only some phases, or different digests. The function then returns the
    first digest. Agents do not serve such a definition, because it matches no release.
    """
    return next((digest for phase in definition.phases if (digest := _split(phase)[1]) is not None), None)


def phase_with_release(phase: PhaseDefinition, digest: bytes | None) -> PhaseDefinition:
    """Return a copy of the phase with the release digest in its metadata. A digest of None removes the release.

    Raises DefinitionError if the metadata has no room for the digest.
    """
    metadata, _ = _split(phase)
    if digest is None:
        return replace(phase, metadata=metadata)
    if PLANS[phase.phase_type].ticks:
        interval_s, updates, reducer = _decode_ticks(metadata)
        marked = abi.encode(_TICKS_ABI, [interval_s, updates, reducer + _reducer_suffix(digest)])
    else:
        marked = metadata + RELEASE_MARKER + digest
    if len(marked) > MAX_METADATA_BYTES:
        raise DefinitionError(
            f"phase {phase.name!r}: with the release's digest its metadata has {len(marked)} bytes, but at most "
            f"{MAX_METADATA_BYTES} are allowed: shorten it.",
            "MetadataTooLarge",
        )
    return replace(phase, metadata=marked)


def excess_with_release(metadata: bytes) -> int:
    """Return the number of bytes by which a CONTINUOUS phase's metadata would exceed its limit with a digest."""
    name = _decode_ticks(metadata)[2] + _reducer_suffix(bytes(DIGEST_BYTES))
    return len(abi.encode(_TICKS_ABI, [0, 0, b""])) + len(name) - MAX_METADATA_BYTES


def _reducer_suffix(digest: bytes) -> bytes:
    return b" release=" + digest.hex().encode()


def _split(phase: PhaseDefinition) -> tuple[bytes, bytes | None]:
    """Remove the release digest from a phase's metadata. Return the remaining metadata and the digest, which is None if
    there was none.
    """
    metadata = phase.metadata
    if not PLANS[phase.phase_type].ticks:
        if metadata[:-DIGEST_BYTES].endswith(RELEASE_MARKER) and not metadata.endswith(NEEDS_NEWER_AGENT):
            return metadata[: -DIGEST_BYTES - len(RELEASE_MARKER)], metadata[-DIGEST_BYTES:]
        return metadata, None
    try:
        interval_s, updates, reducer = _decode_ticks(metadata)
    except ValueError:
        return metadata, None
    if (match := _REDUCER_SUFFIX.fullmatch(reducer)) is None:
        return metadata, None
    digest = bytes.fromhex(match[2].decode())
    if match[1] == DEFAULT_REDUCER.encode():
        return abi.encode(_PLAIN_TICKS_ABI, [interval_s, updates]), digest
    return abi.encode(_TICKS_ABI, [interval_s, updates, match[1]]), digest


def _decode_ticks(metadata: bytes) -> tuple[int, int, bytes]:
    if len(metadata) == 2 * abi.WORD:
        interval_s, updates = abi.decode(_PLAIN_TICKS_ABI, metadata)
        return interval_s, updates, DEFAULT_REDUCER.encode()
    interval_s, updates, reducer = abi.decode(_TICKS_ABI, metadata)
    return interval_s, updates, reducer
