"""Operators that have much to do are not asked more often for it: on virtual time, with one queue of requests."""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from support import samples

from aggregator.attempt.events import (
    AttestationReceived,
    ChainTimeAdvanced,
    Event,
    ObservationReceived,
    RefusalReceived,
    SessionOpened,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.timing import TimingConfig
from hourglass.chain.calls import Call
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.triggers import at_block
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.phases import PhaseType
from messages.types import PhaseRequest
from messages.wire import decode

LENGTH_S = 3_600
REQUEST_S = 0.1
"""How long a request keeps the operators busy, a repeated one included."""
FEW, MANY = 10, 100
WATCHED_S = 600.0
"""For so long nothing meets the condition."""
EVERYBODY = range(len(samples.OPERATORS))
ANSWERS: dict[PhaseType, list[Event]] = {
    PhaseType.IMMEDIATE: [AttestationReceived(samples.attestation(index, b"result")) for index in EVERYBODY],
    PhaseType.COORDINATION: [
        ObservationReceived(samples.observation_message(index, 1)) for index in EVERYBODY
    ],
    PhaseType.CONDITIONAL: [
        RefusalReceived(samples.refusal(index, Reason.CONDITION_UNMET.code)) for index in EVERYBODY
    ],
}


@dataclass
class Operators:
    """All of them, as a bus: they answer one request after the other."""

    answers: list[Event]
    asked: int = 0
    drivers: dict[int, SessionDriver] = field(default_factory=dict)
    _queue: asyncio.Queue[SessionDriver] = field(default_factory=asyncio.Queue)

    async def publish(self, driver: int, data: bytes) -> None:
        if isinstance(decode(data), PhaseRequest):
            self.asked += 1
            self._queue.put_nowait(self.drivers[driver])
        else:
            self.drivers[driver].close()  # it has proposed: all have observed

    async def run_handler(self) -> None:
        while True:
            driver = await self._queue.get()
            await asyncio.sleep(REQUEST_S)
            for answer in self.answers:
                driver.put(answer)


def requests_per_phase(kind: PhaseType, phases: int) -> float:
    operators = Operators(ANSWERS[kind])

    def opened(number: int, pace: TimingConfig) -> SessionDriver:
        class Bus:
            async def publish(self, _subject: str, data: bytes, _traceparent: str | None = None) -> None:
                await operators.publish(number, data)

        async def send(_: Call) -> Any:
            operators.drivers[number].close()

        condition = encode(at_block(1_000_000)) if kind is PhaseType.CONDITIONAL else b""
        started = replace(samples.STARTED, deadline=ChainTime(samples.STARTED_AT + LENGTH_S))
        me = samples.AGGREGATORS[0]
        terms = AttemptContext(
            *(me.address, samples.OBSERVATION_SLOT, started, samples.STARTED_AT),
            samples.phase(kind, timeout_s=LENGTH_S, trigger_condition=condition),
            *(samples.PAYLOAD, (), None, samples.TABLE, (me.address,)),
        )
        bus: Any = Bus()
        driver = SessionDriver(
            PhaseSession(terms, pace), SessionDependencies(bus, send, me, samples.BACKEND), StepTimes()
        )
        for event in (SessionOpened(), ChainTimeAdvanced(samples.STARTED_AT)):
            driver.put(event)
        return driver

    async def main() -> None:
        pace = TimingConfig(grace_s=0.0)
        operators.drivers = {number: opened(number, pace) for number in range(phases)}
        working = asyncio.create_task(operators.run_handler())
        if kind is PhaseType.CONDITIONAL:
            for driver in operators.drivers.values():
                asyncio.get_running_loop().call_later(WATCHED_S, driver.close)
        await asyncio.gather(*(driver.run() for driver in operators.drivers.values()))
        working.cancel()

    run_simulated(main, 0)
    return operators.asked / phases


@pytest.mark.parametrize("kind", ANSWERS)
def test_no_phase_is_asked_for_more_often_because_there_are_many(kind: PhaseType) -> None:
    few, many = requests_per_phase(kind, FEW), requests_per_phase(kind, MANY)
    assert many <= 2 * few
