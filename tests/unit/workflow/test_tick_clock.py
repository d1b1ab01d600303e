"""What time it is for ticks, by clocks that are right and wrong."""

import pytest

from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.streams.tick_clock import LEAD_S, TickClock

BLOCK_S = 12
SEEN_AFTER_S = 2.0
"""How long a block takes until a node has it."""
HOUR_S = 3_600.0


def errors_s(ahead_s: float, began: float = 1_700_000_000.0) -> list[float]:
    """How far ticks' time is off during three blocks, of a node whose clock is ahead by this much."""
    clock, errors = TickClock(), []
    for tenth in range(3 * BLOCK_S * 10):
        now = began + SEEN_AFTER_S + tenth / 10
        newest = ChainTime(int(now - SEEN_AFTER_S - began) // BLOCK_S * BLOCK_S + int(began))
        errors.append(round(clock.now(now + ahead_s, newest) - now, 3))
    return errors


def test_a_right_clock_tells_the_time_between_blocks() -> None:
    assert set(errors_s(0.0)) == {0.0}


@pytest.mark.parametrize("ahead_s", [-HOUR_S, HOUR_S])
def test_a_clock_that_is_far_off_is_replaced_by_the_chains(ahead_s: float) -> None:
    assert set(errors_s(ahead_s)) == {-SEEN_AFTER_S}


def test_a_clock_that_is_a_little_behind_is_pushed_by_each_block() -> None:
    assert set(errors_s(-5.0)) == {-SEEN_AFTER_S}


def test_a_clock_that_is_a_little_ahead_is_believed() -> None:
    assert set(errors_s(5.0)) == {5.0}


def test_without_blocks_time_stands_still_after_a_minute() -> None:
    clock, newest = TickClock(), ChainTime(1_000)
    told = [clock.now(1_001.0 + passed_s, newest) for passed_s in (0, 59, 60, 600)]
    assert told == [1_001, newest + LEAD_S, newest + LEAD_S, newest + LEAD_S]
