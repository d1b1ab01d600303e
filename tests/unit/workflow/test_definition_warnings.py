"""What an author is warned of, and what is left in peace."""

from typing import Any

import pytest

from hourglass import (
    Context,
    Reducer,
    Workflow,
    all_of,
    always,
    any_of,
    approved_by,
    at_time,
    chain_event,
    concatenation,
    delivered,
    identical,
    intersection,
    majority,
    maximum,
    mean,
    median,
    merkle_root,
    minimum,
    mode,
    not_,
    price_above,
    result_above,
    stake_weighted_median,
    total,
    trimmed_mean,
    union,
    vote_counts,
    weighted_vote,
    weighted_vote_with,
)
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.handler.context import NoResultError
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.definition_warnings import Finding, Severity, find_definition_warnings

ALICE = "0x" + "a1" * 20


def warnings(workflow: Workflow) -> list[tuple[str, str | None]]:
    """Rules and the phases that they are about."""
    found = find_definition_warnings(workflow, workflow.compile())
    assert all(finding.severity is Severity.WARNING for finding in found)
    return [
        (finding.rule, None if finding.phase is None else workflow.phases[finding.phase].name)
        for finding in found
    ]


def text_of(workflow: Workflow, rule: str) -> str:
    (found,) = [
        finding for finding in find_definition_warnings(workflow, workflow.compile()) if finding.rule == rule
    ]
    return found.text


def number(workflow: Workflow, name: str = "number", timeout: int = 60) -> Phase[int]:
    """An ordinary phase, which nobody has to be warned of."""

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=timeout, name=name)
    async def compute(ctx: Context) -> int:
        return 1

    return compute


