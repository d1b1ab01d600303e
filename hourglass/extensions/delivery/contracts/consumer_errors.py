"""Decodes the revert data of a failed delivery and decides whether a retry can succeed."""

from collections.abc import Sequence
from typing import Any

from hourglass.chain.codec import ERROR, SELECTOR_BYTES, error_among, load_contract
from hourglass.chain.contract_errors import reason_of
from hourglass.chain.decoding import in_words
from hourglass.chain.other_errors import other_error
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, Refused
from hourglass.workflow.identifiers import WORD_BYTES

KNOWN = (
    "Deliveries",
    "PriceFeed",
    "FixedCall",
    "WorkflowStarter",
    "WorkflowStateMachine",
    "RemoteDeliveries",
    "Freezer",
    "Governor",
    "Treasury",
)
"""Contracts whose errors are decoded: the delivery contracts, the bundled consumers and the state machine."""
LEADS_TO = {
    "AlreadyDelivered": Refused.DELIVERED,
    "OtherNumber": Refused.MISCOUNTED,
    "OldResult": Refused.DECLINED,
    "OldAnswer": Refused.DECLINED,
    "InitiatorNotTrusted": Refused.DECLINED,
    "StartedByStranger": Refused.DECLINED,
    "StartedTooEarly": Refused.DECLINED,
    "OtherWorkflow": Refused.HOPELESS,
    "NotAPrice": Refused.HOPELESS,
    "NotAnAccount": Refused.HOPELESS,
    "NotOpen": Refused.HOPELESS,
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
UNEXPLAINED = "the call reverted without a reason, or ran out of gas"


def refusal_of(data: bytes) -> DeliveryRefusal:
    """Convert the revert data of `deliver` to a `DeliveryRefusal`."""
    name, fields = load_contract("Deliveries").error(data)
    if name == "ConsumerFailed" and fields:
        _, reason = fields
        return DeliveryRefusal(_leads_to(reason), error_text(reason))
    if name in LEADS_TO or name == "NotAConsumer":
        return DeliveryRefusal(LEADS_TO.get(name, Refused.TRY_AGAIN), error_text(data))
    return DeliveryRefusal(Refused.TRY_AGAIN, error_text(data), reason_of(*_named(data)))


def error_text(data: bytes) -> str:
    """Format revert data as readable text. `data` may be truncated."""
    if not data:
        return UNEXPLAINED
    if data[:SELECTOR_BYTES] == ERROR:
        return _printable(_text_in(data[SELECTOR_BYTES:]))
    name, fields = _named(data)
    if name == "Panic" and fields:
        (code,) = fields
        return f"Panic({code:#04x}): {PANICS.get(code, 'see the Solidity documentation')}"
    if name:
        return _printable(in_words(name, fields))
    return "0x" + data.hex()


def _leads_to(reason: bytes) -> Refused:
    name, _ = error_among(KNOWN, reason) or ("", ())
    # These errors of `Deliveries` can only come from a consumer that re-entered it, so they say nothing about this
    # delivery.
    found = LEADS_TO.get(name, Refused.TRY_AGAIN)
    return Refused.TRY_AGAIN if found in (Refused.DELIVERED, Refused.MISCOUNTED) else found


def _named(data: bytes) -> tuple[str, Sequence[Any]]:
    return error_among(KNOWN, data) or other_error(data)


def _text_in(data: bytes) -> str:
    """Decode the message of an `Error(string)`, which may be truncated."""
    start = 2 * WORD_BYTES
    length = int.from_bytes(data[WORD_BYTES:start], "big")
    text = data[start : start + length].decode("utf-8", "replace")
    return text + ("…" if length > len(data) - start else "")


def _printable(text: str) -> str:
    """Replace control characters with spaces, because the text is untrusted and goes to logs and terminals."""
    return "".join(letter if letter.isprintable() else " " for letter in text)
