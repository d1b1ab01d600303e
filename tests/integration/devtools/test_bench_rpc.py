"""`hourglass bench rpc`: the request counts of idle nodes. Virtual time makes them independent of the machine."""

import pytest

from hourglass.chain.endpoints import followed_state
from hourglass.devtools.bench import monitor_requests, rpc


@pytest.mark.network
async def test_idle_nodes_stay_within_their_request_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rpc, "HOUR_S", 1_200)
    counts = {(row["node"], row["blocks"]): row["requests_a_day"] for row in await rpc.measure(hours=1)}
    # The lower bounds show that each node ran: an aggregator needs a head and logs for every block or poll.
    assert 4_000 < counts["agent", rpc.STEADY.name] < 8_000
    plain = counts["aggregator", rpc.STEADY.name]
    assert 14_400 < plain < counts["aggregator with alerts", rpc.STEADY.name] < 25_000
    assert 172_800 < counts["aggregator", rpc.FAST.name] < 200_000


@pytest.mark.processes
async def test_a_keepers_nodes_stay_within_their_request_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(monitor_requests, "HOUR_S", 600)
    monkeypatch.setattr(monitor_requests, "KEEPER_WARM_UP_S", 300)
    # Shared views are read again at each full hour, which costs up to 1,000 requests a day. A window of ten minutes
    # would count that six times or not at all, depending on the time of day.
    monkeypatch.setattr(followed_state, "PERIOD_S", 2**40)
    aggregator, agent = await monitor_requests.measure_keeper(hours=1, every_s=600)
    assert (aggregator["upkeeps"], aggregator["max_delay_s"] <= 120) == ("1 of 1", True)
    # The lower bounds are a head for every block, and a call for every tick.
    assert 7_200 < aggregator["requests_a_day"] <= 25_000 - 1_000
    assert 1_440 < agent["requests_a_day"] <= 9_000