def test_an_ordinary_workflow_is_left_in_peace() -> None:
    workflow = Workflow("w", timeout=3_000)
    first = number(workflow)

    @workflow.coordination(
        after=[first], operator_set=1, threshold=6_667, timeout=600, reduce=stake_weighted_median
    )
    async def agree(ctx: Context) -> int:
        return ctx.result(first)

    @workflow.conditional(after=[agree], operator_set=1, threshold=6_667, timeout=60, when=price_above(5))
    async def act(ctx: Context) -> int:
        return ctx.result(agree)

    @workflow.continuous(after=[act], operator_set=1, threshold=6_667, timeout=600, interval=60, updates=5)
    async def watch(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == []


# ── Stake ─────────────────────────────────────────────────────────────────────────────────────────────


def test_a_threshold_of_none_lets_one_operator_decide() -> None:
    workflow = Workflow("w")

    @workflow.conditional(operator_set=1, threshold="none", timeout=60, when=always())
    async def act(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == [("any_stake", "act")]


# ── Time ──────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(("timeout", "warned"), [(5, True), (6, False)])
def test_a_phase_that_observes_needs_time_for_a_second_proposer(timeout: int, warned: bool) -> None:
    workflow = Workflow("w")

    @workflow.coordination(operator_set=1, threshold=6_667, timeout=timeout, reduce=stake_weighted_median)
    async def agree(ctx: Context) -> int:
        return 1

    assert (("little_time", "agree") in warnings(workflow)) == warned


@pytest.mark.parametrize(("timeout", "warned"), [(2, True), (3, False)])
def test_a_phase_that_only_computes_needs_a_few_seconds_all_the_same(timeout: int, warned: bool) -> None:
    workflow = Workflow("w")
    number(workflow, timeout=timeout)
    assert (("little_time", "number") in warnings(workflow)) == warned


@pytest.mark.parametrize(("interval", "warned"), [(5, True), (6, False)])
def test_a_tick_needs_time_for_a_second_proposer(interval: int, warned: bool) -> None:
    workflow = Workflow("w")

    @workflow.continuous(operator_set=1, threshold=6_667, timeout=600, interval=interval, updates=3)
    async def watch(ctx: Context) -> int:
        return 1

    assert (("little_time", "watch") in warnings(workflow)) == warned


@pytest.mark.parametrize(("timeout", "warned"), [(71, True), (72, False)])
def test_after_the_last_tick_the_series_needs_a_block_before_the_deadline(timeout: int, warned: bool) -> None:
    workflow = Workflow("w")

    @workflow.continuous(operator_set=1, threshold=6_667, timeout=timeout, interval=30, updates=3)
    async def watch(ctx: Context) -> int:
        return 1

    assert (("little_time", "watch") in warnings(workflow)) == warned


@pytest.mark.parametrize(("limit", "warned"), [(239, True), (240, False), (0, False)])
def test_an_overall_timeout_below_the_longest_path_of_all_attempts_may_cut_it_off(
    limit: int, warned: bool
) -> None:
    workflow = Workflow("w", timeout=limit)
    first = number(workflow)

    @workflow.immediate(after=[first], operator_set=1, threshold=6_667, timeout=60, attempts=3)
    async def then(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == ([("overall_timeout", None)] if warned else [])


@pytest.mark.parametrize(
    ("limit", "says"), [(120, "only completes if they stop early"), (121, "may be cut off")]
)
def test_an_overall_timeout_that_a_series_outlasts_completes_only_if_it_is_stopped_early(
    limit: int, says: str
) -> None:
    workflow = Workflow("w", timeout=limit)

    @workflow.continuous(operator_set=1, threshold=6_667, timeout=600, interval=60, updates=3)
    async def watch(ctx: Context) -> int:
        return 1

    assert says in text_of(workflow, "overall_timeout")


# ── Results that are not there ────────────────────────────────────────────────────────────────────────


def unsure(workflow: Workflow) -> Phase[int]:
    """A phase that may end without a result."""

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=60, on_failure="continue")
    async def maybe(ctx: Context) -> int:
        return 1

    return maybe


def test_a_branch_on_a_result_should_name_it_lest_a_late_handler_be_skipped() -> None:
    def branch(when: Any) -> Workflow:
        workflow = Workflow("w")
        price = number(workflow, "price")

        @workflow.conditional(
            after=[price], operator_set=1, threshold=6_667, timeout=60, when=when(price), skip_if_unmet=True
        )
        async def act(ctx: Context) -> int:
            return 1

        return workflow

    assert warnings(branch(lambda _: price_above(5))) == [("skipped_if_late", "act")]
    assert warnings(branch(lambda price: result_above(price, 5))) == []


MISSING = [("result_may_be_missing", "reader")]


def test_optional_result_must_be_checked_before_it_is_read() -> None:
    workflow = Workflow("w")
    maybe = unsure(workflow)

    @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
    async def reader(ctx: Context) -> int:
        return ctx.result(maybe)

    assert warnings(workflow) == MISSING
    assert "'maybe'" in text_of(workflow, "result_may_be_missing")


def test_a_conditional_phase_that_may_be_skipped_may_end_without_a_result() -> None:
    workflow = Workflow("w")

    @workflow.conditional(operator_set=1, threshold=6_667, timeout=60, when=always(), skip_if_unmet=True)
    async def maybe(ctx: Context) -> int:
        return 1

    @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
    async def reader(ctx: Context) -> int:
        return ctx.result(maybe)

    @workflow.conditional(
        after=[maybe],
        operator_set=1,
        threshold=6_667,
        timeout=60,
        when=lambda ctx: at_time(ctx.result(maybe)),
    )
    async def later(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == [*MISSING, ("result_may_be_missing", "later")]


def test_a_condition_on_a_result_vouches_for_it() -> None:
    workflow = Workflow("w")

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=60, on_failure="continue", deliver_to=ALICE)
    async def maybe(ctx: Context) -> int:
        return 1

    for name, condition, is_sure in (
        ("delivered", delivered(maybe), True),
        ("all", all_of(result_above(maybe, 1), at_time(1)), True),
        ("any", any_of(result_above(maybe, 1), at_time(1)), False),
    ):

        @workflow.conditional(
            after=[maybe], operator_set=1, threshold=6_667, timeout=60, when=condition, name=name
        )
        async def reader(ctx: Context) -> int:
            return ctx.result(maybe)

        assert (("result_may_be_missing", name) in warnings(workflow)) is not is_sure


def test_a_fallback_that_the_workflow_goes_on_without_leaves_no_result_either() -> None:
    workflow = Workflow("w")

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=60, on_failure="standby")
    async def first(ctx: Context) -> int:
        return 1

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=60, on_failure="continue")
    async def standby(ctx: Context) -> int:
        return 1

    @workflow.immediate(after=[first], operator_set=1, threshold=6_667, timeout=60)
    async def reader(ctx: Context) -> int:
        return ctx.result(first)

    assert warnings(workflow) == MISSING


