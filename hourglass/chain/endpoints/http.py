"""JSON-RPC over HTTP, using one session with persistent connections."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urljoin, urlsplit

from hourglass.chain.endpoints.aiohttp_session import (
    HttpPool,
    HttpResponse,
    LibraryError,
    ServerDisconnectedError,
)
from hourglass.chain.endpoints.batch_requests import RequestBatcher, is_batchable
from hourglass.chain.endpoints.provider_errors import (
    PAYMENT_REQUIRED,
    RESPONSE_TOO_LONG,
    TOO_MANY_REQUESTS,
    may_be_caused_by_first_attempt,
)
from hourglass.chain.endpoints.rpc import (
    ResponseBudget,
    RpcRefusedError,
    exception_for_rpc_error,
    limit_error,
    require_result,
)
from hourglass.chain.endpoints.urls import RPC_URL, mask_url, redact_secrets
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import truncate

REQUEST_ID = 1
"""The ID of every JSON-RPC request. A constant is enough, because concurrent requests use separate connections."""
MAX_RESPONSE_BYTES = 64 * 1024 * 1024
"""Maximum response size. Only log queries over many blocks can reach it, and those are retried with smaller ranges."""
FIRST_REDIRECT = 300
FIRST_SERVER_ERROR = 500
REDIRECTS = frozenset({301, 302, 307, 308})
"""Redirect statuses that are followed by repeating the POST. HTTP clients normally switch to GET after 301 and 302,
which RPC endpoints do not accept.
"""
MAX_REDIRECTS = 5
REPEATABLE_METHODS = ("eth_", "debug_trace", "txpool_", "web3_")
"""Prefixes of the methods that are repeated on a new connection. Reads and sending a signed transaction are idempotent.
`eth_sendTransaction` is not, but only development chains receive it.
"""
ACCESS_DENIED_STATUSES = frozenset({401, PAYMENT_REQUIRED, 403, TOO_MANY_REQUESTS})
"""HTTP statuses which mean that the API key is rejected or rate-limited. Other statuses below 500 indicate a problem
with one request. For example, providers return 400 or 413 if an `eth_getLogs` range is too large.
"""
MAX_MESSAGE_CHARS = 300
"""Maximum number of characters shown from a provider's error message."""
REQUEST_ERROR_CODES = frozenset({-32601, -32602})
"""JSON-RPC error codes for an unknown method and for invalid parameters. With HTTP 403, they mean that the provider's
plan excludes this method or block range, while other requests still work.
"""


