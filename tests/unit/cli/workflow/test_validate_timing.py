"""Without a network, `validate` holds timeouts against Ethereum's blocks and the shipped confirmations."""

from pathlib import Path

import pytest

from hourglass.cli.workflow.review import review_workflow

SOURCE = """
from hourglass import Context, Workflow, stake_weighted_median

flow = Workflow("flow", operator_set=1, threshold="66.67%")

@flow.{decorator}
async def price(ctx: Context) -> int:
    return 1
"""


@pytest.mark.parametrize(
    ("decorator", "advised"),
    [
        ('coordination(timeout="10s", reduce=stake_weighted_median)', "60 s"),
        ('immediate(timeout="35s")', "60 s"),
        ('immediate(timeout="36s")', None),
        ('continuous(timeout="1m", interval="10s", updates=2)', "miss 2 of its 2 ticks"),
    ],
)
async def test_a_timeout_that_two_confirmations_cannot_meet_gets_a_warning(
    decorator: str, advised: str | None, tmp_path: Path
) -> None:
    (file := tmp_path / "hasty.py").write_text(SOURCE.format(decorator=decorator))
    review = await review_workflow(f"{file}:flow", (), None, None)
    found = [
        (each.phase, str(advised) in each.text) for each in review.findings if each.rule == "little_time"
    ]
    assert found == ([] if advised is None else [(0, True)])
