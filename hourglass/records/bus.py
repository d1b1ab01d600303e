"""Reads the messages about phase attempts that the bus still retains."""

from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass, field
from math import inf

from hourglass.bus.port import ConsumerState, StreamReader, StreamSpec
from hourglass.certificate.slots import ContractKind
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.records.answers import Problem, Source
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus_answers import SECOND_MS, BusMessages, to_last_question
from hourglass.records.participation_record import bare, slot_of
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, OperatorSetId
from messages.subjects import (
    PHASES,
    REQUEST_VERBS,
    RESPONSE_VERBS,
    RESPONSES,
    TASK_VERB,
    agent_consumer,
    check_subject,
    requests_filter,
    set_token,
)
from messages.wire import Message, decode


async def messages_on(
    bus: StreamReader, requests: Iterable[str], answers: Iterable[str]
) -> AsyncIterator[tuple[Message, float]]:
    """Yield the requests and then the responses on these subjects, each with the Unix time at which the server stored
    it.

    Skips messages that cannot be decoded or do not match their subject. Raises BusError.
    """
    for stream, subjects in ((PHASES, tuple(requests)), (RESPONSES, tuple(answers))):
        async for kept in bus.read(stream.name, subjects):
            try:
                message = decode(kept.data)
                check_subject(message, kept.subject)
            except DecodeError:
                continue
            yield message, kept.at


def about_execution(
    bus: StreamReader, execution_id: ExecutionId, sets: Iterable[OperatorSetId] | None = None
) -> AsyncIterator[tuple[Message, float]]:
    """Yield every message about an execution, optionally only for the operator sets in `sets`. Raises BusError."""
    tokens = ["*"] if sets is None else [set_token(one) for one in sets]

    def subjects(verbs: Sequence[str]) -> list[str]:
        return [f"{verb}.{token}.{execution_id.hex()}.>" for token in tokens for verb in verbs]

    return messages_on(
        bus, subjects([verb for verb in REQUEST_VERBS if verb != TASK_VERB]), subjects(RESPONSE_VERBS)
    )


async def forgotten_until(bus: StreamReader, now: ChainTime, *streams: StreamSpec) -> float:
    """Return the Unix time up to which these streams may have lost messages.

    Messages are lost through expiry, loss of the store, or a full stream. Returns infinity if a stream does not exist.
    Raises BusError.
    """
    since = [await bus.remembers_since(stream.name) for stream in streams]
    oldest = now - min(stream.max_age_s for stream in streams)
    return max(oldest, *(inf if one is None else one for one in since))


async def messages_about(bus: StreamReader, attempt: PhaseAttempt) -> BusMessages:
    """Read all bus messages about one attempt. Raises BusError."""
    slot, members = attempt.slot, set_token(attempt.table.operator_set)
    about = f"{members}.{slot.execution_id.hex()}"
    phase = f"{about}.{slot.phase_index}"
    request = f"{TASK_VERB}.{about}" if slot.kind is ContractKind.TASK else f"phase.{phase}"
    answers = [f"{verb}.{phase}.*" for verb in RESPONSE_VERBS]
    said: dict[Message, int] = {}
    async for message, at in messages_on(bus, [request], answers):
        if slot_of(message) == slot:
            said.setdefault(message, int(at * SECOND_MS))
    return BusMessages(
        attempt, to_last_question(attempt, said), await forgotten_until(bus, attempt.as_of, PHASES, RESPONSES)
    )


async def participation_in(
    bus: StreamReader, attempts: Iterable[PhaseAttempt], now: ChainTime
) -> dict[Message, int]:
    """Read the messages needed to score these attempts, with their timestamps in milliseconds. Raises BusError.

    The bus may have dropped some messages of older attempts, which would make operators appear silent. Such attempts
    are skipped and left to participation records, unless the chain shows who signed.
    """
    until = await forgotten_until(bus, now, RESPONSES)
    known = [
        one
        for one in attempts
        if (one.certified is not None and one.certified.signers is not None) or one.started_at > until
    ]
    slots = {one.slot for one in known}
    sets = tuple(sorted({one.table.operator_set for one in known}))
    found: dict[Message, int] = {}
    if sets:
        answers = [f"{verb}.{set_token(one)}.>" for one in sets for verb in RESPONSE_VERBS]
        async for message, at in messages_on(bus, requests_filter(sets), answers):
            kept = bare(message)
            if kept is not None and slot_of(kept) in slots:
                found[kept] = min(int(at * SECOND_MS), found.get(kept, int(at * SECOND_MS)))
    return found


@dataclass(frozen=True, slots=True)
class AgentPositions:
    """Looks up how far each agent has consumed the request stream, and caches the positions."""

    bus: StreamReader
    _seen: dict[Address, ConsumerState | None] = field(default_factory=dict)

    async def problem_of(self, who: Address, asked_at: float) -> Problem:
        """Explain why an operator did not respond to a request published at `asked_at`. Raises BusError."""
        if who not in self._seen:
            self._seen[who] = await self.bus.last_seen(PHASES.name, agent_consumer(who))
        seen = self._seen[who]
        if seen is None:
            return Problem(Reason.NOT_RECEIVED.code, Source.BUS, "the bus has no record of its agent")
        if seen.since > asked_at:
            # The consumer is newer than the request. An earlier consumer, since lost by the server, may have received
            # it.
            return Problem(Reason.NO_ANSWER.code, Source.BUS)
        if seen.last is None:
            return Problem(Reason.NOT_RECEIVED.code, Source.BUS, "its agent has never received a message")
        reason = Reason.NOT_RECEIVED if seen.last < asked_at else Reason.NO_ANSWER
        return Problem(reason.code, Source.BUS, "its agent last received a message", seen.last)
