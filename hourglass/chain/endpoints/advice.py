"""Adapts the remedy in a ChainError to the chain on which it occurred. Default remedies refer to the source chain."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.errors import ChainError
from hourglass.reasons import PROVIDER_LIMIT_REASONS, Reason

Advise = Callable[[Reason], str]
"""A function that returns the remedy for a reason code on a specific chain."""


class RpcWrapper:
    """The base of a connection that forwards its requests to another."""

    rpc: RpcConnection

    @property
    def url(self) -> str:
        """The wrapped endpoint's URL."""
        return self.rpc.url


def archive_advice(reason: Reason) -> str:
    """Return the remedy for an error of the endpoints in `chain.eigenlayer`."""
    if reason in PROVIDER_LIMIT_REASONS:
        limit = "rate limit" if reason is Reason.RATE_LIMITED else "allowance"
        return f"Raise the {limit} with the provider of `chain.eigenlayer.rpc_url`, or use another provider."
    return reason.advice.replace("`chain.rpc_url`", "`chain.eigenlayer.rpc_url`")


@contextmanager
def with_error_advice(advise: Advise) -> Iterator[None]:
    """Replace the default remedy, which refers to the source chain, of any ChainError raised inside the block."""
    try:
        yield
    except ChainError as error:
        if error.advice == error.reason.advice:
            error.advice = advise(error.reason)
        raise


@dataclass(frozen=True, slots=True)
class ErrorAdviceRpc(RpcWrapper):
    """Wraps an RPC connection so that its errors carry the remedies returned by `advise`."""

    rpc: RpcConnection
    advise: Advise

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        with with_error_advice(self.advise):
            return await self.rpc.request(method, *parameters)
