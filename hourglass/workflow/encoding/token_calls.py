"""The token functions whose result a forwarder checks, with the rule of `AllowedCalls.sol`."""

from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES, parse_function_signature
from hourglass.workflow.identifiers import WORD_BYTES

TOKEN_CALLS = "transfer(address,uint256)", "approve(address,uint256)", "transferFrom(address,address,uint256)"
"""The functions that ERC-20 allows to return false instead of reverting."""


def is_token_call(calldata: bytes) -> bool:
    """Return True if the calldata, or a prefix of it, names one of `TOKEN_CALLS`."""
    return any(
        calldata[:SELECTOR_BYTES] == parse_function_signature(signature).selector for signature in TOKEN_CALLS
    )


def is_false_token_result(calldata: bytes, output: bytes) -> bool:
    """Return True if a token's function returned false. Some tokens, such as USDT, return nothing on success."""
    return output[:WORD_BYTES] == bytes(WORD_BYTES) and is_token_call(calldata)
