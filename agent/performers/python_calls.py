"""Serves the calls that handlers make to the agent, such as chain reads, with bounded concurrency and memory."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import structlog

from agent.performers.python_messages import Message, ServiceCall
from agent.performers.service_outages import OutageWatch
from agent.sandbox.metering import metered
from agent.sandbox.quota import Quota
from hourglass.reasons import Reason, reason_by_code
from hourglass.runtime.remote_reads import is_block_choice

Service = Callable[[Any], Awaitable[Message]]
"""A function that answers one call from a handler to the agent. The argument is untrusted msgpack data. An answer that
contains a `reason` code reports a failure. The handler may then fail with that same code.
"""
MAX_CONCURRENT_CALLS = 64
"""Maximum number of concurrent calls to one service. Further calls wait. The limit applies to each unsandboxed process,
and to all sandboxed processes of one author together.
"""
MAX_OPEN_CALLS = 4_096
"""The most queued and running calls of one process. Further calls fail immediately."""
MAX_OPEN_BYTES = 32 * 2**20
"""The limit on the total size of those calls."""
MAX_UNREAD_BODIES = 16
"""The number of large response bodies that may wait for their handlers to read them. Further ones are discarded."""
LARGE_BODY_BYTES = 256 * 2**10
"""The size above which a response body counts as large."""
BYTES_PER_ITEM = 100
"""The approximate memory that a decoded list item or map entry occupies."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class RequestCalls:
    """The services that one request's handler may call, and its calls so far."""

    services: Mapping[str, Service]
    outages: OutageWatch
    tasks: set[asyncio.Task[None]] = field(default_factory=set)
    reasons: frozenset[Reason] = frozenset()
    """The failure reasons that the services have returned."""


@dataclass(slots=True)
class CallServer:
    """Serves the calls that one worker process makes to the agent. A handler's calls are cancelled when its request
    ends.
    """

    send: Callable[[Message], None]
    wait_until_writable: Callable[[], Awaitable[None]]
    slots: dict[str, asyncio.Semaphore]
    quota: Quota | None = None
    """The quota that pays for the CPU time of the calls, if the process is confined."""
    _requests: dict[int, RequestCalls] = field(default_factory=dict)
    _open_calls: int = 0
    _open_bytes: int = 0

    @contextmanager
    def serving(
        self, request: int, services: Mapping[str, Service], outages: OutageWatch | None = None
    ) -> Iterator[RequestCalls]:
        """Serve the request's calls for the duration of the context. Unfinished calls are cancelled on exit."""
        calls = self._requests[request] = RequestCalls(services, outages or OutageWatch())
        try:
            yield calls
        finally:
            del self._requests[request]
            for task in calls.tasks:
                task.cancel()

    def begin(self, call: ServiceCall, size: int) -> None:
        """Start serving a call that occupies `size` bytes, or reject it."""
        calls = self._requests.get(call.request)
        if calls is None:
            self._answer(call, _failure(Reason.HANDLER_FAILED, "The handler's invocation has ended."))
        elif call.service not in calls.services:
            self._answer(
                call, _failure(Reason.HANDLER_FAILED, "The agent offers no such service to this code.")
            )
        elif self._open_calls >= MAX_OPEN_CALLS or self._open_bytes + size > MAX_OPEN_BYTES:
            calls.reasons |= {Reason.TOO_MANY_READS}
            detail = (
                f"The handlers exceeded the limit of {MAX_OPEN_CALLS} open calls or {MAX_OPEN_BYTES} bytes."
            )
            self._answer(call, _failure(Reason.TOO_MANY_READS, detail))
        else:
            self._open_calls += 1
            self._open_bytes += size
            task = asyncio.create_task(self._serve(call, calls))
            calls.tasks.add(task)
            task.add_done_callback(partial(self._release, calls, size))

    def _release(self, calls: RequestCalls, size: int, task: asyncio.Task[None]) -> None:
        calls.tasks.discard(task)
        self._open_calls -= 1
        self._open_bytes -= size

    async def _serve(self, call: ServiceCall, calls: RequestCalls) -> None:
        # This includes the wait for a slot, because the requests to a silent server can occupy all of them.
        with calls.outages.awaiting_answer(call.service):
            await metered(self._perform(call, calls), self.quota)

    async def _perform(self, call: ServiceCall, calls: RequestCalls) -> None:
        slot = self.slots.setdefault(call.service, asyncio.Semaphore(MAX_CONCURRENT_CALLS))
        # The wait for another chain's block can last minutes, and must not stop the reads of working chains.
        async with nullcontext() if call.service == "chain" and is_block_choice(call.arguments) else slot:
            try:
                answer = await calls.services[call.service](call.arguments)
                calls.outages.record_answer(answer)
            except Exception as error:
                # Always respond, or the handler would wait until it times out. Log once per request, because hostile
                # arguments can cause this at will.
                if Reason.HANDLER_FAILED not in calls.reasons:
                    log.warning("a handler's call failed", service=call.service, error=type(error).__name__)
                answer = _failure(Reason.HANDLER_FAILED, f"{type(error).__name__} in the agent.")
            unread = self.slots.setdefault("unread bodies", asyncio.Semaphore(MAX_UNREAD_BODIES))
            if _has_large_body(answer) and unread.locked():
                detail = f"{MAX_UNREAD_BODIES} large responses are waiting for the handlers to read them."
                answer = _failure(Reason.HTTP_FAILED, detail)
            if (reason := reason_by_code(answer.get("reason", ""))) is not None:
                calls.reasons |= {reason}
            # Keep the slot meanwhile, so that answers cannot pile up for a process that does not read them.
            async with unread if _has_large_body(answer) else nullcontext():
                await self.wait_until_writable()
            self._answer(call, answer)

    def _answer(self, call: ServiceCall, answer: Message) -> None:
        self.send({"kind": "answer", "call": call.number, "answer": answer})


def _has_large_body(answer: Message) -> bool:
    return len(answer.get("body", b"")) > LARGE_BODY_BYTES


def _failure(reason: Reason, detail: str) -> Message:
    return {"reason": reason.code, "detail": detail}
