"""A short flood of the bus by one of its members. `python -m e2e.flood` is the long one."""

import pytest
from e2e.flood.run import flooded
from support.nodes.local_network_driver import THREE_OPERATORS

pytestmark = pytest.mark.network


FLOOD_S = 8.0


@pytest.mark.timeout(400)
async def test_member_flooding_the_bus_is_identified_and_blocks_no_other_node() -> None:
    said: list[str] = []
    assert await flooded(FLOOD_S, said.append, THREE_OPERATORS) == [], "\n".join(said)
