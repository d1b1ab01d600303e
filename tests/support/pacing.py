"""Replacements for sleeping in tests whose sockets or processes rule out virtual time."""

import asyncio
from collections.abc import Awaitable, Sized
from typing import Any

import pytest
from support.waiting import eventually

from hourglass.localnet.development_chain import DevelopmentChain


def record_calls(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[tuple[Any, ...]]:
    """Return a live list of the positional arguments of each call of a function or method, which still runs."""
    calls: list[tuple[Any, ...]] = []
    function = getattr(owner, name)

    def record(*arguments: Any, **options: Any) -> Any:
        calls.append(arguments)
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, record)
    return calls


async def until_more(calls: Sized, count: int) -> None:
    """Wait for `count` further calls. Two calls from a polling loop enclose one complete poll."""
    expected = len(calls) + count
    await eventually(lambda: len(calls) >= expected, f"{count} more calls")


def skip_time(seconds: float) -> None:
    """Advance the running event loop's clock for good, so that a generous timeout expires at a chosen step.

    Every timer of the loop is affected, so the loop must belong to one test.
    """
    loop = asyncio.get_running_loop()
    clock = loop.time
    loop.time = lambda: clock() + seconds  # type: ignore[method-assign]


async def mine_until_done[T](chain: DevelopmentChain, work: Awaitable[T]) -> T:
    """Mine blocks until the work has ended, and return its result."""
    task = asyncio.ensure_future(work)

    async def mine_unless_done() -> bool:
        if not task.done():
            await chain.mine()
        return task.done()

    await eventually(mine_unless_done, "transactions to be mined")
    return await task
