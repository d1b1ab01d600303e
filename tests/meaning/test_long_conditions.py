"""The tests that the compiler adds or shortens do not change what loads, what fails or what `validate` reports."""

import pytest
from meaning.comparison import following
from meaning.test_enforced_conditions import DUE, EIGHT, decide
from meaning.test_known_cases import ARMS, check_paths, list_findings, load, settle
from support.waiting import on_virtual_time

from hourglass.errors import DefinitionError
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.rules import Rules

INPUTS = "m = immediate(timeout=60); k = immediate(timeout=60); j = immediate(timeout=60)"


@pytest.fixture(autouse=True)
def latest_rules():
    with following(Rules.CHECKED):
        yield


def write_chain(count, first_options=""):
    """Return a complete chain of comparisons of `n`, and the list of its arms."""
    arms = (f"a{at} = otherwise(a{at - 1}, when=n < {10 * at + 10})" for at in range(1, count - 1))
    text = "; ".join(
        [f"a0 = when(n < 10, {first_options})", *arms, f"a{count - 1} = otherwise(a{count - 2})"]
    )
    return text, f"[{', '.join(f'a{at}' for at in range(count))}]"


@pytest.mark.parametrize("count", [5, 6, 12])
@pytest.mark.parametrize(
    "joins",
    [
        "spare = join({0}); last = join({0}, on_failure=spare)",
        "last = join({0}, on_failure='spare'); spare = join({0})",
    ],
    ids=["earlier", "later"],
)
def test_a_join_of_many_arms_can_have_a_fallback(count, joins):
    arms, listed = write_chain(count)
    module = load(f"{arms}; {joins.format(listed)}")
    assert len(module.flow.compile().phases) == count + 3
    assert decide(module, "last", n=None, **{f"a{at}": None for at in range(count)}) is False


@on_virtual_time
async def test_an_optional_join_of_many_arms_does_not_fail_the_execution():
    arms, listed = write_chain(6)
    flow = load(f"{arms}; notify = join({listed}, operator_set=2, on_failure='continue')").flow

    async def down(_ctx):
        raise RuntimeError("down")

    for phase in flow.phases:
        if phase.settings.operator_set == 2:
            object.__setattr__(phase, "handler", down)
    async with memory_network(flow, weights=(1,)) as network:
        assert (await settle(network, await network.execute(b"5"))).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_a_join_of_many_arms_is_skipped_with_their_enclosing_branch():
    arms, listed = write_chain(6, "after=[outer]")
    flow = load(f"outer = when(n > 3); {arms}; last = join({listed})").flow
    await check_paths(flow, {1: "", 5: "outer a0 last", 99: "outer a5 last"})


def test_a_join_tests_each_arm_if_a_later_fallback_may_skip_one():
    arms, listed = write_chain(6, "on_failure='spare'")
    flow = load(
        f"{arms}; last = join({listed}); spare = conditional(when=n > 3, timeout=60, skip_if_unmet=True)"
    ).flow
    assert "last_condition" in [phase.name for phase in flow.phases]


@pytest.mark.parametrize(
    "phases",
    [
        f"big = when(n > 10); act = when(all_of(n > 10, big > 0, m > 1, k > 1, j > 1, {DUE}), timeout=60)",
        (
            "a = when(n > 1000); b = otherwise(a, when=n > 100); "
            f"act = otherwise(b, when=all_of(n > 10, m > 1, k > 1, j > 1, {DUE}), timeout=60)"
        ),
    ],
    ids=["when", "elif"],
)
def test_a_shorter_spelling_does_not_make_a_wait_too_long(phases):
    module = load(f"{INPUTS}; {phases}")
    assert "act_condition" not in [phase.name for phase in module.flow.compile().phases]
    assert decide(module, "act_wait", n=50, m=2, k=2, j=2, a=None, b=None) is True
    assert decide(module, "act_wait", n=50, m=2, k=2, j=1, a=None, b=None) is False


PARALLEL = "big = when(n > 10); a = join([big]); b = join([big], {}); c = join([big])"


@pytest.mark.parametrize(
    ("phases", "decorator", "warns"),
    [
        (PARALLEL.format(""), "immediate(after=[a, b, c]", False),
        (PARALLEL.format(""), "immediate(after=[a, b, c], run_if_skipped=True", True),
        (PARALLEL.format("on_failure='continue'"), "immediate(after=[a, b, c]", True),
        (f"{ARMS}; b = join([high, low])", "conditional(when=at_time(5), after=[b]", False),
        ("a = when(n > 10); b = otherwise(a)", "immediate(after=[a, b]", True),
    ],
    ids=["parallel steps", "run_if_skipped", "optional step", "after a join", "one arm"],
)
def test_validate_warns_only_of_a_result_that_can_be_missing(phases, decorator, warns):
    module = load(phases)
    source = (
        f"@flow.{decorator}, timeout=60)\nasync def use(ctx: Context) -> int:\n    return ctx.result(b)\n"
    )
    exec(source, vars(module))
    assert ("result_may_be_missing" in list_findings(module.flow)) is warns


def test_the_error_names_the_added_dependency_that_a_fallback_has_and_its_phase_lacks():
    phases = f"{ARMS}; step = join([high, low], on_failure='continue'); spare = join([step])"
    with pytest.raises(DefinitionError, match="`after` of 'act' lacks 'n'"):
        load(f"{phases}; act = when(step > 5, on_failure=spare)").flow.compile()
    load(f"{phases}; act = when(step > 5, after=[n], on_failure=spare)").flow.compile()


def test_the_optional_fallback_of_a_join_must_be_defined_before_the_phases_after_that_join():
    step = f"{ARMS}; step = join([high, low], on_failure='spare')"
    spare = "spare = join([high, low], on_failure='continue')"
    with pytest.raises(DefinitionError, match="their fallbacks, before it"):
        load(f"{step}; act = join([step]); {spare}").flow.compile()
    load(f"{step}; {spare}; act = join([step])").flow.compile()


@pytest.mark.parametrize("length", [53, 54, 56, 64])
def test_a_long_name_does_not_collide_with_its_decisions(length):
    odd = f"{'x' * length} = otherwise(hit, when=lambda ctx: ctx.result(n) % 2 == 1)"
    load(f"hit = when(any_of({EIGHT})); {odd}").flow.compile()
