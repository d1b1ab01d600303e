"""A Byzantine aggregator for the simulator. It runs the production code, tampers with the output, and sends attacks of
its own.

The attacker sees every block and every honest message first. Its own messages arrive before the honest ones.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from random import Random

from agent.rules.checks import observation_slot_of
from aggregator.extensions.fees.calls import SettlePeriod, VaultCall
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.chain.calls import Batch, Call, CallContract, SubmitPhaseResult, SubmitTaskResult
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.adversary.chain_requests import Target, find_targets
from hourglass.devtools.simulator.adversary.coalition import (
    Coalition,
    Outgoing,
    corrupt_result,
    encode_outgoing,
)
from hourglass.devtools.simulator.adversary.fees import FeeAttacker
from hourglass.devtools.simulator.adversary.keyed import falsify_keyed_observation
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedFeedUpdate
from hourglass.extensions.schedules.contracts.port import StartOccurrence
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.workflow.execution.aggregator_order import round_at, round_leader
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Round
from hourglass.workflow.streams.series import TickSchedule
from messages.subjects import PHASES
from messages.types import (
    PhaseRequest,
    Proposal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)
from messages.wire import Message

INITIAL_MUTATIONS = 2
"""Number of mutated requests sent for a new slot, before any honest request."""
REPEAT_ATTACK_PROBABILITY = 0.4
"""The base probability of attacking an open slot again. The actual probability is this value divided by n², where n is
the number of earlier attacks on the slot.
"""
LATE_ATTACK_PROBABILITY = 0.05
"""The probability of attacking an old slot during one pass over the slots. The old slot may already be closed."""
ATTACK_INTERVAL_RANGE_S = (0.2, 6.0)
"""The range of the time between two passes over all open slots."""
FRONT_RUN_PROBABILITY = 0.15
"""The fraction of honest aggregators' messages for which the attacker publishes a mutated copy first."""
UNMUTATED_PROBABILITY = 0.4
"""Fraction of the attacker's own messages that are sent without mutation."""


