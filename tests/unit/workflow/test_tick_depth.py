"""The `depth` option, its marker in the definition, and the advice to set it."""

from dataclasses import replace
from typing import Any

import pytest

from agent.performers.reducing import apply_builtin_reducer
from hourglass import Context, Workflow, identical
from hourglass.errors import DefinitionError, HandlerError
from hourglass.workflow.encoding import abi
from hourglass.workflow.release import with_release
from hourglass.workflow.review.definition_warnings import find_definition_warnings
from hourglass.workflow.streams.series import TickValue, depth_of


async def reads(ctx: Context) -> int:
    return ctx.chain.block


async def reads_nothing(ctx: Context) -> int:
    return 1


def workflow(handler: Any = reads, **options: Any) -> Workflow:
    built = Workflow("watcher")
    built.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1m", **options)(handler)
    return built


@pytest.mark.parametrize(
    ("options", "marker"), [({}, ""), ({"depth": 0}, ""), ({"depth": 3}, "block_depth=3 ")]
)
def test_the_marker_follows_all_that_deployed_policies_read(options: dict[str, int], marker: str) -> None:
    (phase,) = workflow(until=True, tolerance="exact", **options).compile().phases
    name = f"keep=latest until=alarm,3600 tolerance=exact {marker}stake_weighted_median"
    assert phase.metadata == abi.encode(["uint256", "uint256", "string"], [60, 1, name])


@pytest.mark.parametrize("options", [{}, {"until": True, "tolerance": "1%"}])
def test_a_release_keeps_the_depth_and_a_replay_finds_the_reducer(options: dict[str, Any]) -> None:
    definition, seven = workflow(depth=16, **options).compile(), abi.encode(["int256"], [7])
    released = with_release(definition, bytes(32))
    assert (depth_of(released.phases[0]), with_release(released, None)) == (16, definition)
    assert apply_builtin_reducer(definition.phases[0], [(TickValue(False, seven).encode(), 1)]) == seven


@pytest.mark.parametrize("depth", [-1, 17, True, 1.5, "36s", None])
def test_an_invalid_depth_is_rejected(depth: object) -> None:
    with pytest.raises(DefinitionError, match="`depth`"):
        workflow(depth=depth)


@pytest.mark.parametrize(
    ("options", "is_advised"),
    [
        ({"tolerance": "exact"}, True),
        ({"reduce": identical}, True),
        ({"tolerance": "exact", "depth": 1}, False),
        ({"tolerance": "exact", "handler": reads_nothing}, False),
        ({"tolerance": "1%"}, False),
        ({"tolerance": "exact", "keep": "latest"}, False),
        ({"tolerance": "exact", "until": True}, True),
    ],
)
def test_exact_ticks_that_read_their_heads_get_a_warning(options: dict[str, Any], is_advised: bool) -> None:
    built = workflow(**options)
    rules = {finding.rule for finding in find_definition_warnings(built, built.compile())}
    assert ("unshared_block" in rules) is is_advised


@pytest.mark.parametrize("options", [{}, {"tolerance": "exact"}, {"sign_definition": True}])
def test_a_stream_cannot_sign_old_state_under_a_fresh_time(options: dict[str, Any]) -> None:
    with pytest.raises(DefinitionError, match="without `until` cannot have a `depth`"):
        workflow(keep="latest", depth=3, **options)


def test_an_agent_rejects_a_hand_encoded_stream_with_a_depth() -> None:
    name = "keep=latest block_depth=3 stake_weighted_median"
    (phase,) = workflow(keep="latest").compile().phases
    phase = replace(phase, metadata=abi.encode(["uint256", "uint256", "string"], [60, 1, name]))
    assert depth_of(phase) == 0
    with pytest.raises(HandlerError, match="block_depth=3"):
        apply_builtin_reducer(phase, [(TickValue(False, bytes(32)).encode(), 1)])
