"""Another author's workflow on the same operators, whose bursts compete with the project's work."""

import asyncio

from hourglass.certificate.digests import definition_hash
from hourglass.chain.loop_time import loop_time
from hourglass.operations.registration import register
from hourglass.operations.starting import start_workflow
from hourglass.testing.life.world import NEIGHBOUR_URL, World
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import Context

BURST_EXECUTIONS = 20


async def send_burst(world: World) -> None:
    """Start many executions of the neighbour's workflow in one block."""
    workflow = Workflow("neighbour", operator_set=world.setting.project.operator_sets[0], threshold="66.67%")

    @workflow.immediate(timeout="5m")
    async def answer(ctx: Context) -> int:
        return len(ctx.payload)

    definition = workflow.compile()
    world.author.published[None][definition_hash(definition)] = workflow
    async with world.connect(world.avs.neighbour, NEIGHBOUR_URL) as payer:
        with world.clock.awaiting(loop_time):
            await register(payer, definition)
            latest = await payer.chain.latest_workflow(payer.address, workflow.name)
            assert latest is not None
            await asyncio.gather(
                *(start_workflow(payer, latest, bytes(size)) for size in range(BURST_EXECUTIONS))
            )
