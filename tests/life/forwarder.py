"""A model of `StreamForwarder`, which `GasDeposit` pays for as it does for a feed."""

from dataclasses import dataclass, field, replace

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.operations.review.forecast import CONSUMER_GAS
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.workflow.streams.actions import decode_action
from life.feed import Feed, encode_view
from life.launch import OPERATOR_SET

ACTION_GAS = ACTION.gas + CONSUMER_GAS


@dataclass(frozen=True)
class Forwarder(Feed):
    """A forwarder whose guard never stops, whose policy trusts every release, and whose calls succeed."""

    ledger: object = field(default=None, compare=False, repr=False)
    identity: dict = field(default_factory=dict)
    """The values of the views that name the stream."""
    acted_in_block: int = 0
    values: tuple = ()
    """The tick's value of each action."""

    @property
    def stored(self):
        return self.acted_in_block

    @property
    def event(self):
        """The topics and data of the latest action's event."""
        topics = load_contract("StreamForwarder").event_topic("Forwarded"), keccak(self.values[-1])
        return topics, self.time.to_bytes(32)

    def view(self, data, now):
        views = {
            "actedInBlock": self.acted_in_block,
            "maxAge": self.max_age_s,
            "payloadHash": keccak(b""),
            "tableOverlap": self.table_overlap_s,
            "minStake": self.min_stake,
            "maxTableAge": self.max_table_age_s,
            "avs": OPERATOR_SET.avs,
            "operatorSetId": OPERATOR_SET.number,
        }
        return encode_view("StreamForwarder", data, views | self.identity)

    def updated(self, state, encoded, now):
        proof, block = StreamProof.decode(encoded), self.ledger.head.number + 1
        if not (action := decode_action(proof.signed.value)):
            # An idle tick never expires.
            replace(self, max_age_s=now).verify(state, proof, now)
            raise revert_error("NotCalls")
        if action.forwarder != self.address:
            raise revert_error("OtherForwarder", action.forwarder)
        if action.block < self.acted_in_block:
            raise revert_error("AlreadyActed", self.acted_in_block, action.block)
        if action.block >= block or self.ledger.get_block(action.block).header.hash != action.block_hash:
            raise revert_error("ObservedOtherBlock", action.block)
        if proof.signed.time + self.max_age_s < now:
            raise revert_error("CallExpired", proof.signed.time)
        self.verify(state, proof, now)
        values = *self.values, proof.signed.value
        return replace(self, acted_in_block=block, time=proof.signed.time, values=values)
