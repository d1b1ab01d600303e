"""A handler that a test calls with `context_for` has an agent's limits and result types."""

from typing import Any

import pytest

from hourglass import ChainReadError, Context, EarlyStop, Phase, Workflow, majority
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.handlers import agreed, context_for

COMMON: dict[str, Any] = {"operator_set": 1, "threshold": "67%", "timeout": "1h"}
SERIES: dict[str, Any] = {"interval": 10, "updates": 168}
STREAM: dict[str, Any] = {"interval": 1, "keep": "latest"}
POOL, DEBT, BLOB = "0x" + "70" * 20, "debt(uint256)(uint256)", "blob()(bytes)"
PAID = "Paid(uint256 indexed,bytes)"
CHAIN: Any = {POOL: {DEBT: 1, BLOB: bytes(300_000), PAID: [(1, bytes(300_000))]}}


def returning(value: Any, declared: Any, kind: str, **options: Any) -> Phase[Any]:
    async def handler(ctx: Context) -> Any:
        if isinstance(value, EarlyStop):
            raise value
        return value

    handler.__annotations__["return"] = declared
    phase: Phase[Any] = getattr(Workflow("w"), kind)(**COMMON, **options)(handler)
    return phase


@pytest.mark.parametrize(
    ("phase", "reason"),
    [
        (returning(1.5, int, "immediate"), Reason.HANDLER_WRONG_TYPE),
        (returning([1, "2"], list[int], "coordination", reduce=majority), Reason.HANDLER_WRONG_TYPE),
        (returning(EarlyStop(1.5), int, "continuous", **SERIES), Reason.HANDLER_WRONG_TYPE),
        (returning(EarlyStop(1), int, "immediate"), Reason.HANDLER_FAILED),
        (returning(EarlyStop(1), int, "continuous", **STREAM), Reason.HANDLER_FAILED),
        (returning(bytes(100_000), bytes, "immediate"), Reason.RESULT_TOO_LARGE),
        (returning(bytes(2_000), bytes, "coordination", reduce=majority), Reason.RESULT_TOO_LARGE),
        (
            returning({"a": 1, "b": 2}, dict[str, int], "continuous", **STREAM, max_keys=1),
            Reason.RESULT_TOO_LARGE,
        ),
    ],
)
async def test_value_that_an_agent_rejects_fails_the_call(phase: Phase[Any], reason: Reason) -> None:
    with pytest.raises(HandlerError) as raised:
        await phase.handler(context_for(phase))
    assert raised.value.reason is reason


async def test_valid_values_and_early_stops_reach_the_test_unchanged() -> None:
    prices, large = {"a": 1, "b": 2}, bytes(2_000)
    keyed = returning(prices, dict[str, int], "continuous", **STREAM)
    assert await keyed.handler(context_for(keyed)) is prices
    opted_in = returning(large, bytes, "coordination", reduce=majority, large_observations=True)
    assert await opted_in.handler(context_for(opted_in)) is large
    stopping = returning(EarlyStop(1), int, "continuous", **SERIES)
    with pytest.raises(EarlyStop):
        await stopping.handler(context_for(stopping))


async def test_another_phases_handler_can_serve_as_a_helper() -> None:
    helper = returning("12", str, "immediate")

    @Workflow("w").immediate(**COMMON)
    async def parse(ctx: Context) -> int:
        return int(await helper.handler(ctx))

    assert await parse.handler(context_for(parse)) == 12


def test_agreed_value_must_fit_into_its_series() -> None:
    phase = returning(b"", bytes, "continuous", **SERIES, reduce=majority)
    assert agreed(phase, [(bytes(32), 1)]) == bytes(32)
    with pytest.raises(HandlerError) as raised:
        agreed(phase, [(bytes(200), 1)])
    assert raised.value.reason is Reason.RESULT_TOO_LARGE


@Workflow("reads").immediate(**COMMON)
async def read(ctx: Context) -> int:
    kind, times = ctx.payload.decode().split()
    try:
        for index in range(int(times)):
            if kind == "balance":
                await ctx.chain.balance(POOL)
            elif kind == "events":
                await ctx.chain.events(POOL, PAID, since=1)
            else:
                await (ctx.chain.call(POOL, DEBT, index) if kind == "debt" else ctx.chain.call(POOL, BLOB))
    except ChainReadError:
        return -1
    return int(times)


@pytest.mark.parametrize(("kind", "allowed"), [("debt", 5_000), ("balance", 100), ("blob", 3), ("events", 3)])
async def test_each_call_has_an_agents_read_limits_even_if_the_error_is_caught(
    kind: str, allowed: int
) -> None:
    within = context_for(read, f"{kind} {allowed}".encode(), chain=CHAIN)
    assert [await read.handler(within), await read.handler(within)] == [allowed, allowed]
    with pytest.raises(ChainReadError) as raised:
        await read.handler(context_for(read, f"{kind} {allowed + 1}".encode(), chain=CHAIN))
    assert raised.value.reason is Reason.TOO_MANY_READS
