"""The `tolerance` option: its text in the definition, and which results it lets an operator sign."""

from dataclasses import dataclass, replace
from typing import Any

import pytest
from support import samples

from agent.performers.reducing import apply_builtin_reducer
from hourglass import (
    Context,
    Phase,
    Workflow,
    by_element,
    by_field,
    by_majority,
    common_items,
    identical,
    majority,
    mean,
    reducer,
    stake_weighted_median,
    total,
    vote_counts,
)
from hourglass.avs.slashing.offences import Kind, find_excuse
from hourglass.checks.avs.slashing import describe_keyed_forgery
from hourglass.errors import DefinitionError
from hourglass.operations.policies.tolerances import describe_weakening
from hourglass.testing.handlers import agreed
from hourglass.workflow.authoring.stake_tolerance import stake_tolerance
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.release import phase_with_release
from hourglass.workflow.review.definition_warnings import find_definition_warnings
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.observation_limits import allows_large_observations
from hourglass.workflow.streams.phase_tolerance import (
    describe_spread,
    find_deviation,
    signers_vouch_for_value,
    tolerance_of,
)
from hourglass.workflow.streams.series import TickValue, decode_continuous_metadata

TERMS: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%", "timeout": 600}
SERIES, STREAM, ALARM = {"interval": 6}, {"interval": 6, "keep": "latest"}, {"interval": 6, "until": True}


@dataclass(frozen=True)
class Quote:
    bid: int
    ask: int


@dataclass(frozen=True)
class Answer:
    outcome: int
    quotes: list[Quote]
    sources: list[str]


QUOTE = by_field(bid=stake_weighted_median, ask=stake_weighted_median)
ANSWER = by_majority("outcome", quotes=by_element(QUOTE), sources=common_items())
BY_FIELD = {"quotes": {"bid": "1%", "ask": 3}, "sources": "any"}


def build(returns: Any = int, name: str = "agree", **options: Any) -> tuple[Phase[Any], WorkflowDefinition]:
    async def handler(ctx: Context) -> Any: ...

    handler.__annotations__["return"] = returns
    workflow = Workflow("w")
    if "interval" in options:
        phase = workflow.continuous(**TERMS | options, name=name)(handler)
    else:
        phase = workflow.coordination(**TERMS | {"reduce": stake_weighted_median} | options, name=name)(
            handler
        )
    return phase, workflow.compile()


def defined(returns: Any = int, **options: Any) -> PhaseDefinition:
    return build(returns, **options)[1].phases[0]


@pytest.mark.parametrize(
    ("returns", "reduce", "tolerance", "observed", "accepted", "rejected"),
    [
        (int, stake_weighted_median, "1%", 5_000, [4_950, 5_050], [4_949, 5_051, -5_000]),
        (int, stake_weighted_median, "0.29%", -10_000, [-10_029, -9_971], [-10_030, -9_970]),
        (int, stake_weighted_median, "1%", 0, [0], [1, -1]),
        (int, stake_weighted_median, 5, 0, [-5, 5], [-6, 6]),
        (int, stake_weighted_median, ("1%", 5), 100, [95, 105], [94, 106]),
        (int, stake_weighted_median, ("1%", 5), 1_000, [990, 1_010], [989, 1_011]),
        (int, stake_weighted_median, 0, 7, [7], [8]),
        (str, majority, "exact", "yes", ["yes"], ["no", ""]),
        (bool, majority, "exact", True, [True], [False]),
        (
            list[int],
            by_element(stake_weighted_median),
            1,
            [5, 9],
            [[6, 8]],
            [[5, 11], [9, 5], [5], [5, 9, 9]],
        ),
        (list[int], common_items(), "exact", [9, 7, 9], [[7, 9]], [[7], [7, 8, 9], []]),
        (
            list[Answer],
            common_items(),
            "exact",
            [Answer(2, [], ["a", "b"]), Answer(1, [], [])],
            [[Answer(1, [], []), Answer(2, [], ["a", "b"])]],
            [[Answer(1, [], []), Answer(2, [], ["b", "a"])]],
        ),
        (Quote, QUOTE, {"bid": 2}, Quote(10, 20), [Quote(12, 20)], [Quote(13, 20), Quote(10, 21)]),
        (
            Answer,
            ANSWER,
            BY_FIELD,
            Answer(1, [Quote(100, 200)], ["a"]),
            [Answer(1, [Quote(101, 197)], ["b", "c"])],
            [Answer(2, [Quote(100, 200)], ["a"]), Answer(1, [Quote(102, 200)], ["a"]), Answer(1, [], ["a"])],
        ),
    ],
)
def test_a_result_is_accepted_only_within_the_tolerance(
    returns: Any, reduce: Any, tolerance: Any, observed: Any, accepted: list[Any], rejected: list[Any]
) -> None:
    phase, definition = build(returns, reduce=reduce, tolerance=tolerance)
    encode, registered = phase.value_type.encode, definition.phases[0]
    values = [*accepted, *rejected]
    assert [
        each for each in values if not find_deviation(registered, encode(observed), encode(each))
    ] == accepted
    assert find_deviation(registered, b"malformed", encode(observed))


