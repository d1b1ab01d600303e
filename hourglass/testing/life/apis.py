"""Plays the servers behind `ctx.http`: the author's mock, or the price API of `hourglass dev`."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from inspect import isawaitable
from random import Random
from typing import Any

import httpx

from hourglass.testing.price_feed import PRICE_HOSTS, SCALES, SERIES_CENTS

ROUND_TRIP_S = 0.1
USUAL_SPREAD = 0.000_15
"""How far one answer's price is from the market's, at most. The mock of `hourglass dev` has about the same."""


@dataclass(slots=True)
class Apis:
    """Every host that the workflows declare."""

    random: Random
    mock: Callable[[httpx.Request], Any] | None = None
    """The author's function, which returns a response, None for the price API's, or an awaitable of either."""
    prices: dict[str, float] = field(default_factory=dict)
    spread: float = USUAL_SPREAD
    failure: int | httpx.TransportError | None = None
    """The status or the error with which every request fails."""
    mock_error: Exception | None = None
    """The first exception of the author's mock, which is a fault of the test and not of the service."""

    def jitter(self, value: float) -> float:
        """Return a value as one request sees it, while the market moves."""
        return value * (1 + self.random.uniform(-self.spread, self.spread))

    async def serve(self, request: httpx.Request) -> httpx.Response:
        """Answer a handler's request. Raises httpx.TransportError."""
        await asyncio.sleep(ROUND_TRIP_S)
        if isinstance(self.failure, httpx.TransportError):
            raise self.failure.with_traceback(None)
        if self.failure is not None:
            return httpx.Response(self.failure)
        try:
            return await self._ask_mock(request) or self._serve_price(request)
        except httpx.TransportError:
            raise
        except Exception as error:
            self.mock_error = self.mock_error or error
            return httpx.Response(500)

    async def _ask_mock(self, request: httpx.Request) -> httpx.Response | None:
        response = None if self.mock is None else self.mock(request)
        response = await response if isawaitable(response) else response
        if response is not None and not isinstance(response, httpx.Response):
            raise TypeError(f"`api` returned a {type(response).__name__}: return an httpx.Response.")
        return response

    def _serve_price(self, request: httpx.Request) -> httpx.Response:
        if request.url.host not in PRICE_HOSTS:
            raise LookupError(f"A handler requested {request.url}, which nothing mocks: answer it in `api`.")
        pair = request.url.path.removeprefix("/")
        dollars = self.prices.get(pair, SERIES_CENTS[0] * SCALES.get(pair, 1) / 100)
        return httpx.Response(200, json={"price": float(f"{self.jitter(dollars):.8g}")})
