"""`hourglass bench endpoints`: both aggregators are measured, though each phase is left to one of them."""

import pytest

from hourglass.devtools.bench import endpoints


@pytest.mark.network
async def test_both_aggregators_are_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(endpoints, "WARM_UP", 0)
    monkeypatch.setattr(endpoints, "BLOCK_S", 1)
    requests, delays = await endpoints.measure(seconds=4, runs=1)
    for row in (requests, delays):
        assert row["polling"] > 0
        assert row["subscribed"] > 0
