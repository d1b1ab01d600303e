"""Wait for a bus that is not up yet, so that nodes may start before their server."""

from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, wait_exponential

from hourglass.bus.port import Bus, StreamSpec
from hourglass.common.logger import Logger
from hourglass.errors import BusError
from hourglass.reasons import Reason

RETRY_S = 0.1
MAX_BACKOFF_S = 5.0

log = Logger()


async def wait_for_streams(bus: Bus, streams: tuple[StreamSpec, ...]) -> None:
    """Retry with backoff until the streams exist. Raises BusError for a permanent failure, such as denied access."""
    async for attempt in AsyncRetrying(
        retry=retry_if_exception(_is_transient),
        wait=wait_exponential(RETRY_S, MAX_BACKOFF_S),
        before_sleep=_log_retry,
        reraise=True,
    ):
        with attempt:
            await bus.ensure_streams(streams)


def _is_transient(error: BaseException) -> bool:
    return isinstance(error, BusError) and error.reason in (Reason.BUS_UNREACHABLE, Reason.BUS_FULL)


def _log_retry(state: RetryCallState) -> None:
    error = state.outcome.exception() if state.outcome is not None else None
    if isinstance(error, BusError):
        log.warning("waiting for the bus", reason=error.reason.code, detail=error.detail)
