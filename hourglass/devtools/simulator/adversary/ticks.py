"""Byzantine nodes that race the honest ones in every tick, mostly with valid messages.

Mutated messages test what agents reject. The damage to liveness comes from messages that agents must accept: the choice
of observations, rounds, recipients and timing. Each of these choices is drawn at random.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from random import Random
from typing import NamedTuple

from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.phase_certificates import encode_bitmap
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.unanimity import with_count
from hourglass.devtools.simulator.adversary.actions import falsify_action
from hourglass.devtools.simulator.adversary.coalition import Coalition, Outgoing, encode_outgoing
from hourglass.devtools.simulator.adversary.keyed import falsify_keyed_observation
from hourglass.devtools.simulator.oracle.values import stream_value_count
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, Round, Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import TickValue, decode_continuous_metadata, sends_calls
from messages.subjects import PHASES, RESPONSES
from messages.types import Attestation, Observation, PhaseRequest, Proposal, Refusal, ShortProposal
from messages.wire import Message, decode

KEEP_STRATEGY_PROBABILITY = 0.6
"""The probability that a tick has the previous tick's strategy. Some attacks work only if they are sustained."""
MUTATE_PROBABILITY = 0.2
SHORT_PROBABILITY = 0.4
SHORT_CLAIMS = ("true", "false", "extreme", "miscounted", "stale")
"""The kinds of observation that a short proposal attributes to all operators."""
REFUSAL_REASONS = (Reason.STILL_WORKING, Reason.ENDPOINT_LAGS, Reason.HANDLER_TIMED_OUT)
EXTREME_WORDS = (bytes(WORD_BYTES), b"\x7f" * WORD_BYTES, b"\x80" * WORD_BYTES)


class Strategy(NamedTuple):
    """The coalition's behavior in one tick. A delay is a fraction of the tick's interval, and None means never."""

    falsifies_values: bool
    inverts_stop_votes: bool
    observation_delay: float | None
    attests: bool
    proposal_delay: float | None
    """The delay between an honest observation and the proposal that it prompts."""
    reach: float
    """The probability that a proposal reaches a given agent."""

    @classmethod
    def draw(cls, random: Random) -> Strategy:
        """Draw every choice independently."""

        def delay() -> float | None:
            return random.choice((0.0, 0.0, 0.0, random.random() ** 2, None))

        falsifies, inverts, attests = (random.random() < probability for probability in (0.75, 0.75, 0.5))
        return cls(falsifies, inverts, delay(), attests, delay(), random.choice((1.0, 0.5)))


