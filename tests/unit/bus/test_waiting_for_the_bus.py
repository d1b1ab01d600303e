"""A node that starts before its bus waits for it, and only for what waiting can mend."""

import asyncio

import pytest

from hourglass.bus.connect_retries import wait_for_streams
from hourglass.bus.port import StreamSpec
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.virtual_time import run_simulated

SPEC = (StreamSpec("PHASES", ("phase.>",), 60, 1_000, 100),)


def test_a_bus_that_comes_up_an_hour_later_is_waited_for() -> None:
    hub = MemoryHub()
    hub.up = False

    async def main() -> float:
        loop = asyncio.get_running_loop()
        loop.call_later(3_600, setattr, hub, "up", True)
        await wait_for_streams(MemoryBus(hub), SPEC)
        return loop.time()

    assert 3_599 < run_simulated(main, seed=0) < 3_620
    assert "PHASES" in hub.streams


def test_a_bus_that_rejects_us_is_not_asked_again() -> None:
    asked = 0

    class Refusing(MemoryBus):
        async def ensure_streams(self, streams: tuple[StreamSpec, ...]) -> None:
            nonlocal asked
            asked += 1
            raise BusError(Reason.BUS_DENIED, "no")

    with pytest.raises(BusError, match="no"):
        run_simulated(lambda: wait_for_streams(Refusing(MemoryHub()), SPEC), seed=0)
    assert asked == 1
