"""The settings with which commands send transactions on a destination chain."""

import pytest

from hourglass.operations.network_config import NetworkConfig

ADDRESS = "0x" + "11" * 20


@pytest.mark.parametrize(("stated", "expected"), [({}, None), ({"budget_ether_per_day": 0.1}, 0.1)])
def test_only_a_stated_budget_limits_a_command_on_a_destination_chain(stated, expected):
    source = {"rpc_url": "http://127.0.0.1:1", "chain_id": 1, "state_machine": ADDRESS}
    destination = {"rpc_url": "http://127.0.0.1:2", "chain_id": 2, "deliveries": ADDRESS, **stated}
    contracts = {"deliveries": ADDRESS, "reports": ADDRESS}
    network = NetworkConfig.model_validate({"chain": source | contracts, "chains": [destination]})
    assert network.for_destination(network.chains[0]).chain.budget_ether_per_day == expected