@dataclass(slots=True)
class Rpc:
    """A JSON-RPC client for one HTTP endpoint, with a timeout per request."""

    url: str
    timeout_s: float
    session: HttpPool
    budget: ResponseBudget | None = None
    _batcher: RequestBatcher | None = field(default=None, init=False, repr=False)

    def __post_init__(self) -> None:
        # Hosted providers limit batches, so only endpoints without TLS or credentials receive them.
        parts = urlsplit(self.url)
        # A batch's response would bypass the budget.
        if self.budget is None and parts.scheme == "http" and not (parts.username or parts.password):
            self._batcher = RequestBatcher(self._post_batch, self.timeout_s)

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result.

        Raises ChainError if the endpoint is unreachable or rate-limited, and RpcRefusedError for a JSON-RPC error.
        """
        payload = {"jsonrpc": "2.0", "id": REQUEST_ID, "method": method, "params": parameters}
        try:
            batcher = self._batcher if is_batchable(method, parameters) else None
            if batcher is not None:
                batched = await batcher.submit(payload)
                if batched is not None:
                    return require_result(method, batched["result"])
            async with asyncio.timeout(self.timeout_s):
                with nullcontext() if batcher is None else batcher.sending():
                    http_response = await self._post(method, json.dumps(payload).encode("ascii"))
            if self.budget is not None:
                body = http_response.body
                await self.budget.charge(self.budget.max_bytes if body is None else len(body))
            if http_response.body is None:
                limit = MAX_RESPONSE_BYTES if self.budget is None else self.budget.max_bytes
                raise RpcRefusedError({"message": f"{RESPONSE_TOO_LONG} {limit} bytes"})
            is_error = http_response.status >= FIRST_REDIRECT
            response = (
                _extract_rpc_error(http_response.status, http_response.body)
                if is_error
                else parse_json(http_response.body)
            )
        except ChainError:
            raise
        except (OSError, TimeoutError, ValueError, RecursionError) as error:
            if isinstance(error, TimeoutError):
                # The connection may have died unnoticed, and then the idle ones have too.
                self.session.retire_connections()
            # The error is not chained, because the HTTP client's errors contain the full URL and possibly an API key.
            name = str(error) if isinstance(error, LibraryError) else type(error).__name__
            detail = f"{mask_url(self.url)}: {name} on {method}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from None
        match response:
            case {"error": dict(rpc_error)}:
                raise exception_for_rpc_error(self.url, method, rpc_error, self.session.headers)
            case {"result": result}:
                return require_result(method, result)
            case None if is_error:
                message = redact_secrets(
                    self.url, _extract_message(http_response.body), self.session.headers.values()
                )
                detail = f"{mask_url(self.url)}: HTTP {http_response.status} on {method}{message and f': {message}'}."
                limited = limit_error(http_response.status, message, detail, http_response.retry_after)
                raise limited or ChainError(Reason.CHAIN_UNREACHABLE, detail)
            case _:
                detail = f"{mask_url(self.url)} did not return valid JSON-RPC for {method}."
                raise ChainError(Reason.CHAIN_UNREACHABLE, detail)

    async def close(self) -> None:
        """Close all connections."""
        if self._batcher is not None:
            self._batcher.close()
        await self.session.close()

    async def _post(self, method: str, data: bytes) -> HttpResponse:
        try:
            return await self._post_once(data)
        except ServerDisconnectedError:
            # An idle connection had died, or the endpoint closed it just as it was reused.
            if not method.startswith(REPEATABLE_METHODS):
                raise
            response = await self._post_once(data)
            if may_be_caused_by_first_attempt(method, (response.body or b"").decode(errors="replace")):
                raise
            return response

    async def _post_batch(self, data: bytes) -> HttpResponse:
        # A batch has only reads. Repeating it here keeps both attempts within the batch's timeout.
        try:
            return await self.session.post(self.url, data)
        except ServerDisconnectedError:
            return await self.session.post(self.url, data)

    async def _post_once(self, data: bytes) -> HttpResponse:
        url = self.url
        for _ in range(MAX_REDIRECTS):
            response = await self.session.post(url, data)
            if response.status not in REDIRECTS or not response.location:
                return response
            url = urljoin(url, response.location)
            if self.session.headers:
                # The redirect's target was not configured, so it must not receive the secret headers.
                break
        detail = f"{mask_url(self.url)} redirects to {mask_url(url)}. Configure that URL instead."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail)


def _extract_rpc_error(status: int, body: bytes) -> dict[str, Any] | None:
    """Extract the JSON-RPC error from an HTTP error body. Returns None unless the error concerns the request itself."""
    is_access_or_server_error = status in ACCESS_DENIED_STATUSES or status >= FIRST_SERVER_ERROR
    try:
        response = parse_json(body)
    except ValueError, RecursionError:
        return None
    match response:
        case {"error": dict(rpc_error)} if (
            not is_access_or_server_error or rpc_error.get("code") in REQUEST_ERROR_CODES
        ):
            return {"error": rpc_error}
        case _:
            return None


def _extract_message(body: bytes) -> str:
    """Extract the provider's message from an HTTP error body. Returns an empty string for HTML or if there is none."""
    try:
        response = parse_json(body)
    except ValueError, RecursionError:
        response = body.decode("utf-8", errors="replace")
    match response:
        case (
            {"error": {"message": str(message)}}
            | {"error": str(message)}
            | {"message": str(message)}
            | str(message)
        ):
            plain = message.strip().rstrip(".")
            return "" if plain.startswith("<") else truncate(plain, MAX_MESSAGE_CHARS)
        case _:
            return ""


@asynccontextmanager
async def open_rpc(
    url: str,
    timeout_s: float = 10.0,
    headers: Mapping[str, str] | None = None,
    budget: ResponseBudget | None = None,
) -> AsyncIterator[Rpc]:
    """Open a JSON-RPC client for an HTTP endpoint, and close it on exit."""
    max_bytes = MAX_RESPONSE_BYTES if budget is None else budget.max_bytes
    rpc = Rpc(RPC_URL.require(url, "RPC endpoint"), timeout_s, HttpPool(headers or {}, max_bytes), budget)
    try:
        yield rpc
    finally:
        await rpc.close()
