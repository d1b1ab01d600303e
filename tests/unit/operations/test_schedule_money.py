"""What a schedule's limits and deposit are too low for."""

import re

import pytest

from hourglass import Context, Workflow
from hourglass.extensions.schedules.contracts.budget import count_starts_without_actions
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations.schedules.funding import funding_warnings
from hourglass.workflow.schedules.terms import build_schedule

GWEI, ETHER = 10**9, 10**18
START = ETHER // 1000


def told(starts: float, per_day: int, deposit: int = ETHER, most_for_gas: int = 50 * GWEI) -> str:
    return " ".join(
        funding_warnings(starts, START, 10 * GWEI, SpendingLimits(per_day, most_for_gas), deposit)
    )


def test_sufficient_funds_cause_no_warning() -> None:
    assert told(288, 288 * START) == ""
    assert told(1, START, START) == ""


@pytest.mark.parametrize(
    ("said", "words", "option"),
    [
        (told(43_200, 10 * START), "0.01 ETH a day, which pays for about 10 of 43,200 starts", "--per-day"),
        (told(1, START - 1), "a day, but a start costs about 0.001 ETH", "--per-day"),
        (told(1, START, START - 1), "may not pay for a start, which costs about 0.001 ETH", None),
        (
            told(1, START, most_for_gas=GWEI // 2),
            "while gas costs 10 gwei: it pays at most 0.5 gwei",
            "--max-gas-price",
        ),
    ],
    ids=["fewer starts than a day has", "not one start a day", "not one start at all", "gas is too dear"],
)
def test_each_amount_that_is_too_low_is_named_with_its_option(
    said: str, words: str, option: str | None
) -> None:
    assert words in said
    assert re.findall(r"`hourglass schedule limit (\S+)`", said) == ([option] if option else [])


def test_a_declared_limit_that_is_too_low_is_named_with_its_setting() -> None:
    said = " ".join(funding_warnings(1, START, 10 * GWEI, SpendingLimits(1, GWEI), ETHER, is_declared=True))
    assert re.findall(r"`(.+?)`", said) == ["funding.schedules.max_gas_price", "funding.schedules.per_day"]


@pytest.mark.parametrize(("overlap", "starts"), [("wait", 4), ("skip", 4), ("start", 1_440)])
def test_a_running_stream_holds_off_the_next_start(overlap: str, starts: int) -> None:
    workflow = Workflow("ticker")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="6h", interval="12s", keep="latest")
    async def price(ctx: Context) -> int:
        return 7

    assert count_starts_without_actions(workflow.compile(), build_schedule("1m", overlap=overlap)) == starts


def test_a_limit_below_a_busy_days_starts_gets_a_warning() -> None:
    def warn(starts: int) -> str:
        return " ".join(
            funding_warnings(0.3, START, GWEI, SpendingLimits(starts * START, GWEI), ETHER, True, 24)
        )

    assert "about 8 starts or actions a day, but a busy day can take 24" in warn(8)
    assert not warn(24)
