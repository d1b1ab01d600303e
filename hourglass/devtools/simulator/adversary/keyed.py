"""Well-formed lies about the ticks of a keyed stream, which random mutation rarely produces."""

from random import Random

from hourglass.workflow.keyed.observations import KEYED, KeyedObservation
from hourglass.workflow.keyed.tree import KeyedTree
from hourglass.workflow.streams import HEADER_BYTES

EXTREMES = (-(2**63), 0, 2**63 - 1)
OMIT_PROBABILITY = 0.25
FALSE_VALUES = KeyedTree.from_mapping({"invented": (1, 0)}).encode()
"""Values that a Byzantine operator claims to be behind a certified root."""


def falsify_keyed_observation(value: bytes, random: Random) -> bytes | None:
    """Return an observation with extreme values, omitted keys and an invented key, or None if `value` is not keyed."""
    try:
        names = KeyedObservation.decode(value).keys.names
    except ValueError:
        return None
    kept = [name for name in names if random.random() >= OMIT_PROBABILITY]
    return value[:HEADER_BYTES] + KEYED.encode(
        {name: random.choice(EXTREMES) for name in (*kept, "invented")}
    )
