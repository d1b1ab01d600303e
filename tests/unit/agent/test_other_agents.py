"""Of two agents with one key, one signs."""

import asyncio

import pytest
from structlog.testing import capture_logs

from agent.self_check import other_agents
from agent.self_check.other_agents import DuplicateAgentDetector
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason


async def test_a_second_agent_waits_until_the_first_has_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(other_agents, "RETRY_S", 0.001)
    second, others = DuplicateAgentDetector(), [1]

    async def count() -> int:
        return others[0]

    with capture_logs() as logs:
        waiting = asyncio.ensure_future(second.wait_until_sole_subscriber(count))
        await asyncio.sleep(0.02)
        assert not waiting.done()
        with pytest.raises(HourglassError) as caught:
            await second.check_ready()
        others[0] = 0
        assert await waiting, "and trusts its journal no more"
    assert caught.value.reason is Reason.BUS_KEY_SHARED
    assert [one["reason"] for one in logs] == ["bus_key_shared"]
    await second.check_ready()
    assert not await second.wait_until_sole_subscriber(count)


async def test_a_server_that_counts_a_lost_connection_for_a_moment_alarms_nobody() -> None:
    first, counts = DuplicateAgentDetector(), iter([1, 2, 1, 2, 2])

    async def count() -> int:
        return next(counts)

    for _ in range(4):
        await first.poll(count)
        await first.check_ready()
    await first.poll(count)
    with pytest.raises(HourglassError):
        await first.check_ready()


async def test_an_agent_that_the_bus_shuts_out_does_not_wait_here() -> None:
    async def count() -> int:
        raise BusError(Reason.BUS_DENIED)

    assert not await DuplicateAgentDetector().wait_until_sole_subscriber(count)
