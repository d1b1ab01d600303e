"""The interface of JSON-RPC endpoints: requests, refusals and rate limits."""

import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import Any, Protocol

from hourglass.chain.endpoints.provider_errors import (
    ABOUT_STATE,
    ASKED_TOO_OFTEN,
    REFUSED_BY_CODE,
    REVERT_CODES,
    REVERT_DATA,
    TOO_MANY_REQUESTS,
)
from hourglass.chain.endpoints.urls import masked, said_by
from hourglass.errors import ChainError
from hourglass.reasons import Reason


class Requests(Protocol):
    """One endpoint, or several that answer as one."""

    @property
    def url(self) -> str:
        """The name for error messages, without secrets."""
        ...

    async def request(self, method: str, *parameters: Any) -> Any:
        """The result. Raises ChainError(CHAIN_UNREACHABLE), or RpcRefusedError with what the endpoint said."""
        ...


class RpcRefusedError(Exception):
    """An endpoint's JSON-RPC error. Only `hourglass.chain` sees it."""

    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(str(error.get("message", "")))
        self.code = error.get("code")
        data = error.get("data")
        self.data = _bytes(data.get("data") if isinstance(data, dict) else data)

    @property
    def is_revert(self) -> bool:
        """Did the contract refuse? Then another endpoint would answer the same."""
        return bool(self.data) or self.code in REVERT_CODES or _tells(self, REFUSED_BY_CODE)


class RateLimitedError(ChainError):
    """An endpoint that was asked too often. Later it answers."""

    def __init__(self, detail: str, retry_after_s: float = 0.0) -> None:
        super().__init__(Reason.RATE_LIMITED, detail)
        self.retry_after_s = retry_after_s


def refusal_of(
    url: str, method: str, error: Mapping[str, Any], headers: Mapping[str, str] | None = None
) -> "RpcRefusedError | ChainError":
    """The exception for a JSON-RPC error. A rate limit is no answer to the request.

    `headers`: the secrets that the request contained.
    """
    words = said_by(url, error.get("message", ""), (headers or {}).values())
    refused = RpcRefusedError({**error, "message": words})
    if refused.code != TOO_MANY_REQUESTS and (refused.is_revert or not _tells(refused, ASKED_TOO_OFTEN)):
        return refused
    return RateLimitedError(f"{masked(url)} on {method}: {words}")


def seconds_in(retry_after: str) -> float:
    """How long an HTTP header `Retry-After` asks to wait, in seconds or until a date; 0 for anything else."""
    with suppress(ValueError):
        return max(0.0, int(retry_after))
    with suppress(ValueError, OverflowError):
        return max(0.0, parsedate_to_datetime(retry_after).timestamp() - time.time())
    return 0.0


def answered(method: str, found: Any) -> Any:
    """An endpoint's result. Raises RpcRefusedError for a null that stands for a missing block."""
    if found is None and method in ABOUT_STATE:
        raise RpcRefusedError({"message": "header not found: it answered null"})
    return found


def _tells(refusal: RpcRefusedError, words: Iterable[str]) -> bool:
    told = str(refusal).lower()
    return any(known in told for known in words)


def _bytes(data: object) -> bytes:
    """None if it is not hexadecimal: some endpoints put an error text here."""
    found = REVERT_DATA.fullmatch(data) if isinstance(data, str) else None
    return b"" if found is None else bytes.fromhex(found[1])
