"""Authors are warned of workflows that too few operators serve, as far as their agents say what they serve."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest
from support import samples
from support.samples import OPERATORS, SET, TABLE

from hourglass.certificate.digests import definition_hash
from hourglass.cli.workflow.serving_operators import evaluate_serving_stake, query_serving_operators
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.workflow.definition import WorkflowDefinition
from messages.subjects import PHASES, agent_consumer_name, serving_metadata

DEFINITION = WorkflowDefinition("w", (samples.phase(),))


def found(*answers: bool | None) -> list[tuple[str, str]]:
    """Rules and texts. The operators have 40, 25, 15, 12 and 8 % of the stake, and two thirds are needed."""
    serving = dict(zip(OPERATORS, answers, strict=True))
    return [
        (finding.rule, finding.text)
        for finding in evaluate_serving_stake(DEFINITION, [SET], {SET: TABLE}, serving)
    ]


def test_a_workflow_that_nobody_serves_is_a_warning_with_what_to_do() -> None:
    ((rule, text),) = found(False, False, False, False, False)
    assert rule == "nobody_serves"
    assert "add the workflow to `workflows`" in text


def test_too_little_stake_is_told_with_who_does_not() -> None:
    ((rule, text),) = found(True, False, False, True, True)
    assert rule == "too_few_serve"
    assert "60.0 % of the stake serve this definition, but it needs 66.67 %" in text
    assert text.endswith(f"These do not serve it: {OPERATORS[1]}, {OPERATORS[2]}.")


def test_agents_that_advertise_no_workflows_cause_no_false_warning() -> None:
    assert found(True, None, None, None, None) == []
    assert found(True, True, True, True, False) == [
        ("served", f"Operators with 92.0 % of the stake of set {SET} serve it.")
    ]


@pytest.fixture
async def bus() -> AsyncIterator[MemoryBus]:
    """Where the first serves the definition, the second another, the third anything, the fourth does not say it, and
    the fifth served it and is gone."""
    hub = MemoryHub()
    ours, other = definition_hash(DEFINITION), bytes(32)
    notes = [
        serving_metadata([ours]),
        serving_metadata([other]),
        serving_metadata([], True),
        {},
        serving_metadata([ours]),
    ]
    observer = MemoryBus(hub)
    await observer.ensure_streams((PHASES,))
    await observer.publish("phase.x", b"to all")
    async with AsyncExitStack() as listening:
        for operator, said in zip(OPERATORS, notes, strict=True):
            subscribed = MemoryBus(hub).subscribe(
                PHASES.name, agent_consumer_name(operator), ("phase.x",), lambda said=said: said
            )
            if operator == OPERATORS[4]:
                async with subscribed as deliveries:
                    await anext(deliveries)
            else:
                await anext(await listening.enter_async_context(subscribed))
        yield observer


async def test_agents_advertise_their_workflows_on_the_bus(bus: MemoryBus) -> None:
    serving = await query_serving_operators(bus, OPERATORS, DEFINITION)
    assert [serving[operator] for operator in OPERATORS] == [True, False, True, None, False]