def test_checked_caught_or_unread_optional_result_gets_no_warning() -> None:
    workflow = Workflow("w")
    maybe = unsure(workflow)

    @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
    async def asks(ctx: Context) -> int:
        return ctx.result(maybe) if ctx.has_result(maybe) else 0

    @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
    async def expects(ctx: Context) -> int:
        try:
            return ctx.result(maybe)
        except NoResultError:
            return 0

    @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
    async def does_not_read(ctx: Context) -> int:
        return 3

    workflow.combine(
        "all", of=[maybe], reduce=stake_weighted_median, operator_set=1, threshold=6_667, timeout=60
    )
    assert warnings(workflow) == []


def _read(ctx: Context, phase: Phase[int]) -> int:
    return ctx.result(phase)


def _read_if_there(ctx: Context, phase: Phase[int]) -> int:
    return ctx.result(phase) if ctx.has_result(phase) else 0


@pytest.mark.parametrize(("helper", "expected"), [(_read, MISSING), (_read_if_there, [])])
def test_a_handlers_helpers_are_looked_at_too(helper: object, expected: object) -> None:
    workflow = Workflow("w")
    maybe = unsure(workflow)
    if helper is _read:

        @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60)
        async def reader(ctx: Context) -> int:
            return [_read(ctx, phase) for phase in (maybe,)][0]  # noqa: RUF015 - a function within a function
    else:

        @workflow.immediate(after=[maybe], operator_set=1, threshold=6_667, timeout=60, name="reader")
        async def careful(ctx: Context) -> int:
            return _read_if_there(ctx, maybe)

    assert warnings(workflow) == expected


# ── Conditions that compare what is no number ─────────────────────────────────────────────────────────


