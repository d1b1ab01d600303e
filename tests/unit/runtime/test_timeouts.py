"""Each answer is waited for as long as was said, though one timer serves all."""

import asyncio

from hourglass.runtime.timeouts import SharedTimeouts
from hourglass.testing.virtual_time import run_simulated


def test_each_answer_that_does_not_come_is_given_up_at_its_own_time() -> None:
    limits = SharedTimeouts()

    async def given_up_after(seconds: float) -> float:
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            await limits.wait(loop.create_future(), seconds)
        except TimeoutError:
            return round(loop.time() - began, 3)
        raise AssertionError("nothing answers")

    async def all_of_them() -> list[float]:
        loop = asyncio.get_running_loop()
        answered: asyncio.Future[str] = loop.create_future()
        loop.call_later(0.5, answered.set_result, "in time")
        waiting = asyncio.create_task(limits.wait(answered, 1))
        found = list(await asyncio.gather(*map(given_up_after, (30, 0, 2, 10))))
        assert await waiting == "in time"
        return [*found, await given_up_after(3)]

    assert run_simulated(all_of_them, seed=1) == [30, 0, 2, 10, 3]