@pytest.mark.parametrize("kind", [{}, {"large_observations": True}, SERIES, STREAM, ALARM])
def test_the_tolerance_is_part_of_the_definition_and_survives_a_release(kind: dict[str, Any]) -> None:
    plain, tolerant = defined(**kind), defined(**kind, tolerance=("0.5%", 3))
    assert b"tolerance" not in plain.metadata
    assert b"tolerance=int256:0.5%/3 stake_weighted_median" in tolerant.metadata
    assert (signers_vouch_for_value(plain), signers_vouch_for_value(tolerant)) == (False, True)
    assert str(tolerance_of(phase_with_release(tolerant, b"\xee" * 32))) == "int256:0.5%/3"
    assert allows_large_observations(tolerant) == allows_large_observations(plain)
    if "interval" in kind:
        plan = decode_continuous_metadata(tolerant.metadata)
        assert replace(plan, tolerance=None) == decode_continuous_metadata(plain.metadata)


@pytest.mark.parametrize(("kind", "flag"), [({}, b""), (SERIES, b"\0")])
def test_an_agent_with_a_grpc_performer_finds_the_reducer_behind_the_tolerance(
    kind: Any, flag: bytes
) -> None:
    observations: Any = [(flag + INT.encode(number), 1) for number in (1, 2, 9)]
    assert apply_builtin_reducer(defined(**kind, tolerance=1), observations) == INT.encode(2)


def test_an_operator_signs_a_stop_or_an_alarm_only_if_it_observed_one_and_the_reverse() -> None:
    going, stopping = (TickValue(stop, INT.encode(5)).encode() for stop in (False, True))
    quiet, low, high = (StreamValue(0, number, INT.encode(number)).encode() for number in (0, 1, 2))  # type: ignore[arg-type]
    series, stream, alarm = (defined(**kind, tolerance=5) for kind in (SERIES, STREAM, ALARM))
    assert find_deviation(series, going, stopping)
    assert find_deviation(series, stopping, going)
    assert find_deviation(alarm, quiet, low)
    assert find_deviation(alarm, low, quiet)
    assert not find_deviation(series, stopping, stopping)
    assert not find_deviation(alarm, low, high)
    assert not find_deviation(stream, quiet, low)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "later",
        "int256:1",
        "bool:1%/0",
        "(int256):(exact,any)",
        "()[]:any",
        "int8[99999999]:any",
        "int256" + "[]" * 480 + ":1%/0",
        "(" * 480 + "int256" + ")" * 480 + ":any",
    ],
    ids=lambda text: text[:24],
)
def test_nothing_is_signed_under_an_unreadable_tolerance(text: str) -> None:
    phase = replace(defined(), metadata=abi.encode(["string"], [f"tolerance={text} median"]))
    assert find_deviation(phase, INT.encode(1), INT.encode(1))
    assert not signers_vouch_for_value(phase)