def test_a_condition_that_compares_a_text_with_a_number_never_holds() -> None:
    workflow = Workflow("w")

    @workflow.immediate(operator_set=1, threshold=6_667, timeout=60)
    async def text(ctx: Context) -> str:
        return "5"

    @workflow.conditional(
        after=[text], operator_set=1, threshold=6_667, timeout=60, when=not_(result_above(text, 4))
    )
    async def act(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == [("never_one_word", "act")]
    assert "'text', which is str" in text_of(workflow, "never_one_word")


def test_a_price_that_is_the_result_of_a_series_is_no_number_but_one_that_is_watched_is() -> None:
    workflow = Workflow("w")

    @workflow.continuous(operator_set=1, threshold=6_667, timeout=600, interval=60, updates=3)
    async def prices(ctx: Context) -> int:
        return 1

    async def latest(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        after=[prices], operator_set=1, threshold=6_667, timeout=60, when=all_of(always(), price_above(5))
    )
    async def act(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        after=[prices], operator_set=1, threshold=6_667, timeout=60, when=price_above(5), watch=latest
    )
    async def watched(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        after=[prices],
        operator_set=1,
        threshold=6_667,
        timeout=60,
        when=price_above(5),
        triggered_by="source",
    )
    async def brought(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == [("never_one_word", "act")]


def test_approvals_that_operators_look_for_need_a_watch() -> None:
    workflow = Workflow("w")
    first = number(workflow)

    async def approvals(ctx: Context) -> list[bytes]:
        return []

    @workflow.conditional(after=[first], operator_set=1, threshold=6_667, timeout=60, when=approved_by(ALICE))
    async def act(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        operator_set=1, threshold=6_667, timeout=60, when=approved_by(ALICE), watch=approvals
    )
    async def watched(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        operator_set=1, threshold=6_667, timeout=60, when=approved_by(ALICE), triggered_by="source"
    )
    async def brought(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        operator_set=1, threshold=6_667, timeout=60, when=lambda ctx: approved_by(Address(ctx.payload))
    )
    async def chosen(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == [("unwatched_approvals", "act"), ("unwatched_approvals", "chosen")]


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        ("Paid(uint256,address)", [("indexed", "only")]),
        ("Paid(uint256,address indexed)", []),
        ("Transfer(uint256)", []),
    ],
)
def test_a_filter_of_events_needs_to_know_which_arguments_are_indexed(
    event: str, expected: list[tuple[str, str]]
) -> None:
    workflow = Workflow("filter")
    when = chain_event(ALICE, event, where=lambda *values: values[0] > 5)

    @workflow.conditional(operator_set=1, threshold="67%", timeout=60, when=when)
    async def only(ctx: Context) -> int:
        return 1

    assert warnings(workflow) == expected


def test_a_finding_says_which_phase_it_is_about() -> None:
    workflow = Workflow("w")
    number(workflow)
    number(workflow, "hasty", timeout=1)
    (found,) = find_definition_warnings(workflow, workflow.compile())
    assert found == Finding(Severity.WARNING, "little_time", found.text, workflow.phases[1].index)


# ── Reducers ──────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("returns", "rule", "why"),
    [
        (str, mean, "unsupported operand"),
        (bool, total, "returned int, but declares bool"),
        (int, union, "not iterable"),
        (
            int,
            Reducer("average/1", lambda seen: sum(observation.value for observation in seen) / len(seen)),
            "returned float",
        ),
    ],
)
def test_a_reducer_that_cannot_take_the_handlers_values_is_named(
    returns: type, rule: Reducer[Any], why: str
) -> None:
    async def observe(ctx: Context) -> Any:
        return None

    observe.__annotations__["return"] = returns
    workflow = Workflow("w")
    workflow.coordination(operator_set=1, threshold=6_667, timeout=60, reduce=rule)(observe)
    assert warnings(workflow).count(("unfit_reducer", "observe")) == 1
    assert why in text_of(workflow, "unfit_reducer")


def test_the_largest_of_several_series_is_none() -> None:
    workflow: Any = Workflow("w")

    def watched(name: str) -> Any:
        async def watch(ctx: Context) -> int:
            return 1

        common: Any = {"operator_set": 1, "threshold": 6_667, "timeout": 600, "interval": 60, "updates": 5}
        return workflow.continuous(**common, name=name)(watch)

    parts = [watched("north"), watched("south")]
    workflow.combine("largest", of=parts, reduce=maximum, operator_set=1, threshold=6_667, timeout=60)
    workflow.combine("same", of=parts, reduce=identical, operator_set=1, threshold=6_667, timeout=60)
    assert warnings(workflow) == [("unfit_reducer", "largest")]


def test_every_reducer_of_ours_takes_the_values_that_it_is_for() -> None:
    rules: dict[type, tuple[Reducer[Any], ...]] = {
        int: (stake_weighted_median, median, mean, trimmed_mean, total, majority, identical, mode, minimum),
        str: (weighted_vote, weighted_vote_with(quorum_bps=2_000), majority, concatenation),
        bytes: (merkle_root, concatenation, identical),
        list[int]: (vote_counts(choices=3), union, intersection, concatenation),
    }
    workflow: Any = Workflow("w")
    for returns, fitting in rules.items():
        for rule in fitting:

            async def observe(ctx: Context) -> Any:
                return None

            observe.__annotations__["return"] = returns
            workflow.coordination(
                operator_set=1, threshold=6_667, timeout=60, reduce=rule, name=f"{returns} {rule.name}"
            )(observe)
    assert {rule for rule, _ in warnings(workflow)} == {"reducer_any_stake"}
