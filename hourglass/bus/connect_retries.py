"""Wait for a bus that is not up yet, so that nodes may start before their server."""

from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, wait_exponential

from hourglass.bus.port import Bus, StreamSpec
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

RETRY_S = 0.1
RETRY_CEILING_S = 5.0

log = Logger()


async def until_streams(bus: Bus, streams: tuple[StreamSpec, ...]) -> None:
    """Retry with backoff until the streams exist. Raises BusError for a permanent failure, such as denied access."""
    async for attempt in AsyncRetrying(
        retry=retry_if_exception(_may_pass),
        wait=wait_exponential(RETRY_S, RETRY_CEILING_S),
        before_sleep=_tell,
        reraise=True,
    ):
        with attempt:
            await bus.ensure_streams(streams)


def _may_pass(error: BaseException) -> bool:
    return isinstance(error, BusError) and error.reason in (Reason.BUS_UNREACHABLE, Reason.BUS_FULL)


def _tell(state: RetryCallState) -> None:
    error = state.outcome.exception() if state.outcome is not None else None
    if isinstance(error, BusError):
        log.warning("waiting for the bus", reason=error.reason.code, detail=error.detail)
