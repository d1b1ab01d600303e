"""Starts, cancels and settles insured executions, and withdraws what buyers and underwriters are owed."""

from collections.abc import Sequence
from contextlib import suppress

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.port import ExecutionView
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.insurance.contract import FIRST_VERSION, EvmCover, build_account_call
from hourglass.operations.fees import pay_for_start, plan_start_payment
from hourglass.operations.pay.credit import Credit, find_reachable_vaults, read_credits
from hourglass.operations.payer import Payer
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId


async def start_insured_execution(
    payer: Payer, workflow: RegisteredWorkflow, payload: bytes, amount_wei: int, max_fee: str | None
) -> ExecutionId:
    """Start an insured execution using the cheapest matching offer.

    Raises ConfigError(UNKNOWN_NAME) if no offer matches, and ConfigError(FEE_NOT_MET) if the fee exceeds `max_fee`.
    """
    chain = payer.chain
    fee_wei = 0
    cover = await EvmCover.find(chain)
    offer = await cover.find_cheapest_offer(workflow.workflow_id, amount_wei, payload)
    account = await cover.buyer_account_address(payer.address)
    vault = await FeeVault.find(chain)
    if vault is not None:
        payment = await plan_start_payment(vault, workflow, account, payload, max_fee)
        fee_wei = await pay_for_start(payer.sender, vault, payment, payer.progress, account)
    await _authorize_insurance_account(payer, workflow.creator, account)
    call = cover.build_start_call(offer, amount_wei, payload, fee_wei)
    receipt = await payer.send(call, f"Starting {workflow.definition.name}")
    payer.progress.note(
        f"Covered for {ETHER.format_amount(amount_wei)}: {ETHER.format_amount(offer.premium_wei(amount_wei))}"
    )
    (execution,) = receipt.started_executions
    if vault is not None and await AtCostVault.at(chain, vault.address):
        payer.progress.note(
            f"→ Once it has ended, `hourglass cover claim 0x{execution.hex()}` returns the unused gas deposit."
        )
    return execution


async def _authorize_insurance_account(payer: Payer, creator: Address, account: Address) -> None:
    """Authorize the payer's insurance account to start executions, so that consumer contracts accept their results.

    Only the workflow's creator can grant this authorization. If the payer is only authorized to start executions, a
    note is reported instead.
    """
    deliveries = await open_deliveries(payer.chain, payer.network.chain)
    if deliveries is None or await deliveries.is_sponsored_starter(creator, account):
        return
    if creator == payer.address:
        await payer.send(
            deliveries.build_set_starter_call(account),
            "Authorizing the account that starts insured executions",
        )
        payer.progress.note(f"Consumers now accept the executions that {account} starts for you.")
    elif await deliveries.is_sponsored_starter(creator, payer.address):
        payer.progress.note(
            f"Consumers reject this execution's results until {creator} calls `setStarter({account}, true)` on "
            f"{deliveries.address}."
        )


async def build_insured_cancel_call(
    chain: EvmChain, buyer: Address, execution: ExecutionView
) -> CallContract | None:
    """Build the call that cancels the buyer's insured execution, or return None for any other execution."""
    try:
        account = await (await EvmCover.find(chain)).buyer_account_address(buyer)
    except ConfigError:
        return None
    is_insured = execution.initiator == account
    return build_account_call(account, "cancel", execution.execution_id) if is_insured else None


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


async def find_covers(payer: Payer) -> list[EvmCover]:
    """Return every deployed build of the insurance contract. Raises ChainError."""
    covers = list((await EvmCover.find_earlier(payer.chain)).values())
    with suppress(ConfigError):
        covers.append(await EvmCover.find(payer.chain))
    return covers


async def find_buyer_accounts(payer: Payer) -> list[Address]:
    """Return the contracts that have started the payer's insured executions. Raises ChainError."""
    accounts = [
        await cover.buyer_account_address(payer.address)
        for cover in await find_covers(payer)
        if cover.contract is not FIRST_VERSION.contract
    ]
    return [account for account in accounts if await payer.chain.has_code(account)]


async def is_insured(payer: Payer, execution: ExecutionId) -> bool:
    """Return True if an execution has insurance that is not settled. Raises ChainError."""
    return any([await cover.insured_amount_wei(execution) for cover in await find_covers(payer)])
