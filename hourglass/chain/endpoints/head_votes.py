"""Lets one read ask for the head block that an endpoint quorum shares, on a connection that does not always."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

is_head_voted_on: ContextVar[bool] = ContextVar("is_head_voted_on", default=False)


@contextmanager
def voting_on_head() -> Iterator[None]:
    """Make the block's requests for the latest block need the endpoint quorum."""
    token = is_head_voted_on.set(True)
    try:
        yield
    finally:
        is_head_voted_on.reset(token)
