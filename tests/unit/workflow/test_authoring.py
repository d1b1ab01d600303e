"""What an author writes, and what the contract gets."""

import json
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from hourglass import (
    Consumer,
    Context,
    Workflow,
    all_of,
    always,
    any_of,
    approved_by,
    at_time,
    delivered,
    identical,
    median,
    not_,
    price_above,
    result_equals,
    stake_weighted_median,
    total,
    union,
)
from hourglass.certificate.digests import definition_hash
from hourglass.errors import DefinitionError
from hourglass.testing.handlers import context_for
from hourglass.workflow.conditions.trigger_conditions import DynamicCondition
from hourglass.workflow.conditions.trigger_encoding import decode, encode
from hourglass.workflow.definition import FailurePolicy, PhaseOptions, TriggerMode
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import Series, decode_continuous_metadata, max_series_value_bytes

SEED = json.loads(
    (Path(__file__).parents[2] / "conformance" / "data" / "seed_workflow_encodings.json").read_text()
)
COMMON: dict[str, Any] = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}
OTHER_AVS = Address(b"\x0a" * 20)


def named(workflow: Workflow, name: str, **options: Any) -> Any:
    """An IMMEDIATE phase that returns an integer."""

    async def work(ctx: Context) -> int:
        return 1

    return workflow.immediate(**{**COMMON, "name": name, **options})(work)


def refusal(workflow: Workflow) -> str:
    with pytest.raises(DefinitionError) as caught:
        workflow.compile()
    return str(caught.value)


def test_the_standard_example_compiles_to_the_encodings_that_this_field_knows() -> None:
    workflow = Workflow("price-oracle")

    @workflow.continuous(
        operator_set=1, threshold="none", timeout=3_600, interval=timedelta(minutes=5), updates=12
    )
    async def monitor(ctx: Context) -> int:
        return 0

    @workflow.coordination(
        after=[monitor], operator_set=2, threshold=6_667, timeout=600, reduce=stake_weighted_median
    )
    async def agree(ctx: Context) -> int:
        return 0

    @workflow.conditional(
        after=[agree], operator_set=3, threshold="none", timeout=300, when=price_above(5_000)
    )
    async def update(ctx: Context) -> int:
        return 0

    definition = workflow.compile()
    assert definition.has_default_options
    for phase, known in zip(definition.phases, SEED["phases"], strict=True):
        assert int(phase.phase_type) == known["phase_type"]
        assert phase.timeout_s == known["timeout"]
        assert list(phase.dependencies) == known["dependencies"]
        assert phase.operator_set_id == known["operator_set_id"]
        assert phase.consensus_threshold == known["consensus_threshold"]
        assert "0x" + phase.trigger_condition.hex() == known["trigger_condition"]
    assert "0x" + definition.phases[0].metadata.hex() == SEED["phases"][0]["metadata"]


def test_a_continuous_phase_gives_a_series_and_names_its_reducer_unless_it_is_the_default() -> None:
    workflow = Workflow("w")

    @workflow.continuous(**COMMON, interval=10, reduce=median)
    async def watch(ctx: Context) -> int:
        return 0

    assert decode_continuous_metadata(workflow.compile().phases[0].metadata).reducer == "median"
    assert watch.result_type.decode(watch.result_type.encode(Series(2, {2: 7}))) == Series(2, {2: 7})  # type: ignore[dict-item]


def test_options_become_the_contracts() -> None:
    workflow = Workflow("w", timeout=timedelta(hours=1))
    first = named(workflow, "first", attempts=3, on_failure="plan_b", avs=str(OTHER_AVS))
    named(workflow, "plan_b", on_failure="continue", avs=OTHER_AVS)

    @workflow.conditional(**COMMON, after=[first], when=always(), triggered_by="source", skip_if_unmet=True)
    async def gate(ctx: Context) -> int:
        return 0

    definition = workflow.compile()
    assert definition.execution_timeout_s == 3_600
    assert not definition.has_default_options
    assert definition.fallbacks == {1}
    assert [phase.options for phase in definition.phases] == [
        PhaseOptions(OTHER_AVS, 3, FailurePolicy.FALLBACK, PhaseIndex(1)),
        PhaseOptions(OTHER_AVS, 0, FailurePolicy.CONTINUE),
        PhaseOptions(trigger_mode=TriggerMode.SOURCE, skip_if_unmet=True),
    ]


def test_a_phase_may_ask_for_its_hash_alone_which_changes_nothing_else_of_the_definition() -> None:
    plain, asking = Workflow("w"), Workflow("w")
    for workflow, stored in ((plain, "bytes"), (asking, "hash")):
        part = named(workflow, "part")
        workflow.combine("sum", of=[part], reduce=total, stored=stored, **COMMON)
    definition = asking.compile()
    assert definition.hash_only_phases == {1}
    assert definition == plain.compile()
    assert definition_hash(definition) == definition_hash(plain.compile())
    assert asking.with_operator_sets({1: 11}).compile().hash_only_phases == {1}


