"""The twin against the contracts: whatever happens, in whatever order, both say the same.

Each story is drawn by Hypothesis, told to both chains call by call at the same block times, and shrunk if they differ.
After every call its events or its refusal, and all that can be asked about the latest executions, are compared.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence
from typing import get_args

import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st
from support.effort import share
from twins.actions import Action, Cancel, Flaw, Submit, TimeOut, When, Who
from twins.draws import actions, definitions
from twins.pair import Pair, open_pair
from twins.stories import Story

from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.authoring.triggers import result_above
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import FailurePolicy, WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowEvent
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.phases import PhaseType

STORIES = 80
"""In each of `PARTS`, which may run side by side."""
PARTS = share(4)
KINDS_OF_REFUSAL = 20
"""So many at least must each part meet, and every kind of event: otherwise it would prove little."""
WITH_FALLBACK = WorkflowDefinition(
    "a",
    (
        build_phase_definition(
            "first", max_attempts=2, on_failure=FailurePolicy.FALLBACK, fallback_phase=PhaseIndex(1)
        ),
        build_phase_definition("fallback", on_failure=FailurePolicy.CONTINUE),
    ),
)
WITH_UNMET_CONDITION = WorkflowDefinition(
    "a",
    (
        build_phase_definition("first"),
        build_phase_definition("second", 0, kind=PhaseType.CONDITIONAL, condition=encode(result_above(0, 5))),
    ),
)
RARE_STORIES = {
    "PhaseFellBack": (WITH_FALLBACK, [TimeOut(0, When.AFTER_DEADLINE)] * 3),
    "PhaseFailed": (WITH_UNMET_CONDITION, [Submit(0, None, 0, 0, Flaw.NONE, When.SOON)]),
    "WorkflowCancelled": (WITH_FALLBACK, [Cancel(0, Who.STRANGER)]),
}
"""A story for each event that a part's random stories can miss. Those change with the version of Hypothesis."""


@pytest.mark.processes
@pytest.mark.timeout(600)
@pytest.mark.parametrize("part", range(PARTS))
def test_fake_matches_the_contract_for_any_call_sequence(part: int) -> None:
    happened: Counter[str] = Counter()
    with asyncio.Runner() as runner:
        opened = open_pair()
        pair: Pair = runner.run(opened.__aenter__())

        def tell_story(definition: WorkflowDefinition, told: Sequence[Action]) -> Counter[str]:
            story = Story(pair)
            runner.run(story.tell(definition, told))
            happened.update(story.happened)
            return story.happened

        @seed(part)
        @settings(
            max_examples=STORIES,
            database=None,
            suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
        )
        @given(definitions(), st.lists(actions, min_size=10, max_size=25))
        def tell(definition: WorkflowDefinition, told: Sequence[Action]) -> None:
            tell_story(definition, told)

        try:
            for event, (definition, told) in RARE_STORIES.items():
                assert event in tell_story(definition, told)
            tell()
        finally:
            runner.run(opened.__aexit__(None, None, None))
    events = {event.__name__ for event in get_args(WorkflowEvent)}
    assert events - happened.keys() == set()
    assert len(happened.keys() - events) >= KINDS_OF_REFUSAL
