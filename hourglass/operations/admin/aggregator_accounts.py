"""Moves an aggregator to another account, one step per run."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.roles import ROLES, has_role
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.gas_limits import GAS_MARGIN_PERCENT
from hourglass.errors import ChainError
from hourglass.operations.admin.stale_deposits import StaleDeposit, find_stale_deposits
from hourglass.operations.pay.credit import find_reachable_vaults
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class AccountChange:
    """The step that `change_aggregator_account` took."""

    admin_call: CallContract | None
    """The change of the aggregator list that an admin must send, if the payer is not an admin."""
    moved_wei: int | None = None
    """The ether that the second step moved. None in the first step."""
    has_pooled_pay: bool = False
    """True in the first step if the fee vault pools the aggregators' pay, which cannot be moved."""
    stale_deposits: Sequence[StaleDeposit] = ()
    is_waiting: bool = False
    """True if the second step was not taken, because it would leave a gas deposit that pays no aggregator."""


async def change_aggregator_account(
    admin: Payer, former: Payer, new: Address, confirm: AskConsent, force: bool = False
) -> AccountChange:
    """Take the next step of moving an aggregator from `former` to `new`. Raises ConfigError or ChainError.

    The first step adds the new account to the aggregator list. The second step transfers the funds and removes the old
    account from the list. A Safe's batch moves no funds, because that needs the old key's signature.
    Without `force`, the second step waits until no gas deposit pays only the old account.
    """
    listed = list(await admin.chain.aggregators())
    stale: Sequence[StaleDeposit] = ()
    if former.address in listed:
        is_strict = new in listed and not force
        stale = await find_stale_deposits(admin, former.address, new, listed, is_strict)
    if new not in listed:
        confirm(f"List {new} as an aggregator?")
        has_pooled_pay = await AtCostVault.current(admin.chain) is not None
        call = await _set_aggregators(admin, [*listed, new])
        return AccountChange(call, has_pooled_pay=has_pooled_pay, stale_deposits=stale)
    if not force and not all(deposit.pays_others for deposit in stale):
        return AccountChange(None, stale_deposits=stale, is_waiting=True)
    confirm(
        f"Is the aggregator stopped? All ether and fee credit of {former.address} will be sent to {new}, and the "
        "old account will be removed from the list."
    )
    moved_wei = 0 if is_for_safe() else await _transfer_funds(former, new)
    remaining = [address for address in listed if address != former.address]
    call = None if remaining == listed else await _set_aggregators(admin, remaining)
    return AccountChange(call, moved_wei, stale_deposits=stale)


async def _set_aggregators(admin: Payer, aggregators: Sequence[Address]) -> CallContract | None:
    """Set the state machine's aggregator list. If the account is not an admin, return the call for an admin."""
    chain = admin.chain
    data = chain.machine.encode_call("setAggregators", [str(address) for address in aggregators])
    call = CallContract(chain.state_machine, data)
    if not await has_role(chain, ROLES["admin"], admin.address):
        return call
    receipt = await admin.send(call, "Updating the aggregator list")
    block = await chain.block(receipt.block)
    assert block is not None
    return_data = await chain.call_at_block(
        chain.state_machine, chain.machine.encode_call("aggregators"), block
    )
    (actual,) = chain.machine.decode_result("aggregators", return_data)
    if tuple(actual) != tuple(aggregators):
        detail = f"After the update, the state machine lists {', '.join(map(str, actual))} in block {receipt.block}."
        raise ChainError(Reason.TRANSACTION_FAILED, detail)
    return None


async def _transfer_funds(former: Payer, new: Address) -> int:
    """Transfer the fee credit and ether to the new account, and return the ether moved in wei.

    Raises ConfigError if the old account has pending transactions.
    """
    chain = former.chain
    address = former.address
    if await chain.next_nonce(address) != await chain.mined_nonce(address):
        raise invalid_config_error(f"{address} has pending transactions: wait until they are mined.")
    for vault in await find_reachable_vaults(former):
        for token in await vault.tokens():
            if await vault.credit(token, address):
                await former.send(vault.build_withdraw_call(token, new), "Paying out credit")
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
    await former.send(CallContract(new, b"", left), "Moving the ether")
    return left
