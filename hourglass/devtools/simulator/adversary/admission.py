"""Attacks on admission control, whose inputs are unsigned fields, refusals and the timing of signatures."""

from collections.abc import Iterator
from dataclasses import replace

from hourglass.devtools.simulator.adversary.coalition import Coalition, encode_outgoing
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.workflow.identifiers import Tick
from messages.subjects import PHASES, RESPONSES
from messages.types import Attestation, PhaseRequest, Refusal
from messages.wire import Message, decode

REFUSAL_REASONS = (Reason.STILL_WORKING, Reason.ENDPOINT_LAGS, Reason.HANDLER_TIMED_OUT)


def attack_admission(coalition: Coalition, hub: MemoryHub, data: bytes) -> None:
    """Publish false signals of load before an honest message. Some name a nearby tick, which may have been shed."""
    for false in _forge(coalition, decode(data)) if hub.up else ():
        hub.store((PHASES if isinstance(false, PhaseRequest) else RESPONSES).name, *encode_outgoing(false)[0])


def _forge(coalition: Coalition, honest: Message) -> Iterator[Message]:
    random, slot = coalition.random, honest.slot
    nearby = slot._replace(tick=Tick(slot.tick and max(1, slot.tick + random.choice((-1, 0, 0, 1)))))
    if isinstance(honest, PhaseRequest):
        yield replace(honest, slot=nearby, paced=None if honest.paced else 1)
    for operator in coalition.operators:
        if isinstance(honest, PhaseRequest):
            yield Refusal(honest.slot, honest.operator_set, operator, random.choice(REFUSAL_REASONS).code, "")
        elif isinstance(honest, Attestation):
            code_ms = random.choice((None, 0, 2**32 - 1))
            yield coalition.re_sign_message(replace(honest, slot=nearby, operator=operator, code_ms=code_ms))
