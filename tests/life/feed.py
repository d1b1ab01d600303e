"""Models of `GuardedStreamFeed` and `GasDeposits`: the limits that honest parties can run into.

`test_models.py` compares them with the contracts.
"""

from dataclasses import asdict, dataclass, field, fields, replace
from fractions import Fraction
from math import ceil, floor

from hourglass.certificate.certification import decode_certificate
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.workflow.encoding import abi
from hourglass.workflow.streams.feed_updates import decode_price
from life.launch import DAY, OPERATOR_SET

UPDATE_GAS = 330_000
"""The gas of one reimbursed update, from `hourglass bench gas`."""


def encode_view(name, data, views):
    """Answer a call with `views[function](*arguments)`. The model reverts for any other function."""
    contract = load_contract(name)
    try:
        function, arguments = contract.decode_call(data)
        view = views[function]
    except ValueError, KeyError:
        raise revert_error("unknown") from None
    values = view(*arguments) if callable(view) else (view,)
    return abi.encode(contract._functions[function].outputs, values)


@dataclass(frozen=True)
class Feed:
    """A feed of positive prices, whose guard never stops and whose policy trusts every release."""

    address: bytes
    table_overlap_s: int
    min_stake: int
    max_table_age_s: int
    max_age_s: int
    stale_after_s: int
    max_change: int
    change_period_s: int
    price: int = 0
    time: int = 0
    rejected_at: int = 0
    anchor: int = 0
    opened_at: int = 0

    @property
    def stored(self):
        return (0, 0) if self.rejected_at else (self.price, self.time)

    def allows(self, price, now):
        if not self.price:
            return True
        if periods := (now - self.opened_at) // self.change_period_s:
            return self._nearest(self.price, price, periods) == price
        return price in (self.price, self._nearest(self.anchor, price, 1))

    def _nearest(self, start, price, periods):
        factor = Fraction(10_000 + self.max_change, 10_000) ** periods
        return min(max(price, ceil(start / factor)), floor(start * factor))

    def view(self, data, now):
        views = {
            "stored": lambda: self.stored,
            "withinBounds": lambda price: (self.allows(price, now),),
            "rejectedAt": self.rejected_at,
            "staleAfter": self.stale_after_s,
            "maxChange": self.max_change,
            "allowNonPositive": False,
            "payloadHash": keccak(b""),
            "tableOverlap": self.table_overlap_s,
            "minStake": self.min_stake,
            "maxTableAge": self.max_table_age_s,
            "avs": OPERATOR_SET.avs,
            "operatorSetId": OPERATOR_SET.number,
        }
        return encode_view("GuardedStreamFeed", data, views)

    def transact(self, state, data, sender, now, gas_price_wei):
        (proof,) = load_contract("GuardedStreamFeed").decode_arguments("update", data)
        return {self.address: self.updated(state, proof, now)}

    def updated(self, state, encoded, now):
        proof = StreamProof.decode(encoded)
        if proof.signed.time <= max(self.time, self.rejected_at):
            return self
        self.verify(state, proof, now)
        price = decode_price(proof.signed).price
        if not self.allows(price, now):
            return replace(self, rejected_at=proof.signed.time)
        moved = replace(self, price=price, time=proof.signed.time, rejected_at=0)
        if not (periods := (now - self.opened_at) // self.change_period_s):
            return moved
        anchor = self._nearest(self.price, price, periods - 1) if self.price else price
        return replace(moved, anchor=anchor, opened_at=now)

    def verify(self, state, proof, now):
        latest = state.tables[OPERATOR_SET][-1]
        timestamp = decode_certificate(latest, proof.certificate).reference_timestamp
        if proof.signed.time + self.max_age_s < now:
            raise revert_error("TooOld", proof.signed.time)
        if timestamp + self.table_overlap_s < latest.reference_timestamp:
            raise revert_error("OldTable", latest.reference_timestamp, timestamp)
        if timestamp + self.max_table_age_s < now:
            raise revert_error("TableExpired", timestamp, timestamp + self.max_table_age_s)
        if timestamp + latest.max_staleness_s < now:
            raise revert_error("CertificateStale")
        if (total := state.table(OPERATOR_SET, timestamp).total_weights[0]) < self.min_stake:
            raise revert_error("TooLittleStake", self.min_stake, total)


@dataclass(frozen=True)
class Cover:
    """A deposit's settings and records for one feed or forwarder."""

    max_gas: int
    interval_s: int = 0
    reserve: int = 0
    reserve_used: int = 0
    reserve_used_on: int = 0
    update_gas: int = UPDATE_GAS
    paid_at: int = 0
    is_for_actions: bool = False
    """True if the reserve pays whatever the ordinary funds cannot, as a forwarder's does."""

    def paid_from_reserve(self, day):
        return self.reserve_used * (self.reserve_used_on == day)


@dataclass(frozen=True)
class GasDeposit:
    """One sponsor's deposit, shared by several relayers. An interval has no second call.

    The fields that `Cover` has too apply to every target that is not in `covers`.
    """

    balance: int
    per_day: int
    max_gas_price: int
    listed: tuple
    max_gas: int
    interval_s: int
    reserve: int = 0
    reserve_used: int = 0
    reserve_used_on: int = 0
    update_gas: int = UPDATE_GAS
    paid_at: int = 0
    is_for_actions: bool = False
    last_payment: int = 0
    spent: dict = field(default_factory=dict)
    """The wei paid within the daily limit, by day and relayer."""
    covers: dict = field(default_factory=dict)
    """The `Cover` of each further service's target."""
    ledger: object = field(default=None, compare=False, repr=False)
    """The source chain, if the deposit pays its state machine's aggregators beside the `listed` accounts."""

    @property
    def relayers(self):
        aggregators = () if self.ledger is None else self.ledger.latest_block.state.aggregators
        return tuple(dict.fromkeys((*self.listed, *aggregators)))

    def cover(self, target=None):
        return self.covers.get(target) or Cover(
            **{each.name: getattr(self, each.name) for each in fields(Cover)}
        )

    def with_cover(self, target, **changes):
        cover = replace(self.cover(target), **changes)
        if target in self.covers:
            return replace(self, covers={**self.covers, target: cover})
        return replace(self, **asdict(cover))

    @property
    def all_reserves(self):
        return self.reserve + sum(each.reserve for each in self.covers.values())

    @property
    def unreserved(self):
        return max(0, self.balance - self.all_reserves)

    def _paid_within_limit(self, day):
        return sum(wei for (paid_on, _), wei in self.spent.items() if paid_on == day)

    def reserve_left(self, now, target=None):
        cover = self.cover(target)
        return min(self.balance, cover.reserve - cover.paid_from_reserve(now // DAY)) if self.per_day else 0

    def paid_on(self, day):
        covers = self.cover(), *self.covers.values()
        return sum(each.paid_from_reserve(day) for each in covers) + self._paid_within_limit(day)

    def available(self, now, relayer=None):
        today = self._paid_within_limit(now // DAY)
        left = max(0, min(self.unreserved, self.per_day - today))
        if relayer is None or len(self.relayers) < 2:
            return left
        half = min(self.per_day, self.unreserved + today) // 2
        return min(left, max(0, half - self.spent.get((now // DAY, relayer), 0)))

    def view(self, data, now):
        def target_of(_, target):
            cover = self.cover(target)
            return cover.max_gas, cover.interval_s, cover.paid_at, True

        def reserve_of(_, target):
            cover = self.cover(target)
            keys = b"calls" if cover.is_for_actions else b""
            return cover.reserve, self.reserve_left(now, target), self.all_reserves, keys, True

        views = {
            "accountOf": lambda _: (
                self.balance,
                self.available(now),
                self.per_day,
                self.max_gas_price,
                self.relayers,
            ),
            "targetOf": target_of,
            "shareOf": lambda _sponsor, _feed, relayer: (self.available(now, relayer), False),
            "reserveOf": reserve_of,
        }
        return encode_view("GasDeposits", data, views)

    def transact(self, state, data, sender, now, gas_price_wei):
        function, (sponsor, address, proof) = load_contract("GasDeposits").decode_call(data)
        cover = self.cover(address)
        due_at, cost = cover.paid_at + cover.interval_s, cover.update_gas * gas_price_wei
        if self.relayers and sender not in self.relayers:
            raise revert_error("RelayerNotSponsored", sponsor, sender)
        if function == "updateFeedFromReserve":
            return self._update_from_reserve(state, state.models[address], proof, cost, now)
        if now < due_at:
            raise revert_error("PaidTooRecently", due_at)
        if gas_price_wei > self.max_gas_price:
            raise revert_error("GasPriceAboveCap", self.max_gas_price, gas_price_wei)
        if (feed := state.models[address].updated(state, proof, now)).stored == state.models[address].stored:
            raise revert_error("FeedNotAdvanced", address)
        rest = max(0, cost - self.available(now, sender))
        if rest > cover.is_for_actions * self.reserve_left(now, address):
            if cost > self.available(now):
                raise revert_error("GasDepositTooSmall", self.available(now), cost)
            raise revert_error("RelayerShareSpent", self.available(now, sender), cost)
        paid = self._after_reserve_payment(address, rest, now).after_paying(sender, cost - rest, now)
        if cover.interval_s:
            paid = paid.with_cover(address, paid_at=max(due_at, min(feed.rejected_at or feed.time, now)))
        return {address: feed, GAS_DEPOSITS: replace(paid, last_payment=cost)}

    def _update_from_reserve(self, state, old, proof, cost, now):
        if not (left := self.reserve_left(now, old.address)):
            raise revert_error("ReserveSpent", old.address)
        new = old.updated(state, proof, now)
        low, high = sorted((old.stored[0], decode_price(StreamProof.decode(proof).signed).price))
        is_large, half = 0 < low < 10 * (high - low), self.cover(old.address).reserve // 2
        if new.stored == old.stored or not (is_large or (0, 0) in (old.stored, new.stored)):
            raise revert_error("UpdateNotUrgent", old.address)
        if (allowance := left if is_large else left - half) <= 0:
            raise revert_error("ReserveSpent", old.address)
        return {
            old.address: new,
            GAS_DEPOSITS: self._after_reserve_payment(old.address, min(cost, allowance), now),
        }

    def after_paying(self, relayer, cost, now):
        key = now // DAY, relayer
        return self._after_debit(cost, spent={**self.spent, key: self.spent.get(key, 0) + cost})

    def _after_reserve_payment(self, target, wei, now):
        if not wei:
            return self
        used = self.cover(target).reserve - self.reserve_left(now, target) + wei
        return self.with_cover(target, reserve_used=used, reserve_used_on=now // DAY)._after_debit(wei)

    def _after_debit(self, wei, **changes):
        return replace(self, balance=self.balance - wei, last_payment=wei, **changes)
