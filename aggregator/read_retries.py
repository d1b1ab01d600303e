"""Repeats a chain read that a job cannot proceed without.

The loop does not use `tenacity`, because every phase's reads pass through it, and nearly all succeed at once.
"""

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from hourglass.common.backoff import backoff_s
from hourglass.errors import ChainError

INITIAL_READ_BACKOFF_S = 0.1
"""Seconds before a failed read is first repeated."""
MAX_READ_BACKOFF_S = 5.0
"""Maximum seconds between two tries of a read."""


log = structlog.get_logger(__name__)


async def retry_forever[T](read: Callable[[], Awaitable[T]], **log_fields: object) -> T:
    """Call `read` until it stops raising ChainError, with exponential backoff, and return its result.

    The keyword arguments are added to the warning that is logged, at doubling intervals, while the retries continue.
    """
    failures = 0
    while True:
        try:
            return await read()
        except ChainError as error:
            failures += 1
            # Do not log the first failure: one endpoint can report an event before another has its block.
            is_power_of_two = failures.bit_count() == 1
            if failures > 1 and is_power_of_two:
                log.warning(
                    "waiting for the chain",
                    reason=error.reason.code,
                    detail=error.detail,
                    advice=error.advice,
                    **log_fields,
                )
        await asyncio.sleep(backoff_s(failures, INITIAL_READ_BACKOFF_S, MAX_READ_BACKOFF_S))