@dataclass(slots=True)
class ByzantineAggregator:
    """A Byzantine aggregator. It tampers with the output of a production aggregator, and also sends forged messages of
    its own.
    """

    account: Account
    relayer: Account
    """The account from which the attacker submits certificates. A separate account avoids nonce conflicts with the
    production aggregator.
    """
    coalition: Coalition
    hub: MemoryHub
    random: Random
    trace: Callable[[str], None]
    clock: Callable[[], float]
    report_request: Callable[[PhaseRequest], ReportRequest | None] = lambda _: None
    """Builds the request for a phase's cross-chain report, even if the phase has no final result."""
    fees: FeeAttacker = field(init=False)
    withholds: bool = field(init=False)
    """True if the aggregator withholds all submissions, which forces a failover to an honest aggregator."""
    _attacked: dict[tuple[ObservationSlot, bool], PhaseRequest] = field(default_factory=dict)
    _attacks: Counter[tuple[ObservationSlot, bool]] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        self.withholds = self.random.random() < 0.5
        self.fees = FeeAttacker(self.coalition.ledger, self.account, self.random, self.trace)

    # ── The production node's output ──────────────────────────────────────────────────────────────────

    def tamper_with_message(self, subject: str, data: bytes) -> Outgoing:
        """Return the messages to publish in place of the production node's message."""
        self.coalition.mutator.record_message(data)
        return (
            [(subject, data)] if self.random.random() < UNMUTATED_PROBABILITY else self._mutate(subject, data)
        )

    def tamper_with_call(self, call: Call) -> Call:
        """Return a replacement for the aggregator's transaction. The replacement is the original, a no-op, or a copy
        with falsified data.
        """
        if not isinstance(
            call,
            Batch
            | SubmitPhaseResult
            | SubmitTaskResult
            | DeliverResult
            | ReimbursedFeedUpdate
            | StartOccurrence
            | VaultCall,
        ):
            return call
        tactic = "WITHHOLD" if self.withholds else self.random.choice(("HONEST", "WITHHOLD", "FALSIFY"))
        self.trace(tactic)
        match tactic, call:
            case "WITHHOLD", _:
                return CallContract(self.account.address, b"")
            case "FALSIFY", SubmitPhaseResult() | SubmitTaskResult():
                return replace(call, result=corrupt_result(call.result))
            case "FALSIFY", Batch((first, *others)):
                return replace(call, calls=(replace(first, result=corrupt_result(first.result)), *others))
            case "FALSIFY", SettlePeriod():
                return self._falsify_settlement(call)
            case (
                "FALSIFY",
                DeliverResult() | ReimbursedFeedUpdate() | StartOccurrence() | VaultCall(),
            ):
                return replace(call, data=corrupt_result(call.data))
            case _:
                return call

    def _falsify_settlement(self, call: SettlePeriod) -> SettlePeriod:
        """Charge the stream from its first tick again, or report that the first operator missed every tick."""
        meter = load_contract("StreamMeter")
        stream, first_tick, signed, absences = meter.decode_arguments("settle", call.data)
        if first_tick > 1 and self.random.random() < 0.5:
            first_tick = 1
        else:
            absences = sorted((dict(absences) | {0: signed[0]}).items())
        return replace(call, data=meter.encode_call("settle", stream, first_tick, signed, absences))

    # ── The attacker ──────────────────────────────────────────────────────────────────────────────────

    def front_run(self, subject: str, data: bytes) -> None:
        """Occasionally publish a mutated copy of an honest aggregator's message before the original reaches the bus."""
        if self.random.random() < FRONT_RUN_PROBABILITY:
            self._publish(self._mutate(subject, data))

    async def attack_forever(self) -> None:
        """Attack between blocks, at irregular times."""
        while True:
            await asyncio.sleep(self.random.uniform(*ATTACK_INTERVAL_RANGE_S))
            self.attack()

    def attack(self) -> None:
        """Send messages for all new slots and some older ones, and submit their certificates."""
        self.fees.attack()
        for target in list(find_targets(self.coalition, self.account.address, self.clock())):
            request = target.request
            key = request.slot, request.certified is None
            self._attacked[key] = request
            attacks = self._attacks[key]
            if attacks and self.random.random() >= REPEAT_ATTACK_PROBABILITY / attacks**2:
                continue
            self._attacks[key] += 1
            self._send(request, 1 if attacks else INITIAL_MUTATIONS)
            for message in self._follow_up_messages(target):
                self._send(message, 1)
            if not self.withholds:
                self._submit(target)
        if self._attacked and self.random.random() < LATE_ATTACK_PROBABILITY:
            self._attack_closed_slot(self.random.choice(list(self._attacked.values())))

    def _attack_closed_slot(self, request: PhaseRequest) -> None:
        """Attack a slot that has probably closed, and request its report."""
        for message in (request, self.report_request(request)):
            if message is not None:
                self._send(message, 1)

    def _send(self, message: Message, mutations: int) -> None:
        ((subject, data),) = encode_outgoing(message)
        self.coalition.mutator.record_message(data)
        for _ in range(mutations):
            self._publish(self._mutate(subject, data))
        if self.random.random() < UNMUTATED_PROBABILITY:
            self._publish([(subject, data)])

    def _mutate(self, subject: str, data: bytes) -> Outgoing:
        mutated, plays = self.coalition.mutate_message(subject, data)
        self.trace(", ".join(map(str, plays)))
        return mutated

    def _publish(self, messages: Outgoing) -> None:
        if self.hub.up:
            for subject, data in messages:
                self.hub.store(PHASES.name, subject, data)

    def _follow_up_messages(self, target: Target) -> Iterator[Message]:
        """Yield the proposals, report requests and tick certificates built from the collected signatures."""
        if (proposal := self._build_proposal(target)) is not None:
            yield proposal
            # Also in the slots that allow no short form.
            table = self.coalition.find_attempt_table(proposal.slot)
            if table is not None and isinstance(proposal, Proposal):
                yield self.coalition.re_sign_message(ShortProposal.of(proposal, table))
        if (report := self.report_request(target.request)) is not None:
            yield report
        if target.series is not None:
            yield from self._series_messages(target, target.series)

    def _series_messages(self, target: Target, schedule: TickSchedule) -> Iterator[Message]:
        """Yield the latest tick's certificate and a series proposal, even if the series has not finished."""
        slot = target.request.slot
        coalition = self.coalition
        terms = target.request.operator_set, target.request.inputs_hash
        claims = coalition.certifiable_claims(slot.execution_id, slot.phase_index, target.threshold)
        by_tick = {
            claim.slot.tick: claim
            for claim in claims
            if claim.slot.tick and claim.slot.attempt == slot.attempt
        }
        ticks = tuple(filter(None, (coalition.certified_tick(by_tick[tick]) for tick in sorted(by_tick))))
        if ticks:
            yield TickCertificate(slot, *terms, ticks[-1])
        kept = ticks[-1:] if schedule.keeps_latest else ticks
        length = schedule.tick_count
        if schedule.until and ticks:
            # Any certified value may pose as an alarm, or as the evidence that there was none.
            kept = (self.random.choice(ticks),)
            length = self.random.choice((kept[0].tick, length))
        yield coalition.re_sign_message(
            SeriesProposal(self._next_leader_slot(target), *terms, length, kept, self.account.address, b"")
        )

    def _next_leader_slot(self, target: Target) -> Slot:
        """Return the slot of the next round that this aggregator leads, which may be the current round."""
        aggregators = self.coalition.ledger.latest_block.state.aggregators
        slot = target.request.slot
        first = round_at(self.clock() - target.opened_at, target.length_s)
        if target.request.certified is not None:
            first = FIRST_SPECULATIVE_ROUND
        return next(
            slot.in_round(round)
            for round in map(Round, range(first, first + len(aggregators)))
            if round_leader(aggregators, slot.execution_id, slot.phase_index, round, slot.tick)
            == self.account.address
        )

    def _build_proposal(self, target: Target) -> Message | None:
        """Propose a random selection of honest observations together with the coalition's own."""
        request = target.request
        coalition = self.coalition
        own = self._next_leader_slot(target)
        seen = coalition.observations[observation_slot_of(own)]
        honest = [
            observed.observation for operator, observed in seen.items() if operator not in coalition.operators
        ]
        if not honest:
            return None
        chosen = self.random.sample(honest, max(1, len(honest) - self.random.randint(0, 2)))
        extreme = chosen[0].value[:-8] + self.random.choice((bytes(8), b"\xff" * 8))
        extreme = falsify_keyed_observation(chosen[0].value, self.random) or extreme
        chosen += [SignedObservation(operator, extreme, b"") for operator in coalition.operators]
        terms = request.operator_set, request.inputs_hash
        proposal = Proposal(own, *terms, tuple(chosen), self.account.address, b"", request.certified)
        return coalition.re_sign_message(proposal)

    def _submit(self, target: Target) -> None:
        """Submit a random result for this phase or task. Any result with a quorum of signatures may be chosen, whatever
        its round or tick.
        """
        slot = target.request.slot
        claims = self.coalition.certifiable_claims(slot.execution_id, slot.phase_index, target.threshold)
        if not claims:
            return
        claim = self.random.choice(claims)
        certificate = self.coalition.build_certificate(claim)
        assert certificate is not None
        call: Call
        if slot.kind is ContractKind.TASK:
            call = SubmitTaskResult(slot.state_machine, slot.execution_id, claim.result, certificate)
        else:
            call = SubmitPhaseResult(
                slot.execution_id, slot.phase_index, claim.slot.round, claim.result, certificate
            )
        self.trace("SUBMIT")
        self.coalition.ledger.try_send(call, self.relayer)
