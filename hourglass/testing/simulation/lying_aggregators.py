"""Lying aggregators: production aggregators whose messages and transactions are changed."""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum
from random import Random
from typing import TypeVar

from hourglass.bus.port import Bus
from hourglass.certificate.digests import SignedObservation, inputs_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.ticks import CertifiedTick
from hourglass.chain.calls import Account, Batch, Call, CallContract, SubmitPhaseResult
from hourglass.chain.deliveries.port import DeliverResult
from hourglass.chain.schedules.port import StartOccurrence
from hourglass.errors import BusError
from hourglass.testing.simulation.lying_operators import Spoken, wrong
from hourglass.workflow import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address, InputsHash, Round
from messages.subjects import subject_of
from messages.types import PhaseRequest, Proposal, ReportRequest, SeriesProposal, TickCertificate, digest_of
from messages.wire import Message, decode, encode

AnyProposal = TypeVar("AnyProposal", Proposal, SeriesProposal)


class AggregatorLie(Enum):
    """The possible lies of an aggregator."""

    HONEST = "for once, nothing"
    SILENCE = "it withholds the message, or the certificate"
    OTHER_PAYLOAD = "it asks with another payload than the chain's"
    FALSE_CERTIFICATE = "it asks ahead for what follows from a result that nobody has signed"
    OTHER_INPUTS = "it names inputs that the chain does not hold"
    LEFT_OUT = "it leaves observations, or ticks, out"
    FRIENDS = "it proposes what lying operators observed, and nothing else"
    INVENTED = "it puts a value into an operator's mouth"
    STRANGER = "it lets somebody observe who is no operator"
    TWO_PROPOSALS = "it makes two different proposals in one round"
    OTHER_ROUND = "it proposes in a round that is not its own"
    ALTERED_TICK = "it gives a certified tick another value"
    FALSE_RESULT = "it submits another result than was signed"


ABOUT_ANYTHING = (AggregatorLie.HONEST, AggregatorLie.SILENCE, AggregatorLie.OTHER_INPUTS)
LIES_ABOUT: dict[type[Message], tuple[AggregatorLie, ...]] = {
    PhaseRequest: (*ABOUT_ANYTHING, AggregatorLie.OTHER_PAYLOAD, AggregatorLie.FALSE_CERTIFICATE),
    ReportRequest: (AggregatorLie.HONEST, AggregatorLie.SILENCE, AggregatorLie.FALSE_RESULT),
    TickCertificate: (*ABOUT_ANYTHING, AggregatorLie.ALTERED_TICK),
    SeriesProposal: (*ABOUT_ANYTHING, AggregatorLie.LEFT_OUT, AggregatorLie.ALTERED_TICK),
    Proposal: (
        *ABOUT_ANYTHING,
        AggregatorLie.LEFT_OUT,
        AggregatorLie.FRIENDS,
        AggregatorLie.INVENTED,
        AggregatorLie.STRANGER,
        AggregatorLie.TWO_PROPOSALS,
        AggregatorLie.OTHER_ROUND,
    ),
}
STRANGER = Address(b"\x5a" * 20)
REMEMBERED = 4
FISHES_S = 1.0
"""The seconds between two attempts to get a second signature."""


