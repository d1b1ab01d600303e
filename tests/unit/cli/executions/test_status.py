"""Whoever watches for hours is left alone by an endpoint that fails for a moment."""

import asyncio

import pytest

from hourglass.cli.executions.status import (
    MAX_BACKOFF_S,
    WATCH_ERROR_TIMEOUT_S,
    WATCH_INTERVAL_S,
    poll_with_backoff,
)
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


async def test_endpoint_outage_keeps_the_latest_status_and_backs_off(
    paused: list[float],
) -> None:
    answers = [None, None, "new", None, "newer"]

    async def look() -> str:
        answer = answers.pop(0)
        if answer is None:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return answer

    watching = poll_with_backoff(look, "old")
    assert [await anext(watching) for _ in range(3)] == ["old", "new", "newer"]
    assert paused == [
        WATCH_INTERVAL_S,
        2 * WATCH_INTERVAL_S,
        4 * WATCH_INTERVAL_S,
        WATCH_INTERVAL_S,
        2 * WATCH_INTERVAL_S,
    ]


async def test_an_endpoint_that_stays_away_is_told_in_the_end(paused: list[float]) -> None:
    async def look() -> str:
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    with pytest.raises(ChainError):
        async for _ in poll_with_backoff(look, "old"):
            pass
    assert WATCH_ERROR_TIMEOUT_S <= sum(paused) < WATCH_ERROR_TIMEOUT_S + MAX_BACKOFF_S
