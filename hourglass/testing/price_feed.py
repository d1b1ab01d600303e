"""Mock HTTP price source that replays a price series, with different noise for each operator.

The demo uses this server instead of a real price source, and every response is labelled as replayed. To serve a network
on other hosts, run `python -m hourglass.testing.price_feed PORT`.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from random import Random

from aiohttp import web

from hourglass.runtime.local_server import serve_locally

SERIES_CENTS = (499_812, 500_140, 500_455, 500_120, 499_930, 501_015)
HIGH_SERIES_CENTS = tuple(cents + 1_500 for cents in SERIES_CENTS)
"""A price series that stays above 5,000 dollars, so that the example workflow's condition holds."""
NOISE_CENTS = 75
SCALES = {"BTC-USD": 19.0, "SOL-USD": 0.04, "USDX-USD": 0.0002}
"""The factor by which a pair's price differs from the series. Other pairs get the series itself."""
PRICE_HOSTS = ("a.prices.example", "b.prices.example", "c.prices.example")
"""The host names for which this server responds on local networks. They use the reserved domain `.example`, so they
never reach a real server.
"""


@asynccontextmanager
async def serve_prices(
    seed: int,
    series: Sequence[int] = SERIES_CENTS,
    host: str = "127.0.0.1",
    port: int = 0,
    prices: Mapping[str, float] | None = None,
) -> AsyncIterator[str]:
    """Serve prices for the duration of the context. Yields the base URL, to which each operator appends its name.

    A pair that is in `prices` at the time of a request has that price in dollars, instead of the series.
    """
    last_step: dict[str, int] = {}

    async def price(request: web.Request) -> web.Response:
        operator = request.match_info["operator"]
        if request.host in PRICE_HOSTS:
            operator = f"{operator}@{request.host}"
        pair = request.match_info.get("pair", "")
        if prices and pair in prices:
            return web.json_response({"price": prices[pair], "source": "set by story.py"})
        if pair in SCALES:
            operator = f"{operator}/{pair}"
        step = last_step[operator] = last_step.get(operator, -1) + 1
        noise = Random(f"{seed}/{operator}/{step}").randint(-NOISE_CENTS, NOISE_CENTS)
        cents = round((series[step % len(series)] + noise) * SCALES.get(pair, 1))
        return web.json_response(
            {"price": cents / 100, "source": "replayed series with noise, for demonstration"}
        )

    application = web.Application()
    application.add_routes([web.get("/{operator}", price), web.get("/{operator}/{pair:.*}", price)])
    async with serve_locally(application, host, port) as url:
        yield url


async def _serve(port: int) -> None:
    async with serve_prices(0, HIGH_SERIES_CENTS, "0.0.0.0", port):
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1])))