@dataclass(slots=True)
class LyingAggregator:
    """A lying aggregator with its own account."""

    account: Account
    random: Random
    friends: frozenset[Address]
    """The lying operators."""
    tell: Callable[[str], None]
    """Called for each lie, for the trace."""
    withholds: bool = field(init=False)
    """Whether it withholds every certificate, so that another aggregator must take over."""
    ask_early: Callable[[PhaseRequest], ReportRequest | None] = lambda _: None
    """The request for a report of a phase that is still open."""
    _proposed: deque[Proposal] = field(default_factory=lambda: deque(maxlen=REMEMBERED))

    def __post_init__(self) -> None:
        self.withholds = self.random.random() < 0.5

    def says(self, subject: str, data: bytes) -> Spoken:
        """The messages that it sends instead of an honest aggregator's."""
        honest = decode(data)
        lie = self.random.choice(LIES_ABOUT[type(honest)])
        self.tell(lie.name)
        if lie is AggregatorLie.SILENCE:
            return []
        said = self._said(lie, honest)
        if isinstance(honest, PhaseRequest) and (early := self.ask_early(honest)) is not None:
            said.append(early)
        if isinstance(honest, Proposal):
            self._proposed.append(honest)
        return [(str(subject_of(one)), encode(one)) for one in said]

    async def fish(self, bus: Bus) -> None:
        """Repeat each proposal with one observation less, as a restarted operator may sign a second time."""
        while True:
            await asyncio.sleep(FISHES_S)
            if not self._proposed:
                continue
            one = self._less(self._proposed.popleft())
            with suppress(BusError):
                await bus.publish(str(subject_of(one)), encode(one))

    def submits(self, call: Call) -> Call:
        """The transaction that it sends instead."""
        if not isinstance(call, Batch | SubmitPhaseResult | DeliverResult | StartOccurrence):
            return call
        lies = (
            (AggregatorLie.SILENCE,)
            if self.withholds
            else (AggregatorLie.HONEST, AggregatorLie.SILENCE, AggregatorLie.FALSE_RESULT)
        )
        lie = self.random.choice(lies)
        self.tell(lie.name)
        match lie, call:
            case AggregatorLie.SILENCE, _:
                return CallContract(self.account.address, b"")
            case AggregatorLie.FALSE_RESULT, SubmitPhaseResult():
                return replace(call, result=wrong(call.result))
            case AggregatorLie.FALSE_RESULT, Batch((first, *others)):
                return replace(call, calls=(replace(first, result=wrong(first.result)), *others))
            case AggregatorLie.FALSE_RESULT, DeliverResult() | StartOccurrence():
                # Replaces an event by one that never happened.
                return replace(call, data=wrong(call.data))
            case _:
                return call

    def _said(self, lie: AggregatorLie, message: Message) -> list[Message]:
        match lie, message:
            case AggregatorLie.OTHER_PAYLOAD, PhaseRequest():
                return [replace(message, payload=message.payload + b"!")]
            case AggregatorLie.FALSE_CERTIFICATE, PhaseRequest() if message.certified:
                return [_falsely_certified(message, message.certified)]
            case (
                AggregatorLie.OTHER_INPUTS,
                PhaseRequest() | Proposal() | SeriesProposal() | TickCertificate(),
            ):
                return [replace(message, inputs_hash=InputsHash(self.random.randbytes(32)))]
            case AggregatorLie.FALSE_RESULT, ReportRequest():
                return [replace(message, result=wrong(message.result))]
            case AggregatorLie.ALTERED_TICK, TickCertificate():
                return [replace(message, certified=_altered(message.certified))]
            case AggregatorLie.ALTERED_TICK, SeriesProposal() if message.certified:
                altered = (*message.certified[:-1], _altered(message.certified[-1]))
                return [self._signed(replace(message, certified=altered))]
            case _, Proposal():
                return list(self._proposals(lie, message))
            case AggregatorLie.LEFT_OUT, SeriesProposal() if message.certified:
                kept = tuple(one for one in message.certified if self.random.random() < 0.5)
                return [self._signed(replace(message, certified=kept))]
            case _:
                return [message]

    def _proposals(self, lie: AggregatorLie, honest: Proposal) -> list[Proposal]:
        some = tuple(one for one in honest.observations if self.random.random() < 0.6)
        match lie:
            case AggregatorLie.LEFT_OUT:
                return [self._signed(replace(honest, observations=some))]
            case AggregatorLie.FRIENDS:
                theirs = tuple(one for one in honest.observations if one.operator in self.friends)
                return [self._signed(replace(honest, observations=theirs))] if theirs else [honest]
            case AggregatorLie.INVENTED:
                invented = tuple(
                    replace(one, value=abi.encode(["uint256"], [7])) for one in honest.observations
                )
                return [self._signed(replace(honest, observations=invented))]
            case AggregatorLie.STRANGER:
                value = abi.encode(["uint256"], [10**30])
                stranger = SignedObservation(STRANGER, value, bytes(65))
                return [self._signed(replace(honest, observations=(*honest.observations, stranger)))]
            case AggregatorLie.TWO_PROPOSALS:
                return [self._signed(replace(honest, observations=some)), honest]
            case AggregatorLie.OTHER_ROUND:
                slot = honest.slot.observation_slot.in_round(Round(honest.slot.round + 1))
                return [self._signed(replace(honest, slot=slot))]
            case _:
                return [honest]

    # ── How ───────────────────────────────────────────────────────────────────────────────────────────

    def _less(self, proposal: Proposal) -> Proposal:
        less = list(proposal.observations)
        del less[self.random.randrange(len(less))]
        return self._signed(replace(proposal, observations=tuple(less)))

    def _signed(self, proposal: AnyProposal) -> AnyProposal:
        return replace(proposal, signature=self.account.sign(digest_of(proposal)))


def _falsely_certified(message: PhaseRequest, certified: tuple[PhaseCertificate, ...]) -> PhaseRequest:
    """The same request as if the latest phase had another result."""
    *others, last = certified
    false = last._replace(result=wrong(last.result))
    results = tuple(
        (index, false.result if index == false.phase_index else result)
        for index, result in message.dependency_results
    )
    return replace(
        message,
        certified=(*others, false),
        dependency_results=results,
        inputs_hash=inputs_hash(message.payload, results, message.trigger_data),
    )


def _altered(tick: CertifiedTick) -> CertifiedTick:
    return replace(tick, value=b"\0" + bytes(WORD_BYTES))
