"""Checks the local clock. The protocol uses chain time, but TLS certificates and logs depend on the local clock."""

import time
from collections.abc import AsyncIterator
from contextlib import suppress

from hourglass.bus.node_health import inspect_server
from hourglass.checks.node.resources import NodeResources, ResourceUnavailableError
from hourglass.checks.results import CheckResult, CheckStatus, passes, warns
from hourglass.errors import BusError, ChainError
from hourglass.reasons import Reason
from messages.node_permissions import STREAM_NAMES

MAX_CLOCK_SKEW_S = 15.0
"""The maximum tolerated clock skew relative to the head block or the bus server."""
MAX_HEAD_AGE_S = 120.0
"""The head block age above which the check warns. Matches the threshold of the chain lag alert."""
STALE_HEAD_ADVICE = "Compare the endpoint with another, and this machine's clock with NTP."


async def check_clock(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Compare the local clock with the head block's timestamp and with the bus server's clock."""
    chain = resources.chain.get()
    now = time.time()
    server_at = await read_bus_time(resources)
    head = await chain.head()
    result = evaluate_clock(now, float(head.timestamp), server_at)
    if result.verdict is CheckStatus.WARNS and result.reason is None:
        with suppress(ChainError):
            await chain.check_lag(head, now)
            # A local chain mines on demand, so an old head block is normal.
            result = passes("No newer block is due.")
    yield result


async def read_bus_time(resources: NodeResources) -> float | None:
    """Return the bus server's Unix time, or None if the server is unreachable."""
    with suppress(ResourceUnavailableError, BusError):
        return (await inspect_server(resources.bus.get(), STREAM_NAMES)).clock
    return None


def evaluate_clock(now: float, block_at: float, server_at: float | None) -> CheckResult:
    """Evaluate the local time against the head block's and the bus server's. All arguments are Unix times."""
    if server_at is not None and abs(server_at - now) > MAX_CLOCK_SKEW_S:
        direction = "behind" if server_at > now else "ahead of"
        message = f"This clock is {abs(server_at - now):.0f} s {direction} the bus server's."
        return warns(message, Reason.CLOCK_WRONG)
    if block_at - now > MAX_CLOCK_SKEW_S:
        message = f"This clock is {block_at - now:.0f} s behind the newest block."
        return warns(message, Reason.CLOCK_WRONG)
    if now - block_at > MAX_HEAD_AGE_S:
        message = f"The newest block is {now - block_at:.0f} s old: the endpoint has stopped, or this clock is ahead."
        return warns(message, advice=STALE_HEAD_ADVICE)
    return passes(f"The newest block is {max(0.0, now - block_at):.0f} s old.")
