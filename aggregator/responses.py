"""Receives operators' responses from the bus, validates and counts them, and routes each to its session."""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.attempt.events import AttestationReceived, ObservationReceived, RefusalReceived
from aggregator.metrics import AggregatorMetrics
from aggregator.operator_intake import OperatorIntake
from aggregator.session_driver import Answer
from aggregator.work.phases import PhaseWork
from hourglass.bus.port import Bus, Delivery
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.common.logger import RepeatedLines
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, Tick
from messages.subjects import RESPONSES, aggregator_consumer, answers_of, check_subject, responses_filter
from messages.types import Attestation, Observation, Refusal
from messages.wire import MAX_ANSWER_BYTES, Message, decode

ResponseHandler = Callable[[Attestation | Observation | Refusal], Reason | None]
"""Processes an operator's response. Returns the reason for rejecting it, or None."""

RECEIVED: Mapping[type[Message], Callable[[Any], Answer]] = {
    Attestation: AttestationReceived,
    Observation: ObservationReceived,
    Refusal: RefusalReceived,
}

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class Answers:
    """Consumes operators' responses from the bus and routes them. Use it only from the event loop."""

    bus: Bus
    me: Address
    metrics: AggregatorMetrics
    sessions: dict[ContractKind, PhaseWork]
    """The jobs that run sessions, by the contract kind of their slots."""
    handlers: Mapping[ContractKind, ResponseHandler] = field(default_factory=dict)
    """Extensions' handlers for the other contract kinds."""
    intake: OperatorIntake = field(default_factory=OperatorIntake)
    refused: Counter[Reason] = field(default_factory=Counter)
    repeated: RepeatedLines = field(default_factory=RepeatedLines)

    async def receive_all(self) -> None:
        """Consume and route responses until cancelled."""
        durable = aggregator_consumer(self.me)
        subscription = self.bus.subscribe(RESPONSES.name, durable, responses_filter(), only=self._wanted)
        async with subscription as deliveries:
            async for delivery in deliveries:
                self._receive(delivery)
                await delivery.ack()

    def _wanted(self, waiting: int) -> tuple[str, ...]:
        """Return subject filters that exclude throttled operators, or an empty tuple if none is throttled."""
        now = asyncio.get_running_loop().time()
        if self.intake.is_calm(waiting, now):
            return ()
        drivers = (driver for work in self.sessions.values() for driver in work.known())
        tables = {id(driver.session.terms.table): driver.session.terms.table for driver in drivers}
        members = {member.hex() for table in tables.values() for member in table.members}
        ignored = self.intake.ignored(members, waiting, now)
        return answers_of(members - ignored) if ignored else ()

    def _receive(self, delivery: Delivery) -> None:
        now = asyncio.get_running_loop().time()
        self.intake.count(delivery.subject, len(delivery.data), now)
        for work in self.sessions.values():
            if work.left_to_others.has(delivery.subject, now):
                return
        if len(delivery.data) > MAX_ANSWER_BYTES:
            self._refuse(
                Reason.OVERSIZED,
                delivery.subject,
                f"The message has {len(delivery.data)} bytes, which exceeds the limit for a response.",
            )
            return
        try:
            message = decode(delivery.data)
            check_subject(message, delivery.subject)
        except DecodeError as error:
            self._refuse(error.reason, delivery.subject, error.detail)
            return
        self.metrics.heard(message)
        received = RECEIVED.get(type(message))
        if received is None:
            self._refuse(
                Reason.UNKNOWN_MESSAGE,
                delivery.subject,
                "The message is not an attestation, observation or refusal.",
            )
        else:
            self._route(received(message), delivery.subject, delivery.traceparent)

    def _route(self, response: Answer, subject: str, traceparent: str | None) -> None:
        slot = response.message.slot
        slot = (slot if isinstance(slot, ObservationSlot) else slot.observation_slot).at_tick(Tick(0))
        if (handler := self.handlers.get(slot.kind)) is not None:
            reason = handler(response.message)
        else:
            work = self.sessions.get(slot.kind)
            reason = Reason.WRONG_CONTRACT if work is None else work.route(response, slot, traceparent)
        if reason is not None:
            self._refuse(reason, subject, "")

    def _refuse(self, reason: Reason, subject: str, detail: str) -> None:
        self.refused[reason] += 1
        operator = subject.rpartition(".")[2]
        if times := self.repeated.times((reason, operator)):
            log.info("answer refused", reason=reason.code, subject=subject, detail=detail, times=times)