def test_results_are_combined_by_a_reducer_without_a_handler() -> None:
    workflow = Workflow("w")
    parts = [named(workflow, "a"), named(workflow, "b")]
    combined = workflow.combine("sum", of=parts, reduce=total, **COMMON)
    phase = workflow.compile().phases[2]
    assert phase.phase_type is PhaseType.AGGREGATION
    assert phase.dependencies == (0, 1)
    assert b"sum" in phase.metadata
    assert combined.result_type == parts[0].result_type


async def test_aggregation_omits_dependencies_without_a_result() -> None:
    workflow = Workflow("w")
    parts = [named(workflow, "a"), named(workflow, "b"), named(workflow, "c")]
    combined = workflow.combine("sum", of=parts, reduce=total, **COMMON)
    results = {
        PhaseIndex(0): (5).to_bytes(32, "big"),
        PhaseIndex(1): None,
        PhaseIndex(2): (2).to_bytes(32, "big"),
    }
    context = Context("w", b"", PhaseIndex(3), 1, 0, b"", results, None, OTHER_AVS, 0)  # type: ignore[arg-type]
    assert await combined.handler(context) == 7


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ({"on_failure": "nobody"}, "`on_failure` names 'nobody'"),
        ({"on_failure": "first"}, "can't be its fallback"),
        ({"attempts": 0}, "at least one attempt"),
        ({"attempts": 17}, "at most 16"),
        ({"threshold": "none"}, "must be 1 to 10000"),
    ],
)
def test_impossible_options_are_rejected_in_a_sentence(options: dict[str, Any], complaint: str) -> None:
    workflow = Workflow("w")
    named(workflow, "first", **options)
    assert complaint in refusal(workflow)


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ({"attempt": 3}, "takes no `attempt`; did you mean `attempts`?"),
        ({"colour": "red"}, "takes no `colour`; it takes "),
        ({"operator_set": "one"}, "write its operator set as its number"),
        (
            {"threshold": 67},
            '67 basis points is only 0.67 % of the stake. Write "67%", or "0.67%" if you intend',
        ),
        ({"after": "observe"}, "write `after` as a list, such as `after=[observe]`"),
        ({"required_stake": 1e18}, "write its required stake as a whole number, not 1e+18"),
        ({"attempts": "3"}, "write its attempts as a whole number, not '3'"),
        ({"stored": False}, '`stored` must be "bytes" or "hash", not False'),
        ({"metadata": "ETH"}, "write its metadata as bytes, not 'ETH'"),
    ],
)
def test_likely_mistaken_option_is_rejected_not_ignored(options: dict[str, Any], complaint: str) -> None:
    """Nobody should find out from a bill that an option's name was misspelt, or that 67 is no percentage."""
    workflow = Workflow("w")
    with pytest.raises(DefinitionError) as refused:
        named(workflow, "first", **options)
    assert complaint in refused.value.detail


def test_a_phase_alone_is_no_list_of_phases() -> None:
    workflow = Workflow("w")
    first = named(workflow, "first")
    with pytest.raises(DefinitionError, match="`after` as a list"):
        named(workflow, "second", after=first)
    with pytest.raises(DefinitionError, match="`of` as a list"):
        workflow.combine("both", of=first, reduce=median, **COMMON)


def test_a_handler_that_could_never_be_called_is_rejected() -> None:
    async def lonely() -> int:
        return 1

    async def act(ctx: Context) -> int:
        return 1

    workflow: Any = Workflow("w")
    with pytest.raises(DefinitionError, match=r"write `async def lonely\(ctx: Context\)`"):
        workflow.immediate(**COMMON)(lonely)
    with pytest.raises(DefinitionError, match="`lonely` must accept the context as its only argument"):
        workflow.conditional(**COMMON, when=price_above(1), watch=lonely)(act)


def test_a_condition_is_no_number_and_a_signer_no_list() -> None:
    async def act(ctx: Context) -> int:
        return 1

    workflow: Any = Workflow("w")
    with pytest.raises(DefinitionError, match="is not a condition: create one with found"):
        workflow.conditional(**COMMON, when=5_000)(act)
    signers: Any = [OTHER_AVS]
    with pytest.raises(DefinitionError, match="a signer must be bytes or 0x text"):
        approved_by(signers)


