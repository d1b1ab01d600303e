"""The interface of JSON-RPC endpoints, and the exceptions for JSON-RPC errors and rate limits."""

import time
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from email.utils import parsedate_to_datetime
from typing import Any, Protocol, runtime_checkable

from hourglass.chain.endpoints.provider_errors import (
    EVM_FAILURE_MESSAGES,
    EXHAUSTED_PLAN_MESSAGES,
    NON_NULL_METHODS,
    PAYMENT_REQUIRED,
    RATE_LIMIT_MESSAGES,
    REVERT_CODES,
    REVERT_DATA,
    TOO_MANY_REQUESTS,
    is_missing_block_error,
    mentions,
)
from hourglass.chain.endpoints.urls import mask_url, redact_secrets
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES

answered_by: ContextVar[str | None] = ContextVar("answered_by", default=None)
"""The URL of the pool's endpoint that alone gave the task's last result or refusal."""


class RpcConnection(Protocol):
    """A JSON-RPC connection to a single endpoint or a pool of endpoints."""

    @property
    def url(self) -> str:
        """The endpoint's URL. It may contain an API key, so pass it through `mask_url` before displaying it."""
        ...

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result.

        Raises ChainError if the endpoint is unreachable or rate-limited, and RpcRefusedError for a JSON-RPC error.
        """
        ...


@runtime_checkable
class HasEndpointHealth(Protocol):
    """A connection that remembers which of its endpoints have failed."""

    def isolated(self) -> RpcConnection:
        """Return a connection to the same endpoints whose requests do not affect this one."""
        ...


def isolated(rpc: RpcConnection) -> RpcConnection:
    """Return a connection for calls to untrusted contracts, which can make honest endpoints stall or disagree."""
    return rpc.isolated() if isinstance(rpc, HasEndpointHealth) else rpc


class ResponseBudget(Protocol):
    """Limits the responses of a connection, including errors."""

    @property
    def max_bytes(self) -> int:
        """Maximum size of a response in bytes. Reading stops at this size."""
        ...

    async def charge(self, size: int) -> None:
        """Count a response's bytes, and wait until it may be processed."""
        ...


class RpcRefusedError(Exception):
    """A JSON-RPC error returned by an endpoint. This exception is internal to `hourglass.chain`."""

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(str(error.get("message", "")))
        self.code = error.get("code")
        data = error.get("data")
        self.data = _parse_revert_data(data.get("data") if isinstance(data, dict) else data)

    @property
    def is_revert(self) -> bool:
        """True if the error shows that the contract call failed, so that another endpoint would return it too.

        Handlers and commands take a revert for the contract's answer. Any doubt therefore counts against the endpoint.
        """
        message = str(self)
        if mentions(message, EVM_FAILURE_MESSAGES):
            return True
        if self.data:
            # The data of an error about a block may be the block's hash.
            return len(self.data) != WORD_BYTES or not is_missing_block_error(message)
        return self.code in REVERT_CODES and message.lower() in ("", "revert", "reverted")

    @property
    def is_missing_block(self) -> bool:
        """True if the endpoint lacks the requested block, as a lagging node behind a load balancer does."""
        return not self.is_revert and is_missing_block_error(str(self))


class NotSentError(ChainError):
    """The transaction has certainly reached no endpoint."""


class RateLimitedError(ChainError):
    """The endpoint rate-limited the request, which can be retried later."""

    def __init__(self, detail: str, retry_after_s: float = 0.0) -> None:
        super().__init__(Reason.RATE_LIMITED, detail)
        self.retry_after_s = retry_after_s


def exception_for_rpc_error(
    url: str, method: str, error: Mapping[str, Any], headers: Mapping[str, str] | None = None
) -> RpcRefusedError | ChainError:
    """Convert a JSON-RPC error to an exception: ChainError for a provider's limit, otherwise RpcRefusedError.

    The values of `headers` are secrets, and are redacted from the message.
    """
    message = redact_secrets(url, error.get("message", ""), (headers or {}).values())
    rpc_error = RpcRefusedError({**error, "message": message})
    if rpc_error.is_revert and rpc_error.code not in (PAYMENT_REQUIRED, TOO_MANY_REQUESTS):
        return rpc_error  # A contract chooses the words of its revert.
    return limit_error(rpc_error.code, message, f"{mask_url(url)} on {method}: {message}") or rpc_error


def limit_error(code: object, message: str, detail: str, retry_after: str = "") -> ChainError | None:
    """Return the error for an exhausted plan or a rate limit. `code` is an HTTP status or a JSON-RPC error code."""
    if code == PAYMENT_REQUIRED or mentions(message, EXHAUSTED_PLAN_MESSAGES):
        return ChainError(Reason.PLAN_EXHAUSTED, detail)
    if code == TOO_MANY_REQUESTS or mentions(message, RATE_LIMIT_MESSAGES):
        return RateLimitedError(detail, parse_retry_after(retry_after))
    return None


def parse_retry_after(retry_after: str) -> float:
    """Parse a `Retry-After` header (seconds or a date) into seconds to wait. Returns 0 if the header is invalid."""
    with suppress(ValueError):
        return max(0.0, int(retry_after))
    with suppress(ValueError, OverflowError):
        return max(0.0, parsedate_to_datetime(retry_after).timestamp() - time.time())
    return 0.0


def require_result(method: str, result: Any) -> Any:
    """Return an RPC result unchanged. Raises RpcRefusedError if the result is a null that indicates a missing block."""
    if result is None and method in NON_NULL_METHODS:
        raise RpcRefusedError({"message": "header not found: the endpoint returned null"})
    return result


def _parse_revert_data(data: object) -> bytes:
    """Parse revert data. Returns empty bytes if it is not hexadecimal, because some endpoints put error text there."""
    match = REVERT_DATA.fullmatch(data) if isinstance(data, str) else None
    return b"" if match is None or len(match[1]) % 2 else bytes.fromhex(match[1])
