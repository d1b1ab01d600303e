"""Errors of consumers in words."""

import json
from pathlib import Path

import pytest
from eth_abi.abi import encode
from eth_hash.auto import keccak

from hourglass.chain.encoding.codec import ERROR_SELECTOR, PANIC_SELECTOR, load_contract
from hourglass.extensions.delivery.contracts.consumer_errors import decode_delivery_revert, error_text
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome

CONSUMER = "0x" + "c0" * 20


def failed(reason: bytes) -> bytes:
    """ConsumerFailed, as `deliver` reverts with it."""
    selector = load_contract("Deliveries").error_selector("ConsumerFailed")
    return selector + encode(["address", "bytes"], [CONSUMER, reason])


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"", "the call reverted without a reason, or ran out of gas"),
        (ERROR_SELECTOR + encode(["string"], ["not\ntoday"]), "not today"),
        (PANIC_SELECTOR + encode(["uint256"], [0x11]), "Panic(0x11): a number overflowed"),
        (PANIC_SELECTOR + encode(["uint256"], [0x99]), "Panic(0x99): see the Solidity documentation"),
        (b"\xde\xad\xbe\xef\x01", "0xdeadbeef01"),
        (b"\x08", "0x08"),
    ],
)
def test_every_form_of_error_has_words(data: bytes, text: str) -> None:
    assert error_text(data) == text
    assert decode_delivery_revert(failed(data)) == DeliveryRefusal(RefusalOutcome.TRY_AGAIN, text)


def test_errors_of_the_project_and_of_eigenlayer_have_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    short = {"type": "error", "name": "TooShort", "inputs": [{"type": "uint256"}, {"type": "address"}]}
    (tmp_path / "hourglass.yaml").touch()
    (tmp_path / "foundry.toml").write_text("[profile.default]\nout = 'compiled'")
    (tmp_path / "compiled" / "Till.sol").mkdir(parents=True)
    (tmp_path / "compiled" / "Till.sol" / "Till.json").write_text(json.dumps({"abi": [short]}))
    monkeypatch.chdir(tmp_path)
    data = keccak(b"TooShort(uint256,address)")[:4] + encode(["uint256", "address"], [7, CONSUMER])
    assert error_text(data) == f"TooShort(7, {CONSUMER})"
    assert error_text(keccak(b"OperatorNotSlashable()")[:4]) == "OperatorNotSlashable()"
    status = keccak(b"InvalidTaskStatus(uint8,uint8)")[:4] + encode(["uint8", "uint8"], [1, 2])
    assert error_text(status) == "InvalidTaskStatus(1, 2)"


def test_a_text_that_was_cut_off_is_shown_as_far_as_it_goes() -> None:
    reason = (ERROR_SELECTOR + encode(["string"], ["x" * 1_000]))[:256]
    assert error_text(reason) == "x" * (256 - 68) + "…"
    assert error_text(ERROR_SELECTOR) == "…"


def test_errors_of_ready_made_consumers_say_whether_to_go_on() -> None:
    old = load_contract("PriceFeed").error_selector("OldResult") + encode(["uint64", "uint64"], [5, 3])
    assert decode_delivery_revert(failed(old)) == DeliveryRefusal(RefusalOutcome.DECLINED, "OldResult(5, 3)")
    odd = load_contract("PriceFeed").error_selector("NotAPrice") + encode(["bytes"], [b"\x01"])
    assert decode_delivery_revert(failed(odd)) == DeliveryRefusal(RefusalOutcome.HOPELESS, "NotAPrice(0x01)")


def test_a_consumer_can_not_pass_for_the_contract_itself() -> None:
    done = load_contract("Deliveries").error_selector("AlreadyDelivered")
    done += encode(["bytes32", "uint32"], [b"\x01" * 32, 0])
    assert decode_delivery_revert(done).outcome is RefusalOutcome.DELIVERED
    assert decode_delivery_revert(failed(done)).outcome is RefusalOutcome.TRY_AGAIN
