"""Upgrades or rolls back the implementation behind the state machine's proxy."""

from dataclasses import dataclass

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.upgrades import UpgradePlan, current_implementation
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.operations.timelocked import OwnerStep, choose_owner, send_as_owner
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Upgrade:
    """An upgrade whose implementation is deployed."""

    upgrader: Address
    """The account that makes the call."""
    call: CallContract
    step: OwnerStep | None
    """The step that the payer took, or None if it cannot act as the upgrader, which must then send the call."""


async def choose_upgrader(payer: Payer, plan: UpgradePlan) -> Address | None:
    """Return the upgrader through which the payer can act, if any. Raises ConfigError if the upgrade is unsafe."""
    if plan.blocker:
        raise invalid_config_error(plan.blocker)
    return await choose_owner(payer, plan.upgraders)


async def apply_upgrade(payer: Payer, plan: UpgradePlan, own_upgrader: Address | None) -> Upgrade:
    """Deploy what the plan lacks, and take the next step of the upgrade as the result of `choose_upgrader`.

    Raises ConfigError or ChainError, also if the block of the upgrade has another implementation.
    """
    for name, code in plan.missing.items():
        await payer.deploy(name, code)
    upgrader = own_upgrader or plan.upgraders[0]
    call = await plan.build_upgrade_call(payer.chain, upgrader)
    if own_upgrader is None:
        return Upgrade(upgrader, call, None)
    step = await send_as_owner(payer, upgrader, [call])
    if step.is_done and step.receipt is not None:
        await _verify_implementation(payer.chain, plan, step.receipt)
    return Upgrade(upgrader, call, step)


async def _verify_implementation(chain: EvmChain, plan: UpgradePlan, receipt: Receipt) -> None:
    block = await chain.block(receipt.block)
    implementation = None if block is None else await current_implementation(chain, block)
    if implementation != plan.then:
        detail = f"In block {receipt.block} the implementation is {implementation}. Another account may have upgraded."
        raise ChainError(Reason.TRANSACTION_FAILED, detail)
