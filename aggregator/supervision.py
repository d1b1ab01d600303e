"""Restarts a background task that fails, so that the failure reaches no other part of the node."""

import asyncio
from collections.abc import Awaitable, Callable

import structlog

RESTART_DELAY_S = 5.0

log = structlog.get_logger(__name__)


async def supervise(name: str, task: Callable[[], Awaitable[None]]) -> None:
    """Run the task until cancelled. After an unexpected exception, log it and start the task again."""
    while True:
        try:
            await task()
        except* Exception:
            log.exception("a kind of work failed and starts again", kind=name)
        await asyncio.sleep(RESTART_DELAY_S)
