"""The bus subjects and streams on which each message is published.

```
phase.<set>.<execution>.<phase>                  PhaseRequest    ┐ stream PHASES
phase.<set>.<report>.0                           ReportRequest   │
phase.<set>.<report>.0                           HandoverRequest │
task.<set>.<hash>                                PhaseRequest    │
propose.<set>.<execution>.<phase>                Proposal        │
propose.<set>.<execution>.<phase>                ShortProposal   │
tick.<set>.<execution>.<phase>                   TickCertificate │
series.<set>.<execution>.<phase>                 SeriesProposal  ┘
observe.<set>.<execution>.<phase>.<operator>     Observation     ┐
attest.<set>.<execution>.<phase>.<operator>      Attestation     │ stream RESPONSES
refuse.<set>.<execution>.<phase>.<operator>      Refusal         ┘
```

<set> is the AVS address in lower-case hexadecimal without 0x, a hyphen, and the operator set's number. <execution> has
64 hexadecimal digits, <phase> is decimal, and <operator> has 40 hexadecimal digits. The operator's address is the last
token, so one permission prevents an operator from impersonating others.

Responses about a TaskMailbox task or a report use phase 0, with the task hash or report ID as <execution>. Report
requests reuse the `phase` verb, because the streams' subjects must be the same in all releases.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from hourglass.bus.port import StreamSpec
from hourglass.certificate.slots import ContractKind
from hourglass.errors import DecodeError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, PhaseIndex
from messages.types import (
    Attestation,
    HandoverRequest,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    ReportRequest,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)
from messages.wire import MAX_MESSAGE_BYTES, Message

VERB_OF = {
    PhaseRequest: "phase",
    ReportRequest: "phase",
    HandoverRequest: "phase",
    Proposal: "propose",
    ShortProposal: "propose",
    TickCertificate: "tick",
    SeriesProposal: "series",
    Observation: "observe",
    Attestation: "attest",
    Refusal: "refuse",
}
RESPONSE_TYPES = (Observation, Attestation, Refusal)
TASK_VERB = "task"
REQUEST_VERBS = ("phase", TASK_VERB, "propose", "tick", "series")
RESPONSE_VERBS = ("observe", "attest", "refuse")
TOKEN_CACHE_SIZE = 1_024
"""Size of the cache of operator set subject tokens."""
MAX_LOGGED_SUBJECT_LENGTH = 200
"""The maximum number of subject characters in an error message. Valid subjects are shorter."""


class Subject(NamedTuple):
    """A parsed bus subject. `operator` is None for messages that aggregators send."""

    verb: str
    operator_set: OperatorSetId
    execution_id: ExecutionId
    phase_index: PhaseIndex
    operator: Address | None = None

    def __str__(self) -> str:
        prefix = f"{self.verb}.{set_token(self.operator_set)}.{self.execution_id.hex()}"
        if self.verb != TASK_VERB:
            prefix = f"{prefix}.{self.phase_index}"
        return prefix if self.operator is None else f"{prefix}.{self.operator.hex()}"

    @classmethod
    def parse(cls, subject: str) -> Subject:
        """Parse a subject. Raises DecodeError(SUBJECT_MISMATCH) if it is not a valid message subject."""
        verb, *tokens = subject.split(".")
        try:
            if verb in RESPONSE_VERBS:
                set_, execution, phase, operator = tokens
                operator_address: Address | None = Address(bytes.fromhex(operator))
            elif verb == TASK_VERB:
                set_, execution = tokens
                phase = "0"
                operator_address = None
            elif verb in REQUEST_VERBS:
                set_, execution, phase = tokens
                operator_address = None
            else:
                raise ValueError("unknown verb")
            avs, _, number = set_.partition("-")
            parsed = cls(
                verb,
                OperatorSetId(Address(bytes.fromhex(avs)), int(number)),
                ExecutionId(bytes.fromhex(execution)),
                PhaseIndex(int(phase)),
                operator_address,
            )
        except ValueError as error:
            truncated = subject[:MAX_LOGGED_SUBJECT_LENGTH]
            raise DecodeError(
                Reason.SUBJECT_MISMATCH, f"The subject {truncated!r} does not match any message type."
            ) from error
        if str(parsed) != subject:
            truncated = subject[:MAX_LOGGED_SUBJECT_LENGTH]
            raise DecodeError(Reason.SUBJECT_MISMATCH, f"The subject {truncated!r} is not in canonical form.")
        return parsed


def subject_of(message: Message) -> Subject:
    """Return the only subject on which this message may be published."""
    slot = message.slot
    verb = VERB_OF[type(message)]
    if slot.kind is ContractKind.TASK and isinstance(message, PhaseRequest):
        verb = TASK_VERB
    operator = message.operator if isinstance(message, RESPONSE_TYPES) else None
    return Subject(verb, message.operator_set, slot.execution_id, slot.phase_index, operator)


def check_subject(message: Message, subject: str) -> None:
    """Raise DecodeError(SUBJECT_MISMATCH) unless the message belongs to the subject on which it arrived."""
    if str(subject_of(message)) != subject:
        Subject.parse(subject)
        raise DecodeError(
            Reason.SUBJECT_MISMATCH, f"The message arrived on {subject}, which does not match its content."
        )


@lru_cache(TOKEN_CACHE_SIZE)
def set_token(operator_set: OperatorSetId) -> str:
    """Format an operator set as a single subject token."""
    return f"{operator_set.avs.hex()}-{operator_set.number}"


MAX_AGE_S = 24 * 3_600
"""Seconds for which the bus keeps a message. One day is enough, because nodes can request older data again."""
MAX_STREAM_BYTES = 1024 * 1024 * 1024
MAX_RESPONSES = 100_000
"""The maximum number of responses that the bus stores.

