"""How many files somebody has to open who follows one phase, from its event to the transaction with its result."""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from traceback import walk_stack
from types import FrameType

from hourglass.testing.network import memory_network
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.context import Context

ROOT = Path(__file__).parents[2]
OURS = ("agent", "aggregator", "messages", "hourglass")
STAND_INS = ("hourglass/testing", "hourglass/chain/memory", "hourglass/bus/memory.py")
"""For the chain and the bus, which are not on the way."""
TWINS = (str(ROOT / "hourglass/chain/memory"), str(ROOT / "hourglass/bus/memory.py"))
BY_THE_CLOCK = "agent/journal/trusted_time.py"
"""It notes the time every few seconds, on a slow machine also during the phase."""
MOST = 79

steps = Workflow("steps")


@steps.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def echo(ctx: Context) -> bytes:
    return ctx.payload


@contextmanager
def files_visited() -> Iterator[set[str]]:
    """The files whose functions are called meanwhile, also in threads that start meanwhile."""
    visited: set[str] = set()

    def called(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and frame.f_code.co_filename not in visited and not is_for_a_twin(frame):
            visited.add(frame.f_code.co_filename)

    threading.setprofile(called)
    sys.setprofile(called)
    try:
        yield visited
    finally:
        sys.setprofile(None)
        threading.setprofile(None)


def is_for_a_twin(frame: FrameType) -> bool:
    """Chain and bus in memory use our code for what contracts and NATS do in a real network."""
    return any(one.f_code.co_filename.startswith(TWINS) for one, _ in walk_stack(frame))


async def test_one_immediate_phase_visits_few_files() -> None:
    with files_visited() as visited:
        async with memory_network(steps) as network:
            await network.ended(await network.execute(b"once, so that all is loaded and known"))
            visited.clear()
            await network.ended(await network.execute(b"twice"))
            files = [one.removeprefix(f"{ROOT}/") for one in tuple(visited)]
    way = sorted(
        one for one in files if one.startswith(OURS) and not one.startswith((*STAND_INS, BY_THE_CLOCK))
    )
    lines = sum(len((ROOT / one).read_text().splitlines()) for one in way)
    sys.stdout.write("\n".join([*way, f"{len(way)} files of {lines} lines\n"]))
    assert "agent/signer/unsigned.py" in way, "what is signed in a thread is on the way, too"
    assert len(way) <= MOST
