"""The page about a month's costs follows from its own assumptions and from the fee code."""

from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from hourglass import Context, Workflow
from hourglass.chain.fees.streams import StreamRate
from hourglass.chain.fees.vault import RewardPool
from hourglass.operations.pay.stream_bills import SettledStream

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "concepts" / "monthly-costs.md").read_text("utf-8")
ROWS = {
    cells[0]: cells[1:]
    for line in PAGE.splitlines()
    if line.startswith("| ") and (cells := line.strip("| ").split(" | "))
}
DAYS, OPERATORS, AGGREGATORS = 30, 5, 2
STREAM_S = 86_520
ETHER, GWEI = 10**18, 10**9

ticker = Workflow("ticker")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout="1d2m", interval="1s", keep="latest")
async def price(ctx: Context) -> int:
    return 7


def number(row: str, column: int = 0, unit: int = 1) -> int:
    """Read a figure from the page. An unknown figure falls back to the first column."""
    text = ROWS[row][0 if ROWS[row][column] == "unknown" else column]
    return int(Decimal(text.replace(",", "")) * unit)


RATE = StreamRate(
    number("`stream_fee_per_second`, in ether", unit=ETHER),
    number("`stream_gas_allowance`, in ether", unit=ETHER),
    number("`stream_period_s`"),
    per_tick=number("`stream_fee_per_tick`, in ether", unit=ETHER),
)


def after_protocol(amount: int) -> int:
    return amount - amount * number("`protocol_bps`") // 10_000


def reimbursed(cost: int) -> int:
    return cost * (100 - number("Gas that is not reimbursed, in percent")) // 100


def operator_shares(per_phase: int) -> tuple[int, int]:
    """Return one operator's pay for a whole stream and for one phase, as the `fees` commands compute it."""
    unused: Any = None
    table: Any = SimpleNamespace(operators=[SimpleNamespace(weights=[1])], total_weights=[OPERATORS])
    progress: Any = SimpleNamespace(per_tick=after_protocol(RATE.tick_price(1)))
    pool = RewardPool(None, unused, unused, per_phase, 0, OPERATORS)
    return SettledStream(unused, "price", progress, table).share_of(0, STREAM_S), pool.share_of(1)


def month(column: int) -> dict[str, int]:
    """Return the result rows in wei, before the fork (column 0) or after it (column 1)."""

    def cost(*calls: str) -> int:
        return sum(number(call, column) for call in calls) * number(
            "Gas price on Ethereum, in gwei", unit=GWEI
        )

    runs, update = DAYS * 24, ("Feed update", "Reimbursing a feed update")
    phases, fee = runs + DAYS, number("`phase_fee`, in ether", unit=ETHER)
    bounty = number("`submitter_bounty`, in ether", unit=ETHER)
    base_price = number("Gas price on Base, in gwei, including the L1 data fee", unit=GWEI)
    ethereum = DAYS * number("Feed updates per day on Ethereum") * cost(*update)
    base = DAYS * number("Feed updates per day on Base") * sum(map(number, update)) * base_price
    settlements = DAYS * (-(-STREAM_S // RATE.period_s) + 1)
    other = phases * cost("Scheduled start", "Paying a start's fee") + runs * cost("Delivery")
    other += settlements * cost("Stream settlement or refund")
    per_phase = after_protocol(fee) - bounty - reimbursed(cost("Result"))
    assert per_phase > 0, "the phase fee covers the submitter"
    assert cost("Stream settlement or refund") <= RATE.gas_allowance
    stream_share, phase_share = operator_shares(per_phase)

    author = {
        "Stream time": DAYS * replace(RATE, gas_allowance=0).deposit_for(ticker.compile()),
        "Phase fees": phases * fee,
        "Feed updates on Ethereum": reimbursed(ethereum),
        "Feed updates on Base": reimbursed(base),
        "Starts, deliveries and settlements": reimbursed(other),
    }
    fees, claims = author["Stream time"] + author["Phase fees"], (phases + DAYS) * cost("Claim")
    gas = (ethereum + base + other + phases * cost("Result")) // AGGREGATORS
    return author | {
        "Author's total": sum(author.values()),
        "Earns from ticks": DAYS * stream_share,
        "Earns from phase fees": phases * phase_share,
        "Spends on claims": claims,
        "Operator's net": DAYS * stream_share + phases * phase_share - claims,
        "Earns from bounties": phases * bounty // AGGREGATORS,
        "Spends on gas": gas,
        "Is reimbursed": reimbursed(gas),
        "Aggregator's net": phases * bounty // AGGREGATORS + reimbursed(gas) - gas,
        "Earns the protocol's share": fees - after_protocol(fees),
    }


def dollars(wei: int) -> int:
    return round(wei * number("Dollars per ether") / ETHER)


@pytest.mark.parametrize("column", [0, 1], ids=["before the fork", "after the fork"])
def test_the_results_follow_from_the_assumptions(column: int) -> None:
    rows = month(column)
    assert {row: number(row, column) for row in rows} == {row: dollars(wei) for row, wei in rows.items()}
    received = (
        OPERATORS * (rows["Earns from ticks"] + rows["Earns from phase fees"])
        + AGGREGATORS * (rows["Earns from bounties"] + rows["Is reimbursed"])
        + rows["Earns the protocol's share"]
    )
    assert received == rows["Author's total"]


def test_the_deposit_is_the_one_that_the_fee_code_quotes() -> None:
    assert f"a deposit of {Decimal(RATE.deposit_for(ticker.compile())) / ETHER} ether" in PAGE


def test_measured_gas_matches_its_source() -> None:
    assert f"| `StreamFeed.update` | 240,000 to {ROWS['Feed update'][0]} |" in (
        DOCS / "benchmarks.md"
    ).read_text("utf-8")
    for call in ("Scheduled start", "Result", "Delivery"):
        assert "| {} | {} |".format(*ROWS[call]) in (DOCS / "benchmarks.md").read_text("utf-8")
