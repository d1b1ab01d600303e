"""A `watch` with the shipped defaults on `keeper_network`, whose target is the simulator's queue of needs."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from simulation.console_visitor import open_memory_sources
from simulation.keeper_network import QUORUM, Run, now, simulate

from hourglass import Call, Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.devtools.simulator.watch_target import CHECKER, FORWARDER, TARGET, Need, WorkQueue, queue_in
from hourglass.extensions.services.facts import DeclaredService, OperatorPresence
from hourglass.extensions.services.reader import ServiceReader
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.ledger import GENESIS_TIME
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.schedules.terms import ScheduleKind


def simulate_watch(
    due_s: list[int], script: Callable[[Run], Awaitable[None]], every: str = "1m", padding: int = 0
) -> Run:
    """Run a `watch` whose needs are due at these loop times. Its execution starts in the block at 12 s."""
    workflow = Workflow("keeper", **QUORUM)

    @workflow.watch(every=every, deliver_to=FORWARDER)
    async def serve(ctx: Context) -> Call | None:
        is_due, calldata = await ctx.chain.call(TARGET, CHECKER)
        return Call(TARGET, calldata) if is_due else None

    workflow.schedules[0] = replace(workflow.schedules[0], first_at=GENESIS_TIME + 201 * BLOCK_S + 1)

    async def deploy_and_run(run: Run) -> None:
        ledger = run.network.ledger
        needs = tuple(Need(round(run.network.epoch) + at, padding) for at in due_s)
        ledger.change_state(models={TARGET: WorkQueue(needs)})
        trust_schedule(run)
        await script(run)

    return simulate(workflow, 0, deploy_and_run)


def trust_schedule(run: Run) -> None:
    """List the only schedule as one of the creator's starters."""
    (schedule,) = run.network.ledger.latest_block.state.schedules
    trust = load_contract("Deliveries").encode_call("setStarter", schedule, True)
    run.network.ledger.send(CallContract(DELIVERIES, trust), run.network.admin)


async def until(loop_time: float) -> None:
    await asyncio.sleep(loop_time - now())


def target_of(run: Run) -> WorkQueue:
    return queue_in(run.network.ledger.latest_block.state)


def change_target(run: Run, **changes: Any) -> None:
    run.network.ledger.change_state(models={TARGET: replace(target_of(run), **changes)})


async def read_verdict(run: Run, name: str = "keeper") -> tuple[str, ...]:
    """Return the service's state, followed by its problems' reason codes."""
    chain = run.node.source.chain

    async def read_progress(executions):
        return [await run.node.report.progress(executions)]

    async def read_presence(_version):
        return OperatorPresence(True, "")

    async def list_schedules():
        served = MemorySchedules(chain).list_served_schedules
        return (*await served(ScheduleKind.TIMED), *await served(ScheduleKind.EVENT))

    sources = await open_memory_sources(chain, list_schedules, read_progress)
    reader = ServiceReader(replace(sources, read_presence=read_presence))
    health = await reader.read_health(run.network.admin.address, DeclaredService(name))
    return health.state.value, *(problem.reason.code for problem in health.problems)
