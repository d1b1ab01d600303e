"""Decodes the revert data of a failed delivery or call into text, and decides whether a retry can succeed."""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.codec import ERROR_SELECTOR, SELECTOR_BYTES, load_contract
from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.chain.reverts.other_errors import decode_external_error
from hourglass.common.keccak import keccak
from hourglass.common.terminal_text import printable
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.reasons import Reason
from hourglass.workflow.encoding.token_calls import is_false_token_result
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address
from hourglass.workflow.streams.actions import holds_calls

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

OUTCOME_BY_ERROR = {
    "AlreadyDelivered": RefusalOutcome.DELIVERED,
    "OtherNumber": RefusalOutcome.MISCOUNTED,
    "OldResult": RefusalOutcome.DECLINED,
    "OldAnswer": RefusalOutcome.DECLINED,
    "CallVoid": RefusalOutcome.DECLINED,
    "InitiatorNotTrusted": RefusalOutcome.DECLINED,
    "StartedByStranger": RefusalOutcome.DECLINED,
    "StartedTooEarly": RefusalOutcome.DECLINED,
    "ResultExpired": RefusalOutcome.HOPELESS,
    "TooOld": RefusalOutcome.HOPELESS,
    "PriceNotPositive": RefusalOutcome.HOPELESS,
    "OtherPayload": RefusalOutcome.DECLINED,
    "OtherPhase": RefusalOutcome.HOPELESS,
    "OtherWorkflow": RefusalOutcome.HOPELESS,
    "NotAPrice": RefusalOutcome.HOPELESS,
    "NotAnAccount": RefusalOutcome.HOPELESS,
    "NotOpen": RefusalOutcome.HOPELESS,
    "NotCalls": RefusalOutcome.HOPELESS,
    "CallNotAllowed": RefusalOutcome.HOPELESS,
    "CallsForOtherChain": RefusalOutcome.HOPELESS,
}
"""Delivery outcome for each known error. Any other error is treated as temporary and retried."""
PANICS = {
    0x01: "an assertion failed",
    0x11: "a number overflowed",
    0x12: "a division by zero",
    0x21: "an invalid enum value",
    0x31: "pop on an empty array",
    0x32: "an index out of bounds",
    0x41: "too much memory was requested",
}
"""Solidity's panic codes."""
EMPTY_REVERT_MESSAGE = "the call reverted without a reason, or ran out of gas"
EMPTY_CALL_REVERT = "reverts without a reason, or needs a higher `gas_limit`"
FALSE_TOKEN_RESULT = "returns false, so check the token's balance, allowance and restrictions"
MAX_REASON_BYTES = 256
CALL_REVERTED = keccak(b"CallReverted(address,bytes4,bytes)")[:SELECTOR_BYTES]
CALL_REASON_START = SELECTOR_BYTES + 4 * WORD_BYTES


def decode_delivery_revert(data: bytes) -> DeliveryRefusal:
    """Convert the revert data of `deliver` to a `DeliveryRefusal`."""
    name, fields = load_contract("Deliveries").decode_error(data)
    if name == "ConsumerFailed" and fields:
        _, reason = fields
        if reason_for_contract_error(*_decode_error(reason)) is Reason.VERSION_NOT_TRUSTED:
            # The policy may admit the version later. Retries are simulations with backoff, and cost no gas.
            return _explained(RefusalOutcome.TRY_AGAIN, Reason.VERSION_NOT_TRUSTED, reason)
        outcome = _classify_consumer_error(reason)
        return DeliveryRefusal(outcome, error_text(reason), may_lack_gas=outcome is RefusalOutcome.TRY_AGAIN)
    if reason_for_contract_error(*_decode_error(data)) is Reason.GUARD_STOPPED:
        # No retry can succeed: after a resume, the execution will have started before it.
        return _explained(RefusalOutcome.DECLINED, Reason.GUARD_STOPPED, data)
    if name in OUTCOME_BY_ERROR or name == "NotAConsumer":
        return DeliveryRefusal(OUTCOME_BY_ERROR.get(name, RefusalOutcome.TRY_AGAIN), error_text(data))
    return DeliveryRefusal(
        RefusalOutcome.TRY_AGAIN, error_text(data), reason_for_contract_error(*_decode_error(data))
    )


