"""The example workflow that a local network serves outside a project, and its prices."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

FEED_SEED = 7
EXAMPLES = Path(__file__).parents[2] / "examples"
DEFAULT_WORKFLOW = f"{EXAMPLES}/price_agreement/workflow.py:oracle"


@asynccontextmanager
async def serve_example_prices(
    series: Sequence[int] | None = None, prices: Mapping[str, float] | None = None
) -> AsyncIterator[str]:
    """Serve a replayed price series, in cents, for the example workflows. Yields the server's URL."""
    from hourglass.testing.price_feed import SERIES_CENTS, serve_prices

    async with serve_prices(FEED_SEED, series or SERIES_CENTS, prices=prices) as url:
        yield url
