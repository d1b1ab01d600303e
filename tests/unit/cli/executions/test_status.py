"""Whoever watches for hours is left alone by an endpoint that fails for a moment."""

import asyncio

import pytest

from hourglass.cli.executions.status import LONGEST_PAUSE_S, PATIENCE_S, WATCH_S, repeated
from hourglass.errors import ChainError
from hourglass.reasons import Reason


@pytest.fixture
def paused(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """All pauses, which take no time here."""
    pauses: list[float] = []

    async def pause(seconds: float) -> None:
        pauses.append(seconds)

    monkeypatch.setattr(asyncio, "sleep", pause)
    return pauses


async def test_while_an_endpoint_is_away_the_latest_stays_and_it_is_asked_ever_less(
    paused: list[float],
) -> None:
    answers = [None, None, "new", None, "newer"]

    async def look() -> str:
        answer = answers.pop(0)
        if answer is None:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return answer

    watching = repeated(look, "old")
    assert [await anext(watching) for _ in range(3)] == ["old", "new", "newer"]
    assert paused == [WATCH_S, 2 * WATCH_S, 4 * WATCH_S, WATCH_S, 2 * WATCH_S]


async def test_an_endpoint_that_stays_away_is_told_in_the_end(paused: list[float]) -> None:
    async def look() -> str:
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    with pytest.raises(ChainError):
        async for _ in repeated(look, "old"):
            pass
    assert PATIENCE_S <= sum(paused) < PATIENCE_S + LONGEST_PAUSE_S
