"""Receives operators' responses from the bus, validates and counts them, and routes each to its session."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.attempt.events import AttestationReceived, ObservationReceived, RefusalReceived
from aggregator.metrics import AggregatorMetrics
from aggregator.operator_intake import OperatorIntake
from aggregator.session_driver import ResponseEvent
from aggregator.work.phases import PhaseWork
from hourglass.bus.port import Bus, Delivery
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.slots import ContractKind, ObservationSlot
from hourglass.common.logger import LogRateLimiter
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, Tick
from messages.subjects import (
    RESPONSES,
    aggregator_consumer_name,
    check_subject,
    operator_response_filters,
    responses_filter,
)
from messages.types import Attestation, Observation, Refusal
from messages.wire import MAX_RESPONSE_BYTES, Message, decode

ResponseHandler = Callable[[Attestation | Observation | Refusal], Reason | None]
"""Processes an operator's response. Returns the reason for rejecting it, or None."""

EVENT_FOR_MESSAGE: Mapping[type[Message], Callable[[Any], ResponseEvent]] = {
    Attestation: AttestationReceived,
    Observation: ObservationReceived,
    Refusal: RefusalReceived,
}

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class ResponseRouter:
    """Consumes operators' responses from the bus and routes them. Use it only from the event loop."""

    bus: Bus
    me: Address
    metrics: AggregatorMetrics
    sessions: dict[ContractKind, PhaseWork]
    """The jobs that collect operators' signatures, keyed by the `ContractKind` that each job serves."""
    handlers: Mapping[ContractKind, ResponseHandler] = field(default_factory=dict)
    """The response handler for each `ContractKind` that has no job in `sessions`."""
    list_other_tables: Callable[[], Iterable[AnyTable]] = tuple
    """Returns the tables of reports and handovers, whose operators may be in no running phase."""
    intake: OperatorIntake = field(default_factory=OperatorIntake)
    refused: Counter[Reason] = field(default_factory=Counter)
    repeated: LogRateLimiter = field(default_factory=LogRateLimiter)

    async def receive_all(self) -> None:
        """Consume and route responses until cancelled."""
        durable = aggregator_consumer_name(self.me)
        subscription = self.bus.subscribe(
            RESPONSES.name, durable, responses_filter(), only=self._subject_filters
        )
        async with subscription as deliveries:
            async for delivery in deliveries:
                self._receive(delivery)
                await delivery.ack()

    def _subject_filters(self, waiting: int) -> tuple[str, ...]:
        """Return subject filters that exclude throttled operators, or an empty tuple if none is throttled."""
        now = asyncio.get_running_loop().time()
        if self.intake.is_uncongested(waiting, now):
            return ()
        drivers = (driver for work in self.sessions.values() for driver in work.all_drivers())
        tables = {id(driver.session.terms.table): driver.session.terms.table for driver in drivers}
        tables |= {id(table): table for table in self.list_other_tables()}
        members = {member.hex() for table in tables.values() for member in table.members}
        ignored = self.intake.throttled_operators(members, waiting, now)
        return operator_response_filters(members - ignored) if ignored else ()

    def _receive(self, delivery: Delivery) -> None:
        now = asyncio.get_running_loop().time()
        self.intake.count_message(delivery.subject, len(delivery.data), now)
        for work in self.sessions.values():
            if work.failover.observe_response(delivery.subject, now):
                return
        if len(delivery.data) > MAX_RESPONSE_BYTES:
            self._reject(
                Reason.OVERSIZED,
                delivery.subject,
                f"The message has {len(delivery.data)} bytes, which exceeds the limit for a response.",
            )
            return
        try:
            message = decode(delivery.data)
            check_subject(message, delivery.subject)
        except DecodeError as error:
            self._reject(error.reason, delivery.subject, error.detail)
            return
        self.metrics.count_message(message)
        received = EVENT_FOR_MESSAGE.get(type(message))
        if received is None:
            self._reject(
                Reason.UNKNOWN_MESSAGE,
                delivery.subject,
                "The message is not an attestation, observation or refusal.",
            )
        else:
            self._route(received(message), delivery.subject, delivery.traceparent)

    def _route(self, response: ResponseEvent, subject: str, traceparent: str | None) -> None:
        slot = response.message.slot
        slot = (slot if isinstance(slot, ObservationSlot) else slot.observation_slot).at_tick(Tick(0))
        if (handler := self.handlers.get(slot.kind)) is not None:
            reason = handler(response.message)
        else:
            work = self.sessions.get(slot.kind)
            reason = Reason.WRONG_CONTRACT if work is None else work.route(response, slot, traceparent)
        if reason is not None:
            self._reject(reason, subject, "")

    def _reject(self, reason: Reason, subject: str, detail: str) -> None:
        self.refused[reason] += 1
        operator = subject.rpartition(".")[2]
        if times := self.repeated.count_if_due((reason, operator)):
            log.info("answer refused", reason=reason.code, subject=subject, detail=detail, times=times)
