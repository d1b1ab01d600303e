"""The size limit of one operator's observation. The observations of all operators must fit in one proposal message.

Large observations must be enabled in the phase's definition. Older nodes drop any proposal that contains a large
observation. If large observations were always allowed, one operator could send one and stall a network that still has
older nodes.
"""

from collections.abc import Iterable

from hourglass.errors import DefinitionError
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.limits import (
    HEADER_BYTES,
    KEYED_HEADER_BYTES,
    MAX_ACTION_BYTES,
    MAX_BYTES_PER_KEY,
    MAX_KEYS,
    MAX_LARGE_OBSERVATION_BYTES,
    MAX_OBSERVATION_BYTES,
)
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.streams.series import keyed_plan_of, sends_calls

LARGE_PREFIX = "observations=large "
"""The marker of a COORDINATION phase that allows large observations. It precedes the reducer's name in the phase's
metadata.
"""
PROPOSAL_BYTES = 1_048_576
"""The size limit of a message on the bus."""
ENTRY_OVERHEAD_BYTES = 128
"""An entry's address, signature and framing take 93 bytes. The rest is its share of the proposal's other fields."""
ENTRY_BYTES = 93
LONGEST_ENTRY_BYTES = ENTRY_BYTES + 64
"""The size of an entry that is signed with a BLS key. A keyed stream with a tolerance reserves it for every operator,
because a key may need any of their observations.
"""
FIXED_BYTES = 2_048
"""An upper bound on a proposal's fixed fields and its message's headers."""
CERTIFICATE_FRAMING_BYTES = 64


def encode_coordination(reducer: str, is_large: bool) -> bytes:
    """Encode a COORDINATION phase's metadata. Raises DefinitionError if the reducer's name is reserved."""
    if reducer.startswith(LARGE_PREFIX):
        raise DefinitionError(f"a reducer's name can't begin with {LARGE_PREFIX!r}.")
    return abi.encode(["string"], [LARGE_PREFIX + reducer if is_large else reducer])


def allows_large_observations(phase: PhaseDefinition) -> bool:
    """Return True if the phase's definition opts in to large observations."""
    name = phase.metadata[2 * abi.WORD :]
    return phase.phase_type is PhaseType.COORDINATION and name.startswith(LARGE_PREFIX.encode())


def observation_limit(phase: PhaseDefinition, operators: int) -> int:
    """Return the maximum size in bytes of an observation, given the size of the attempt's operator table."""
    if (plan := keyed_plan_of(phase)) is not None:
        keys = min(plan.max_keys or MAX_KEYS, MAX_KEYS)
        share = _share_of_proposal(operators, needs_all=plan.tolerance is not None)
        return min(share, KEYED_HEADER_BYTES + keys * MAX_BYTES_PER_KEY)
    if sends_calls(phase):
        return min(_share_of_proposal(operators), HEADER_BYTES + MAX_ACTION_BYTES)
    if not allows_large_observations(phase):
        return MAX_OBSERVATION_BYTES
    return min(_share_of_proposal(operators), MAX_LARGE_OBSERVATION_BYTES)


def keys_that_fit(operators: int, *, has_tolerance: bool = False) -> int:
    """Return the number of keys of the greatest length that a keyed stream can have with this many operators."""
    share = _share_of_proposal(operators, needs_all=has_tolerance)
    return min(MAX_KEYS, (share - KEYED_HEADER_BYTES) // MAX_BYTES_PER_KEY)


def _share_of_proposal(operators: int, *, needs_all: bool = False) -> int:
    entries = max(operators, 1)
    entry_bytes = LONGEST_ENTRY_BYTES if needs_all else ENTRY_BYTES
    # With few operators, their shares of the overhead do not add up to the proposal's other fields.
    overhead = max(ENTRY_OVERHEAD_BYTES, entry_bytes + 2 + -(-FIXED_BYTES // entries))
    share = PROPOSAL_BYTES // entries - overhead
    return share if needs_all else max(MAX_OBSERVATION_BYTES, share)


def has_room_for_certificates(phase: PhaseDefinition, operators: int, sizes: Iterable[int]) -> bool:
    """Return True if every proposal of the phase can also carry certified results of these sizes in bytes."""
    if not PLANS[phase.phase_type].observes:
        return True
    entries = operators * (observation_limit(phase, operators) + ENTRY_BYTES)
    return entries <= room_for_observations(sizes)


def room_for_observations(certificate_sizes: Iterable[int]) -> int:
    """Return the bytes that remain for the entries of a proposal that carries certified results of these sizes."""
    return PROPOSAL_BYTES - FIXED_BYTES - sum(size + CERTIFICATE_FRAMING_BYTES for size in certificate_sizes)
