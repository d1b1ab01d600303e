"""Routes feed updates and cross-chain deliveries through `GasDeposits` when the creator's deposit covers them."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from hourglass.chain.calls import CallContract, FeeQuote, Promise
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GasAccount, GasDeposits, GasTarget
from hourglass.chain.fees.gas_reserves import ACTION_KEYS, COST_MARGIN_PERCENT, GasReserve
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import reimbursable_price
from hourglass.common.amounts import format_gwei
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.workflow.identifiers import Address

FORWARDING_GAS = 90_000
"""An allowance for the gas that `GasDeposits` adds to a forwarded call."""
FORWARDING_PERCENT = 50
"""A further allowance, as a share of the call's gas. The contract reads every key of a keyed update, which takes half
as much gas again in release 0.6.0's build.
"""
VALUE_GRACE_S = 30
"""`GasDeposits.VALUE_GRACE`: a paid value may be signed this many seconds before the deposit's interval ends."""


@dataclass(frozen=True, slots=True)
class ReimbursedFeedUpdate(CallContract):
    """A `GasDeposits.updateFeed` call."""

    is_single_use = True
    is_reimbursable = True

    is_allowlisted: bool = field(default=False, compare=False)
    """True if the aggregator would also pay for this update itself, because `feeds_of` lists the creator."""
    sponsor: Address | None = field(default=None, compare=False)
    min_gas: int = field(default=0, compare=False)
    """The least gas limit. A forwarder requires the whole gas limit of its calls, however little they use."""

    @property
    def promise(self) -> Promise:
        """The gas deposit's repayment. No earlier shortfall holds back a halt, whose losses have their own limit."""
        return Promise(None if self.is_allowlisted or self.is_urgent else self.sponsor)


@dataclass(frozen=True, slots=True)
class ReimbursedAction(ReimbursedFeedUpdate):
    """A `GasDeposits.updateFeed` call for a forwarder. It soon expires, so other creators must not keep it out."""

    @property
    def overdraft_account(self) -> Address | None:
        """The owner of the gas deposit."""
        return self.sponsor


@dataclass(frozen=True, slots=True)
class UrgentFeedUpdate(ReimbursedFeedUpdate):
    """A `GasDeposits.updateFeedFromReserve` call."""

    is_essential = True
    is_urgent = True

    @property
    def overdraft_account(self) -> Address | None:
        """The owner of the gas deposit."""
        return self.sponsor


@dataclass(frozen=True, slots=True)
class ReimbursedReport(DeliverReport):
    """A `GasDeposits.deliverReport` call."""

    is_reimbursable = True

    sponsor: Address | None = field(default=None, compare=False, kw_only=True)

    @property
    def promise(self) -> Promise:
        """The gas deposit's repayment."""
        return Promise(self.sponsor)


