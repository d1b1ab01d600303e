"""The demo's line for a phase shows the stake that signed the value beside it."""

import pytest
from rich.console import Console

from hourglass import Context, Workflow
from hourglass.cli.local.demo_progress import ExecutionProgress, progress_lines

workflow = Workflow("prices")


@workflow.continuous(operator_set=1, threshold="66.67%", timeout=60, interval="1s")
async def price(ctx: Context) -> int:
    return 1


def certified(tick, weight):
    return {"tick": tick, "missed": False, "value": "0x07", "signed_weights": [str(weight)]}


@pytest.mark.parametrize(
    ("ticks", "collecting", "percent"),
    [
        pytest.param([certified(1, 70), certified(2, 92)], [], 92, id="the next tick has begun"),
        pytest.param([certified(1, 92)], [30], 92, id="the next tick has one signature"),
        pytest.param([certified(1, 92), {"tick": 2, "missed": True}], [], 92, id="a tick was missed"),
        pytest.param([], [30], 30, id="before the first value"),
        pytest.param(None, [8, 62], 62, id="without ticks"),
    ],
)
def test_the_signed_share_belongs_to_the_displayed_value(ticks, collecting, percent):
    row = {"phase": 0, "name": "price", "status": "ACTIVE", "result": ""}
    snapshot = {
        "phase": 0,
        "attempt": 1,
        "operators": [],
        "total_weights": ["100"],
        "digests": [{"signed_weights": [str(weight)]} for weight in collecting],
        "ticks": None if ticks is None else {"known": ticks},
    }
    console = Console(width=120)
    with console.capture() as output:
        console.print(progress_lines(ExecutionProgress("prices", "0x01", [row], [snapshot], [price]), str))
    assert f" {percent} % signed" in output.get()
