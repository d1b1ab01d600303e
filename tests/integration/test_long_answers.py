"""However much an aggregator has to tell, its work goes on meanwhile."""

from aiohttp import ClientSession
from support.waiting import eventually

from hourglass.devtools.bench.console import (
    add_largest_execution,
    largest_execution_pages,
    measure_loop_stalls,
    steps,
)
from hourglass.testing.network import memory_network

OPERATORS = 256
PIECES = 10
"""No stop takes more than one part in so many of the time that the largest execution's page takes."""


async def test_no_request_stops_the_node_for_long_though_64_phases_depend_on_all_earlier_ones() -> None:
    async with memory_network(steps) as network, ClientSession() as visitor:
        await eventually(lambda: any(node.head for node in network.aggregator_nodes))
        (node,) = network.aggregator_nodes
        execution = add_largest_execution(node, OPERATORS)
        home, longest, whole = f"http://127.0.0.1:{node.port}/", 0.0, 0.0
        for address in largest_execution_pages(execution).values():
            with measure_loop_stalls() as stops:
                async with visitor.get(home + address) as answer:
                    assert answer.status == 200
                    await answer.read()
            longest, whole = max(longest, *stops), max(whole, sum(stops))
    assert longest < whole / PIECES
