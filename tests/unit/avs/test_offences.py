"""Who is liable for each kind of certified value, and which kinds a workflow acts on."""

from collections.abc import Callable
from typing import Any

import pytest
from support.folders import ROOT

from hourglass import Context, Workflow, all_of, any_of, found, not_
from hourglass.avs.slashing.offences import (
    Kind,
    Liable,
    describe_liability,
    find_excuse,
    kind_of_result,
    kinds_acted_on,
    kinds_of,
    rule_of,
)
from hourglass.workflow.authoring.triggers import at_time
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.reducers.basic import stake_weighted_median
from hourglass.workflow.streams.alarms import Found, encode_found
from hourglass.workflow.streams.latest import Latest, encode_stream_result
from hourglass.workflow.streams.series import Series, encode_series

PHASE = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}
STREAM = {"interval": "12s", "keep": "latest"}
UNTIL = {"interval": "12s", "until": True}
ONE = abi.encode(["int256"], [1])


async def observe(ctx: Context) -> int:
    return 1


async def act(ctx: Context) -> int:
    return 1


async def confirm(ctx: Context) -> int:
    return 1


async def observe_keys(ctx: Context) -> dict[str, int]:
    return {}


def last_phase(decorator: str, handler: Any = observe, **options: Any) -> PhaseDefinition:
    workflow = Workflow("price")
    if decorator == "aggregation":
        options["after"] = [workflow.immediate(**PHASE)(act)]
    getattr(workflow, decorator)(**PHASE, **options)(handler)
    return workflow.compile().phases[-1]


def liable_kinds(phase: PhaseDefinition) -> dict[Kind, bool]:
    return {kind: find_excuse(kind, phase) is None for kind in kinds_of(phase) if kind}


MEDIAN = {"reduce": stake_weighted_median}
PHASES = [
    (last_phase("immediate"), {Kind.COMPUTED_RESULT: True}),
    (last_phase("aggregation"), {Kind.COMPUTED_RESULT: True}),
    (last_phase("conditional", when=at_time(1_790_000_000)), {Kind.CONDITIONAL_RESULT: True}),
    (last_phase("coordination", **MEDIAN), {Kind.AGREED_RESULT: False}),
    (last_phase("coordination", **MEDIAN, tolerance="1%"), {Kind.AGREED_RESULT: True}),
    (last_phase("continuous", interval="1m"), {Kind.SERIES_TICK: False, Kind.SERIES: False}),
    (last_phase("continuous", interval="1m", tolerance="1%"), {Kind.SERIES_TICK: False, Kind.SERIES: False}),
    (last_phase("continuous", **STREAM), {Kind.STREAM_TICK: False, Kind.STREAM_RESULT: False}),
    (last_phase("continuous", **STREAM, tolerance="1%"), {Kind.STREAM_TICK: True, Kind.STREAM_RESULT: False}),
    (last_phase("continuous", observe_keys, **STREAM), {Kind.KEYED_TICK: False, Kind.STREAM_RESULT: False}),
    (last_phase("continuous", **UNTIL), {Kind.STREAM_TICK: False, Kind.ALARM: False}),
    (last_phase("continuous", **UNTIL, tolerance="exact"), {Kind.STREAM_TICK: True, Kind.ALARM: True}),
]
OTHER_KINDS = {
    Kind.UNCERTIFIED_ALARM: True,
    Kind.UNREGISTERED_TICK: True,
    Kind.IDLE_RESULT: False,
    Kind.REPORT: True,
    Kind.HANDOVER: True,
    Kind.TASK_RESULT: False,
}


@pytest.mark.parametrize(("phase", "expected"), PHASES)
def test_signers_are_liable_only_for_what_they_check(
    phase: PhaseDefinition, expected: dict[Kind, bool]
) -> None:
    assert liable_kinds(phase) == expected
    assert {kind: find_excuse(kind, phase) is None for kind in OTHER_KINDS} == OTHER_KINDS


def test_every_kind_and_phase_type_has_a_case() -> None:
    assert {kind for _, expected in PHASES for kind in expected} | set(OTHER_KINDS) == set(Kind)
    assert {phase.phase_type for phase, _ in PHASES} == set(PhaseType)


