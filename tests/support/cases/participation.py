"""Ended attempts, and what may have been said about them: by the honest, the late, the wrong, and by forgers."""

from dataclasses import replace
from functools import cache

from hypothesis import strategies as st
from support import samples
from support.cases.ecdsa import secret
from support.cases.evidence import ECDSA_TABLE

from hourglass.bls.signatures import sign
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.operator_table import CurveType
from hourglass.certificate.slots import Slot
from hourglass.records.attempt import CertifiedResult, PhaseAttempt
from hourglass.records.participation_record import strip_message
from hourglass.records.standings import ClassifiedAttempt, classify_attempt
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ChainTime, Round
from hourglass.workflow.phases import PhaseType
from messages.types import Attestation
from messages.wire import Message

RESULT, OTHER = b"the result", b"another"
MINED_S = 5
"""After the start."""
TABLES: tuple[AnyTable, ...] = (samples.TABLE, ECDSA_TABLE)
MEMBERS = range(5)


def entropy(size: int) -> bytes:
    """Good enough where nobody tries to foresee it."""
    return b"\x5e" * size


def ms(seconds: float) -> int:
    """So long after the attempt's start, as a bus tells it."""
    return int((samples.STARTED_AT + seconds) * 1_000)


IN_TIME = ms(1)


def attempt(
    signers: tuple[int, ...] | None = (0, 1, 2),
    table: AnyTable = samples.TABLE,
    phase_type: PhaseType = PhaseType.IMMEDIATE,
    result: bytes = RESULT,
    round: int = 0,
) -> PhaseAttempt:
    """With a certificate of these; None: it timed out."""
    certified = None
    if signers is not None:
        whom = frozenset(table.operators[number].address for number in signers)
        certified = CertifiedResult(Round(round), result, ChainTime(samples.STARTED_AT + MINED_S), whom)
    return samples.attempt(
        phase=samples.phase(phase_type),
        table=table,
        status=PhaseStatus.TIMED_OUT if certified is None else PhaseStatus.COMPLETED,
        as_of=ChainTime(samples.DEADLINE + 1),
        certified=certified,
    )


def answer(
    number: int, result: bytes = RESULT, table: AnyTable = samples.TABLE, slot: Slot = samples.SLOT
) -> Attestation:
    """Properly signed by a member of the table."""
    who = table.operators[number].address
    digest = table.digest(message_hash(slot, table.operator_set, samples.INPUTS, result))
    if table is ECDSA_TABLE:
        signature = sign_digest(secret(number), digest)
    else:
        signature = sign(samples.KEYS[number], digest, samples.BACKEND).to_bytes()
    return Attestation(
        slot, table.operator_set, who, samples.INPUTS, table.reference_timestamp, result, signature
    )


def judged(one: PhaseAttempt, said: dict[Message, int]) -> ClassifiedAttempt:
    """Everybody's standing."""
    return classify_attempt(one, said, entropy)


def _kept(message: Message) -> Message:
    kept = strip_message(message)
    assert kept is not None
    return kept


REQUEST = _kept(samples.request())


def refused(number: int, table: AnyTable = samples.TABLE, code: str = "handler_failed") -> Message:
    """Nobody signs that."""
    made = samples.refusal(number, code)
    return _kept(replace(made, operator=table.operators[number].address))


tables = st.sampled_from(TABLES)
times = st.integers(0, 2 * samples.TIMEOUT_S * 10).map(lambda tenths: ms(tenths / 10))
members = st.sampled_from(MEMBERS)


@st.composite
def attempts(draw: st.DrawFn) -> PhaseAttempt:
    """Of either curve, with a quorum's certificate or without."""
    whom = st.sets(members, min_size=1).map(lambda found: tuple(sorted(found)))
    return attempt(draw(st.none() | whom), draw(tables))


@cache
def _answers(curve: CurveType) -> tuple[Attestation, ...]:
    (table,) = (one for one in TABLES if one.curve is curve)
    return tuple(answer(number, result, table) for number in MEMBERS for result in (RESULT, OTHER))


def honest(table: AnyTable) -> st.SearchStrategy[dict[Message, int]]:
    """What members of this table really signed."""
    return st.dictionaries(st.sampled_from(_answers(table.curve)), times, max_size=8)


@st.composite
def forged(draw: st.DrawFn, table: AnyTable) -> dict[Message, int]:
    """In a member's name, with a signature that is another's, of something else, or none at all."""
    number, result = draw(members), draw(st.sampled_from((RESULT, OTHER)))
    real = answer(number, result, table)
    other = answer((number + 1) % len(MEMBERS), result, table)
    elsewhere = answer(number, result + b"!", table)
    size = len(real.signature)
    signatures = st.sampled_from((other.signature, elsewhere.signature)) | st.binary(
        min_size=size, max_size=size
    )
    forgery = replace(real, signature=draw(signatures))
    return {} if forgery == real else {forgery: draw(times)}
