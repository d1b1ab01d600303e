"""Source and destination chains have the same connection settings, rules and remedies."""

import re
from typing import Any

import pytest
from pydantic import BaseModel, ValidationError

from hourglass.chain.config import (
    ChainConfig,
    ConnectionConfig,
    OtherChainConfig,
    TransactionsConfig,
    WatchedChainConfig,
    destination_advice,
)
from hourglass.reasons import Reason

ADDRESS = "0x" + "11" * 20
REQUIRED = {"rpc_url": "https://a.example.org", "chain_id": 8_453}
CONTRACT_OF: dict[type[BaseModel], str] = {
    ChainConfig: "state_machine",
    WatchedChainConfig: "deliveries",
    OtherChainConfig: "deliveries",
}


@pytest.mark.parametrize("model", CONTRACT_OF)
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"rpc_url": "${BASE_RPC_URL}"}, "expected a URL"),
        ({"fallback_rpc_urls": ["base.example.org"]}, "expected a URL"),
        ({"fallback_rpc_urls": [REQUIRED["rpc_url"]]}, "duplicate endpoint"),
        ({"quorum": 2}, "needs at least that many endpoints"),
        ({"rpc_url": "/run/geth.ipc", "rpc_headers": {"env": "HEADERS"}}, "use headers only"),
        ({"max_lag_s": 5, "max_lag_blocks": 5}, "either max_lag_s or max_lag_blocks"),
    ],
)
def test_invalid_connection_is_rejected(
    model: type[BaseModel], settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(ValidationError, match=message):
        model.model_validate(REQUIRED | {CONTRACT_OF[model]: ADDRESS} | settings)


def test_every_destination_setting_reaches_connection_and_sender() -> None:
    given = REQUIRED | {
        "rpc_headers": {"env": "A"},
        "fallback_rpc_urls": ["wss://b.example.org"],
        "fallback_rpc_headers": [{"env": "B"}],
        "quorum": 2,
        "max_lag_s": 4,
        "max_lag_blocks": None,
        "request_timeout_s": 3,
        "transaction_timeout_s": 20,
        "transaction_patience_s": 2,
        "max_fee_gwei": 1,
        "budget_ether_per_day": 0.5,
    }
    assert given.keys() > ConnectionConfig.model_fields.keys() | TransactionsConfig.model_fields.keys()
    destination = OtherChainConfig.model_validate(
        given | {"deliveries": ADDRESS, "key": {"file": "key.json"}}
    )
    source = ChainConfig.model_validate(given | {"state_machine": ADDRESS})
    assert destination.to_chain_config().model_dump() == source.model_dump()


def test_no_destination_remedy_names_a_setting_of_the_source_chain() -> None:
    shared = "|".join((*ConnectionConfig.model_fields, "max_fee_gwei", "budget_ether_per_day"))
    affected = [reason for reason in Reason if re.search(rf"`chain\.({shared})`", reason.advice)]
    assert {Reason.CHAIN_UNREACHABLE, Reason.RATE_LIMITED, Reason.FEE_TOO_LOW} < set(affected)
    for reason in (*affected, Reason.CONTRACT_MISSING):
        advice = destination_advice(8_453, reason)
        assert "of chain 8453 in `chains`" in advice
        assert "`chain." not in advice
        assert "misses phases" not in advice
