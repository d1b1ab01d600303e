"""`hourglass bench rpc`: the request counts of idle nodes. Virtual time makes them independent of the machine."""

import pytest

from hourglass.devtools.bench import rpc


@pytest.mark.network
async def test_idle_nodes_stay_within_their_request_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rpc, "HOUR_S", 1_200)
    counts = {(row["node"], row["blocks"]): row["requests_a_day"] for row in await rpc.measure(hours=1)}
    # The lower bounds show that each node ran: an aggregator needs a head and logs for every block or poll.
    assert 4_000 < counts["agent", rpc.STEADY.name] < 8_000
    plain = counts["aggregator", rpc.STEADY.name]
    assert 14_400 < plain < counts["aggregator with alerts", rpc.STEADY.name] < 25_000
    assert 172_800 < counts["aggregator", rpc.FAST.name] < 200_000
