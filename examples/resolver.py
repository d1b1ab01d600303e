"""A prediction market's resolver: research, a day for objections, payout.

The `Market` contract must inherit from GuardedConsumer, and accept both phases that deliver to it.
"""

from dataclasses import dataclass
from typing import Any

import hourglass as hg

MARKET = hg.contract_address("Market")
TERMS: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%"}
BY_VOTE = hg.by_majority("outcome", confidence=hg.stake_weighted_median, sources=hg.common_items("1/3"))
resolver = hg.Workflow("resolver", hosts=["llm.example"], secrets=["LLM_KEY"])


@dataclass(frozen=True)
class Question:
    number: hg.Uint256
    text: str


@dataclass(frozen=True)
class Answer:
    outcome: hg.Uint8  # 1 yes, 2 no
    confidence: hg.Uint16  # in basis points
    sources: list[str]


@resolver.coordination(**TERMS, timeout="2m", attempts=3, reduce=BY_VOTE, deliver_to=MARKET)
async def research(ctx: hg.Context) -> Answer:
    body, key = {"question": ctx.payload_as(Question).text}, {"X-API-Key": ctx.secret("LLM_KEY")}
    said = (await ctx.http.post("https://llm.example/ask", json=body, headers=key)).raise_for_status().json()
    return Answer(1 if said["outcome"] == "yes" else 2, round(said["confidence"] * 10_000), said["sources"])


@resolver.conditional(**TERMS, after=[research], when=hg.delivered(research), timeout="1h")
async def window_ends(ctx: hg.Context) -> int:
    return int(await ctx.chain.call(MARKET, "windowEnds(uint256)(uint256)", ctx.payload_as(Question).number))


def is_final(ctx: hg.Context) -> hg.Condition:
    number = ctx.payload_as(Question).number
    ruled, disputed = (hg.call_returns_true(MARKET, f"{f}(uint256)", number) for f in ("ruled", "disputed"))
    return hg.any_of(ruled, hg.all_of(hg.at_time(ctx.result(window_ends)), hg.not_(disputed)))


@resolver.conditional(
    **TERMS, after=[window_ends], when=is_final, skip_if_unmet=True, timeout="6d", look_every=2
)
async def ruling(ctx: hg.Context) -> bool:
    return True


@resolver.immediate(**TERMS, after=[ruling], timeout="10m", attempts=3, deliver_to=MARKET)
async def payout(ctx: hg.Context) -> int:
    return int(await ctx.chain.call(MARKET, "outcome(uint256)(uint256)", ctx.payload_as(Question).number))
