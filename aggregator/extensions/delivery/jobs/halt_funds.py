"""Checks in advance that an aggregator's account could pay for halting a feed during a gas spike."""

from hourglass.chain.calls import FeeQuote
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.fees.gas_deposits import GasAccount
from hourglass.chain.fees.gas_reserves import HALT_GAS, plausible_cap_wei, spike_base_fee_wei
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.workflow.identifiers import Address

BALANCE_TTL_S = 300.0
"""Seconds for which a read of the account's balance is reused."""


class HaltFunds:
    """The balance and spending limits of an aggregator's account on one chain, checked before a gas spike."""

    def __init__(self, sender: TransactionSender) -> None:
        self._sender = sender
        self._balance = CachedRead(lambda: sender.chain.balance(sender.account.address), BALANCE_TTL_S)

    async def suffice(self, sponsor: Address, deposit: GasAccount) -> bool:
        """Return True if the account could send a halt that this deposit would reimburse. Raises ChainError."""
        base_fee = spike_base_fee_wei(plausible_cap_wei(self._sender.chain.chain_id, deposit.max_gas_price))
        quote = FeeQuote(base_fee, refunded_tip(base_fee))
        return self._sender.spending.allows_urgent(sponsor, HALT_GAS, quote, await self._balance.read())
