"""Attacks on a `watch`: false actions, and a relayer that replays, delays and reorders ticks."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from random import Random

from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.devtools.simulator.adversary.coalition import Claim, Coalition
from hourglass.devtools.simulator.watch_target import FORWARDER, SWEEP, TARGET, encode_serve
from hourglass.devtools.simulator.workflows import WATCH_GAS_LIMIT, watch_workflow
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.testing.fakes.chain.ledger import BASE_FEE_WEI, ENOUGH_FEE_WEI, ENOUGH_GAS, Ledger
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex
from hourglass.workflow.limits import MAX_ACTION_BYTES
from hourglass.workflow.streams.actions import Action, decode_action, encode_action
from hourglass.workflow.streams.latest import StreamValue

RELAY_INTERVAL_RANGE_S = (0.2, 4.0)
RECENT_TICKS = 8
"""The number of latest ticks from which the relayer usually chooses. They reach beyond the forwarder's maximum age."""
FORGE_PROBABILITY = LOW_GAS_PROBABILITY = 0.1


def falsify_action(signed: bytes, slot: ObservationSlot, ledger: Ledger) -> bytes:
    """Return an observation or a result with another action. All Byzantine nodes choose the same for a tick."""
    random = Random(slot.execution_id + slot.tick.to_bytes(4))
    streamed = StreamValue.decode(signed, None, 2**16)
    # Rounding lets nodes that respond in different blocks choose the same one.
    other = ledger.get_block(ledger.head.number // 8 * 8) or ledger.latest_block
    invented = Action(
        (Call(TARGET, encode_serve(b"\0")),),
        FORWARDER,
        other.header.number,
        other.header.hash,
        WATCH_GAS_LIMIT,
    )
    true = invented
    with suppress(ValueError):
        true = decode_action(streamed.value) or invented
    actions = (
        Action(),
        replace(true, calls=invented.calls),
        replace(true, calls=true.calls[:1] + invented.calls),
        replace(true, calls=(Call(TARGET, encode_serve(b"\0", selector=SWEEP)),)),
        replace(true, block=invented.block, block_hash=invented.block_hash),
        replace(true, block=BlockNumber(true.block + 1)),
        replace(true, gas_limit=random.choice((1, 2**32 - 1))),
        replace(true, forwarder=TARGET),
    )
    encoded = encode_action(true)
    values = (*map(encode_action, actions), encoded[:-1], encoded.ljust(MAX_ACTION_BYTES + 1, b"\0"))
    return signed[: len(signed) - len(streamed.value)] + random.choice(values)


@dataclass(slots=True)
class ActionRelayer:
    """Submits ticks with calls at random times and in any order. It sees each signature as soon as it is published."""

    account: Account
    coalition: Coalition
    random: Random
    trace: Callable[[str], None]
    _proofs: dict[Claim, StreamProof] = field(default_factory=dict)
    """The certified ticks with calls, in the order in which they appeared. They include those of other forks."""

    async def relay_for(self, duration_s: float) -> None:
        """Submit one or two ticks at a time until the duration has passed."""
        with suppress(TimeoutError):
            async with asyncio.timeout(duration_s):
                while True:
                    await asyncio.sleep(self.random.uniform(*RELAY_INTERVAL_RANGE_S))
                    self._collect_ticks()
                    claims = list(self._proofs)[-self.random.choice((1, RECENT_TICKS, RECENT_TICKS, 1_000)) :]
                    for claim in self.random.sample(claims, min(2, len(claims))):
                        self._submit(claim)

    def _collect_ticks(self) -> None:
        state = self.coalition.ledger.latest_block.state
        watch = watch_workflow()
        threshold = watch.definition.phases[0].consensus_threshold
        for execution_id, execution in state.executions.items():
            if state.workflows[execution.workflow_id].definition_hash != watch.definition_hash:
                continue
            for claim in self.coalition.certifiable_claims(execution_id, PhaseIndex(0), threshold):
                if claim.slot.tick and claim not in self._proofs and (proof := self._prove(claim)):
                    self._proofs[claim] = proof

    def _prove(self, claim: Claim) -> StreamProof | None:
        """Return a proof with all available signatures, or None for an idle or malformed value."""
        slot = claim.slot
        executions = self.coalition.ledger.latest_block.state.executions
        try:
            signed = StreamValue.decode(claim.result)
            number = list(executions).index(slot.execution_id) + 1
        except ValueError:
            return None
        if not signed.value or (certificate := self.coalition.build_certificate(claim)) is None:
            return None
        initiator = executions[slot.execution_id].initiator
        return StreamProof(
            1, number, initiator, slot.attempt, slot.tick, slot.round, signed, certificate.encode()
        )

    def _submit(self, claim: Claim) -> None:
        ledger = self.coalition.ledger
        proof = self._proofs[claim]
        if self.random.random() < FORGE_PROBABILITY:
            false = falsify_action(claim.result, claim.slot.observation_slot, ledger)
            proof = self._prove(claim._replace(result=false)) or proof
        gas = WATCH_GAS_LIMIT if self.random.random() < LOW_GAS_PROBABILITY else ENOUGH_GAS
        plan = TransactionPlan(ledger.next_nonce(self.account.address), gas, ENOUGH_FEE_WEI, BASE_FEE_WEI)
        self.trace(f"RELAY tick {proof.tick} of execution {proof.execution_number}, with {gas} gas")
        with suppress(ChainError):
            ledger.submit(build_update_call(FORWARDER, proof), plan, self.account)
