"""Renders the console's first page after a simulated week of the keeper template, and again once its target reverts."""

from functools import partial
from random import Random
from unittest.mock import patch

from life import nodes
from life.launch import DAY, HOUR, MINUTE, WEEK
from life.world import run_world
from simulation.console_visitor import open_memory_sources, visit_console

from aggregator.extensions.registry import aggregator_extensions
from hourglass.extensions.delivery.contracts.forwarder import STREAM_FORWARDER
from hourglass.testing.fakes.chain.consumers import ConsumerReverted
from hourglass.testing.fakes.chain.delivery_rules import DeliveriesReverted

UPKEEPS_BY_DAY = (2, 4, 3, 6, 5, 2, 4)


def render_keeper_week() -> tuple[str, str]:
    """Return the HTML of the healthy page, and of the broken page."""
    pages = []

    def with_services(**contracts):
        services = partial(open_memory_sources, contracts["deliveries"].chain, table_interval_s=WEEK)
        return aggregator_extensions(**contracts, services=services)

    async def render(world):
        for _ in range(2):  # The first view only starts the reading if that takes long.
            async with visit_console(world.aggregators[0].node) as visitor:
                page = await visitor.get()
            await world.sleep(20)
        pages.append(page.replace("service-name", "my-keeper"))  # as `hourglass new` does

    async def script(world):
        for day, count in enumerate(UPKEEPS_BY_DAY):
            for number in range(count):
                await world.until(day * DAY + (3 + 3 * number) * HOUR)
                world.service.demand(Random(0))
        await world.sleep(10 * MINUTE)
        await render(world)
        call = world.service.code.target.performUpkeep(b"")
        reason = ConsumerReverted.with_message("caller is not the keeper").data
        revert = DeliveriesReverted(STREAM_FORWARDER, "CallReverted", call.to, call.data[:4], reason)
        with patch.object(
            type(world.chain.state.models[world.service.consumer]), "updated", side_effect=revert
        ):
            world.service.demand(Random(0))
            await world.sleep(6 * MINUTE)
            await render(world)

    with patch.object(nodes, "aggregator_extensions", with_services):
        run_world("keeper", script, 6 * DAY + 12 * HOUR + 18 * MINUTE)
    healthy, broken = pages
    return healthy, broken
