"""The agent's side of the journal's freshness: it reads the chain's time for the startup check and the heartbeat."""

import asyncio
import time
from collections.abc import AsyncGenerator

import structlog
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type, wait_exponential

from agent.signer.port import MAX_CLOCK_SKEW_S, OperatorSigner
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.errors import ChainError, HourglassError, SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime

HEARTBEAT_INTERVAL_S = 10.0
"""Seconds between the heartbeats that the agent writes to its journal. At startup, a heartbeat older than
`journal_trusted_s` marks the journal as possibly outdated. A normal restart passes this check, but a backup passes only
if it is very recent.
"""
READ_EVERY_POLLS = 120
"""How often the heartbeat reads the chain's time, in poll intervals. Between reads, the time is estimated from the last
read.
"""
RETRY_S = 0.1
RETRY_CEILING_S = 5.0
log = structlog.get_logger(__name__)


async def check_journal_freshness(
    chain: Chain, signer: OperatorSigner, trusted_s: int, head_age_s: int = 0
) -> None:
    """Check whether the journal may be outdated. This must happen before any signing.

    The check is retried while the chain or the signer is unavailable.

    A lagging or malicious endpoint can make the head block up to `head_age_s` seconds old. An old timestamp would set
    the watermark too low and allow double-signing. Up to `head_age_s` is therefore added to the timestamp, without
    passing the local clock.
    """
    async for attempt in AsyncRetrying(
        retry=retry_if_exception_type((ChainError, SignerError)),
        wait=wait_exponential(RETRY_S, RETRY_CEILING_S),
        before_sleep=_log_retry,
    ):
        with attempt:
            now = await _read_chain_time(chain)
            if head_age_s:
                now = ChainTime(max(now, min(int(chain.clock()), now + head_age_s)))
            if await asyncio.to_thread(signer.check_freshness, now, trusted_s):
                reason = Reason.BELOW_WATERMARK
                log.warning(
                    "attempts that have begun already are not signed, except as the journal says",
                    reason=reason.code,
                    before=now,
                    cause=reason.cause,
                )


async def run_heartbeat(
    chain: Chain, signer: OperatorSigner, read_every_s: float = 0.0
) -> AsyncGenerator[SignerError | None]:
    """Write journal heartbeats forever. Yield None after each success, and the error after each signer failure.

    A failed heartbeat is retried at the next interval. Each failure reason is logged once until it changes or clears.

    Between chain reads, the time is extrapolated from a block's timestamp. The result is never later than the real
    time, so a copy of the journal cannot appear fresher than it is.
    """
    logged_reason: Reason | None = None
    block_time = 0
    read_at = float("-inf")
    while True:
        await asyncio.sleep(HEARTBEAT_INTERVAL_S)
        try:
            if loop_time() - read_at >= read_every_s:
                block_time = await _read_chain_time(chain)
                read_at = loop_time()
            await asyncio.to_thread(
                signer.record_heartbeat, ChainTime(block_time + int(loop_time() - read_at))
            )
        except (ChainError, SignerError) as error:
            reason = error.reason
            if reason is not logged_reason:
                log.warning(reason.summary, reason=reason.code, detail=error.detail, advice=reason.advice)
            logged_reason = reason
            if isinstance(error, SignerError):
                yield error
        else:
            logged_reason = None
            yield None


async def _read_chain_time(chain: Chain) -> ChainTime:
    """Return the head block's timestamp.

    A timestamp far in the future is rejected, because a time written to the journal can never be lowered again.
    """
    now = (await chain.head()).timestamp
    ahead_s = now - time.time()
    if ahead_s > MAX_CLOCK_SKEW_S:
        detail = f"The latest block's timestamp, {now}, is {ahead_s:.0f} s ahead of this machine's clock."
        raise ChainError(Reason.CLOCK_WRONG, detail)
    return now


def _log_retry(state: RetryCallState) -> None:
    error = state.outcome.exception() if state.outcome is not None else None
    if isinstance(error, HourglassError):
        log.warning("waiting before anything is signed", reason=error.reason.code, detail=error.detail)
