"""Reads what executions can pay for gas in an `AtCostVault`, and judges whether that is enough for a transaction."""

from dataclasses import dataclass, field
from typing import Protocol

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import PayableGas
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.fees.terms import LOCKED_RESULT_GAS, MARGIN_GAS, Terms
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault_reader import VaultReader
from hourglass.chain.port import Chain
from hourglass.common.amounts import format_gwei
from hourglass.workflow.identifiers import ADDRESS_BYTES, ZERO_ADDRESS, Address, ExecutionId

TOLERATED_GAS = MARGIN_GAS // 2
"""The unpaid gas that a sender accepts, because the margin of the results pays it."""


class Covers(Protocol):
    """The reads that precede a reimbursed transaction. Every method may raise ChainError."""

    async def terms(self) -> Terms | None:
        """Return the terms for new executions, or None unless the current vault charges gas at cost."""
        ...

    async def cover(self, execution: ExecutionId) -> tuple[Address, PayableGas] | None:
        """Return the vault that pays for an execution's gas and how much, or None if no at-cost vault does."""
        ...


@dataclass(slots=True)
class VaultCovers:
    """Implements `Covers` for the current vault and the replaced ones."""

    chain: Chain
    _vaults: dict[Address, VaultReader | None] = field(default_factory=dict)
    """The vaults in the order of their installation. None stands for a vault of an earlier kind."""
    _knows_replaced: bool = False

    async def terms(self) -> Terms | None:
        """Return the terms for new executions, or None unless the current vault charges gas at cost."""
        call = load_contract("WorkflowStateMachine").encode_call("feeVault")
        address = Address((await self.chain.call_latest(self.chain.state_machine, call))[-ADDRESS_BYTES:])
        if address == ZERO_ADDRESS:
            return None
        if address not in self._vaults:
            self._vaults[address] = await self._open(address)
        vault = self._vaults[address]
        return None if vault is None else await vault.terms()

    async def cover(self, execution: ExecutionId) -> tuple[Address, PayableGas] | None:
        """Return the vault that pays for an execution's gas and how much, or None if no at-cost vault does."""
        for vault in filter(None, list(reversed(self._vaults.values()))):
            cover = PayableGas(*await vault.read("coverOf", execution))
            if cover.max_gas_price_wei:
                return vault.address, cover
        if self._knows_replaced:
            return None
        # The execution may have paid a vault that was replaced before this process started.
        numbered = await read_numbered_vaults(self.chain)
        replaced = {address: await self._open(address) for address in numbered if address not in self._vaults}
        self._vaults = replaced | self._vaults
        self._knows_replaced = True
        return await self.cover(execution) if replaced else None

    async def _open(self, address: Address) -> VaultReader | None:
        reader = VaultReader(self.chain, address)
        return reader if await reader.is_at_cost() else None


def least_lock_wei(terms: Terms, base_fee_wei: int) -> int:
    """Return the least that a start at this base fee locks for each phase, whether a balance or its own ether pays."""
    return min(terms.gas_deposit, LOCKED_RESULT_GAS * terms.lock_price_wei(base_fee_wei))


def describe_shortfall(cover: PayableGas, gas: int, gas_price_wei: int) -> str:
    """Return why the cover is not enough for a transaction, or an empty string if it is."""
    paid_price = min(gas_price_wei, cover.max_gas_price_wei)
    least_wei = gas * gas_price_wei - min(TOLERATED_GAS, gas // 4) * paid_price
    if gas * paid_price < least_wei:
        return (
            f"Gas costs {format_gwei(gas_price_wei)}, but the fee vault reimburses at most "
            f"{format_gwei(cover.max_gas_price_wei)}. No top-up helps: the aggregator waits for cheaper gas."
        )
    if cover.amount < least_wei:
        return (
            f"The transaction costs about {ETHER.format_amount(gas * gas_price_wei)} at {format_gwei(gas_price_wei)}, "
            f"but the execution's lock and its payer's balance and budget cover {ETHER.format_amount(cover.amount)}. "
            "The aggregator waits for cheaper gas. If a balance pays for the execution, a top-up helps only if that "
            "balance is low. Once today's costs and locks reach three daily budgets, the transaction needs a higher "
            "budget, or waits for midnight UTC."
        )
    return ""
