"""Models of `GuardedStreamFeed` and `GasDeposits`: the limits that honest parties can run into."""

from dataclasses import dataclass, field, replace

from hourglass.certificate.certification import decode_certificate
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.workflow import abi
from hourglass.workflow.feed_updates import decode_price
from life.launch import DAY, OPERATOR_SET, STALENESS_S

UPDATE_GAS = 330_000
"""The gas of one reimbursed update, from `hourglass bench gas`."""


def encode_view(name, data, views):
    """Answer a call with `views[function](*arguments)`. The model reverts for any other function."""
    contract = load_contract(name)
    try:
        function, arguments = contract.decode_call(data)
        view = views[function]
    except (ValueError, KeyError):
        raise revert_error("unknown") from None
    values = view(*arguments) if callable(view) else (view,)
    return abi.encode(contract._functions[function].outputs, values)


@dataclass(frozen=True)
class Feed:
    """It has no halts, because a life's prices stay within the bounds."""

    address: bytes
    table_overlap_s: int
    min_stake: int
    max_table_age_s: int
    max_age_s: int
    price: int = 0
    time: int = 0

    def view(self, data, now):
        views = {
            "stored": lambda: (self.price, self.time),
            "withinBounds": True,
            "rejectedAt": 0,
            "maxChange": 1_000,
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
        if proof.signed.time <= self.time:
            return self
        self.verify(state, proof, now)
        return replace(self, price=decode_price(proof.signed).price, time=proof.signed.time)

    def verify(self, state, proof, now):
        latest = state.tables[OPERATOR_SET][-1]
        timestamp = decode_certificate(latest, proof.certificate).reference_timestamp
        if proof.signed.time + self.max_age_s < now:
            raise revert_error("TooOld", proof.signed.time)
        if timestamp + self.table_overlap_s < latest.reference_timestamp:
            raise revert_error("OldTable", latest.reference_timestamp, timestamp)
        if timestamp + self.max_table_age_s < now:
            raise revert_error("TableExpired", timestamp, timestamp + self.max_table_age_s)
        if timestamp + STALENESS_S < now:
            raise revert_error("CertificateStale")
        if (total := state.table(OPERATOR_SET, timestamp).total_weights[0]) < self.min_stake:
            raise revert_error("TooLittleStake", self.min_stake, total)


@dataclass(frozen=True)
class GasDeposit:
    """One sponsor's deposit for one feed, shared by two listed relayers."""

    balance: int
    per_day: int
    max_gas_price: int
    relayers: tuple
    max_gas: int
    interval_s: int
    paid_at: int = 0
    spent: dict = field(default_factory=dict)
    """The wei paid, by day and relayer."""

    def available(self, now, relayer=None):
        today = sum(self.spent.get((now // DAY, each), 0) for each in self.relayers)
        left = min(self.balance, self.per_day - today)
        if relayer is None:
            return left
        half = min(self.per_day, self.balance + today) // 2
        return min(left, max(0, half - self.spent.get((now // DAY, relayer), 0)))

    def view(self, data, now):
        account = self.balance, self.available(now), self.per_day, self.max_gas_price, self.relayers
        views = {
            "accountOf": lambda _: account,
            "targetOf": lambda *_: (self.max_gas, self.interval_s, self.paid_at, True),
            "shareOf": lambda _sponsor, _feed, relayer: (self.available(now, relayer), False),
        }
        return encode_view("GasDeposits", data, views)

    def transact(self, state, data, sender, now, gas_price_wei):
        _, address, proof = load_contract("GasDeposits").decode_arguments("updateFeed", data)
        due_at, cost = self.paid_at + self.interval_s, UPDATE_GAS * gas_price_wei
        if now < due_at:
            raise revert_error("PaidTooRecently", due_at)
        if gas_price_wei > self.max_gas_price:
            raise revert_error("GasPriceAboveCap", self.max_gas_price, gas_price_wei)
        if (feed := state.models[address].updated(state, proof, now)) is state.models[address]:
            raise revert_error("FeedNotAdvanced", address)
        if cost > self.available(now, sender):
            raise revert_error("GasDepositTooSmall", self.available(now, sender), cost)
        paid = replace(self.after_paying(sender, cost, now), paid_at=max(due_at, min(feed.time, now)))
        return {address: feed, GAS_DEPOSITS: paid}

    def after_paying(self, relayer, cost, now):
        key = now // DAY, relayer
        return replace(
            self, balance=self.balance - cost, spent={**self.spent, key: self.spent.get(key, 0) + cost}
        )
