"""Tracks the balance and spending of the aggregator's account, and checks that it can pay for gas."""

import asyncio
from collections.abc import Awaitable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from prometheus_client.metrics_core import Metric as Family

from aggregator.metrics import BALANCE, CREDITED, GAS, SPENT, UNSPONSORED_SPEND
from aggregator.sending.non_signer_proofs import GasCosts
from hourglass.chain.calls import FeeQuote
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.port import Chain
from hourglass.chain.transactions.measured_gas import submission_gas
from hourglass.chain.transactions.pricing import max_cost_wei, plan_transaction
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import StoragePrices
from hourglass.common.amounts import GWEI_DECIMALS, WEI_PER_ETHER, format_gwei, to_wei
from hourglass.errors import ChainError
from hourglass.monitoring.readiness import CHECK_TIMEOUT_S
from hourglass.reasons import Reason


@dataclass(slots=True)
class AccountBalance:
    """The aggregator account's balance, read from the chain on demand."""

    chain: Chain
    sender: TransactionSender
    balance_wei: int | None = None
    """The last balance that was read, or None before the first successful read."""

    async def refresh(self) -> None:
        """Read the balance from the chain, keeping the previous value if the read fails."""
        balance_wei = await self._read_or_none(self.chain.balance(self.sender.account.address))
        self.balance_wei = self.balance_wei if balance_wei is None else balance_wei

    async def check_funds(self, costs: CachedRead[GasCosts]) -> None:
        """Raise ChainError if the account cannot currently pay for a result submission, or get one mined."""
        _, gas_costs = await asyncio.gather(self.refresh(), self._read_or_none(costs.read()))
        if self.balance_wei is not None and gas_costs is not None:
            self._require_payment(self.balance_wei, gas_costs)
        await self.sender.check_inclusion()

    def _require_payment(self, balance_wei: int, gas_costs: GasCosts) -> None:
        quote, slot_gas = gas_costs
        gas = submission_gas(StoragePrices(slot_gas, code_byte=0), starts=1, settles=False)
        sender = self.sender
        problem = find_payment_error(
            balance_wei, quote, gas, sender.spending.max_fee_gwei, sender.budget_left_wei
        )
        if problem is not None:
            problem.detail = f"{sender.account.address} has {problem.detail}"
            raise problem

    async def check_allowlisted(self) -> None:
        """Raise ChainError if the account is missing from the state machine's aggregator allowlist.

        Agents reject proposals from an aggregator that is not allowlisted.
        """
        me = self.sender.account.address
        listed = await self._read_or_none(self.chain.aggregators())
        if listed is not None and me not in listed:
            raise ChainError(
                Reason.AGGREGATOR_UNLISTED,
                f"The aggregator's account {me} is not on the state machine's aggregator allowlist.",
            )

    async def _read_or_none[T](self, read: Awaitable[T]) -> T | None:
        """Await a chain read and return the result, or None on failure.

        A timeout or an endpoint for the wrong chain also counts as a failure. A separate readiness check reports these
        failures.
        """
        with suppress(ChainError, TimeoutError):
            async with asyncio.timeout(0.9 * CHECK_TIMEOUT_S):
                value = await read
                await self.chain.check_chain_id()
                return value
        return None

    def metric_families(self) -> Iterator[Family]:
        """Yield the balance and spending as metric families."""
        yield BALANCE.with_value(None if self.balance_wei is None else self.balance_wei / WEI_PER_ETHER)
        spending = self.sender.spending
        yield GAS.with_value(spending.gas_used)
        yield SPENT.with_value(spending.spent_wei / WEI_PER_ETHER)
        yield CREDITED.with_value(spending.credited_wei / WEI_PER_ETHER)
        yield UNSPONSORED_SPEND.with_value(spending.third_party_wei / WEI_PER_ETHER)


def find_payment_error(
    balance_wei: int, quote: FeeQuote, gas: int, max_fee_gwei: float, budget_wei: int | None
) -> ChainError | None:
    """Return the error that prevents the account from paying for `gas`, or None if it can pay."""
    cost = gas * (quote.base_fee_wei + quote.priority_fee_wei)
    summary = f"{balance_wei / WEI_PER_ETHER:.4f} ether; a result costs about {cost / WEI_PER_ETHER:.6f}"
    # Ethereum nodes require a balance that covers the maximum fee, even though the actual fee is lower.
    max_fee_wei = to_wei(max_fee_gwei, GWEI_DECIMALS)
    if balance_wei < max_cost_wei(plan_transaction(0, gas, quote, max_fee_wei)):
        return ChainError(Reason.INSUFFICIENT_FUNDS, f"{summary}.")
    if quote.base_fee_wei > max_fee_wei:
        charged = format_gwei(quote.base_fee_wei, 3)
        return ChainError(
            Reason.FEE_TOO_LOW,
            f"{summary}. The chain charges {charged}; the limit is {format_gwei(max_fee_wei)}.",
        )
    if budget_wei is not None and budget_wei < cost:
        return ChainError(
            Reason.SPEND_CAPPED, f"{summary}, and the daily budget allows {budget_wei / WEI_PER_ETHER:.6f}."
        )
    return None
