"""A revert of a guard, policy, feed or deposit contract names its error, its cause and its remedy."""

import json
from importlib import resources
from types import SimpleNamespace
from typing import Any, cast

import pytest
from eth_utils.abi import abi_to_signature

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, ChainId

FOLDER = resources.files("hourglass.chain").joinpath("abi")
FAMILIES = (
    "FeeClaims",
    "GasDeposits",
    "Guard",
    "Keyed",
    "Releases",
    "StreamFeeVault",
    "StreamMeter",
    "Timelock",
    "Trust",
)
CONTRACTS = sorted(
    file.name for file in FOLDER.iterdir() if file.name.startswith(FAMILIES) or "WithLimits" in file.name
)


def revert_with(signature: str) -> ChainError:
    """Return the error for a revert whose fields are all zero or empty."""
    data = keccak(signature.encode())[:4] + bytes(32 * (signature.count(",") + ("()" not in signature)))
    rpc = cast(Any, SimpleNamespace(url="http://127.0.0.1"))
    calls = ContractCalls(rpc, ChainId(1), ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
    return calls.translate_error("eth_estimateGas", RpcRefusedError({"code": 3, "data": "0x" + data.hex()}))


@pytest.mark.parametrize("file", CONTRACTS)
def test_every_error_has_a_cause_and_a_remedy(file: str) -> None:
    for entry in json.loads(FOLDER.joinpath(file).read_bytes())["abi"]:
        if entry["type"] == "error":
            error = revert_with(abi_to_signature(entry))
            assert isinstance(error, RevertedError)
            assert error.error_name == entry["name"]
            if error.reason is Reason.CALL_REFUSED:
                assert error.advice != error.reason.advice, f"{entry['name']} has no notice: run `make docs`"
                assert ". " in error.advice or ": " in error.advice, f"{entry['name']} has no remedy"


def test_the_wrong_guardian_key_is_explained() -> None:
    assert str(revert_with("NotGuardian(address)")).endswith(
        f"NotGuardian({ZERO_ADDRESS}) → Only the guardian or the owner may call this function. Call from one of them."
    )


def test_another_contracts_error_of_the_same_name_gets_no_notice() -> None:
    assert revert_with("NotGuardian(uint256)").advice == Reason.CALL_REFUSED.advice