def test_a_phase_that_returns_bool_is_a_condition_alone_and_among_others() -> None:
    workflow = Workflow("w")

    @workflow.immediate(**COMMON)
    async def anomaly(ctx: Context) -> bool:
        return True

    @workflow.immediate(**COMMON)
    async def price(ctx: Context) -> int:
        return 1

    says_yes = result_equals(anomaly, True)
    for when, meant in (
        (anomaly, says_yes),
        (not_(anomaly), not_(says_yes)),
        (all_of(anomaly, price_above(1)), all_of(says_yes, price_above(1))),
        (any_of(always(), anomaly), any_of(always(), says_yes)),
    ):

        @workflow.conditional(**COMMON, name=repr(when), after=[anomaly], when=when)
        async def act(ctx: Context) -> int:
            return 1

        assert act.trigger_condition == encode(meant)
    wrong: Any = price
    for refused in (lambda: not_(wrong), lambda: workflow.conditional(**COMMON, when=wrong)(act.handler)):
        with pytest.raises(DefinitionError, match="phase 'price' returns int, not bool: compare its result"):
            refused()


def test_how_often_a_condition_is_looked_at_has_limits_and_is_no_part_of_the_definition() -> None:
    def compiled(**options: Any) -> Any:
        workflow = Workflow("w")

        @workflow.conditional(**COMMON, when=at_time(5), **options)
        async def act(ctx: Context) -> int:
            return 1

        return workflow.compile(), act.look_every_s

    plain, seldom = compiled()
    often, every_s = compiled(look_every="5s")
    assert (seldom, every_s) == (None, 5)
    assert definition_hash(plain) == definition_hash(often)
    for given in ("0s", timedelta(seconds=61), "2h"):
        with pytest.raises(DefinitionError, match=r"it must be 1 to 60 s, within its timeout"):
            compiled(look_every=given)
    with pytest.raises(DefinitionError, match="write a time as"):
        compiled(look_every="often")
    with pytest.raises(DefinitionError, match="only applies to conditions that operators check"):
        compiled(look_every="5s", triggered_by="source")


def test_a_fallback_must_be_read_like_the_phase_it_stands_in_for() -> None:
    workflow = Workflow("w")
    named(workflow, "first", on_failure="second")

    @workflow.immediate(**COMMON)
    async def second(ctx: Context) -> str:
        return ""

    assert "result of another type" in refusal(workflow)


def test_a_condition_that_compares_a_value_needs_one() -> None:
    workflow = Workflow("w")

    @workflow.conditional(**COMMON, when=price_above(1))
    async def act(ctx: Context) -> int:
        return 0

    assert "add a `watch`" in refusal(workflow)


def test_a_condition_without_a_value_needs_none() -> None:
    workflow = Workflow("w")

    @workflow.conditional(**COMMON, when=at_time(1_790_000_000))
    async def act(ctx: Context) -> int:
        return 0

    workflow.compile()


@pytest.mark.parametrize(
    ("first", "second", "complaint"),
    [
        (
            {"deliver_to": OTHER_AVS},
            {"after": [], "when": delivered(0)},
            "does not depend on that phase: add it",
        ),
        ({"deliver_to": OTHER_AVS}, {"after": []}, ""),
        ({}, {}, "'update' has no consumer: give it a `deliver_to`"),
        ({"deliver_to": Consumer(OTHER_AVS, chain_id=8_453)}, {}, "no consumer on the workflow's own chain"),
        ({"deliver_to": OTHER_AVS}, {"triggered_by": "source"}, 'remove `triggered_by="source"`'),
        ({"deliver_to": OTHER_AVS, "on_failure": "plan_b"}, {}, "'plan_b' has no consumer"),
        ({"deliver_to": OTHER_AVS}, {}, ""),
        ({"deliver_to": OTHER_AVS}, {"chain": 8_453}, "has no consumer there: name one in its `deliver_to`"),
        ({"deliver_to": Consumer(OTHER_AVS, chain_id=10)}, {"chain": 8_453}, "on chain 8453"),
        ({"deliver_to": Consumer(OTHER_AVS, chain_id=8_453)}, {"chain": 8_453}, ""),
    ],
)
def test_awaited_delivery_must_be_possible(
    first: dict[str, Any], second: dict[str, Any], complaint: str
) -> None:
    workflow = Workflow("w")
    update = named(workflow, "update", **first)
    named(workflow, "plan_b", on_failure="continue")
    chain = second.pop("chain", None)

    @workflow.conditional(
        **{**COMMON, "after": [update], "when": any_of(always(), delivered(update, chain)), **second}
    )
    async def validate(ctx: Context) -> int:
        return 0

    if complaint:
        assert complaint in refusal(workflow)
        assert "phase 'validate': it waits for the delivery of phase number 0's result" in refusal(workflow)
    else:
        assert workflow.compile().phases[2].dependencies == (0,)


def test_a_watch_must_be_async_and_the_mode_one_of_two() -> None:
    async def act(ctx: Context) -> int:
        return 0

    workflow = Workflow("w")
    with pytest.raises(DefinitionError, match="async def"):
        workflow.conditional(**COMMON, when=approved_by(OTHER_AVS), watch=lambda ctx: 1)(act)  # type: ignore[arg-type,return-value]
    with pytest.raises(DefinitionError, match="triggered_by"):
        workflow.conditional(**COMMON, when=always(), triggered_by="nobody")(act)


