"""A revert in EigenLayer's contracts is shown by name, with advice of its own."""

from unittest.mock import Mock

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.reverts.eigenlayer_errors import SIGNATURES
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.reasons import Reason


def translate(selector: bytes) -> RevertedError:
    refusal = RpcRefusedError({"code": 3, "message": "execution reverted", "data": "0x" + selector.hex()})
    error = ContractCalls.translate_error(Mock(), "eth_estimateGas", refusal)
    assert isinstance(error, RevertedError)
    return error


def test_every_error_has_a_name_and_specific_advice() -> None:
    errors = {
        signature.partition("(")[0]: translate(keccak(signature.encode())[:4]) for signature in SIGNATURES
    }
    assert [error.error_name for error in errors.values()] == list(errors)
    assert [name for name, error in errors.items() if error.advice == Reason.CALL_REFUSED.advice] == []


def test_the_selectors_of_an_early_payout_and_a_pause_are_known() -> None:
    names = [translate(bytes.fromhex(selector)).error_name for selector in ("06f6f070", "840a48d5")]
    assert names == ["SlashResolutionDelayNotElapsed", "CurrentlyPaused"]
