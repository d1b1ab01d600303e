"""The price oracle as a pull oracle: one signed value per second, with no gas cost until a value is used."""

from hourglass import Context, Workflow, moved_by

from workflow import SOURCES, my_price

DECIMALS = 8

ticker = Workflow("service-name-stream", hosts=SOURCES)


@ticker.continuous(
    operator_set=1,
    threshold="66.67%",
    interval="1s",
    keep="latest",
    sign_definition=True,  # lets the feed ask its trust policy about each value
    timeout="1d2m",  # overlaps with the next daily execution, so that the stream has no gap
    deliver_when=moved_by("0.5%", or_older_than="1h"),  # applies once you add a feed: deliver_to="0x…"
)
async def price(ctx: Context) -> int:
    """Return this operator's price. Each stream value is the stake-weighted median of these observations."""
    return int(await my_price(ctx) * 10**DECIMALS)


ticker.every("@daily", overlap="start")
