"""A faulty operator's version of the price agreement workflow, used by the demo and the tests.

The definition is identical to the honest one, so the operator's agent serves the workflow. The values are
wrong, as they would be with a stale feed, a bug or a Byzantine operator. The other operators still reach a
quorum, and this operator is reported as dissenting.
"""

from collections.abc import Sequence

from hourglass import Context, Reducer, Weighed, Workflow, stake_weighted_median


def ten_per_cent_more(observations: Sequence[Weighed[int]]) -> int:
    """Return the median plus 10 %, although this reducer is registered under the median's name."""
    return stake_weighted_median.reduce(observations) * 110 // 100


oracle = Workflow("price-agreement")


@oracle.coordination(
    operator_set=1,
    threshold="66.67%",
    timeout=60,
    reduce=Reducer(stake_weighted_median.name, ten_per_cent_more),
)
async def agree(ctx: Context) -> int:
    """Return a made-up price."""
    return 424_242


@oracle.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> bytes:
    """Return a result that differs from the honest operators' result."""
    return b"broken"