def explain_expiry(refusal: DeliveryRefusal, result: bytes) -> DeliveryRefusal:
    """Give the refusal of expired calls its own reason. Any other refusal is returned unchanged."""
    if not (refusal.error.startswith("ResultExpired") and holds_calls(result)):
        return refusal
    return replace(
        refusal, error=f"{Reason.CALL_EXPIRED.summary} {refusal.error}", reason=Reason.CALL_EXPIRED
    )


def _explained(outcome: RefusalOutcome, reason: Reason, data: bytes) -> DeliveryRefusal:
    """Build a refusal whose text starts with the reason's summary, from which commands recognize the reason."""
    return DeliveryRefusal(outcome, f"{reason.summary} {error_text(data)}", reason)


def error_text(data: bytes) -> str:
    """Format revert data as readable text. `data` may be truncated."""
    if not data:
        return EMPTY_REVERT_MESSAGE
    if data[:SELECTOR_BYTES] == ERROR_SELECTOR:
        return printable(_decode_error_string(data[SELECTOR_BYTES:]))
    if data.startswith(CALL_REVERTED) and len(data) >= CALL_REASON_START:
        return _describe_reverted_call(data)
    name, fields = _decode_error(data)
    if name == "Panic" and fields:
        (code,) = fields
        return f"Panic({code:#04x}): {PANICS.get(code, 'see the Solidity documentation')}"
    if name:
        return printable(format_contract_error(name, fields))
    return "0x" + data.hex()


def _describe_reverted_call(data: bytes) -> str:
    """Read `CallReverted` by position, because a deliveries contract cuts it off if the reason is a string."""
    target, selector, _, length = (
        data[start : start + WORD_BYTES] for start in range(SELECTOR_BYTES, CALL_REASON_START, WORD_BYTES)
    )
    # The length limit of a forwarder's revert data ends the recursion.
    reason = data[CALL_REASON_START:][: min(int.from_bytes(length), MAX_REASON_BYTES)]
    cause = f"reverts with {error_text(reason)}" if reason else EMPTY_CALL_REVERT
    if is_false_token_result(selector, reason):
        cause = FALSE_TOKEN_RESULT
    return f"the call 0x{selector[:SELECTOR_BYTES].hex()} to {Address(target[-ADDRESS_BYTES:])} {cause}"


def _classify_consumer_error(reason: bytes) -> RefusalOutcome:
    name, _ = decode_bundled_error(reason) or ("", ())
    # These errors of `Deliveries` can only come from a consumer that re-entered it, so they say nothing about this
    # delivery.
    outcome = OUTCOME_BY_ERROR.get(name, RefusalOutcome.TRY_AGAIN)
    return (
        RefusalOutcome.TRY_AGAIN
        if outcome in (RefusalOutcome.DELIVERED, RefusalOutcome.MISCOUNTED)
        else outcome
    )


def _decode_error(data: bytes) -> tuple[str, Sequence[Any]]:
    return decode_bundled_error(data) or decode_external_error(data)


def _decode_error_string(data: bytes) -> str:
    """Decode the message of an `Error(string)`, which may be truncated."""
    start = 2 * WORD_BYTES
    length = int.from_bytes(data[WORD_BYTES:start], "big")
    text = data[start : start + length].decode("utf-8", "replace")
    return text + ("…" if length > len(data) - start else "")


async def estimate_delivery_gas(
    chain: EvmChain, to: Address, data: bytes, sender: Address, after_pool: bool = False
) -> int | DeliveryRefusal:
    """Return the gas limit that the delivery needs, or the reason why it would revert. Raises `ChainError`.

    If `after_pool` is True, the simulation runs on the pending block.

    The limit is higher than the gas actually used. The contract runs only if the consumer could use its entire gas
    allowance.
    """
    transaction = {
        "from": str(sender),
        "to": str(to),
        "data": "0x" + data.hex(),
        # Above this cap, a call's gas limit would not bound the storage that the consumer creates (EIP-8037).
        "gas": hex(GAS_CAP),
    }
    try:
        at = "pending" if after_pool else "latest"
        estimate = await chain.rpc.request("eth_estimateGas", transaction, at)
    except RpcRefusedError as error:
        if error.is_revert:
            return decode_delivery_revert(error.data)
        detail = f"{mask_url(chain.rpc.url)} on eth_estimateGas: {error}"
        raise ChainError(Reason.ENDPOINT_REFUSED, detail) from error
    try:
        return int(estimate, 16)
    except (TypeError, ValueError) as error:
        detail = f"{mask_url(chain.rpc.url)} returned an invalid response to eth_estimateGas."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
