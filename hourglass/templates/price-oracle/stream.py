"""The same price as a stream: a value each second, for no gas. Readers on a chain bring the value's proof."""

from hourglass import Context, Workflow, moved_by

from workflow import my_price

DECIMALS = 8

ticker = Workflow("service-name-stream")


@ticker.continuous(
    operator_set=1,
    threshold="66.67%",
    interval="1s",
    keep="latest",
    timeout="1d2m",  # the next execution begins before this one ends
    deliver_when=moved_by("0.5%", or_older_than="1h"),  # once you name a feed: deliver_to="0x…"
)
async def price(ctx: Context) -> int:
    """Each operator looks for itself, and the median by stake counts."""
    found = int(await my_price() * 10**DECIMALS)
    if found <= 0:
        raise ValueError("the source has no price")  # sources that are down may say 0
    return found


ticker.every("@daily", overlap="start")
