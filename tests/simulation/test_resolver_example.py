"""`examples/resolver.py` resolves a market from an LLM's answers, with and without a dispute."""

import itertools
import json
from pathlib import Path

import httpx
import pytest
from support.process_state import isolated
from support.waiting import on_virtual_time

from hourglass.project.workflow_files import load_file
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

with isolated():  # Collection runs outside the fixtures that unload a project.
    example = load_file(Path(__file__).parents[2] / "examples" / "resolver.py")
DAY_S = 86_400
ANSWERS = (
    {"outcome": "yes", "confidence": 0.9, "sources": ["a", "b"]},
    {"outcome": "no", "confidence": 0.1, "sources": ["invented"]},
    {"outcome": "yes", "confidence": 0.9, "sources": ["b", "a"]},
    {"outcome": "yes", "confidence": 0.9, "sources": ["a", "b", "c"]},
)


@pytest.mark.parametrize("is_disputed", [False, True])
@on_virtual_time
async def test_payout_follows_the_window_or_the_ruling(is_disputed: bool) -> None:
    answers, given, has_ruled = itertools.cycle(ANSWERS), list[DeliveredResult](), False

    def llm(request: httpx.Request) -> httpx.Response:
        assert (request.headers["X-API-Key"], json.loads(request.content)) == (
            "key-1234",
            {"question": "Rain?"},
        )
        return httpx.Response(200, json=next(answers))

    market = {
        "windowEnds(uint256)(uint256)": lambda _: given[0].certified.started_at + DAY_S,
        "disputed(uint256)(bool)": lambda number: is_disputed and number == 7,
        "ruled(uint256)(bool)": lambda _: has_ruled,
        "outcome(uint256)(uint256)": lambda _: 2 if has_ruled else given[0].value.outcome,
    }
    async with memory_network(
        example.resolver,
        [1] * 4,
        http=llm,
        secrets={"LLM_KEY": "key-1234"},
        chain={example.MARKET: market},
        consumers={example.MARKET: given.append},
    ) as network:
        execution = await network.execute(example.Question(7, "Rain?"))
        assert await network.completed(execution, example.research) == example.Answer(1, 9_000, ["a", "b"])
        await network.reached(execution, example.ruling, "ACTIVE")
        network.ledger.advance(DAY_S)
        if is_disputed:
            with pytest.raises(TimeoutError, match="'ruling': condition_unmet"):
                await network.completed(execution, example.ruling, timeout_s=2.5)
            has_ruled = True
            network.ledger.advance(1)
        await network.delivered(execution, example.payout)
    assert given[-1].value == (2 if is_disputed else 1)
