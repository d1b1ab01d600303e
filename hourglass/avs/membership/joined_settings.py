"""The settings that `hourglass avs join` chooses for a node, apart from its addresses, keys and paths.

Rigs, the simulator and benchmarks begin with the same settings, so that they test what operators run.
"""

from typing import Any

from hourglass.workflow.review.timing_warnings import MIN_CONFIRMATIONS

RECOMMENDED_CONFIRMATIONS = 2
"""The confirmations that an invitation asks for, unless the AVS file states another number."""


def joined_agent_chain(
    recommended: int = RECOMMENDED_CONFIRMATIONS, is_public: bool = True
) -> dict[str, Any]:
    """Return the entries of an agent's `chain` section, for an invitation that recommends these confirmations."""
    # A reorg costs the operator, so on a public chain an invitation cannot lower the minimum.
    return {"confirmations": max(recommended, MIN_CONFIRMATIONS if is_public else 0)}
