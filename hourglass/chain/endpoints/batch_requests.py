"""Combines concurrent requests into one JSON-RPC batch.

For most reads, HTTP overhead costs more than the read itself. Batching is used only for endpoints without TLS, which
are assumed to be self-hosted nodes, because hosted providers impose varying limits on batches.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.endpoints.aiohttp_session import (
    HttpResponse,
)
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_json import parse_json

MAX_BATCH_SIZE = 32
MAX_HOLD_S = 0.01
"""The longest time for which requests are collected while an earlier request is still in flight."""
BATCH_COOLDOWN_S = 60.0
"""Seconds for which batching is disabled after an endpoint fails to respond to a batch."""
BATCHABLE_METHODS = frozenset(
    {
        "eth_chainId",
        "eth_getBalance",
        "eth_getBlockByNumber",
        "eth_getTransactionCount",
        "eth_getTransactionReceipt",
        "eth_maxPriorityFeePerGas",
    }
)

QueuedRequest = tuple[Mapping[str, Any], "asyncio.Future[Any]"]


def is_batchable(method: str, parameters: Sequence[Any]) -> bool:
    """Return True if the request is cheap enough to batch. Simulations and multi-block log queries would delay the
    batch.
    """
    match method, parameters:
        case "eth_call", (_, "latest"):
            return True
        case "eth_getLogs", ({"blockHash": _},):
            return True
        case _:
            return method in BATCHABLE_METHODS


@dataclass(slots=True)
class RequestBatcher:
    """Collects the requests made to one endpoint during an event loop iteration, and sends them as a batch.

    As in Nagle's algorithm, requests also collect while the endpoint has yet to respond to an earlier one. A request to
    an idle endpoint never waits, and a busy endpoint gets fewer, larger batches.

    For most reads, HTTP overhead costs more than the read itself. Batching is used only for endpoints without TLS,
    which are assumed to be self-hosted nodes, because hosted providers impose varying limits on batches.
    """

    post: Callable[[bytes], Awaitable[HttpResponse]]
    timeout_s: float
    _queued: list[QueuedRequest] = field(default_factory=list)
    _sending: set[asyncio.Task[None]] = field(default_factory=set)
    _disabled_until: float = 0.0
    _in_flight: int = 0
    _hold: asyncio.TimerHandle | None = None

    async def submit(self, request: Mapping[str, Any]) -> Any:
        """Queue a request for the next batch and return its successful JSON-RPC response.

        Returns None if the caller must send the request individually: there was nothing to batch it with, the endpoint
        rejected it, or batching failed. Raises TimeoutError if the batch times out.
        """
        loop = asyncio.get_running_loop()
        if loop.time() < self._disabled_until:
            return None
        if not self._queued and self._in_flight:
            self._hold = loop.call_later(MAX_HOLD_S, self._send_all)
        elif not self._queued:
            loop.call_soon(self._send_all)
        future: asyncio.Future[Any] = loop.create_future()
        self._queued.append((request, future))
        return await future

    @contextmanager
    def sending(self) -> Iterator[None]:
        """Mark a batchable request or a batch as in flight."""
        self._in_flight += 1
        try:
            yield
        finally:
            self._in_flight -= 1
            if self._hold is not None:
                self._hold.cancel()
                self._hold = None
                asyncio.get_running_loop().call_soon(self._send_all)

    def close(self) -> None:
        """Cancel all batches in flight."""
        for task in self._sending:
            task.cancel()

    def _send_all(self) -> None:
        self._hold = None
        requested = [entry for entry in self._queued if not entry[1].done()]
        self._queued = []
        for start in range(0, len(requested), MAX_BATCH_SIZE):
            batch = requested[start : start + MAX_BATCH_SIZE]
            if len(batch) == 1:
                batch[0][1].set_result(None)
                continue
            task = asyncio.create_task(self._send(batch))
            self._sending.add(task)
            task.add_done_callback(self._sending.discard)

    async def _send(self, batch: Sequence[QueuedRequest]) -> None:
        responses: dict[Any, Any] = {}
        timeout_error: TimeoutError | None = None
        try:
            async with asyncio.timeout(self.timeout_s):
                requests = [{**request, "id": number} for number, (request, _) in enumerate(batch)]
                with self.sending():
                    http_response = await self.post(json.dumps(requests).encode("ascii"))
            responses = {
                response["id"]: response
                for response in parse_json(http_response.body or b"")
                if "result" in response
            }
            if not responses:
                raise ValueError("the batch response contains no results")
        except (OSError, ValueError, LookupError, TypeError, RecursionError) as error:
            self._disabled_until = loop_time() + BATCH_COOLDOWN_S
            timeout_error = error if isinstance(error, TimeoutError) else None
        finally:
            for number, (_, future) in enumerate(batch):
                if future.done():
                    continue
                if timeout_error is None:
                    future.set_result(responses.get(number))
                else:
                    future.set_exception(timeout_error)