@pytest.mark.parametrize("kind", Kind)
def test_the_guide_and_the_operators_terms_state_each_rule(kind: Kind) -> None:
    rule, guide = rule_of(kind), (ROOT / "docs/reference/slashing.md").read_text()
    (row,) = (line for line in guide.splitlines() if line.startswith(f"| {kind} |"))
    who = {Liable.SIGNERS: "The signers", Liable.TICK_SIGNERS: "The tick's signers", Liable.NOBODY: "Nobody"}
    assert row.endswith(
        f"| {rule.vouches} | {who[rule.liable]}{', with a tolerance' * rule.needs_tolerance} |"
    )
    always, _, with_tolerance = describe_liability().partition("tolerance")
    named = [
        any(f" {article} {kind}" in text for article in ("a", "an")) for text in (always, with_tolerance)
    ]
    is_liable = rule.liable is not Liable.NOBODY
    assert named == [is_liable and not rule.needs_tolerance, is_liable and rule.needs_tolerance]


@pytest.mark.parametrize(
    ("result", "kind"),
    [
        (encode_found(Found(ONE, 1_790_000_000)), Kind.ALARM),
        (encode_found(Found(b"")), Kind.IDLE_RESULT),
        # Agents of earlier releases honestly sign these for a stream whose `until` they do not know.
        (encode_stream_result(Latest(7, 1, 0xA0, ONE)), Kind.IDLE_RESULT),
        (encode_series(Series(1, {})), Kind.IDLE_RESULT),
    ],
)
def test_only_a_result_that_operators_act_on_is_an_alarm(result: bytes, kind: Kind) -> None:
    assert kind_of_result(last_phase("continuous", **UNTIL), result) is kind


def acted_on(
    options: dict[str, Any], add: Callable[[Workflow, Any], object], has_consumer: bool
) -> set[Kind]:
    workflow = Workflow("price")
    add(workflow, workflow.continuous(**PHASE, **options)(observe))
    return set(kinds_acted_on(workflow.compile(), 0, has_consumer)) - {Kind.STREAM_TICK}


def nothing(workflow: Workflow, stream: Any) -> None:
    pass


def follow(workflow: Workflow, stream: Any) -> None:
    workflow.immediate(**PHASE, after=[stream])(confirm)


def when(condition: Callable[[Any], Any], **options: Any) -> Callable[[Workflow, Any], Any]:
    return lambda workflow, stream: workflow.conditional(**PHASE, when=condition(found(stream)), **options)(
        act
    )


def on_alarm(alarm: Any) -> Any:
    return alarm


def fall_back(workflow: Workflow, stream: Any) -> None:
    when(on_alarm, on_failure=workflow.immediate(**PHASE, after=[stream])(confirm))(workflow, stream)


WITH_IDLE = {Kind.ALARM, Kind.IDLE_RESULT}


@pytest.mark.parametrize(
    ("options", "add", "has_consumer", "expected"),
    [
        (STREAM, nothing, False, set()),
        (STREAM, nothing, True, {Kind.STREAM_RESULT}),
        (STREAM, follow, False, {Kind.STREAM_RESULT}),
        (UNTIL, when(on_alarm), False, {Kind.ALARM}),
        (UNTIL, when(lambda alarm: all_of(alarm, at_time(1_790_000_000))), False, {Kind.ALARM}),
        (UNTIL, when(on_alarm), True, WITH_IDLE),
        (UNTIL, follow, False, WITH_IDLE),
        (UNTIL, when(not_), False, WITH_IDLE),
        (UNTIL, when(lambda alarm: any_of(alarm, at_time(1_790_000_000))), False, WITH_IDLE),
        (UNTIL, when(on_alarm, triggered_by="source"), False, WITH_IDLE),
        (
            UNTIL,
            lambda workflow, stream: follow(workflow, when(on_alarm)(workflow, stream)),
            False,
            WITH_IDLE,
        ),
        (UNTIL, fall_back, False, WITH_IDLE),
    ],
)
def test_a_streams_result_counts_only_if_it_can_start_something(
    options: dict[str, Any], add: Callable[[Workflow, Any], object], has_consumer: bool, expected: set[Kind]
) -> None:
    assert acted_on(options, add, has_consumer) == expected