@dataclass(frozen=True, slots=True)
class Offer:
    """A sponsor's offer to one relayer for the next call to one contract."""

    refusal: str
    """The reason why the sponsor does not pay, or "" if it does."""
    wait_s: int = 0
    """The rest of the sponsor's interval between paid calls."""
    max_gas: int = 0
    """The most gas that the deposit and the remaining daily limit cover at the current gas price."""
    max_call_gas: int = 0
    """The most gas that the sponsor pays for one call to this contract."""
    deposits: Address = GAS_DEPOSITS
    """The `GasDeposits` contract that holds the sponsor's deposit."""
    paid_at: int = 0
    """The start of the sponsor's current interval."""
    has_second_call: bool = False
    """True if the deposit pays this relayer despite `wait_s`, because another relayer opened the interval."""
    account: GasAccount | None = None
    """The sponsor's deposit, if it is meant to pay this relayer for this contract."""
    reserve: GasReserve = field(default_factory=GasReserve)
    """The feed's reserve, if the deposit is meant to pay this relayer."""
    gas_price: int = 0
    chain_id: int = 0
    pays_only_others: bool = False
    """True if the deposit covers this contract, but does not list this relayer."""
    action_reserve: int = 0
    """The size of a forwarder's own reserve, which `reserve` leaves out."""

    @property
    def is_covered(self) -> bool:
        """True if the sponsor has a deposit for this contract, whichever relayers it pays."""
        return self.account is not None or self.pays_only_others

    def from_reserve(self, large_moves: int) -> Offer:
        """Return the reserve's offer for an urgent update with this many large moves."""
        gas = _covered_gas(self.reserve.allowance(large_moves), self.gas_price)
        refusal = "" if gas else "The feed's reserve has nothing left for this update today."
        return replace(self, refusal=refusal, wait_s=0, max_gas=gas)

    def fitting_gas(self, limit: int) -> int:
        """Lower a call's gas limit to what this offer pays for, if it pays at all."""
        if self.refusal or self.wait_s or not self.max_call_gas:
            return limit
        covered = min(self.max_gas, self.max_call_gas) - FORWARDING_GAS
        return min(limit, covered * 100 // (100 + FORWARDING_PERCENT))


@dataclass(slots=True)
class GasReservations:
    """The gas of each sponsor's calls in flight, which neither an offer nor a simulation accounts for."""

    _gas: Counter[Address] = field(default_factory=Counter)

    @contextmanager
    def reserve(self, sponsor: Address, offer: Offer, gas: int) -> Iterator[Offer]:
        """Reserve gas for a forwarded call, and yield the part of the offer that the earlier calls leave."""
        left = replace(offer, max_gas=max(0, offer.max_gas - self._gas[sponsor]))
        reserved = Counter({sponsor: gas + FORWARDING_GAS})
        self._gas += reserved
        try:
            yield left
        finally:
            self._gas -= reserved


def advise_higher_max_gas(chain_id: int) -> str:
    """Return the remedy for a call that needs more gas than a deposit pays for."""
    return (
        "The deposit's owner can raise its cap for one call with "
        f"`hourglass gas cover TARGET --max-gas GAS --chain {chain_id}`."
    )


def _covered_gas(wei: int, price: int) -> int:
    return wei * 100 // (max(price, 1) * (100 + COST_MARGIN_PERCENT))


def evaluate_terms(
    account: GasAccount, target: GasTarget, relayer: Address, quote: FeeQuote, now: int, chain_id: int
) -> Offer:
    """Apply the contract's rules to the next call. A simulation cannot do that, because it has no gas price."""
    price = reimbursable_price(quote)
    if account.relayers and relayer not in account.relayers:
        return Offer(
            f"The gas deposit does not pay the relayer {relayer}. Its owner can list it with "
            f"`hourglass gas limit ETHER --relayer {relayer} --chain {chain_id}`, with a further `--relayer` "
            "for each account that should stay listed."
        )
    if not account.available:
        return Offer("The gas deposit is empty apart from its reserves, or its daily limit is reached.")
    if price > account.max_gas_price:
        cap = format_gwei(account.max_gas_price)
        return Offer(f"Gas costs {format_gwei(price)}, above the gas deposit's cap of {cap}.")
    max_gas = _covered_gas(account.available, price)
    return Offer("", max(0, target.paid_at + target.interval_s - now), max_gas, target.max_gas)


@dataclass(frozen=True, slots=True)
class Reimbursements:
    """Checks which calls of one relayer are reimbursed on one chain. Every method may raise ChainError."""

    chain: Chain
    relayer: Address

    async def offer(self, sponsor: Address, target: Address, *, is_feed: bool = False) -> Offer:
        """Read the sponsor's terms for the next call to `target`. Feed updates are limited to the relayer's share."""
        deposits = await GasDeposits.of_sponsor(self.chain, sponsor)
        settings = await deposits.target(sponsor, target)
        if not settings.max_gas:
            return Offer(f"No gas deposit on chain {self.chain.chain_id} covers {target}.")
        account = await deposits.account(sponsor)
        quote = await self.chain.fees()
        own = account if not account.relayers or self.relayer in account.relayers else None
        is_shared = is_feed and len(account.relayers) > 1 and self.relayer in account.relayers
        share = await deposits.feed_share(sponsor, target, self.relayer) if is_shared else None
        reserve = await deposits.reserve(sponsor, target) if is_feed and own else GasReserve()
        available = account.available if share is None else share.available
        action_reserve = 0
        if deposits.is_shareable and reserve.keys == ACTION_KEYS:
            # `updateFeed` itself draws on a forwarder's reserve, so the node counts it among the ordinary funds.
            available = available + reserve.left
            action_reserve = reserve.size
            reserve = GasReserve(all_reserves=reserve.all_reserves - reserve.size)
        if account.available and not available:
            terms = Offer("This relayer has spent its half of the gas deposit's daily limit.")
        else:
            account = replace(account, available=available)
            terms = evaluate_terms(
                account, settings, self.relayer, quote, deposits.block.timestamp, self.chain.chain_id
            )
        return replace(
            terms,
            max_call_gas=settings.max_gas,
            reserve=reserve,
            gas_price=reimbursable_price(quote),
            chain_id=self.chain.chain_id,
            deposits=deposits.address,
            paid_at=settings.paid_at,
            account=own,
            pays_only_others=own is None,
            action_reserve=action_reserve,
            has_second_call=share is not None and share.has_second_call,
        )

    async def refusal(self, offer: Offer, call: CallContract) -> str:
        """Simulate a call to `GasDeposits`. Return the reason why it would not be paid, or ""."""
        if offer.refusal or offer.wait_s:
            return offer.refusal or f"The gas deposit pays for the next call in {offer.wait_s} s."
        try:
            gas = await self.chain.estimate_gas(call, self.relayer)
        except RevertedError as error:
            remedy = (
                f". {advise_higher_max_gas(self.chain.chain_id)}" if "GasAboveCap" in error.detail else ""
            )
            return f"The gas deposit rejects the call: {error.detail}{remedy}"
        if gas > offer.max_gas:
            return (
                f"The call needs {gas:,} gas, but the gas deposit covers only {offer.max_gas:,} more today."
            )
        return ""