@pytest.mark.parametrize(
    ("returns", "options", "message"),
    [
        *(
            (int, {"tolerance": bad}, "write a share")
            for bad in (0.01, -1, True, "1", "100%", "0.001%", (1, 1))
        ),
        (int, {"tolerance": "any"}, "compares nothing"),
        (Quote, {"tolerance": {"bid": "any", "ask": "any"}, "reduce": QUOTE}, "compares nothing"),
        (Quote, {"tolerance": "1%", "reduce": QUOTE}, "some of the keys bid, ask"),
        (Quote, {"tolerance": {"mid": 1}, "reduce": QUOTE}, "some of the keys bid, ask"),
        (str, {"tolerance": "1%", "reduce": majority}, "has no distance"),
        (list[int], {"tolerance": 1, "reduce": common_items()}, "compares whole items"),
        (int, {"tolerance": 1, "reduce": total}, "accumulates"),
        (list[int], {"tolerance": "exact", "reduce": vote_counts(choices=2)}, "accumulates"),
        (dict[str, int], STREAM | {"tolerance": "any"}, "write a share"),
        (dict[str, int], STREAM | {"tolerance": {"BTC": "1%"}}, "write a share"),
        (dict[str, int], STREAM | {"tolerance": "1%", "threshold": "none"}, "one operator certifies"),
        (int, STREAM | {"tolerance": "1%", "threshold": "none"}, "one operator certifies"),
        (int, {"reduce": reducer("tolerance=exact median")(max)}, "can't begin with"),
    ],
)
def test_an_unsuitable_tolerance_is_a_definition_error(returns: Any, options: Any, message: str) -> None:
    with pytest.raises(DefinitionError, match=message):
        build(returns, **options)


@pytest.mark.parametrize(
    ("options", "forging", "halting"),
    [
        ({}, 3_333, 3_333),
        ({"tolerance": "1%"}, 6_667, 3_333),
        ({"tolerance": "1%", "threshold": "80%"}, 8_000, 2_000),
        ({"tolerance": "1%", "threshold": "51%"}, 5_100, 2_550),
        ({"tolerance": "1%", "reduce": mean}, 6_667, 0),
        ({"reduce": identical}, 6_667, 0),
        ({"tolerance": "1%", "reduce": reducer("own")(max)}, 6_667, None),
        ({"returns": Quote, "reduce": QUOTE, "tolerance": {"bid": "any"}}, 3_333, 3_333),
    ],
)
def test_the_stake_to_forge_and_to_halt(options: Any, forging: int, halting: int | None) -> None:
    found = stake_tolerance(build(**options)[0])
    assert found is not None
    assert (found.bps, found.halting_bps) == (forging, halting)


def test_the_test_kit_agrees_only_on_a_value_that_a_quorum_is_near() -> None:
    price, alarm = build(tolerance="1%")[0], build(**ALARM, tolerance=5)[0]
    assert agreed(price, [(5_000, 40), (5_010, 30), (1, 30)]) == 5_000
    for phase, observations in ((price, [(5_000, 40), (1, 60)]), (alarm, [(0, 40), (1, 60)])):
        with pytest.raises(ValueError, match="60 of 100 stake"):
            agreed(phase, observations)


def test_the_spread_names_the_part_that_is_too_wide() -> None:
    phase, definition = build(Quote, reduce=QUOTE, tolerance={"bid": "1%", "ask": "1%"})
    observations = [*map(phase.value_type.encode, (Quote(100, 200), Quote(101, 250))), b"malformed"]
    assert "field 1 of the value range from 200 to 250" in describe_spread(definition.phases[0], observations)
    votes = defined(str, reduce=majority, tolerance="exact")
    assert "2 different values" in describe_spread(votes, [b"yes", b"no", b"no"])


