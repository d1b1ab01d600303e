"""Reads from a transaction receipt how much ether a fee vault or a gas deposit paid to the sender."""

from collections.abc import Awaitable, Callable
from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_log
from hourglass.chain.fees.gas_deposits import CONTRACT, EARLIER_GAS_DEPOSITS, GAS_DEPOSITS
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

CREDITED = "Credited"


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


async def credited_wei(
    receipt: dict[str, Any], vaults: set[Address], find_vault: Callable[[], Awaitable[Address]]
) -> int:
    """Return the wei that fee vaults credited to the sender, given an `eth_getTransactionReceipt` result.

    Any contract can emit the same event, so only logs from `vaults` count. If an unknown contract emitted the event,
    the state machine's current vault is looked up with `find_vault` and added to `vaults`.
    """
    vault = load_contract("FeeVault")
    logs = [log for log in receipt["logs"] if log["topics"][:1] == ["0x" + vault.event_topic(CREDITED).hex()]]
    if not logs:
        return 0
    if not {Address.parse(log["address"]) for log in logs} <= vaults:
        vaults.add(await find_vault())
    vault_events = [decode_log(vault, log) for log in logs if Address.parse(log["address"]) in vaults]
    credits = [fields for _, fields in filter(None, vault_events)]
    return sum(
        credit["amount"]
        for credit in credits
        if credit["token"] == ZERO_ADDRESS and credit["account"] == Address.parse(receipt["from"])
    )
