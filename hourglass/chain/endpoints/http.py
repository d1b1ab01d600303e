"""JSON-RPC over HTTP, through one session that keeps its connections."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from urllib.parse import urljoin, urlsplit

from hourglass.chain.endpoints.aiohttp_session import (
    HttpAnswer,
    HttpSession,
    LibraryError,
    ServerDisconnectedError,
)
from hourglass.chain.endpoints.batch_requests import JointRequests, is_quick
from hourglass.chain.endpoints.provider_errors import TOO_MANY_REQUESTS
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError, answered, refusal_of, seconds_in
from hourglass.chain.endpoints.urls import masked, said_by
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import truncate

REQUEST_ID = 1
"""Each request has a connection of its own while it lasts, so one id suffices."""
MAX_ANSWER_BYTES = 64 * 1024 * 1024
"""No block or table comes near this size. Events of many blocks may, and are then requested in smaller ranges."""
FIRST_REDIRECT, FIRST_OF_SERVERS = 300, 500
REDIRECTS = frozenset({301, 302, 307, 308})
"""Redirects that repeat the request elsewhere. HTTP clients turn a POST into a GET after 301 and 302, which no
endpoint answers."""
MAX_REDIRECTS = 5
WHO_ASKS = frozenset({401, 402, 403, TOO_MANY_REQUESTS})
"""HTTP statuses for a rejected or overused key. Other statuses below 500 concern the request: providers refuse an
eth_getLogs of too many blocks with 400 or 413, and a JSON-RPC error."""
MAX_WORDS = 300
"""Characters of a provider's explanation that are shown."""
ABOUT_THE_QUESTION = frozenset({-32601, -32602})
"""JSON-RPC's codes for an unknown method and for refused parameters. With status 403 they mean that the plan
excludes this method, or this many blocks; other requests still work."""


@dataclass(slots=True)
class Rpc:
    """Requests to one endpoint, each with a time limit."""

    url: str
    timeout_s: float
    session: HttpSession
    _joint: JointRequests | None = field(default=None, init=False, repr=False)

    def __post_init__(self) -> None:
        # Hosted providers limit batches, so only endpoints without TLS or credentials receive them.
        parts = urlsplit(self.url)
        if parts.scheme == "http" and not (parts.username or parts.password):
            self._joint = JointRequests(partial(self.session.post, self.url), self.timeout_s)

    async def request(self, method: str, *parameters: Any) -> Any:
        """The result. Raises ChainError for a reason in UNANSWERED, or RpcRefusedError with what the endpoint said."""
        asked = {"jsonrpc": "2.0", "id": REQUEST_ID, "method": method, "params": parameters}
        try:
            if self._joint is not None and is_quick(method, parameters):
                found = await self._joint.ask(asked)
                if found is not None:
                    return answered(method, found["result"])
            async with asyncio.timeout(self.timeout_s):
                told = await self._post(method, json.dumps(asked).encode("ascii"))
            if told.body is None:
                raise RpcRefusedError({"message": f"the answer is longer than {MAX_ANSWER_BYTES} bytes"})
            is_error = told.status >= FIRST_REDIRECT
            answer = _refusal_in(told.status, told.body) if is_error else json.loads(told.body)
        except ChainError:
            raise
        except (OSError, TimeoutError, ValueError, RecursionError) as error:
            # Not `from error`: the HTTP client's errors contain the whole URL, and possibly a key.
            name = str(error) if isinstance(error, LibraryError) else type(error).__name__
            detail = f"{masked(self.url)}: {name} on {method}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from None
        match answer:
            case {"error": dict(refusal)}:
                raise refusal_of(self.url, method, refusal, self.session.headers)
            case {"result": result}:
                return answered(method, result)
            case None if is_error:
                words = said_by(self.url, _words_in(told.body), self.session.headers.values())
                detail = f"{masked(self.url)}: HTTP {told.status} on {method}{words and f': {words}'}."
                if told.status == TOO_MANY_REQUESTS:
                    raise RateLimitedError(detail, seconds_in(told.retry_after))
                raise ChainError(Reason.CHAIN_UNREACHABLE, detail)
            case _:
                detail = f"{masked(self.url)} did not answer {method} with valid JSON-RPC."
                raise ChainError(Reason.CHAIN_UNREACHABLE, detail)

    async def close(self) -> None:
        """Close all connections."""
        if self._joint is not None:
            self._joint.close()
        await self.session.close()

    async def _post(self, method: str, data: bytes) -> HttpAnswer:
        try:
            return await self._post_once(data)
        except ServerDisconnectedError:
            # The endpoint was just closing a kept connection. All our requests can be repeated, also the submission of
            # a signed transaction; only a test chain's own methods can't.
            if not method.startswith("eth_"):
                raise
            return await self._post_once(data)

    async def _post_once(self, data: bytes) -> HttpAnswer:
        url = self.url
        for _ in range(MAX_REDIRECTS):
            answer = await self.session.post(url, data)
            if answer.status not in REDIRECTS or not answer.location:
                return answer
            url = urljoin(url, answer.location)
            if self.session.headers:
                # The redirect's target was not configured, so it must not receive the secret headers.
                break
        detail = f"{masked(self.url)} redirects to {masked(url)}. Configure that URL instead."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail)


def _refusal_in(status: int, body: bytes) -> dict[str, Any] | None:
    """The JSON-RPC error in an HTTP error; None if the body does not answer the request."""
    about_us = status in WHO_ASKS or status >= FIRST_OF_SERVERS
    try:
        answer = json.loads(body)
    except (ValueError, RecursionError):
        return None
    match answer:
        case {"error": dict(refusal)} if not about_us or refusal.get("code") in ABOUT_THE_QUESTION:
            return {"error": refusal}
        case _:
            return None


def _words_in(body: bytes) -> str:
    """What the provider says in an HTTP error; empty for a page or nothing."""
    try:
        answer = json.loads(body)
    except (ValueError, RecursionError):
        answer = body.decode("utf-8", errors="replace")
    match answer:
        case (
            {"error": {"message": str(words)}} | {"error": str(words)} | {"message": str(words)} | str(words)
        ):
            plain = words.strip().rstrip(".")
            return "" if plain.startswith("<") else truncate(plain, MAX_WORDS)
        case _:
            return ""


@asynccontextmanager
async def open_rpc(
    url: str, timeout_s: float = 10.0, headers: Mapping[str, str] | None = None
) -> AsyncIterator[Rpc]:
    """A session with an endpoint, closed on leaving."""
    rpc = Rpc(url, timeout_s, HttpSession(headers or {}, MAX_ANSWER_BYTES))
    try:
        yield rpc
    finally:
        await rpc.close()
