"""Decodes JSON-RPC transaction receipts into `Receipt` values."""

from typing import Any

from hourglass.chain.calls import Receipt, RevertedCall
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.encoding.decoding import decode_events, decode_log, format_contract_error
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, TxHash


def decode_receipt(machine: Contract, address: Address, raw_receipt: dict[str, Any]) -> Receipt:
    """Decode an `eth_getTransactionReceipt` result. Logs from contracts other than the state machine are ignored."""
    machine_logs = [log for log in raw_receipt["logs"] if Address.parse(log["address"]) == address]
    reverted = "0x" + machine.event_topic("BatchedCallReverted").hex()
    return Receipt(
        TxHash(bytes.fromhex(raw_receipt["transactionHash"][2:])),
        BlockNumber(int(raw_receipt["blockNumber"], 16)),
        int(raw_receipt["status"], 16) == 1,
        int(raw_receipt["gasUsed"], 16),
        int(raw_receipt.get("effectiveGasPrice", "0x0"), 16),
        decode_events(machine, machine_logs),
        rollup_fee(raw_receipt),
        reverted=tuple(
            _decode_reverted_call(machine, log) for log in machine_logs if log["topics"][:1] == [reverted]
        ),
    )


def rollup_fee(raw_receipt: dict[str, Any]) -> int:
    """Return the rollup fees charged in addition to gas, in wei.

    Raises TypeError or ValueError for malformed fields.
    """
    return _parse_quantity(raw_receipt, "l1Fee") + _operator_fee(raw_receipt)


def _operator_fee(raw_receipt: dict[str, Any]) -> int:
    """Compute the OP Stack's operator fee in wei from the parameters in a receipt.

    The Isthmus and Jovian upgrades use different formulas. Only Jovian receipts contain `daFootprintGasScalar`. See
    `exec-engine.md` for both upgrades in ethereum-optimism/specs.
    """
    scaled = _parse_quantity(raw_receipt, "gasUsed") * _parse_quantity(raw_receipt, "operatorFeeScalar")
    is_jovian = raw_receipt.get("daFootprintGasScalar") is not None
    return (scaled * 100 if is_jovian else scaled // 10**6) + _parse_quantity(
        raw_receipt, "operatorFeeConstant"
    )


def _parse_quantity(raw_receipt: dict[str, Any], name: str) -> int:
    value = int(raw_receipt.get(name) or "0x0", 16)
    if value < 0:
        raise ValueError(f"The receipt's {name} is negative: {value}.")
    return value


def _decode_reverted_call(machine: Contract, log: dict[str, Any]) -> RevertedCall:
    _, event_fields = decode_log(machine, log) or ("", {})
    index, data = event_fields["index"], event_fields["reason"]
    name, fields = machine.decode_error(data)
    if not name:
        return RevertedCall(
            index, Reason.TRANSACTION_REVERTED, "unknown", "The call may have run out of gas."
        )
    return RevertedCall(
        index, reason_for_contract_error(name, fields), name, format_contract_error(name, fields)
    )
