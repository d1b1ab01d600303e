"""Logs the output of a confined process or a host: escaped, truncated and rate-limited."""

import asyncio

import structlog

from agent.performers.avs_process import next_line
from agent.sandbox.metering import metered, open_metered_pipe
from agent.sandbox.quota import Quota
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.secrets.known import KNOWN
from hourglass.secrets.redaction import LOOKAHEAD, redact, shorten_untrusted

MAX_LINE_CHARACTERS = 2_000
BYTES_PER_TOKEN = 200
"""Number of output bytes that cost one token of the rate limit. Long lines cost more, which limits how fast the log
grows.
"""
DISCARD_BYTES = 65_536
"""The number of bytes discarded at a time when output exceeds the rate limit."""
DISCARD_INTERVAL_S = 0.05
"""The pause between those reads. A process that writes faster is blocked."""
DROPPED = "handler output exceeds the rate limit and is dropped"
DROPPED_TOKENS = 100
"""Rate limit tokens charged for each warning about dropped output. This allows one warning every five seconds."""

log = structlog.get_logger(__name__)


def escape(text: str) -> str:
    """Replace control characters, line breaks and invisible characters with escape sequences."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


async def log_untrusted_lines(descriptor: int, quota: Quota, event: str = "handler", **fields: str) -> None:
    """Log the lines read from a pipe, within the budget, until its write end closes."""
    await metered(_log_lines(descriptor, quota, event, fields), quota)


async def _log_lines(descriptor: int, quota: Quota, event: str, fields: dict[str, str]) -> None:
    reader, transport = await open_metered_pipe(descriptor, quota)
    budget = quota.log_lines
    try:
        while line := await next_line(reader, DISCARD_INTERVAL_S):
            text = escape(line.decode(errors="replace").rstrip()[: MAX_LINE_CHARACTERS + LOOKAHEAD])
            text = redact(await shorten_untrusted(text, MAX_LINE_CHARACTERS, KNOWN, quota.event_loop))
            log.info(event, line=text, **fields)
            budget.spend(1 + max(len(line), len(text)) / BYTES_PER_TOKEN)
            await asyncio.sleep(quota.event_loop.wait_s)
            if budget.debt_s:
                log.warning(DROPPED, **fields)
                budget.spend(DROPPED_TOKENS)
                await _discard(reader, budget)
    finally:
        transport.close()


async def _discard(reader: asyncio.StreamReader, budget: TokenBucket) -> None:
    """Discard output until the rate limit allows logging again and the current line has ended."""
    data = b"\n"
    while budget.debt_s or not data.endswith(b"\n"):
        try:
            async with asyncio.timeout(budget.debt_s or None):
                data = await reader.read(DISCARD_BYTES)
        except TimeoutError:
            continue
        if not data:
            return
        await asyncio.sleep(DISCARD_INTERVAL_S)
