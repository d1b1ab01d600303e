"""The event loop on virtual time: waiting is free, one seed decides every order, and what can't end says so."""

import asyncio
from time import monotonic

import pytest

from hourglass.testing.virtual_time import DeadlockError, run_simulated


async def race(tasks: int) -> list[int]:
    """Who of several that became ready together comes first."""
    order: list[int] = []

    async def run(number: int) -> None:
        await asyncio.sleep(1)
        order.append(number)
        order.append(100 + await asyncio.to_thread(lambda: number))

    async with asyncio.TaskGroup() as group:
        for number in range(tasks):
            group.create_task(run(number))
    return order


def test_an_hour_of_sleep_takes_no_time() -> None:
    async def main() -> float:
        await asyncio.sleep(3_600)
        return asyncio.get_running_loop().time()

    began = monotonic()
    assert run_simulated(main, seed=1) == 3_600
    assert monotonic() - began < 60


def test_timeouts_follow_the_same_clock() -> None:
    async def main() -> float:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(100):
                await asyncio.Event().wait()
        return asyncio.get_running_loop().time()

    assert run_simulated(main, seed=1) == 100


def test_nobody_is_woken_before_its_time_however_little_is_missing() -> None:
    async def main() -> None:
        clock = asyncio.get_running_loop().time
        await asyncio.sleep(1.0)
        due = clock() + 1e-10

        async def wait(turns: int) -> None:
            for _ in range(turns):
                await asyncio.sleep(0)
            while clock() < due:
                await asyncio.sleep(due - clock())

        # One is always ready while the other waits: if either is woken early, time never passes.
        await asyncio.gather(wait(0), wait(1))

    run_simulated(main, seed=1)


def test_the_same_seed_gives_the_same_order_and_others_give_others() -> None:
    orders = {seed: run_simulated(lambda: race(6), seed) for seed in range(20)}
    assert orders == {seed: run_simulated(lambda: race(6), seed) for seed in range(20)}
    assert len({tuple(order) for order in orders.values()}) > 15


def test_tasks_in_a_set_are_walked_in_one_order() -> None:
    async def main() -> list[str]:
        cancelled: list[str] = []

        async def wait(name: str) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.append(name)

        async def fail() -> None:
            async with asyncio.TaskGroup() as group:
                for number in range(20):
                    group.create_task(wait(f"task {number}"))
                await asyncio.sleep(1)
                raise ValueError("the group ends")

        with pytest.raises(ExceptionGroup):
            await fail()
        return cancelled

    assert run_simulated(main, seed=3) == run_simulated(main, seed=3)


def test_deadlock_is_reported() -> None:
    async def main() -> None:
        await asyncio.Event().wait()

    with pytest.raises(DeadlockError):
        run_simulated(main, seed=1)


def test_endless_busy_loop_is_reported() -> None:
    async def main() -> None:
        while True:
            await asyncio.sleep(0)

    with pytest.raises(DeadlockError, match="spinning without letting virtual time advance"):
        run_simulated(main, seed=1)


def test_thread_exception_is_propagated() -> None:
    def fail() -> None:
        raise ValueError("in a thread")

    async def main() -> None:
        await asyncio.to_thread(fail)

    with pytest.raises(ValueError, match="in a thread"):
        run_simulated(main, seed=1)


def test_work_for_a_thread_is_done_though_nobody_waits_for_it_any_more() -> None:
    done: list[bool] = []

    async def main() -> None:
        task = asyncio.create_task(asyncio.to_thread(lambda: done.append(True)))
        await asyncio.sleep(1e-9)  # it has begun, and no thread is as fast as this
        task.cancel()
        await asyncio.sleep(1)

    run_simulated(main, seed=1)
    assert done == [True]


def test_thread_work_that_cancels_its_waiter_causes_no_loop_error() -> None:
    troubles: list[object] = []

    async def main() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, trouble: troubles.append(trouble))
        waiting = asyncio.create_task(asyncio.to_thread(lambda: waiting.cancel()))
        await asyncio.wait([waiting])
        assert waiting.cancelled()

    run_simulated(main, seed=1)
    assert troubles == []
