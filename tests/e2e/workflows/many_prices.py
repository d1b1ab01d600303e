"""A keyed stream whose ticks are large enough to expire after the shortest time, and a workflow with one result."""

from hourglass import Context, Workflow

many, once = Workflow("many"), Workflow("once")


@many.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest")
async def prices(ctx: Context) -> dict[str, int]:
    return {f"0x{number:064x}": number for number in range(2_000)}


@once.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def answer(ctx: Context) -> int:
    return 42
