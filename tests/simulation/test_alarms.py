"""Streams that end at an alarm, on production nodes with blocks of 12 s."""

import pytest

from hourglass import Found
from hourglass.devtools.bench.distant_network import BLOCK_S
from tests.simulation.keeper_network import ALARM_S, keeper, simulate


@pytest.mark.parametrize(("rereads", "blocks"), [(False, 1), (True, 2)])
def test_the_effect_takes_one_block_or_two_if_the_action_reads_the_chain(rereads: bool, blocks: int) -> None:
    run = simulate(keeper(rereads=rereads), ALARM_S + 30)
    assert run.statuses == ["COMPLETED"] * 3
    assert run.result == Found([7, 9], run.network.epoch + ALARM_S, 3)
    assert run.times("Delivered") == [ALARM_S + blocks * BLOCK_S]


def test_an_idle_execution_completes_and_skips_the_action_in_one_transaction() -> None:
    run = simulate(keeper(list, timeout="80s"), 80)
    assert run.statuses == ["COMPLETED", "COMPLETED", "SKIPPED"]
    assert run.result == Found([], count=5)
    assert run.times("PhaseSkipped") == run.times("PhaseCompleted")
