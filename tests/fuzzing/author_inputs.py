"""What authors, handlers and keys put into bytes: triggers, plans, results, certificates, points."""

from random import Random
from typing import Any

from fuzzing.changes import below, some_tree
from fuzzing.engine import Target
from fuzzing.forms import WORDS, Form
from support import samples
from support.cases.certificates import Case, table_of
from support.cases.ecdsa import EcdsaCase, ecdsa_table_of
from support.cases.triggers import DEPENDENCIES, TriggerCases

from hourglass.bls.curve import G1_GENERATOR, G2_GENERATOR, G1Point, G2Point
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.ecdsa_table import EcdsaCertificate
from hourglass.errors import PointError
from hourglass.workflow.conditions.trigger_conditions import TriggerConditionType, TriggerError
from hourglass.workflow.conditions.trigger_encoding import decode as decode_trigger
from hourglass.workflow.conditions.trigger_encoding import encode as encode_trigger
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import VALUE_TYPES
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainTime,
    ExecutionId,
    MessageHash,
    PhaseIndex,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phase_payload import PhasePayload
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import (
    Series,
    decode_continuous_metadata,
    decode_series,
    encode_continuous_metadata,
    encode_series,
)

MESSAGE = MessageHash(bytes(range(32)))
STAKE = [(StakeWeight(5),)]
PAYLOAD = PhasePayload(
    definition_hash=b"\xdd" * 32,
    execution_id=ExecutionId(b"\xee" * 32),
    phase_index=PhaseIndex(2),
    phase_name="sum",
    phase_type=PhaseType.AGGREGATION,
    attempt=Attempt(1),
    tick=Tick(0),
    deadline=ChainTime(1_700_000_600),
    operator=Address(b"\x0a" * 20),
    payload=b"hi",
    results=((PhaseIndex(0), b"\x01"), (PhaseIndex(1), None)),
    trigger_data=b"data",
    metadata=b"m",
)
HEAD = len(PAYLOAD.encode()) % 32
"""What stands before a payload's words."""
PAYLOAD_FORM = Form(lambda data: data[HEAD:], lambda words: PAYLOAD.encode()[:HEAD] + words, WORDS.change)
CONDITION, CHILDREN = ("uint8", "bytes"), ("bytes[]",)


def _condition(data: bytes) -> list[Any]:
    """A trigger as a tree: its type, and its parameters or children."""
    kind, params = abi.decode(CONDITION, data)
    match TriggerConditionType(kind):
        case TriggerConditionType.ALL | TriggerConditionType.ANY:
            return [kind, [_condition(child) for child in abi.decode(CHILDREN, params)[0]]]
        case TriggerConditionType.NOT:
            return [kind, {"child": _condition(params)}]
        case _:
            return [kind, params]


def _to_condition(tree: Any) -> bytes:
    match tree:
        case [kind, list(children)]:
            return abi.encode(CONDITION, [kind, abi.encode(CHILDREN, [list(map(_to_condition, children))])])
        case [kind, {"child": child}]:
            return abi.encode(CONDITION, [kind, _to_condition(child)])
        case [kind, params]:
            return abi.encode(CONDITION, [kind, params])
        case _:
            raise ValueError("it has no type")


def _other_condition(random: Random, tree: Any) -> Any:
    """Changed in one place, or inside another condition: so that they get too deep, too many and too large."""
    if random.random() < 0.9:
        return some_tree(random, tree)
    around = (TriggerConditionType.NOT, TriggerConditionType.ALL, TriggerConditionType.ANY)[below(random, 3)]
    return [int(around), {"child": tree} if around is TriggerConditionType.NOT else [tree, tree]]


VALUES: dict[Any, tuple[Any, ...]] = {
    int: (0, -(2**255)),
    bool: (True, False),
    str: ("text", "é"),
    bytes: (b"", b"raw"),
    list[int]: ([], [1, -2, 3]),
    list[bytes]: ([], [b"", b"x" * 40]),
    list[str]: ([], ["é", "x" * 40]),
}


def _conditions(count: int) -> tuple[bytes, ...]:
    cases = TriggerCases(Random(0))
    return tuple(encode_trigger(cases.condition()) for _ in range(count))


def _series() -> tuple[bytes, ...]:
    values = {Tick(1): b"\x01" * 32, Tick(3): b"two"}
    return encode_series(Series(3, values, stopped=True)), encode_series(Series(0, {}))


def _value_targets() -> tuple[Target, ...]:
    return tuple(
        Target(
            f"value_{kind.name.replace('[', '_of_').strip(']')}",
            kind.decode,
            (ValueError,),
            WORDS,
            tuple(kind.encode(value) for value in VALUES[python_type]),
            kind.encode,
            is_canonical=True,
        )
        for python_type, kind in VALUE_TYPES.items()
    )


TARGETS = (
    Target(
        "trigger",
        lambda data: decode_trigger(data, DEPENDENCIES),
        (TriggerError,),
        Form(_condition, _to_condition, _other_condition),
        _conditions(60),
        encode_trigger,
        is_canonical=True,
    ),
    Target("series", decode_series, (ValueError,), WORDS, _series(), encode_series, is_canonical=True),
    Target(
        "continuous_plan",
        decode_continuous_metadata,
        (ValueError,),
        WORDS,
        (
            encode_continuous_metadata(300, 12, "median"),
            encode_continuous_metadata(300, 0, "stake_weighted_median"),
        ),
        lambda plan: encode_continuous_metadata(plan.interval_s, plan.updates, plan.reducer),
        is_canonical=True,
    ),
    Target(
        "phase_payload",
        PhasePayload.decode,
        (ValueError,),
        PAYLOAD_FORM,
        (PAYLOAD.encode(),),
        PhasePayload.encode,
        is_canonical=True,
    ),
    *_value_targets(),
    Target(
        "certificate",
        Certificate.decode,
        (ValueError,),
        WORDS,
        (Case(table_of(3, STAKE), (0,), MESSAGE).certificate.encode(),),
        Certificate.encode,
    ),
    Target(
        "ecdsa_certificate",
        EcdsaCertificate.decode,
        (ValueError,),
        WORDS,
        (EcdsaCase(ecdsa_table_of(3, STAKE, bytes(32)), (0, 2), MESSAGE).certificate.encode(),),
        EcdsaCertificate.encode,
    ),
    Target(
        "g1_point",
        G1Point.from_bytes,
        (PointError,),
        WORDS,
        (G1_GENERATOR.to_bytes(), (-G1_GENERATOR).to_bytes()),
        G1Point.to_bytes,
        is_canonical=True,
    ),
    Target(
        "g2_point",
        lambda data: G2Point.from_bytes(data, samples.BACKEND),
        (PointError,),
        WORDS,
        (G2_GENERATOR.to_bytes(), (-G2_GENERATOR).to_bytes()),
        G2Point.to_bytes,
        is_canonical=True,
    ),
)