Each stored response adds up to 1.3 kB of overhead. It also slows down every new subscription by a few microseconds.
"""
MAX_RESPONSES_PER_SUBJECT = 1_024
"""The maximum number of responses that the bus stores per subject, which means per operator and phase.

The limit allows six responses for each of 168 ticks. Above the limit, the bus drops the operator's oldest responses.
One flooding operator therefore cannot delay the others for long.
"""

PHASES = StreamSpec(
    "PHASES",
    tuple(f"{verb}.>" for verb in REQUEST_VERBS),
    MAX_AGE_S,
    MAX_STREAM_BYTES,
    MAX_MESSAGE_BYTES,
)
"""The bus stream that stores aggregators' messages.

It must have no limit per subject. Every aggregator publishes a series' tick certificates once, on the same subject, and
an agent that misses one cannot detect the omission of that tick. A stream's ticks are limited by `messages.retention`.
"""
RESPONSES = StreamSpec(
    "RESPONSES",
    tuple(f"{verb}.>" for verb in RESPONSE_VERBS),
    MAX_AGE_S,
    MAX_STREAM_BYTES,
    MAX_MESSAGE_BYTES,
    MAX_RESPONSES,
    MAX_RESPONSES_PER_SUBJECT,
    in_memory=True,
)
"""The bus stream that stores agents' responses.

Do not change the subjects, maximum age or size limits. Nodes of earlier releases use the same stream, and refuse to
start if these settings differ.
"""
STREAMS = (PHASES, RESPONSES)


def requests_filter(operator_sets: tuple[OperatorSetId, ...]) -> tuple[str, ...]:
    """The subjects that an agent of these operator sets receives."""
    return tuple(
        f"{verb}.{set_token(operator_set)}.>" for operator_set in operator_sets for verb in REQUEST_VERBS
    )


def responses_filter() -> tuple[str, ...]:
    """Return the subject filter with which an aggregator receives all responses.

    With exactly this filter, the NATS server can count pending messages without scanning the stream.
    """
    return (">",)


def operator_response_filters(operators: Iterable[str]) -> tuple[str, ...]:
    """Return subject filters for all responses of these operators, given as hexadecimal subject tokens."""
    return tuple(f"*.*.*.*.{operator}" for operator in sorted(operators))


def agent_consumer_name(operator: Address) -> str:
    """Return the name of the durable bus consumer that remembers which requests an agent has read."""
    return f"agent-{operator.hex()}"


def aggregator_consumer_name(aggregator: Address) -> str:
    """Return the name of the durable bus consumer that remembers which responses an aggregator has read."""
    return f"aggregator-{aggregator.hex()}"


SERVES_METADATA_KEY = "hourglass.serves"
"""The consumer metadata key under which an agent lists the workflow definitions that it can execute.

It is used only to warn authors before they execute a workflow that no operator serves. Agents of earlier releases do
not set it.
"""
ANY_DEFINITION = "*"
"""The metadata value that means that an agent accepts every workflow. Agents with a gRPC performer publish it."""
NO_DEFINITION = "none"
"""The metadata value that means that an agent has no workflow definitions of its own, and runs only releases.

`messages.releases` encodes the states of these releases separately.
"""


def serving_metadata(definitions: Iterable[bytes], takes_anything: bool = False) -> dict[str, str]:
    """Return the bus metadata in which an agent lists the hashes of the workflow definitions that it can run.

    The result is empty if the agent has nothing to list.
    """
    entries = [
        *sorted(definition.hex() for definition in definitions),
        *([ANY_DEFINITION] if takes_anything else []),
    ]
    return {SERVES_METADATA_KEY: ",".join(entries)} if entries else {}


def serves_definition(notes: Mapping[str, str], definition: bytes) -> bool | None:
    """Return whether an agent can run the workflow definition, according to the agent's bus metadata.

    The result is None if the metadata has no list of definitions.
    """
    if SERVES_METADATA_KEY not in notes:
        return None
    return bool({definition.hex(), ANY_DEFINITION} & set(notes[SERVES_METADATA_KEY].split(",")))
