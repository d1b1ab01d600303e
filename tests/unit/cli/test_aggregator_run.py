"""`hourglass aggregator run` connects the node to what only the command opens."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from aggregator.node import Contracts
from hourglass.cli.nodes import aggregator


async def test_the_node_receives_the_bundle_store_of_its_bus(monkeypatch: pytest.MonkeyPatch) -> None:
    bus, run, store = Mock(), AsyncMock(), Mock()
    for name, fake in {
        "prepare_node": Mock(),
        "open_account": AsyncMock(),
        "EvmChain": Mock(connect=lambda _: nullcontext(AsyncMock())),
        "NatsBus": Mock(connect=lambda _: nullcontext(bus)),
        "NatsStore": {bus: store}.get,
        "open_destination_chains": lambda *_: nullcontext(()),
        "open_contracts": AsyncMock(return_value=(Contracts(), [])),
        "run_aggregator": run,
    }.items():
        monkeypatch.setattr(aggregator, name, fake)
    await aggregator._run(None, Mock())
    assert [each.bundles for each in run.call_args.args if isinstance(each, Contracts)] == [store]