@pytest.mark.parametrize(
    ("before", "after", "is_weaker"),
    [
        ({"tolerance": "1%"}, {"tolerance": "1%", "timeout": 60}, False),
        ({"tolerance": "1%"}, {"tolerance": "0.5%"}, False),
        ({"tolerance": "1%"}, {"tolerance": "exact"}, False),
        ({}, {"name": "other"}, False),
        ({"tolerance": "1%"}, {"tolerance": "2%"}, True),
        ({"tolerance": "1%"}, {"tolerance": ("1%", 1)}, True),
        ({"tolerance": "exact"}, {"tolerance": 1}, True),
        ({"tolerance": "1%"}, {}, True),
        ({"tolerance": "1%"}, {"name": "other"}, True),
        ({"tolerance": "1%"}, {"name": "other", "tolerance": "99%"}, True),
        ({"tolerance": "1%"}, {"name": "other", "tolerance": "1%"}, False),
        (
            {"returns": Quote, "reduce": QUOTE, "tolerance": {"bid": 1}},
            {"returns": Quote, "reduce": QUOTE, "tolerance": {"bid": 1, "ask": "any"}},
            True,
        ),
    ],
)
def test_a_dropped_or_wider_tolerance_weakens_a_trusted_definition(
    before: Any, after: Any, is_weaker: bool
) -> None:
    assert bool(describe_weakening(build(**before)[1], build(**after)[1])) == is_weaker


@pytest.mark.parametrize(("reduce", "warns"), [(mean, True), (stake_weighted_median, False)])
def test_a_tolerance_does_not_hide_that_any_stake_controls_the_reducer(reduce: Any, warns: bool) -> None:
    workflow = Workflow("w")

    @workflow.coordination(**TERMS, reduce=reduce, tolerance="1%")
    async def agree(ctx: Context) -> int:
        return 1

    findings = find_definition_warnings(workflow, workflow.compile())
    assert ("any stake can halt" in str(findings)) == warns


def test_a_keyed_tolerance_raises_the_stake_that_forges_and_makes_no_signer_liable() -> None:
    (bare, without), (strict, narrow), (_, wide) = (
        build(dict[str, int], **STREAM, tolerance=tolerance) for tolerance in (None, "exact", ("1%", 5))
    )
    (phase,) = wide.phases
    assert b"keep=latest values=keyed stake_weighted_median" in without.phases[0].metadata
    assert b"keep=latest tolerance=keys:1%/5 values=keyed stake_weighted_median" in phase.metadata
    assert [stake_tolerance(each).bps for each in (bare, strict)] == [3_333, 6_667]
    assert not signers_vouch_for_value(phase)
    assert all(find_excuse(kind, phase) for kind in (Kind.KEYED_TICK, Kind.STREAM_TICK, Kind.STREAM_RESULT))
    assert all(describe_weakening(narrow, weaker) for weaker in (without, wide))
    assert not describe_weakening(wide, narrow)


@pytest.mark.parametrize(
    "markers",
    [
        "values=keyed tolerance=keys:1%/0",
        "values=keyed tolerance=exact",
        "tolerance=keys:1%/0 values=keyed tolerance=keys:99%/0",
        "tolerance=keys:any values=keyed",
        "tolerance=keys:1%/0",
        "sign=definition tolerance=keys:1%/0 values=keyed",
    ],
)
def test_nothing_is_signed_under_a_misplaced_keyed_tolerance(markers: str) -> None:
    metadata = abi.encode(["uint256", "uint256", "string"], [6, 1, f"keep=latest {markers} median"])
    phase = replace(build(**STREAM)[1].phases[0], metadata=metadata)
    assert find_deviation(phase, b"", b"") == "this release cannot read the phase's tolerance"


@pytest.mark.parametrize("tolerance", [None, "1%"])
def test_avs_check_names_the_stake_that_forges_a_keyed_stream_without_a_tolerance(
    tolerance: str | None,
) -> None:
    _, definition = build(dict[str, int], **STREAM, tolerance=tolerance)
    workflow = RegisteredWorkflow(bytes(32), samples.SET.avs, 1, bytes(32), samples.SET.avs, (), definition)
    assert ("33.33% of the stake" in describe_keyed_forgery(workflow.operator_set(0), [workflow])) == (
        not tolerance
    )
