"""A release's digest in a workflow definition."""

from dataclasses import replace

import pytest

from agent.performers.reducing import apply_builtin_reducer
from hourglass import Context, Workflow
from hourglass.certificate.digests import definition_hash
from hourglass.errors import DefinitionError, HandlerError
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.release import release_of, with_release
from hourglass.workflow.streams.series import (
    decode_continuous_metadata,
    encode_continuous_metadata,
    tick_schedule_of,
)
from hourglass.workflow.validation import validate

FIRST, SECOND = bytes(range(32)), bytes(32)
REDUCER = abi.encode(["string"], ["median"])
METADATA = [
    (PhaseType.IMMEDIATE, b""),
    (PhaseType.IMMEDIATE, b"x" * 984),
    (PhaseType.CONDITIONAL, b"note"),
    (PhaseType.AGGREGATION, b""),
    (PhaseType.COORDINATION, REDUCER),
    (PhaseType.CONTINUOUS, encode_continuous_metadata(2, 3, "stake_weighted_median")),
    (PhaseType.CONTINUOUS, encode_continuous_metadata(2, 3, "median")),
    (PhaseType.CONTINUOUS, encode_continuous_metadata(1, 0, "stake_weighted_median", keeps_latest=True)),
]


def definition_of(phase_type: PhaseType, metadata: bytes) -> WorkflowDefinition:
    phase = PhaseDefinition("work", phase_type, 60, (), b"", 1, metadata, 0, BasisPoints(6_667))
    return WorkflowDefinition("example", (phase,))


@pytest.mark.parametrize(("phase_type", "metadata"), METADATA, ids=range(len(METADATA)))
def test_digest_round_trips_and_changes_the_hash(phase_type: PhaseType, metadata: bytes) -> None:
    plain = definition_of(phase_type, metadata)
    first, second = with_release(plain, FIRST), with_release(plain, SECOND)
    assert [release_of(definition) for definition in (plain, first, second)] == [None, FIRST, SECOND]
    assert len({definition_hash(definition) for definition in (plain, first, second)}) == 3
    assert with_release(first, SECOND) == second
    assert with_release(first, None) == plain
    if PLANS[phase_type].ticks:
        marked = first.phases[0].metadata
        validate(first)
        assert tick_schedule_of(marked, 0, 60) == tick_schedule_of(metadata, 0, 60)
        assert replace(decode_continuous_metadata(marked), reducer="") == replace(
            decode_continuous_metadata(metadata), reducer=""
        )
    if phase_type in (PhaseType.COORDINATION, PhaseType.CONTINUOUS):
        with pytest.raises(HandlerError, match="reducer"):
            apply_builtin_reducer(first.phases[0], [])


def test_metadata_without_room_for_the_digest_is_rejected() -> None:
    with pytest.raises(DefinitionError, match="1025 bytes"):
        with_release(definition_of(PhaseType.IMMEDIATE, b"x" * 985), FIRST)


def test_digest_in_any_phase_names_a_release() -> None:
    workflow = Workflow("example")

    @workflow.immediate(operator_set=1, timeout=60, threshold="67%")
    async def first(ctx: Context) -> int:
        return 1

    @workflow.immediate(operator_set=1, timeout=60, threshold="67%")
    async def second(ctx: Context) -> int:
        return 2

    plain = workflow.compile()
    mixed = replace(plain, phases=(plain.phases[0], with_release(plain, FIRST).phases[1]))
    assert release_of(mixed) == FIRST
    assert mixed != with_release(plain, FIRST)
