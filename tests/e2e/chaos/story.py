"""The workflow that is executed all through the storm, and what honest operators make of it.

All five types of phases. Every value follows from the payload and, where operators observe, from who observes, so it is
known what may come out. An operator whose environment says LIES answers wrongly wherever it can.
"""

import os
from hashlib import sha256

from hourglass import Context, Workflow, price_above, stake_weighted_median
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.streams.series import Series

TIMEOUT_S = 30
ATTEMPTS = 6
INTERVAL_S, TICKS = 2, 3
THRESHOLD = "66.67%"
BASE, SPREAD = 1_000, 50
"""Honest observations of one value lie within the spread."""
DEPTH = 4
"""Phases that wait for each other, at the most."""

story = Workflow("story")


def true_value(payload: bytes) -> int:
    """What the world is like, for this execution."""
    return BASE + int.from_bytes(sha256(payload).digest()[:2], "big")


def _lied(value: int) -> int:
    return value + 1_000_000 if os.environ.get("LIES") else value


def _seen(ctx: Context) -> int:
    own = sha256(ctx.operator + ctx.payload + bytes([ctx.tick])).digest()[0]
    return _lied(true_value(ctx.payload) + own % SPREAD)


@story.immediate(operator_set=1, threshold=THRESHOLD, timeout=TIMEOUT_S, attempts=ATTEMPTS)
async def measure(ctx: Context) -> int:
    """The same for everybody."""
    return _lied(true_value(ctx.payload))


@story.continuous(
    operator_set=1,
    threshold=THRESHOLD,
    timeout=TIMEOUT_S,
    attempts=ATTEMPTS,
    interval=INTERVAL_S,
    updates=TICKS,
)
async def follow(ctx: Context) -> int:
    """What each operator sees, again and again."""
    return _seen(ctx)


@story.coordination(
    after=[measure],
    operator_set=1,
    threshold=THRESHOLD,
    timeout=TIMEOUT_S,
    attempts=ATTEMPTS,
    reduce=stake_weighted_median,
)
async def agree(ctx: Context) -> int:
    """What each operator sees, agreed on."""
    return _seen(ctx)


@story.conditional(
    after=[agree],
    operator_set=1,
    threshold=THRESHOLD,
    timeout=TIMEOUT_S,
    attempts=ATTEMPTS,
    when=price_above(BASE - 1),
)
async def act(ctx: Context) -> int:
    """Twice of what was agreed."""
    return _lied(ctx.result(agree) * 2)


@story.aggregation(
    after=[follow, act], operator_set=1, threshold=THRESHOLD, timeout=TIMEOUT_S, attempts=ATTEMPTS
)
async def combine(ctx: Context) -> int:
    """How often was seen, and what was done."""
    return _lied(ctx.result(act) + ctx.result(follow).count)


def why_wrong(execution: ExecutionState, index: PhaseIndex) -> str:
    """Why honest operators could not have come to this completed phase's result; empty if they could."""
    phase, found = story.phases[index], _result(execution, index)
    truth = true_value(execution.payload)

    def is_seen(value: object) -> bool:
        return isinstance(value, int) and truth <= value < truth + SPREAD

    match phase.name, found:
        case "measure", int():
            expected: object = truth
        case "agree", int():
            return "" if is_seen(found) else f"no honest operator observed {found}"
        case "follow", Series():
            unseen = [value for _, value in found if not is_seen(value)]
            return f"honest operators did not observe {unseen}" if unseen else ""
        case "act", int():
            agreed = _result(execution, agree.index)
            expected = agreed * 2 if isinstance(agreed, int) else None
        case "combine", int():
            acted, series = _result(execution, act.index), _result(execution, follow.index)
            expected = acted + series.count if isinstance(acted, int) and isinstance(series, Series) else None
        case _:
            expected = None
    return "" if found == expected else f"{found}, not {expected}"


def _result(execution: ExecutionState, index: PhaseIndex) -> object:
    completed = execution.phase(index).completed
    if completed is None:
        return None
    try:
        return story.phases[index].result_type.decode(completed.result)
    except ValueError as error:
        return error
