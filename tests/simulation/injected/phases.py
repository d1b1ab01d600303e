"""What keeps whole phases from their result: stories on one network of five operators, one after the other."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from simulation.injected.stage import Stage

from hourglass import Context, Reducer, Weighed, Workflow, stake_weighted_median
from hourglass.chain.calls import SetPaused
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.reasons import Reason
from hourglass.records.explanation import Explanation
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import ADMIN
from hourglass.workflow.authoring.triggers import always, at_time
from hourglass.workflow.identifiers import OperatorSetId, StakeWeight

QUIET = Workflow("quiet")
"""What the network is started with; each story brings its own."""


@QUIET.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def nothing(ctx: Context) -> int:
    return 0


def answering(name: str, gate: asyncio.Event | None = None, timeout: int = 600) -> Workflow:
    """One phase; its handlers wait at the gate."""
    workflow = Workflow(name)

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=timeout)
    async def answer(ctx: Context) -> int:
        if gate is not None:
            await gate.wait()
        return 42

    return workflow


def gives(reason: Reason) -> Callable[[Explanation], bool]:
    """Is it this cause?"""
    return lambda answer: answer.cause is reason


async def condition_not_met(stage: Stage) -> Explanation:
    workflow = Workflow("conditional")

    @workflow.conditional(operator_set=1, threshold="66.67%", timeout=600, when=at_time(2**40))
    async def act(ctx: Context) -> int:
        return 1

    return await stage.until(await stage.execute(workflow), gives(Reason.CONDITION_UNMET))


async def condition_ruled_out(stage: Stage) -> Explanation:
    workflow = Workflow("branch")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
    async def anomaly(ctx: Context) -> bool:
        return False

    @workflow.conditional(after=[anomaly], operator_set=1, threshold="66.67%", timeout=600, when=anomaly)
    async def act(ctx: Context) -> int:
        return 1

    return await stage.until(await stage.execute(workflow), gives(Reason.CONDITION_RULED_OUT))


async def nobody_triggers(stage: Stage) -> Explanation:
    workflow = Workflow("gated")

    @workflow.conditional(
        operator_set=1, threshold="66.67%", timeout=600, when=always(), triggered_by="source"
    )
    async def act(ctx: Context) -> int:
        return 1

    return await stage.why(await stage.execute(workflow))


def no_agreement(observations: Sequence[Weighed[int]]) -> int:
    raise ValueError("they are too far apart")


async def reducer_fails(stage: Stage) -> Explanation:
    workflow = Workflow("reducing")

    @workflow.coordination(
        operator_set=1,
        threshold="66.67%",
        timeout=600,
        reduce=Reducer(stake_weighted_median.name, no_agreement),
    )
    async def agree(ctx: Context) -> int:
        return 1

    return await stage.until(await stage.execute(workflow), gives(Reason.REDUCER_FAILED))


async def deadline_too_short(stage: Stage) -> Explanation:
    execution = await stage.execute(answering("hasty", asyncio.Event(), timeout=30))
    await stage.until(execution, gives(Reason.STILL_WORKING))
    stage.network.ledger.advance(31)
    await stage.network.ended(execution)
    return await stage.why(execution)


def after_another(gate: asyncio.Event, name: str, required_stake: int = 0) -> Workflow:
    """Two phases, the second of another operator set."""
    workflow = answering(name, gate, timeout=6_000)

    @workflow.immediate(
        after=["answer"], operator_set=2, threshold="66.67%", timeout=600, required_stake=required_stake
    )
    async def follow(ctx: Context) -> int:
        return 1

    return workflow


async def stale_table(stage: Stage) -> Explanation:
    gate = asyncio.Event()
    publish(stage, share=1, max_staleness_s=1_000)
    execution = await stage.execute(after_another(gate, "stale"))
    await stage.until(execution, gives(Reason.STILL_WORKING))
    stage.network.ledger.advance(900)
    gate.set()
    return await stage.until(execution, gives(Reason.TABLE_STALE))


async def too_little_stake(stage: Stage) -> Explanation:
    gate = asyncio.Event()
    publish(stage, share=1)
    execution = await stage.execute(after_another(gate, "staked", required_stake=900))
    publish(stage, share=2)
    gate.set()
    return await stage.until(execution, gives(Reason.REQUIRED_STAKE_NOT_MET))


def publish(stage: Stage, share: int, max_staleness_s: int = 0) -> None:
    """The other set's table: the first one's members, with so small a part of their stake."""
    ledger = stage.network.ledger
    first, second = (OperatorSetId(ledger.home.avs, number) for number in (1, 2))
    members = ledger.latest_block.state.tables[first][0].operators
    weighed = [replace(member, weights=(StakeWeight(member.weights[0] // share),)) for member in members]
    ledger.publish_table(second, weighed, max_staleness_s)  # type: ignore[arg-type]


async def low_balance(stage: Stage) -> Explanation:
    execution = await stage.execute(answering("poor"))
    with stage.endpoint_refuses("send", Reason.INSUFFICIENT_FUNDS):
        return await stage.until(execution, gives(Reason.INSUFFICIENT_FUNDS))


async def dear_gas(stage: Stage) -> Explanation:
    gate, ledger = asyncio.Event(), stage.network.ledger
    execution = await stage.execute(answering("dear", gate))
    ledger.base_fee_wei, kept = 10**15, ledger.base_fee_wei
    gate.set()
    try:
        return await stage.until(execution, gives(Reason.FEE_TOO_LOW))
    finally:
        ledger.base_fee_wei = kept


async def paused(stage: Stage) -> Explanation:
    gate, sender = asyncio.Event(), TransactionSender(MemoryChain(stage.network.ledger), ADMIN)
    execution = await stage.execute(answering("paused", gate))
    await sender.send(SetPaused(True))
    gate.set()
    try:
        return await stage.until(execution, gives(Reason.PAUSED))
    finally:
        await sender.send(SetPaused(False))


async def chain_down(stage: Stage) -> Explanation:
    execution = await stage.execute(answering("blind", asyncio.Event()))
    with stage.endpoint_refuses("", Reason.CHAIN_UNREACHABLE):
        return await stage.until(execution, gives(Reason.CHAIN_UNREACHABLE))


async def chain_lags(stage: Stage) -> Explanation:
    network = stage.network
    # The endpoint lags first, so that no poll can see the three blocks that follow.
    network.chain.lag = 3
    try:
        execution = await stage.execute(answering("late", asyncio.Event()))
        network.ledger.advance(121)
        return await stage.until(execution, gives(Reason.ENDPOINT_LAGS))
    finally:
        network.chain.lag = 0


async def bus_full(stage: Stage) -> Explanation:
    stage.network.hub.full = True
    try:
        return await stage.until(await stage.execute(answering("full")), gives(Reason.BUS_FULL))
    finally:
        stage.network.hub.full = False


async def bus_down(stage: Stage) -> Explanation:
    stage.network.hub.up = False
    try:
        return await stage.until(await stage.execute(answering("cut")), gives(Reason.BUS_UNREACHABLE))
    finally:
        stage.network.hub.up = True


async def aggregator_down(stage: Stage) -> Explanation:
    for task in stage.network.aggregators:
        task.cancel()
    await asyncio.gather(*stage.network.aggregators, return_exceptions=True)
    return await stage.why(await stage.execute(answering("unasked")))


@dataclass(frozen=True, slots=True)
class Story:
    """One fault."""

    what: str
    tell: Callable[[Stage], Awaitable[Explanation]]
    cause: Reason


STORIES = (
    Story("condition that operators watch does not hold", condition_not_met, Reason.CONDITION_UNMET),
    Story("earlier results rule out a phase's condition", condition_ruled_out, Reason.CONDITION_RULED_OUT),
    Story("nobody triggers the phase", nobody_triggers, Reason.CONDITION_UNMET),
    Story("reducer raises", reducer_fails, Reason.REDUCER_FAILED),
    Story("deadline too short for the handler", deadline_too_short, Reason.STILL_WORKING),
    Story("operator table too old for the next phase", stale_table, Reason.TABLE_STALE),
    Story("operator set has too little stake", too_little_stake, Reason.REQUIRED_STAKE_NOT_MET),
    Story("aggregator's account is empty", low_balance, Reason.INSUFFICIENT_FUNDS),
    Story("gas costs more than the aggregator may offer", dear_gas, Reason.FEE_TOO_LOW),
    Story("contract paused", paused, Reason.PAUSED),
    Story("chain endpoint down", chain_down, Reason.CHAIN_UNREACHABLE),
    Story("aggregator's chain endpoint lags", chain_lags, Reason.ENDPOINT_LAGS),
    Story("bus stores nothing more", bus_full, Reason.BUS_FULL),
    Story("bus down", bus_down, Reason.BUS_UNREACHABLE),
    Story("all aggregators down", aggregator_down, Reason.NOT_ASKED),
)
"""The last ones end what others need."""