def test_a_function_that_gives_the_condition_leaves_a_mark_in_the_definition() -> None:
    workflow = Workflow("w")

    async def act(ctx: Context) -> int:
        return 1

    phase = workflow.conditional(**COMMON, when=lambda ctx: at_time(int(ctx.payload)))(act)
    (compiled,) = workflow.compile().phases
    assert decode(compiled.trigger_condition, ()) == DynamicCondition()
    assert phase.when is not None
    assert phase.when(context_for(phase, b"5")) == at_time(5)
    with pytest.raises(DefinitionError, match="only operators can run that function"):
        workflow.conditional(**COMMON, when=lambda ctx: always(), triggered_by="source")(act)
    wrong: Any = lambda: always()  # noqa: E731
    with pytest.raises(DefinitionError, match="called with the context only"):
        workflow.conditional(**COMMON, when=wrong)(act)
    with pytest.raises(DefinitionError, match="can't be combined"):
        workflow.conditional(**COMMON, when=not_(wrong))(act)


@pytest.mark.parametrize(
    ("interval", "updates", "timeout", "complaint"),
    [
        (300, 14, 3_600, "last tick is due after 3900 s"),
        (0, 2, 60, "interval is 0 s"),
        (1, 200, 3_600, "at most 168"),
        (1, 0, 3_600, "at most 168"),
    ],
)
def test_ticks_that_cannot_be_are_rejected(interval: int, updates: int, timeout: int, complaint: str) -> None:
    workflow = Workflow("w")

    @workflow.continuous(
        operator_set=1, threshold="none", timeout=timeout, interval=interval, updates=updates
    )
    async def watch(ctx: Context) -> int:
        return 0

    assert complaint in refusal(workflow)


@pytest.mark.parametrize(("updates", "fits"), [(101, True), (102, False), (168, False)])
def test_ticks_whose_every_list_would_be_too_long_are_rejected(updates: int, fits: bool) -> None:
    workflow = Workflow("w")

    @workflow.continuous(
        operator_set=1, threshold="66.67%", timeout=600_000, interval=3_500, updates=updates, reduce=union
    )
    async def watch(ctx: Context) -> list[int]:
        return [1]

    if fits:
        workflow.compile()
        assert len(watch.value_type.encode([1])) <= max_series_value_bytes(updates)
    else:
        assert "too few for a list" in refusal(workflow)


def test_a_combination_needs_phases_of_one_type() -> None:
    workflow = Workflow("w")

    @workflow.immediate(**COMMON)
    async def text(ctx: Context) -> str:
        return ""

    number = named(workflow, "number")
    with pytest.raises(DefinitionError, match="different types"):
        workflow.combine("both", of=[text, number], reduce=identical, **COMMON)
    with pytest.raises(DefinitionError, match="must list the phases"):
        workflow.combine("none", of=[], reduce=identical, **COMMON)


def test_an_aggregation_has_something_to_combine() -> None:
    async def combined(ctx: Context) -> int:
        return 0

    with pytest.raises(DefinitionError, match="needs phases in `after`"):
        Workflow("w").aggregation(**COMMON)(combined)


def test_the_same_workflow_is_worked_by_other_operator_sets() -> None:
    workflow = Workflow("w", timeout=300)
    first = named(workflow, "fail")
    spare = named(workflow, "spare", operator_set=3, after=["fail"])
    named(workflow, "second", operator_set=2, after=[first], on_failure=spare)
    named(workflow, "theirs", operator_set=2, avs=OTHER_AVS, after=["fail"], on_failure="continue")
    moved, before = workflow.with_operator_sets({1: 11, 2: 12}).compile(), workflow.compile()
    assert [phase.operator_set_id for phase in moved.phases] == [11, 3, 12, 2]
    assert [phase.operator_set_id for phase in before.phases] == [1, 3, 2, 2]
    back = [
        replace(phase, operator_set_id=old.operator_set_id)
        for phase, old in zip(moved.phases, before.phases, strict=True)
    ]
    assert replace(moved, phases=tuple(back)) == before
    theirs = workflow.with_operator_sets({2: 5}, avs=str(OTHER_AVS)).compile()
    assert [phase.operator_set_id for phase in theirs.phases] == [1, 3, 2, 5]


def test_an_operator_set_that_works_no_phase_cannot_be_replaced() -> None:
    workflow = Workflow("w")
    named(workflow, "a")
    for sets, avs in (({2: 12}, None), ({1: 11}, OTHER_AVS)):
        with pytest.raises(DefinitionError, match="no phase uses operator set"):
            workflow.with_operator_sets(sets, avs)
