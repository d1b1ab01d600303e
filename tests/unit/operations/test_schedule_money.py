"""What a schedule's limits and deposit are too low for."""

import pytest

from hourglass import Context, Workflow
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.schedules.funding import expected_starts_per_day, funding_warnings
from hourglass.workflow.schedules import build_schedule

GWEI, ETHER = 10**9, 10**18
START = ETHER // 1000


def told(starts: float, per_day: int, deposit: int = ETHER, most_for_gas: int = 50 * GWEI) -> str:
    return " ".join(
        funding_warnings(starts, START, 10 * GWEI, SpendingLimits(per_day, most_for_gas), deposit)
    )


def test_what_suffices_is_not_spoken_of() -> None:
    assert told(288, 288 * START) == ""
    assert told(1, START, START) == ""


@pytest.mark.parametrize(
    ("said", "words"),
    [
        (told(43_200, 10 * START), "0.01 ETH a day (--per-day), which pays for about 10 of 43,200 starts"),
        (told(1, START - 1), "a day (--per-day), but a start costs about 0.001 ETH"),
        (told(1, START, START - 1), "may not pay for a start, which costs about 0.001 ETH"),
        (
            told(1, START, most_for_gas=GWEI // 2),
            "while gas costs 10 gwei: it pays at most 0.5 gwei (--max-gas-price)",
        ),
    ],
    ids=["fewer starts than a day has", "not one start a day", "not one start at all", "gas is too dear"],
)
def test_each_amount_that_is_too_low_is_named_with_its_option(said: str, words: str) -> None:
    assert words in said
    assert said.count(".") - said.count("0.") <= 2


@pytest.mark.parametrize(("overlap", "starts"), [("wait", 4), ("skip", 4), ("start", 1_440)])
def test_a_running_stream_holds_off_the_next_start(overlap: str, starts: int) -> None:
    workflow = Workflow("ticker")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="6h", interval="12s", keep="latest")
    async def price(ctx: Context) -> int:
        return 7

    assert expected_starts_per_day(workflow.compile(), build_schedule("1m", overlap=overlap)) == starts
