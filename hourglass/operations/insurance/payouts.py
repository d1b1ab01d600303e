"""Settles insured executions, and withdraws what buyers and underwriters are owed."""

from collections.abc import Sequence

from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ConfigError
from hourglass.extensions.insurance.contract import EvmCover, build_account_call
from hourglass.operations.pay.credit import Credit, find_reachable_vaults, read_credits
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId


async def settle_execution(payer: Payer, covers: Sequence[EvmCover], execution_id: ExecutionId) -> None:
    """Settle an execution in each contract that still insures it. Any account may. Raises ChainError."""
    for cover in covers:
        if await cover.insured_amount_wei(execution_id):
            await payer.send(cover.build_call("settle", execution_id))


async def withdraw_owed(payer: Payer, covers: Sequence[EvmCover]) -> int:
    """Withdraw the payer's payouts, premiums and released deposits. Return their sum in wei. Raises ChainError."""
    total_wei = 0
    for cover in covers:
        if amount := await cover.withdrawable_wei(payer.address):
            await payer.send(cover.build_call("withdraw"))
            total_wei += amount
    return total_wei


async def collect_fee_refunds(payer: Payer, vault: Address | None) -> list[Credit]:
    """Withdraw the refunds for the payer's insured executions from one fee vault, or from all. Raises ChainError."""
    try:
        account = await (await EvmCover.find(payer.chain)).buyer_account_address(payer.address)
    except ConfigError:
        return []
    vaults = await find_reachable_vaults(payer) if vault is None else [FeeVault(payer.chain, vault)]
    refunds = await read_credits(vaults, account)
    for credit in refunds:
        arguments = str(credit.vault.address), str(credit.token or ZERO_ADDRESS)
        await payer.send(build_account_call(account, "collect", *arguments))
    return refunds
