"""Production nodes read the same block in a tick with a depth, and an arbiter finds that block."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from simulation.keeper_network import CONSUMER, QUORUM, Run, now, simulate
from simulation.unequal_network import SET
from support.waiting import on_virtual_time

from hourglass import Context, Workflow, found
from hourglass.avs.slashing.offences import Kind
from hourglass.avs.slashing.signed_values import Signable, SignedValue
from hourglass.avs.slashing.tick_evidence import find_tick_block, with_orphaned_block
from hourglass.errors import RefusedError
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import memory_network
from messages.types import Refusal


def watch(
    is_short: Callable[[int], bool],
    seconds: int,
    lag: int = 0,
    script: Any = None,
    repeats: bool = False,
    depth: int = 3,
) -> tuple[Run, dict[int, set[int]]]:
    """Run a monitor of which two endpoints lag. Also return the loop times of the blocks that each tick read."""
    workflow, runs, reads = Workflow("monitor"), list[Run](), dict[int, set[int]]()

    @workflow.continuous(**QUORUM, interval="12s", until=True, tolerance="exact", depth=depth)
    async def check(ctx: Context) -> bool:
        time = round(ctx.chain.time - runs[0].network.epoch)
        reads.setdefault(ctx.tick, set()).add(time)
        return is_short(time)

    @workflow.conditional(**QUORUM, when=found(check), deliver_to=CONSUMER)
    async def pause(ctx: Context) -> bool:
        return True

    async def begin(run: Run) -> None:
        runs.append(run)
        for agent, skew_s in zip(run.network.agents[3:], (-0.8, 0.8), strict=True):
            agent.chain.lag = lag
            agent.chain.epoch += skew_s
        if script:
            await script(run)

    if repeats:
        workflow.every("12s")
    return simulate(workflow, seconds, begin), reads


@pytest.mark.parametrize("lag", [1, 2])
def test_a_shortfall_of_one_block_is_seen_despite_lagging_endpoints_and_wrong_clocks(lag: int) -> None:
    run, reads = watch(lambda time: time == 36, 90, lag)
    assert run.times("Delivered") == [84]
    assert {len(blocks) for blocks in reads.values()} == {1}


def test_lagging_endpoints_cause_rejections_until_they_catch_up() -> None:
    async def catch_up(run: Run) -> None:
        await asyncio.sleep(83.5)
        assert "endpoint_lags" in {refusal.reason_code for refusal in run.messages(Refusal)}
        for agent in run.network.agents:
            agent.chain.lag = 0

    run, reads = watch(lambda _: False, 90, 3, catch_up)
    assert {60, 84} & set(run.tick_times) == {84}
    assert {len(blocks) for blocks in reads.values()} == {1}


@pytest.mark.usefixtures("no_confirmations")
def test_an_alarm_does_not_act_again_from_a_block_before_its_late_effect() -> None:
    """The alarm of time 12 takes effect just within the minute that the backoff grants."""
    run, _ = watch(lambda time: time < 72, 126, repeats=True)
    assert (run.times("Delivered"), len(run.executions)) == ([24], 2)


@pytest.mark.parametrize("depth", [0, 3])
def test_only_an_orphaned_block_that_fits_the_tick_exempts_its_signers_from_slashing(depth: int) -> None:
    async def judge(run: Run) -> None:
        await asyncio.sleep(74 - now())
        chain, execution = MemoryChain(run.network.ledger), run.executions[0].execution_id
        view, phase = await chain.phase(execution, 0), run.workflow.compile().phases[0]
        table = await chain.operator_table(SET, view.reference_timestamp)
        claim = Signable(Kind.ALARM, execution, 0, b"", SET, 6_667, b"", phase, time=run.result.time)
        signed = SignedValue(claim, table, tuple(operator.address for operator in table.operators))
        short, shown = await chain.block(view.started_block + 1), await find_tick_block(chain, claim)
        assert shown.header == short if depth else isinstance(shown, str)
        assert isinstance(await find_tick_block(chain, replace(claim, time=view.deadline)), str)

        orphan = replace(short, hash=b"\x0f" * 32)
        assert signed.excuse is None
        child = replace(await chain.block(short.number + 1), hash=b"\x0e" * 32, parent_hash=orphan.hash)
        excused = await with_orphaned_block(chain, signed, orphan, child if depth else None)
        assert f"claim to have read block 0x{orphan.hash.hex()}" in excused.excuse
        if depth:
            for no_proof in (
                None,
                replace(child, parent_hash=short.hash),
                replace(child, timestamp=shown.read_time),
            ):
                with pytest.raises(RefusedError, match="--orphaned-child"):
                    await with_orphaned_block(chain, signed, orphan, no_proof)
            parent = await chain.block(short.number - 1)
            late = replace(child, number=short.number, parent_hash=parent.hash)
            assert (await with_orphaned_block(chain, signed, parent, late)).orphaned_block == late.hash
            with pytest.raises(RefusedError, match="--orphaned-child"):
                await with_orphaned_block(chain, signed, parent, short)
            with pytest.raises(RefusedError, match="judge the value by its state"):
                await with_orphaned_block(chain, signed, short)
            early = replace(signed, claim=replace(claim, time=view.started_at + 24))
            start = replace(await chain.block(view.started_block), hash=orphan.hash)
            assert (await with_orphaned_block(chain, early, start)).excuse
        for unfit in (
            short,
            *(replace(orphan, timestamp=claim.time + off) for off in ((-97, -35) if depth else (-61, 13))),
        ):
            with pytest.raises(RefusedError):
                await with_orphaned_block(chain, signed, unfit, child)

    watch(lambda time: time >= 24, 0, script=judge, depth=depth)


def test_an_arbiter_finds_the_block_of_a_tick_of_an_earlier_attempt() -> None:
    workflow = Workflow("retried")

    @workflow.continuous(**QUORUM, interval="24s", updates=3, timeout="2m", attempts=2, depth=3)
    async def check(ctx: Context) -> int:
        return 1

    async def judge(run: Run) -> None:
        await asyncio.sleep(30)
        chain, execution = MemoryChain(run.network.ledger), run.executions[0].execution_id
        first, phase = await chain.phase(execution, 0), workflow.compile().phases[0]
        await asyncio.sleep(170)
        assert (await chain.phase(execution, 0)).attempt > first.attempt
        claim = Signable(Kind.ALARM, execution, 0, b"", SET, 6_667, b"", phase, time=first.started_at + 48)
        assert (await find_tick_block(chain, claim)).header.number == first.started_block + 1
        for time in (0, first.started_at - 1, first.deadline + 1):
            assert "outside" in await find_tick_block(chain, replace(claim, time=time))

    simulate(workflow, 0, judge, lags=[20] * 5)  # No agent sees the first attempt, so it times out.


@on_virtual_time
async def test_another_chain_is_read_at_the_time_of_the_ticks_block() -> None:
    workflow, times = Workflow("bridge", chains=[8453]), set()

    @workflow.continuous(**QUORUM, interval="1m", until=True, tolerance="exact", depth=3)
    async def check(ctx: Context) -> bool:
        times.add((ctx.tick, (await ctx.chain.on(8453)).time - ctx.chain.time))
        return ctx.tick == 2

    async with memory_network(workflow, chains={8453: {}}) as network:
        execution = await network.execute()
        await network.streamed(execution, check)
        network.ledger.advance(60)
        assert await network.result(execution, check)
    assert times == {(1, 0), (2, 0)}
