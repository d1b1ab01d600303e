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
from hourglass.records.bus_answers import SECOND_MS, BusMessages, drop_discarded_speculation
from hourglass.records.participation_record import message_slot, strip_message
from hourglass.workflow.identifiers import Address, ChainTime, ExecutionId, OperatorSetId
from messages.subjects import (
    PHASES,
    REQUEST_VERBS,
    RESPONSE_VERBS,
    RESPONSES,
    TASK_VERB,
    agent_consumer_name,
    check_subject,
    requests_filter,
    set_token,
)
from messages.wire import Message, decode


async def read_messages(
    bus: StreamReader, requests: Iterable[str], answers: Iterable[str]
) -> AsyncIterator[tuple[Message, float]]:
    """Yield the bus messages on these subjects, each with the Unix time at which the server stored it. Raises BusError.

    All requests come first, followed by all responses. A message is skipped if it cannot be decoded or does not match
    its subject.
    """
    for stream, subjects in ((PHASES, tuple(requests)), (RESPONSES, tuple(answers))):
        async for stored in bus.read(stream.name, subjects):
            try:
                message = decode(stored.data)
                check_subject(message, stored.subject)
            except DecodeError:
                continue
            yield message, stored.at


def read_execution_messages(
    bus: StreamReader, execution_id: ExecutionId, sets: Iterable[OperatorSetId] | None = None
) -> AsyncIterator[tuple[Message, float]]:
    """Yield every message about an execution, optionally only for the operator sets in `sets`. Raises BusError."""
    tokens = ["*"] if sets is None else [set_token(operator_set) for operator_set in sets]

    def subjects(verbs: Sequence[str]) -> list[str]:
        return [f"{verb}.{token}.{execution_id.hex()}.>" for token in tokens for verb in verbs]

    return read_messages(
        bus, subjects([verb for verb in REQUEST_VERBS if verb != TASK_VERB]), subjects(RESPONSE_VERBS)
    )


async def message_loss_cutoff(bus: StreamReader, now: ChainTime, *streams: StreamSpec) -> float:
    """Return the Unix time up to which these streams may have lost messages.

    Messages are lost through expiry, loss of the store, or a full stream. Returns infinity if a stream does not exist.
    Raises BusError.
    """
    since = [await bus.history_complete_since(stream.name) for stream in streams]
    oldest = now - min(stream.max_age_s for stream in streams)
    return max(oldest, *(inf if start is None else start for start in since))


async def read_attempt_messages(bus: StreamReader, attempt: PhaseAttempt) -> BusMessages:
    """Read all bus messages about one attempt. Raises BusError."""
    slot = attempt.slot
    operator_set_token = set_token(attempt.table.operator_set)
    execution_subject = f"{operator_set_token}.{slot.execution_id.hex()}"
    phase = f"{execution_subject}.{slot.phase_index}"
    request = f"{TASK_VERB}.{execution_subject}" if slot.kind is ContractKind.TASK else f"phase.{phase}"
    answers = [f"{verb}.{phase}.*" for verb in RESPONSE_VERBS]
    messages: dict[Message, int] = {}
    async for message, at in read_messages(bus, [request], answers):
        if message_slot(message) == slot:
            messages.setdefault(message, int(at * SECOND_MS))
    return BusMessages(
        attempt,
        drop_discarded_speculation(attempt, messages),
        await message_loss_cutoff(bus, attempt.as_of, PHASES, RESPONSES),
    )


async def read_participation(
    bus: StreamReader, attempts: Iterable[PhaseAttempt], now: ChainTime
) -> dict[Message, int]:
    """Read the bus messages needed to score these attempts. Raises BusError.

    Each message is returned with its time in milliseconds. The bus drops old messages, which could make operators
    wrongly appear silent. An attempt that may have lost messages is therefore read only if its on-chain certificate
    shows who signed.
    """
    lost_until = await message_loss_cutoff(bus, now, RESPONSES)
    scorable = [
        attempt
        for attempt in attempts
        if (attempt.certified is not None and attempt.certified.signers is not None)
        or attempt.started_at > lost_until
    ]
    slots = {attempt.slot for attempt in scorable}
    sets = tuple(sorted({attempt.table.operator_set for attempt in scorable}))
    times: dict[Message, int] = {}
    if sets:
        answers = [f"{verb}.{set_token(operator_set)}.>" for operator_set in sets for verb in RESPONSE_VERBS]
        async for message, at in read_messages(bus, requests_filter(sets), answers):
            stripped = strip_message(message)
            if stripped is not None and message_slot(stripped) in slots:
                times[stripped] = min(int(at * SECOND_MS), times.get(stripped, int(at * SECOND_MS)))
    return times


@dataclass(frozen=True, slots=True)
class AgentStreamPositions:
    """Looks up how far each agent has consumed the request stream, and caches the positions."""

    bus: StreamReader
    operator_set: OperatorSetId
    _seen: dict[Address, ConsumerState | None] = field(default_factory=dict)

    async def explain_missing_response(self, operator: Address, asked_at: float) -> Problem:
        """Explain why an operator did not respond to a request published at `asked_at`. Raises BusError."""
        if operator not in self._seen:
            durable = agent_consumer_name(operator)
            subjects = requests_filter((self.operator_set,))
            self._seen[operator] = await self.bus.consumer_state(PHASES.name, durable, subjects)
        consumer = self._seen[operator]
        if consumer is None:
            return Problem(Reason.NOT_RECEIVED.code, Source.BUS, "the bus has no record of its agent")
        if consumer.since > asked_at:
            # The consumer is newer than the request. An earlier consumer, since lost by the server, may have received
            # it.
            return Problem(Reason.NO_ANSWER.code, Source.BUS)
        if consumer.last is None:
            return Problem(Reason.NOT_RECEIVED.code, Source.BUS, "its agent has never received a message")
        reason = Reason.NOT_RECEIVED if consumer.last < asked_at else Reason.NO_ANSWER
        return Problem(reason.code, Source.BUS, "its agent last received a message", consumer.last)
