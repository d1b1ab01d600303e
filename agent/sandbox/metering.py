"""Charges an author for the event loop time that the agent spends on the author's processes."""

import asyncio
import os
import time
import types
from collections.abc import Awaitable, Callable, Generator
from typing import Any, cast

from agent.sandbox.quota import Quota

PIPE_READ_COST_S = 50e-6
"""CPU seconds charged for each read of a pipe. The event loop reads it, so the time cannot be measured."""
RESPONSE_ALLOWANCE_S = 150e-6
"""CPU seconds refunded for each response that the agent asked for. They pay for reading and decoding a small one, so
that the account does not limit the rate of ordinary calls.
"""


@types.coroutine
def metered[T](work: Awaitable[T], quota: Quota | None) -> Generator[Any, Any, T]:
    """Await `work`, and charge the CPU time of each of its steps to the quota, if there is one."""
    steps = work.__await__()
    if quota is None:
        return (yield from steps)
    resume: Callable[[Any], Any] = steps.send
    value: Any = None
    while True:
        began = time.thread_time()
        measured_s = quota.event_loop.measured_s
        try:
            awaited = resume(value)
        except StopIteration as stop:
            return cast(T, stop.value)
        finally:
            quota.charge_cpu(time.thread_time() - began, quota.event_loop.measured_s - measured_s)
        try:
            value = yield awaited
            resume = steps.send
        except BaseException as error:
            resume = steps.throw
            value = error


class _MeteredPipe(asyncio.Protocol):
    """Feeds a stream reader, and stops reading while the reader is full or the author's account is overdrawn."""

    _transport: asyncio.ReadTransport

    def __init__(self, reader: asyncio.StreamReader, quota: Quota) -> None:
        self._reader = reader
        self._quota = quota
        self._pauses = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.ReadTransport, transport)
        # The reader's flow control goes through this object, so that neither pause can end the other.
        self._reader.set_transport(cast(asyncio.BaseTransport, self))

    def data_received(self, data: bytes) -> None:
        self._reader.feed_data(data)
        self._quota.charge_cpu(PIPE_READ_COST_S)
        if debt_s := self._quota.event_loop.wait_s:
            self.pause_reading()
            asyncio.get_running_loop().call_later(debt_s, self.resume_reading)

    def connection_lost(self, exc: Exception | None) -> None:
        self._reader.feed_eof()

    def pause_reading(self) -> None:
        self._pauses += 1
        if self._pauses == 1 and not self._transport.is_closing():
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        self._pauses -= 1
        if not self._pauses and not self._transport.is_closing():
            self._transport.resume_reading()


async def open_metered_pipe(
    descriptor: int, quota: Quota
) -> tuple[asyncio.StreamReader, asyncio.ReadTransport]:
    """Wrap the read end of a confined process's pipe in a stream reader. Closing the transport closes the pipe."""
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: _MeteredPipe(reader, quota), os.fdopen(descriptor, "rb", 0)
    )
    return reader, transport
