"""`hourglass aggregator change-account`: moves an aggregator to another account."""

from collections.abc import Sequence
from typing import Any

from hourglass.chain.calls import CallContract, SigningAccount
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.gas_limits import GAS_MARGIN_PERCENT
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.sending import create_payer
from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.errors import ChainError
from hourglass.operations.pay.credit import find_reachable_vaults
from hourglass.operations.payer import Payer
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import WORD_BYTES, Address

ADMIN_ROLE = bytes(WORD_BYTES)
"""The state machine's `DEFAULT_ADMIN_ROLE`, which is 32 zero bytes."""
NEXT_STEP_AFTER_LISTING = (
    "Admit the new account to the bus with `hourglass bus init`. Set the new account's key and bus.nk in "
    "aggregator.yaml. Then stop the aggregator, and run this command again."
)
POOLED_PAY_NOTE = (
    "It cannot be moved. Each payout goes to the listed aggregators that have recently sent a result, so finish the "
    "move soon after a payout."
)
NEXT_STEP_AFTER_MOVE = "Start the aggregator with the new account."


async def change_account(
    context: Context, former: SigningAccount, new: Address, yes: bool, output: Format
) -> None:
    """Perform the next step of moving an aggregator to a new account.

    The first step adds the new account to the aggregator list. The second step transfers the funds and removes the old
    account from the list.
    """
    if new == former.address:
        raise unusable_key_error(
            f"Both files contain the key of {new}: create a new key with `hourglass keys new`."
        )
    admin = await context.payer()
    listed = list(await admin.chain.aggregators())
    shown: dict[str, Any] = {"former account": str(former.address), "new account": str(new)}
    if new not in listed:
        require_consent(f"List {new} as an aggregator?", yes)
        if await AtCostVault.current(admin.chain) is not None:
            shown["pooled pay"] = POOLED_PAY_NOTE
        missing = await _set_aggregators(admin, [*listed, new])
        show_record(output, shown | ({"next": NEXT_STEP_AFTER_LISTING} | missing))
        return
    require_consent(
        f"Is the aggregator stopped? All ether and fee credit of {former.address} will be sent to {new}, and the "
        "old account will be removed from the list.",
        yes,
    )
    if is_for_safe():
        shown["funds"] = (
            "Not moved, because that needs the old key's signature: run the command without --safe."
        )
    moved = 0 if is_for_safe() else await _transfer_funds(admin, former, new)
    missing = {}
    if former.address in listed:
        missing = await _set_aggregators(admin, [address for address in listed if address != former.address])
    show_record(
        output,
        shown
        | {"ether moved": format_units(moved, ETHER_DECIMALS)}
        | ({"next": NEXT_STEP_AFTER_MOVE} | missing),
    )


async def _set_aggregators(admin: Payer, aggregators: Sequence[Address]) -> dict[str, Any]:
    """Set the state machine's aggregator list. If the account is not an admin, return the call for an admin."""
    chain = admin.chain
    call = chain.machine.encode_call("setAggregators", [str(address) for address in aggregators])
    (is_admin,) = await chain.view(
        chain.machine, chain.state_machine, "hasRole", ADMIN_ROLE, str(admin.address)
    )
    if not is_admin:
        instruction = "Ask the state machine's admin to send this call, then run the command again."
        return {"next": instruction, "to": str(chain.state_machine), "data": "0x" + call.hex()}
    receipt = await admin.send(CallContract(chain.state_machine, call), "Updating the aggregator list")
    block = await chain.block(receipt.block)
    assert block is not None
    return_data = await chain.call_at_block(
        chain.state_machine, chain.machine.encode_call("aggregators"), block
    )
    (actual,) = chain.machine.decode_result("aggregators", return_data)
    if tuple(actual) != tuple(aggregators):
        detail = f"After the update, the state machine lists {', '.join(map(str, actual))} in block {receipt.block}."
        raise ChainError(Reason.TRANSACTION_FAILED, detail)
    return {}


async def _transfer_funds(admin: Payer, former: SigningAccount, new: Address) -> int:
    """Transfer the fee credit and ether to the new account, and return the ether moved in wei.

    Raises ConfigError if the old account has pending transactions.
    """
    chain, address = admin.chain, former.address
    if await chain.next_nonce(address) != await chain.mined_nonce(address):
        raise invalid_config_error(f"{address} has pending transactions: wait until they are mined.")
    sender = create_payer(former, chain, admin.network, admin.progress).sender
    for vault in await find_reachable_vaults(admin):
        for token in await vault.tokens():
            if await vault.credit(token, address):
                await await_with_progress(
                    "Paying out credit", sender.send(vault.build_withdraw_call(token, new))
                )
    quote = await chain.fees()
    if not (balance := await chain.balance(address)):
        return 0
    # Since the Amsterdam fork a transfer that creates its recipient takes ten times the usual gas.
    gas = await chain.estimate_gas(CallContract(new, b"", 1), address) * (100 + GAS_MARGIN_PERCENT) // 100
    # Reserve gas for the transfer. Its max fee is twice the base fee plus the tip, doubled here in case the base fee
    # rises.
    gas_reserve = gas * 2 * (2 * quote.base_fee_wei + quote.priority_fee_wei)
    if (left := balance - gas_reserve) <= 0:
        return 0
    await await_with_progress("Moving the ether", sender.send(CallContract(new, b"", left)))
    return left
