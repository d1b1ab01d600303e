"""What the worker makes of the author's code, called without its process."""

import pickle
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from support import samples

from agent.performers import python_worker
from hourglass import Context, Phase, Reducer, Weighed, Workflow, always, median
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.encoding.value_codecs import INT

COMMON: Any = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}


def request(phase: Phase[Any], results: Mapping[Phase[Any], int] | None = None) -> dict[str, Any]:
    return {
        "phase": phase.index,
        "execution": samples.EXECUTION,
        "attempt": 1,
        "tick": 0,
        "payload": b"",
        "results": [(phase.index, INT.encode(value)) for phase, value in (results or {}).items()],
        "trigger_data": None,
        "operator": samples.OPERATORS[0],
        "deadline": 0,
        "awaited": None,
        "chain": None,
    }


async def test_a_later_workflows_function_of_the_same_name_gives_no_other_phases_result() -> None:
    fees, gas = Workflow("fees"), Workflow("gas")

    @fees.coordination(**COMMON, reduce=median)
    async def first(ctx: Context) -> int:
        return 1

    @fees.coordination(**COMMON, reduce=median)
    async def observe(ctx: Context) -> int:
        return 42

    own = observe

    @fees.immediate(**COMMON, after=[first, observe])
    async def report(ctx: Context) -> int:
        return ctx.result(observe)

    assert await python_worker.perform(fees, request(report, {first: 1, own: 42})) == INT.encode(42)

    @gas.coordination(**COMMON, reduce=median)  # type: ignore[no-redef]
    async def observe(ctx: Context) -> int:
        return 7

    with pytest.raises(HandlerError, match="'observe' belongs to another workflow") as caught:
        await python_worker.perform(fees, request(report, {first: 1, own: 42}))
    assert caught.value.reason is Reason.HANDLER_FAILED


async def test_a_handler_may_pass_its_context_to_another_process() -> None:
    workflow, passed = Workflow("w"), []

    @workflow.immediate(**COMMON)
    async def passes(ctx: Context) -> int:
        passed.append(pickle.loads(pickle.dumps(ctx)) == ctx)
        return 1

    await python_worker.perform(workflow, request(passes))
    assert passed == [True]


def test_a_reducer_that_gives_another_type_is_blamed_and_not_the_handler() -> None:
    def average(observations: Sequence[Weighed[int]]) -> Any:
        return sum(observation.value for observation in observations) / len(observations)

    workflow = Workflow("w")

    @workflow.coordination(**COMMON, reduce=Reducer("average/1", average))
    async def agree(ctx: Context) -> int:
        return 1

    asked = {"phase": agree.index, "observations": [(INT.encode(4), "1")]}
    with pytest.raises(
        HandlerError, match="'average/1': The handler returned float, but declares int"
    ) as caught:
        python_worker.reduce(workflow, asked)
    assert caught.value.reason is Reason.REDUCER_FAILED


class HexBytes(bytes):
    """As signing libraries give signatures."""


async def test_watch_accepts_any_bytes_and_rejects_other_types() -> None:
    workflow, seen = Workflow("w"), [[HexBytes(b"first"), b"second"], HexBytes(b"data"), None, True, [5]]

    async def look(ctx: Context) -> Any:
        return seen.pop(0)

    @workflow.conditional(**COMMON, when=always(), watch=look)
    async def act(ctx: Context) -> int:
        return 1

    assert await python_worker.watch(workflow, request(act)) == [b"first", b"second"]
    assert await python_worker.watch(workflow, request(act)) == [b"data"]
    for given in ("NoneType", "bool", "a list of int"):
        with pytest.raises(HandlerError, match=f"`watch` returned {given}: it must return int, bytes, or"):
            await python_worker.watch(workflow, request(act))
