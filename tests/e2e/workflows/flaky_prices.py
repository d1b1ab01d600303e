"""A keyed stream whose sources fail while certain files exist in the folder that FLAGS names."""

import asyncio
import os
from pathlib import Path

from hourglass import Context, Workflow

flaky = Workflow("flaky")


@flaky.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest")
async def prices(ctx: Context) -> dict[str, int]:
    flags = Path(os.environ["FLAGS"])
    while (flags / "hangs").exists():
        await asyncio.sleep(0.2)
    return {"BTC/USD": 1} if (flags / "drops").exists() else {"BTC/USD": 1, "<b>[/red]ETH": 2}