@dataclass(slots=True)
class TickAdversary:
    """Controls the Byzantine operators' responses to ticks, and proposes with the Byzantine aggregator's key."""

    coalition: Coalition
    hub: MemoryHub
    agents: tuple[str, ...]
    random: Random
    trace: Callable[[str], None]
    only_watches: bool = False
    """True if the ticks of other phases are left to the other adversaries."""
    _strategies: dict[ExecutionId, dict[Tick, Strategy]] = field(default_factory=dict)
    _excluded: dict[bytes, frozenset[str]] = field(default_factory=dict)
    """For each of the adversary's proposals, the agents that do not receive it."""

    def is_withheld(self, agent: str, data: bytes) -> bool:
        """Return True if the message is the adversary's own, and must not reach this agent."""
        return agent in self._excluded.get(data, ())

    # ── Operators ──

    def tamper_with_response(self, subject: str, data: bytes) -> Outgoing | None:
        """Return the messages to publish now in place of a Byzantine agent's response. Return None unless the response
        is for a tick.
        """
        response = decode(data)
        if not isinstance(response, Observation | Attestation) or self._find_phase(response) is None:
            return None
        if self.only_watches and self.random.random() < MUTATE_PROBABILITY:
            return None  # No later period mutates these messages.
        if isinstance(response, Attestation):
            return [(subject, data)] if self._strategy(response.slot.observation_slot).attests else []
        delay = self._strategy(response.slot).observation_delay
        if delay is not None:
            false = self._falsify(response, response.operator)
            self._call_later(response, delay, lambda: self._publish(RESPONSES.name, encode_outgoing(false)))
        return []

    def _falsify(self, true: Observation, operator: Address) -> Observation:
        """Return a Byzantine operator's observation, given the true one."""
        strategy = self._strategy(true.slot)
        value = true.observation.value
        phase = self._find_phase(true)
        if strategy.falsifies_values and phase is not None and sends_calls(phase):
            value = falsify_action(value, true.slot, self.coalition.ledger)
        elif strategy.falsifies_values:
            extreme = value[:-WORD_BYTES] + self.random.choice(EXTREME_WORDS)
            value = falsify_keyed_observation(value, self.random) or extreme
        if strategy.inverts_stop_votes and phase is not None and not phase.is_stream:
            observed = TickValue.decode(value)
            value = replace(observed, stop=not observed.stop).encode()
        signed = self.coalition.re_sign_message(
            replace(true, observation=SignedObservation(operator, value, b""))
        )
        assert isinstance(signed, Observation)
        return signed

    # ── The aggregator ──

    def on_honest_message(self, data: bytes) -> None:
        """React to an honest operator's message, before any honest node has received it."""
        observed = decode(data)
        aggregator = self.coalition.aggregator
        if aggregator is None or not isinstance(observed, Observation) or self._find_phase(observed) is None:
            return
        if (delay := self._strategy(observed.slot).proposal_delay) is not None:
            self._call_later(observed, delay, lambda: self._propose(observed, aggregator.address))

    def _propose(self, prompt: Observation, aggregator: Address) -> None:
        """Propose a random quorum of observations, or claim one, to random agents in one of the aggregator's rounds."""
        slot = prompt.slot
        listed = self.coalition.ledger.latest_block.state.aggregators
        first, second = (
            round
            for round in map(Round, range(2 * len(listed)))
            if round_leader(listed, slot.execution_id, slot.phase_index, round, slot.tick) == aggregator
        )
        round = self.random.choice((first, first, first, second))
        context = slot.in_round(round), prompt.operator_set, prompt.inputs_hash
        proposal: Proposal | ShortProposal
        if self.random.random() < SHORT_PROBABILITY and (claim := self._claim_unanimity(prompt)) is not None:
            proposal = ShortProposal(*context, *claim, aggregator, b"")
        elif (observations := self._choose_quorum(prompt)) is not None:
            proposal = Proposal(*context, observations, aggregator, b"")
        else:
            return
        outgoing = encode_outgoing(self.coalition.re_sign_message(proposal))
        if self.random.random() < MUTATE_PROBABILITY:
            outgoing, _ = self.coalition.mutate_message(*outgoing[0])
        reach = self._strategy(slot).reach
        for _, data in outgoing:
            self._excluded[data] = frozenset(agent for agent in self.agents if self.random.random() >= reach)
        self.trace(f"PROPOSE tick {slot.tick}, round {round}, {type(proposal).__name__}")
        self._publish(PHASES.name, outgoing)

    def _claim_unanimity(self, prompt: Observation) -> tuple[bytes, bytes] | None:
        """Return a bitmap of all operators, and an observation that is true for one, false, miscounted or stale.

        Every honest observation prompts a claim of its own, which splits the operators if they differ.
        """
        slot = prompt.slot
        coalition = self.coalition
        true = prompt.observation.value
        phase = self._find_phase(prompt)
        table = coalition.find_attempt_table(slot)
        if phase is None or table is None:
            return None
        count = (
            max(0, stream_value_count(true) + self.random.choice((-2, -1, 1, 2))) if phase.is_stream else 0
        )
        stale = coalition.observations[slot.at_tick(Tick(slot.tick - 1))].get(prompt.operator, prompt)
        false = self._falsify(prompt, prompt.operator).observation.value
        extreme = true[:-WORD_BYTES] + self.random.choice(EXTREME_WORDS)
        values = {
            "true": true,
            "false": false,
            "extreme": extreme,
            "miscounted": with_count(phase, true, count),
            "stale": stale.observation.value,
        }
        size = len(table.operators)
        return encode_bitmap(range(size), size), values[self.random.choice(SHORT_CLAIMS)]

    def _choose_quorum(self, prompt: Observation) -> tuple[SignedObservation, ...] | None:
        """Choose the coalition's observations and enough honest ones for a quorum. Return None if there are too few."""
        slot = prompt.slot
        coalition = self.coalition
        phase = self._find_phase(prompt)
        table = coalition.find_attempt_table(slot)
        if phase is None or table is None:
            return None
        seen: Mapping[Address, Observation] = coalition.observations[slot]
        honest = [operator for operator in seen if operator not in coalition.operators]
        self.random.shuffle(honest)
        sizes = [
            size
            for size in range(len(honest) + 1)
            if quorum_reached(
                table.weight_of({*coalition.operators, *honest[:size]}),
                table.total_weights,
                phase.consensus_threshold,
            )
        ]
        if not sizes:
            return None
        chosen = [seen[operator] for operator in honest[: self.random.choice(sizes)]]
        chosen += [self._falsify(prompt, operator) for operator in coalition.operators]
        return tuple(observed.observation for observed in chosen)

    # ── Shared steps ──

    def _strategy(self, slot: ObservationSlot) -> Strategy:
        drawn = self._strategies.setdefault(slot.execution_id, {})
        if slot.tick not in drawn:
            previous = drawn.get(Tick(slot.tick - 1))
            if previous is None or self.random.random() >= KEEP_STRATEGY_PROBABILITY:
                previous = Strategy.draw(self.random)
            drawn[slot.tick] = previous
            self.trace(f"tick {slot.tick}: {previous}")
        return drawn[slot.tick]

    def _find_phase(self, response: Observation | Attestation) -> PhaseDefinition | None:
        """Return the phase of a response to a tick, or None for any other response."""
        phases = self.coalition.ledger.latest_block.state.phases_of(response.slot.execution_id)
        if not phases or not response.slot.tick:
            return None
        phase = phases[response.slot.phase_index]
        is_attacked = sends_calls(phase) if self.only_watches else PLANS[phase.phase_type].ticks
        return phase if is_attacked else None

    def _call_later(self, prompt: Observation, delay: float, action: Callable[[], None]) -> None:
        phase = self._find_phase(prompt)
        assert phase is not None
        interval_s = decode_continuous_metadata(phase.metadata).interval_s
        asyncio.get_running_loop().call_later(delay * interval_s, action)

    def _publish(self, stream: str, messages: Outgoing) -> None:
        for subject, data in messages if self.hub.up else ():
            self.hub.store(stream, subject, data)


def attack_admission(coalition: Coalition, hub: MemoryHub, data: bytes) -> None:
    """Publish false signals of load before an honest message. Some name a nearby tick, which may have been shed."""
    for false in _forge(coalition, decode(data)) if hub.up else ():
        hub.store((PHASES if isinstance(false, PhaseRequest) else RESPONSES).name, *encode_outgoing(false)[0])


def _forge(coalition: Coalition, honest: Message) -> Iterator[Message]:
    random = coalition.random
    slot = honest.slot
    tick = Tick(slot.tick and max(1, slot.tick + random.choice((-1, 0, 0, 1))))
    if isinstance(honest, PhaseRequest):
        yield replace(honest, slot=honest.slot.at_tick(tick), paced=None if honest.paced else 1)
    for operator in coalition.operators:
        if isinstance(honest, PhaseRequest):
            yield Refusal(honest.slot, honest.operator_set, operator, random.choice(REFUSAL_REASONS).code, "")
        elif isinstance(honest, Attestation):
            code_ms = random.choice((None, 0, 2**32 - 1))
            nearby = honest.slot._replace(tick=tick)
            yield coalition.re_sign_message(replace(honest, slot=nearby, operator=operator, code_ms=code_ms))
