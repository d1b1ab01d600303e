"""Makes errors name the settings of the chain on which they occurred. By default they name those in `chain`."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from hourglass.chain.endpoints.rpc import Requests
from hourglass.errors import ChainError
from hourglass.reasons import Reason

Advise = Callable[[Reason], str]
"""Returns the remedy for a reason on one chain."""


@contextmanager
def advised(advise: Advise) -> Iterator[None]:
    """Replace the default remedy of a ChainError that the block raises."""
    try:
        yield
    except ChainError as error:
        if error.advice == error.reason.advice:
            error.advice = advise(error.reason)
        raise


@dataclass(frozen=True, slots=True)
class AdvisedRequests:
    """`Requests` whose errors have the remedies of `advise`."""

    rpc: Requests
    advise: Advise

    @property
    def url(self) -> str:
        """The wrapped endpoint's URL."""
        return self.rpc.url

    async def request(self, method: str, *parameters: Any) -> Any:
        """Return the result. Raises as `Requests.request`."""
        with advised(self.advise):
            return await self.rpc.request(method, *parameters)
