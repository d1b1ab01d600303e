"""Decodes a transaction receipt, and how much ether a fee vault, a gas deposit or a verifier paid to the sender."""

from collections.abc import Awaitable, Callable, Collection
from typing import Any

from hourglass.chain.calls import Receipt, RevertedCall
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.decoding import (
    DECODING_ERRORS,
    decode_events,
    decode_log,
    format_contract_error,
    rollup_fee,
)
from hourglass.chain.fees.gas_deposits import CONTRACT, EARLIER_GAS_DEPOSITS, GAS_DEPOSITS
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.common.keccak import keccak
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, TxHash

CREDITED = "Credited"
GAS_REIMBURSED_TOPIC = "0x" + keccak(b"GasReimbursed(address,uint256,uint256)").hex()
START_EVENTS = {
    "0x" + keccak(signature).hex(): contract
    for signature, contract in (
        (b"Started(uint256,bytes32,address,uint256)", "TimedSchedule"),
        (b"Renewed(bytes32,bytes32,uint32,address,uint256)", "RenewalAccount"),
        (b"Locked(bytes32,address,uint256)", "VaultStarts"),
        (b"EscrowOpened(bytes32,address,address,uint32,uint256,uint32)", "FeeVault"),
    )
}
"""The events that show a start's cost, each with a contract whose ABI has it."""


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
        start_paid_wei=_start_paid_wei(raw_receipt),
    )


def _decode_reverted_call(machine: Contract, log: dict[str, Any]) -> RevertedCall:
    _, event_fields = decode_log(machine, log) or ("", {})
    index = event_fields["index"]
    data = event_fields["reason"]
    name, fields = machine.decode_error(data)
    if not name:
        return RevertedCall(
            index, Reason.TRANSACTION_REVERTED, "unknown", "The call may have run out of gas."
        )
    return RevertedCall(
        index, reason_for_contract_error(name, fields), name, format_contract_error(name, fields)
    )


def _start_paid_wei(receipt: dict[str, Any]) -> int | None:
    """Return what the called schedule or renewal account paid for gas: its spending, less any fee that it sent."""
    if not receipt.get("to"):
        return None
    account = Address.parse(receipt["to"])
    spent_wei = None
    fee_wei = 0
    for log in receipt["logs"]:
        if (contract := START_EVENTS.get(next(iter(log["topics"]), ""))) is None:
            continue
        try:
            name, fields = decode_log(load_contract(contract), log) or ("", {})
        except DECODING_ERRORS:
            continue  # A consumer can emit anything under these topics.
        if "spent" in fields and Address.parse(log["address"]) == account:
            spent_wei = fields["spent"]
        elif name == "Locked" and fields["payer"] == account:
            fee_wei += fields["amount"]
        elif name == "EscrowOpened" and (fields["payer"], fields["token"]) == (account, ZERO_ADDRESS):
            fee_wei += fields["perPhase"] * fields["phaseCount"]
    return None if spent_wei is None else max(0, spent_wei - fee_wei)


def reimbursed_wei(receipt: dict[str, Any]) -> int:
    """Return the wei that `GasDeposits` paid to the sender, given an `eth_getTransactionReceipt` result."""
    deposits = GAS_DEPOSITS, *EARLIER_GAS_DEPOSITS
    logs = [log for log in receipt["logs"] if Address.parse(log["address"]) in deposits]
    events = filter(None, (decode_log(load_contract(CONTRACT), log) for log in logs))
    return sum(
        fields["amount"]
        for name, fields in events
        if name == "Reimbursed" and fields["relayer"] == Address.parse(receipt["from"])
    )


async def refresh_paid_wei(
    receipt: dict[str, Any], find_verifiers: Callable[[], Awaitable[Collection[Address]]]
) -> int:
    """Return the wei that the AVS's own verifiers paid to the sender, given an `eth_getTransactionReceipt` result.

    Any contract can emit the same event, so only logs from the addresses that `find_verifiers` returns count.
    """
    logs = [log for log in receipt["logs"] if log["topics"][:1] == [GAS_REIMBURSED_TOPIC]]
    if not logs:
        return 0
    verifiers = await find_verifiers()
    contract = load_contract("Bn254AvsVerifier")
    events = (decode_log(contract, log) for log in logs if Address.parse(log["address"]) in verifiers)
    sender = Address.parse(receipt["from"])
    return sum(fields["paid"] for _, fields in filter(None, events) if fields["caller"] == sender)


async def credited_wei(
    receipt: dict[str, Any],
    vaults: set[Address],
    find_vaults: Callable[[set[Address]], Awaitable[Collection[Address]]],
) -> int:
    """Return the wei that fee vaults credited to the sender, given an `eth_getTransactionReceipt` result.

    Any contract can emit the same event, so only logs from `vaults` count. If an unknown contract emitted the event,
    `find_vaults` gets the unknown emitters, and the state machine's vaults that it returns are added to `vaults`.
    """
    vault = load_contract("FeeVault")
    logs = [log for log in receipt["logs"] if log["topics"][:1] == ["0x" + vault.event_topic(CREDITED).hex()]]
    if not logs:
        return 0
    if unknown := {Address.parse(log["address"]) for log in logs} - vaults:
        vaults.update(await find_vaults(unknown))
    vault_events = [decode_log(vault, log) for log in logs if Address.parse(log["address"]) in vaults]
    credits = [fields for _, fields in filter(None, vault_events)]
    return sum(
        credit["amount"]
        for credit in credits
        if credit["token"] == ZERO_ADDRESS and credit["account"] == Address.parse(receipt["from"])
    )
