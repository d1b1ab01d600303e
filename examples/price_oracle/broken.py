"""A faulty operator's version of the `quick` price oracle, used by the demo and the tests.

The definition is identical to the honest one, so the operator's agent serves the workflow. Its prices and
announcement are wrong, as they would be with a stale feed, a bug or a Byzantine operator. The other operators
still reach a quorum, and this operator is reported as dissenting.
"""

from pathlib import Path
from types import ModuleType

from hourglass import Context, Workflow

honest = ModuleType("honest")
exec(Path(__file__).with_name("workflow.py").read_text("utf-8"), honest.__dict__)


async def wrong_price(ctx: Context) -> int:
    """Return a made-up price."""
    return 424_242


def wrong_announcement(update: str, summary: str) -> str:
    """Return an announcement that differs from the honest operators' result."""
    return "buy now"


honest.__dict__.update(price=wrong_price, announcement=wrong_announcement)
quick: Workflow = honest.__dict__["quick"]
