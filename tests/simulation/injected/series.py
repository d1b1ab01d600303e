"""What goes wrong with single ticks of CONTINUOUS phases: stories on one network of five operators."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from simulation.injected.stage import Stage
from support.waiting import eventually

from hourglass import Context, Reducer, Workflow, identical, stake_weighted_median
from hourglass.reasons import Reason
from hourglass.records.explanation import Explanation
from hourglass.testing.fakes.bus import Link
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.streams.tick_clock import TOLERANCE_S

INTERVAL_S, TICKS, TIMEOUT_S = 60, 4, 600
SILENT = {Reason.NOT_RECEIVED, Reason.NO_ANSWER}

Missing = Mapping[int, Mapping[int, Reason]]
"""By tick: which operators, and why."""


def nothing(stage: Stage, tick: int) -> None:
    """All is well."""


def cuts(tick: int, *who: int) -> Callable[[Stage, int], None]:
    """These operators are cut off from the bus from this tick on, for ever."""

    def act(stage: Stage, now: int) -> None:
        if now == tick:
            for index in who:
                stage.cut(index, Link(can_send=False, can_receive=False))

    return act


def cuts_for_a_while(first: int, last: int, *who: int) -> Callable[[Stage, int], None]:
    """These operators are cut off from the bus in these ticks."""

    def act(stage: Stage, now: int) -> None:
        if now == first:
            for index in who:
                stage.cut(index, Link(can_send=False, can_receive=False))
        if now == last + 1:
            # Before, they would still sign the tick that has just closed.
            stage.network.ledger.advance(TOLERANCE_S)
            for index in who:
                stage.cut(index, Link())

    return act


@dataclass(frozen=True, slots=True)
class TickStory:
    """One fault. The five operators have 40, 25, 15, 12 and 8 % of the stake."""

    what: str
    cause: Reason | None
    missing: Missing
    missed: frozenset[int] = frozenset()
    """The ticks without a quorum."""
    before: Callable[[Stage, int], None] = nothing
    """What happens as a tick begins."""
    reduce: Reducer[int] = stake_weighted_median
    off: frozenset[int] = frozenset()
    """Operators that see something else, each tick something new."""

    is_never_signed: bool = False
    """Is there too little stake for the series, too?"""

    def workflow(self, stage: Stage) -> Workflow:
        """A phase that is worked once a minute."""
        workflow, who = Workflow(self.what.replace(" ", "-")[:32]), stage.network.operators

        @workflow.continuous(
            operator_set=1,
            threshold="66.67%",
            timeout=TIMEOUT_S,
            interval=INTERVAL_S,
            updates=TICKS,
            reduce=self.reduce,
        )
        async def feed(ctx: Context) -> int:
            me = who.index(Address(ctx.operator))
            match self.missing.get(ctx.tick, {}).get(me):
                case Reason.HANDLER_FAILED:
                    raise RuntimeError("the source is down")
                case Reason.STILL_WORKING:
                    await asyncio.sleep(INTERVAL_S)
            return 100 + ctx.tick * (1 + (me in self.off))

        return workflow

    async def tell(self, stage: Stage) -> Explanation:
        """Live through it, and ask why in each tick and at the end."""
        execution = await stage.execute(self.workflow(stage))
        for tick in range(1, TICKS + 1):
            self.before(stage, tick)
            await self._settled(stage, execution, tick)
            await stage.why(execution)
            stage.network.ledger.advance(INTERVAL_S)
        if self.is_never_signed:
            stage.network.ledger.advance(TIMEOUT_S)
        await stage.network.ended(execution)
        return await stage.why(execution)

    async def _settled(self, stage: Stage, execution: ExecutionId, tick: int) -> None:
        """Everybody has said in this tick what they will."""

        async def is_settled() -> bool:
            return self._is_settled(await stage.network.known(execution, 0), stage, tick)

        await eventually(is_settled, f"the responses to tick {tick}")

    def _is_settled(self, known: Mapping[str, Any], stage: Stage, tick: int) -> bool:
        reasons = self.missing.get(tick, {})
        expected = {
            str(who): reasons.get(index)
            for index, who in enumerate(stage.network.operators)
            if reasons.get(index) not in SILENT
        }
        if tick not in self.missed:
            told = {tick["tick"]: tick for tick in known["ticks"]["known"]}.get(tick) if known else None
            if told is None:
                return False
            signed = {who for tick in told["answers"]["signed"] for who in tick["signers"]}
            return expected.keys() <= {*signed, *told["answers"]["reasons"]}
        said = (
            {operator["operator"]: operator for operator in known["operators"]}
            if known.get("tick") == tick
            else {}
        )
        return bool(said) and all(
            said[who]["observed"] if why is None else said[who]["reason"] == why.code
            for who, why in expected.items()
        )


def by_tick(answer: Explanation, stage: Stage) -> dict[int, dict[int, Reason | None]]:
    """Who was missing in which ticks, and why."""
    assert answer.verdict is not None
    who = stage.network.operators
    return {
        tick.attempt.slot.tick: {who.index(miss.operator): miss.problem.reason for miss in tick.misses}
        for tick in answer.verdict.ticks
        if tick.misses
    }


def always(*ticks: int, who: Mapping[int, Reason]) -> Missing:
    """The same in each of these ticks."""
    return dict.fromkeys(ticks, who)


SERIES = (
    TickStory(
        "a large operator sees something else each tick, and all must see the same",
        Reason.REDUCER_FAILED,
        always(1, 2, 3, 4, who=dict.fromkeys(range(5), Reason.REDUCER_FAILED)),
        frozenset({1, 2, 3, 4}),
        reduce=identical,
        off=frozenset({0}),
    ),
    TickStory(
        "one operator sees something else each tick, and the median counts", None, {}, off=frozenset({4})
    ),
    TickStory(
        "too little stake for one tick: two handlers raise",
        Reason.HANDLER_FAILED,
        {2: {1: Reason.HANDLER_FAILED, 2: Reason.HANDLER_FAILED}},
        frozenset({2}),
    ),
    TickStory(
        "handlers are too slow for the interval",
        Reason.STILL_WORKING,
        always(1, 2, 3, 4, who=dict.fromkeys(range(5), Reason.STILL_WORKING)),
        frozenset({1, 2, 3, 4}),
    ),
    TickStory(
        "a small operator is cut off for two ticks",
        None,
        always(2, 3, who={4: Reason.NO_ANSWER}),
        before=cuts_for_a_while(2, 3, 4),
    ),
    TickStory(
        "a large operator goes down after the first tick",
        Reason.NOT_RECEIVED,
        always(2, 3, 4, who={0: Reason.NOT_RECEIVED}),
        frozenset({2, 3, 4}),
        before=cuts(2, 0),
        is_never_signed=True,
    ),
)
"""The last one ends what others need."""
