"""Of two agents with one key, one signs."""

import asyncio

import pytest
from structlog.testing import capture_logs

from agent.self_check import other_agents
from agent.self_check.other_agents import DuplicateAgentDetector
from hourglass.bus.nats_consumer import PULL_S
from hourglass.bus.port import Listeners
from hourglass.errors import BusError, HourglassError
from hourglass.reasons import Reason


@pytest.fixture(autouse=True)
def _retry_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(other_agents, "RETRY_S", 0.001)
    monkeypatch.setattr(other_agents, "RETRY_CEILING_S", 0.001)


async def test_a_second_agent_waits_until_the_first_has_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(other_agents, "STALE_SUBSCRIBER_S", 0)
    second, others = DuplicateAgentDetector(), [1]

    async def count() -> Listeners:
        return Listeners(others[0], 0)

    with capture_logs() as logs:
        waiting = asyncio.ensure_future(second.wait_until_sole_subscriber(count))
        await asyncio.sleep(0.02)
        assert not waiting.done()
        with pytest.raises(HourglassError) as caught:
            await second.check_ready()
        others[0] = 0
        assert await waiting, "and trusts its journal no more"
    assert caught.value.reason is Reason.BUS_KEY_SHARED
    assert [entry["reason"] for entry in logs if entry["log_level"] == "error"] == ["bus_key_shared"]
    await second.check_ready()
    assert not await second.wait_until_sole_subscriber(count)


async def test_pull_request_of_the_previous_process_is_awaited_but_is_no_second_agent() -> None:
    assert other_agents.STALE_SUBSCRIBER_S > PULL_S
    counts = [1, 0, 1, 0, 0]

    async def count() -> Listeners:
        return Listeners(counts.pop(0), 7)

    assert not await DuplicateAgentDetector().wait_until_sole_subscriber(count)
    assert counts == [], "a single count of zero may be the gap between two pull requests"


@pytest.mark.parametrize("still_subscribed", [1, 0])
async def test_subscriber_that_acknowledges_a_request_is_a_second_agent_however_soon_it_leaves(
    still_subscribed: int,
) -> None:
    """In an overlapping deployment, the old agent signs while the new one waits with a copy of the journal."""
    polls = [Listeners(1, 7), Listeners(still_subscribed, 8), Listeners(0, 8), Listeners(0, 8)]

    async def count() -> Listeners:
        return polls.pop(0)

    assert await DuplicateAgentDetector().wait_until_sole_subscriber(count)


@pytest.mark.parametrize("still_subscribed", [1, 0])
async def test_second_agent_is_found_if_the_first_count_falls_between_its_pull_requests(
    still_subscribed: int,
) -> None:
    polls = [Listeners(0, 7), Listeners(still_subscribed, 8), Listeners(0, 8), Listeners(0, 8)]

    async def count() -> Listeners:
        return polls.pop(0)

    assert await DuplicateAgentDetector().wait_until_sole_subscriber(count)


async def test_a_server_that_counts_a_lost_connection_for_a_moment_alarms_nobody() -> None:
    first, counts = DuplicateAgentDetector(), iter([1, 2, 1, 2, 2])

    async def count() -> Listeners:
        return Listeners(next(counts), 0)

    for _ in range(4):
        await first.poll(count)
        await first.check_ready()
    await first.poll(count)
    with pytest.raises(HourglassError):
        await first.check_ready()


async def test_an_agent_that_the_bus_shuts_out_does_not_wait_here() -> None:
    async def count() -> Listeners:
        raise BusError(Reason.BUS_DENIED)

    assert not await DuplicateAgentDetector().wait_until_sole_subscriber(count)
