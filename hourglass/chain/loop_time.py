"""The clock for timeouts and delays. It is the event loop's clock, so tests can speed it up."""

import asyncio


def loop_time() -> float:
    """Return the running event loop's monotonic time, in seconds."""
    return asyncio.get_running_loop().time()
