"""A journal notes the chain's time while in use. After a break, that time decides whether it can be trusted."""

import asyncio
import time
from collections.abc import AsyncGenerator

import structlog
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type, wait_exponential

from agent.signer.port import AHEAD_S, OperatorSigner
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.errors import ChainError, HourglassError, SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime

NOTE_S = 10.0
"""Between two notes of the chain's time. An honest restart falls well within what is trusted; a copy does so only if it
is about as young."""
READ_EVERY_POLLS = 120
"""Poll intervals between reads of the chain's time. Notes in between add the time that has passed since."""
RETRY_S = 0.1
RETRY_CEILING_S = 5.0

log = structlog.get_logger(__name__)


def watermark_at_start(alive: ChainTime | None, now: ChainTime, trusted_s: int) -> ChainTime | None:
    """The new watermark of a journal that was last in use at `alive`; None if it can be trusted as it is.

    It may be an older copy, or replace one that was lost, if it was not in use for more than `trusted_s`, or never.
    """
    if alive is not None and now - alive <= trusted_s:
        return None
    # What began this very second, a process that is gone may have signed.
    return ChainTime(now + 1)


async def vouch(chain: Chain, signer: OperatorSigner, trusted_s: int, head_age_s: int = 0) -> None:
    """Before anything is signed. Waits for a chain that does not answer, and for a disk that takes nothing.

    `head_age_s`: how old the latest block may be because one endpoint of a quorum lags or lies. The machine's clock
    makes up for that much, since a watermark that is too low allows a second signature.
    """
    async for attempt in AsyncRetrying(
        retry=retry_if_exception_type((ChainError, SignerError)),
        wait=wait_exponential(RETRY_S, RETRY_CEILING_S),
        before_sleep=_tell,
    ):
        with attempt:
            now = await _time_of(chain)
            if head_age_s:
                now = ChainTime(max(now, min(int(chain.clock()), now + head_age_s)))
            if await asyncio.to_thread(signer.vouch, now, trusted_s):
                reason = Reason.BELOW_WATERMARK
                log.warning(
                    "attempts that have begun already are not signed, except as the journal says",
                    reason=reason.code,
                    before=now,
                    cause=reason.cause,
                )


async def stay_alive(
    chain: Chain, signer: OperatorSigner, read_every_s: float = 0.0
) -> AsyncGenerator[SignerError | None, None]:
    """Note the chain's time for ever, and say each time why the signer did not take it; None if it did.

    What cannot be noted now is noted next time. The log has each cause once, until it is over.

    Between reads the time is extrapolated from a block's timestamp. That is never later than the real time, so a copy
    of the journal does not seem younger than it is.
    """
    told: Reason | None = None
    block_time, read_at = 0, float("-inf")
    while True:
        await asyncio.sleep(NOTE_S)
        try:
            if loop_time() - read_at >= read_every_s:
                block_time = await _time_of(chain)
                read_at = loop_time()
            await asyncio.to_thread(signer.stay_alive, ChainTime(block_time + int(loop_time() - read_at)))
        except (ChainError, SignerError) as error:
            reason = error.reason
            if reason is not told:
                log.warning(reason.summary, reason=reason.code, detail=error.detail, advice=reason.advice)
            told = reason
            if isinstance(error, SignerError):
                yield error
        else:
            told = None
            yield None


async def _time_of(chain: Chain) -> ChainTime:
    """The newest block's. An endpoint that says it is next year is as good as none: the journal never forgets."""
    now = (await chain.head()).timestamp
    ahead_s = now - time.time()
    if ahead_s > AHEAD_S:
        detail = f"The newest block's time, {now}, is {ahead_s:.0f} s ahead of this machine's clock."
        raise ChainError(Reason.CLOCK_WRONG, detail)
    return now


def _tell(state: RetryCallState) -> None:
    error = state.outcome.exception() if state.outcome is not None else None
    if isinstance(error, HourglassError):
        log.warning("waiting before anything is signed", reason=error.reason.code, detail=error.detail)
