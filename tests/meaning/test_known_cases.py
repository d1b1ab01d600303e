"""Workflows that once loaded and then did something else, on production nodes."""

import asyncio
from contextlib import nullcontext, suppress
from decimal import Decimal

import httpx
import pytest
from meaning import sources
from meaning.comparison import following
from support.waiting import on_virtual_time
from unit.docs.test_documented_examples import GUIDES, blocks

from agent.performers import python_worker
from hourglass import (
    Call,
    Context,
    Workflow,
    any_of,
    at_time,
    chain_event,
    contract,
    delivered,
    price_below,
    stake_weighted_median,
)
from hourglass.errors import DefinitionError, HandlerError
from hourglass.extensions.delivery.contracts.forwarder import SEPARATE_NEEDS, SHARED
from hourglass.operations.project.shared_forwarders import suits_phases
from hourglass.operations.review.offline import offline_findings
from hourglass.testing.fakes.chain.chain import DELIVERIES
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network
from hourglass.workflow.authoring.phase_lists import stored_condition
from hourglass.workflow.conditions.forms import conjuncts
from hourglass.workflow.conditions.trigger_conditions import (
    ResultCompare,
    alarm_condition,
    alarm_phases_in,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.review.published_faults import FaultKind, ReleaseFault
from hourglass.workflow.review.suspected_faults import find_suspects
from hourglass.workflow.rules import STATED_RULES, Rules

FORWARDER = "0x" + "f0" * 20
ORACLE = contract(
    "0x" + "70" * 20,
    abi="function request(uint256 id); event Asked(uint256 indexed id); event Answered(uint256 indexed id);",
)
ARMS = "high = when(n > 10); low = otherwise(high)"
NESTED = f"{ARMS}; extreme = when(n > 20, after=[high]); moderate = otherwise(extreme)"
HELPERS = """
SEVERE, PAID = (3, 4), chain_event("0x" + "70" * 20, "Paid(uint256)")
def is_above(ctx, phase, limit): return ctx.result(phase) > limit
def doubled(ctx): return 2 * ctx.result(n)
def is_small(): return result_below(n, 10**18)
def paid(): return PAID
"""
CHAIN = "; ".join(
    ["a0 = when(n < 10)", *(f"a{at} = otherwise(a{at - 1}, when=n < {10 * at + 10})" for at in range(1, 12))]
)


@pytest.fixture(params=STATED_RULES, ids=lambda rules: f"rules {rules:d}")
def rules(request):
    with following(request.param):
        yield request.param


@pytest.fixture
def latest_rules():
    with following(Rules.CHECKED):
        yield


def load(phases, kind="int", helpers=""):
    """Return a module whose phase `n` returns the payload. `phases` has the form `name = decorator(…); …`."""
    value = {"Verdict": "Verdict(int(ctx.payload))"}.get(kind, "int(ctx.payload)")
    source = HELPERS + "flow = Workflow('flow', operator_set=1, threshold='66.67%')\n"
    source += f"@flow.immediate(timeout='1m')\nasync def n(ctx: Context) -> {kind}:\n    return {value}\n"
    source += helpers
    for phase in phases.split("; "):
        name, decorator = phase.split(" = ", 1)
        decorator = decorator.replace("join(", "immediate(timeout='1m', after=")
        source += f"@flow.{decorator}\nasync def {name}(ctx: Context) -> int:\n    return 1\n"
    return sources.load(source, 1)


def list_findings(flow):
    return {finding.rule for finding in offline_findings(flow, flow.compile(), ())}


async def settle(network, execution):
    """Let the execution end, and pass each deadline that it waits for."""
    for _ in range(3):
        with suppress(TimeoutError):
            return await network.ended(execution, timeout_s=30)
        network.ledger.advance(700)
    return await network.ended(execution)


CASES = {
    "joins of nested branches": (
        "int",
        f"{NESTED}; inner = join([extreme, moderate]); outer = join([inner, low])",
        {25: "high extreme inner outer", 15: "high moderate inner outer", 5: "low outer"},
    ),
    "a join of parallel steps": (
        "int",
        f"{ARMS}; left = join([high]); right = join([high]); last = join([left, right, low])",
        {15: "high left right last", 5: "low last"},
    ),
    "a chain of twelve alternatives": ("int", CHAIN, {5: "a0", 75: "a7", 115: "a11", 120: ""}),
    "a phase after nine independent branches": (
        "int",
        "; ".join(f"b{at} = when(n > {at})" for at in range(9))
        + f"; every = join([{', '.join(f'b{at}' for at in range(9))}])",
        {2: "b0 b1", 9: "b0 b1 b2 b3 b4 b5 b6 b7 b8 every"},
    ),
    "a condition that is too long to store": (
        "int",
        f"hit = when(any_of({', '.join(f'result_equals(n, {3 * at})' for at in range(8))})); miss = otherwise(hit)",
        {0: "hit", 21: "hit", 20: "miss"},
    ),
    "a function after a condition that is too long to store": (
        "int",
        (
            f"hit = when(any_of({', '.join(f'result_equals(n, {3 * at})' for at in range(8))})); "
            "odd = otherwise(hit, when=lambda ctx: ctx.result(n) % 2 == 1); miss = otherwise(odd)"
        ),
        {21: "hit", 19: "odd", 20: "miss"},
    ),
    "a uint256 below a constant": (
        "Uint256",
        "liquidate = when(result_below(n, 10**18)); healthy = when(n >= 10**18)",
        {5: "liquidate", 2 * 10**18: "healthy", 2**256 - 1: "healthy"},
    ),
    "a uint256 beside 2**255": (
        "Uint256",
        "upper = when(n >= 2**255); lower = otherwise(upper)",
        {2**255 - 1: "lower", 2**255: "upper"},
    ),
    "a uint256 beside 2**255 in a wait": (
        "Uint256",
        "upper = when(all_of(n >= 2**255, at_time(5)), timeout=60); lower = when(not_(n >= 2**255))",
        {2**255 - 1: "lower", 2**255: "upper"},
    ),
    "a function that returns a bool": (
        "Verdict",
        "act = when(lambda ctx: ctx.result(n).confidence >= 80); rest = otherwise(act)",
        {90: "act", 5: "rest"},
    ),
    "such a function with a timeout": (
        "Verdict",
        "act = when(lambda ctx: ctx.result(n).confidence >= 80, timeout='5m')",
        {90: "act", 5: ""},
    ),
    "a function with a constant of another type": (
        "int",
        "act = when(lambda ctx: ctx.result(n) in SEVERE, timeout='5m')",
        {3: "act", 5: ""},
    ),
    "a function that calls a helper": (
        "int",
        "act = when(lambda ctx: is_above(ctx, n, 80), timeout='5m')",
        {90: "act", 5: ""},
    ),
    "a helper that names the phase": (
        "int",
        "act = when(lambda ctx: doubled(ctx) > 80)",
        {41: "act", 40: ""},
    ),
    "a uint256 that a helper compares": (
        "Uint256",
        "act = when(lambda ctx: is_small(), after=[n], timeout='5m')",
        {5: "act", 2**256 - 1: ""},
    ),
    "a function that raises in a branch that may fail": (
        "int",
        (
            "act = when(lambda ctx: 1 // ctx.result(n) > 0, on_failure='continue'); "
            "last = immediate(after=[act], run_if_skipped=True, timeout='1m')"
        ),
        {1: "act last", 0: "last"},
    ),
}


@pytest.mark.parametrize(("kind", "phases", "expected"), CASES.values(), ids=CASES)
@on_virtual_time
async def test_operators_run_the_phases_that_python_would(rules, kind, phases, expected):
    await check_paths(load(phases, kind).flow, expected)


async def check_paths(flow, expected):
    written = [phase for phase in flow.phases[1:] if not phase.name.endswith(("_condition", "_wait"))]
    async with memory_network(flow, weights=(1,)) as network:
        for number, names in expected.items():
            execution = await network.execute(b"%d" % number)
            assert (await settle(network, execution)).status is ExecutionStatus.COMPLETED
            ran = [each.name for each in written if network.status(execution, each.index).name == "COMPLETED"]
            assert ran == names.split()


LATEST_CASES = {
    "a compensation if either step has gone wrong": (
        "second = when(n > 10); undo = when(any_of(not_(n > 10), not_(second > 1)))",
        {5: "undo", 15: "second undo"},
    ),
    "the alternative to a test that the first phase has refuted": (
        "second = when(n > 10); done = when(all_of(n > 10, second > 0)); undo = otherwise(done)",
        {5: "undo", 15: "second done"},
    ),
    "no arm without the tested result": (
        "second = when(n > 10); done = when(second > 0); undo = otherwise(done); odd = when(not_(second > 0))",
        {5: "", 15: "second done"},
    ),
    "the alternative to a branch that counts a missing result as false": (
        "second = when(n > 10); done = when(any_of(n < 3, second > 0), run_if_skipped=True); undo = otherwise(done)",
        {1: "done", 5: "undo", 15: "second done"},
    ),
    "no arm after a skipped phase that the branch both lists and tests": (
        "outer = when(n > 10); done = when(all_of(n > 20, outer > 0), after=[outer]); undo = otherwise(done)",
        {5: "", 15: "outer undo", 25: "outer done"},
    ),
    "no excuse for a skipped phase in `after` from an alternative that only the condition names": (
        (
            f"{ARMS}; plain = when(any_of(high > 0, low > 0), after=[high]); "
            "coded = when(lambda ctx: ctx.has_result(high) or ctx.has_result(low), after=[high]); "
            "timed = when(lambda ctx: at_time(1) if ctx.has_result(low) else at_time(2), after=[high], timeout=60); "
            "either = when(any_of(high > 0, low > 0), after=[high, low])"
        ),
        {15: "high plain coded timed either", 5: "low either"},
    ),
    "a function that builds a condition on results": (
        "act = when(lambda ctx: result_above(n, 10)); rest = otherwise(act)",
        {15: "act", 5: "rest"},
    ),
    "a join after cases that functions choose": (
        (
            "one = when(lambda ctx: ctx.result(n) == 1); two = otherwise(one, when=lambda ctx: ctx.result(n) == 2); "
            "last = join([one, two])"
        ),
        {1: "one last", 2: "two last", 3: ""},
    ),
}


@pytest.mark.parametrize(("phases", "expected"), LATEST_CASES.values(), ids=LATEST_CASES)
@on_virtual_time
async def test_operators_run_the_phases_that_python_would_by_the_latest_rules(latest_rules, phases, expected):
    await check_paths(load(phases).flow, expected)


@pytest.mark.parametrize(
    "condition",
    [
        "any_of(result_below(n, 5), PAID)",
        "any_of(result_above(n, 5), at_time(9))",
        "any_of(all_of(result_below(n, 5), at_time(9)), PAID)",
        "not_(all_of(result_above(n, 5), at_time(9)))",
    ],
)
def test_a_uint256_beside_a_wait_is_corrected_without_rules(condition):
    def build(rules, kind):
        with following(rules):
            flow = load(f"act = when({condition}, timeout=60)", kind).flow
            return flow.compile(), flow._is_corrected

    rebuilt, is_corrected = build(Rules.UNSTATED, "Uint256")
    assert is_corrected
    assert rebuilt != build(Rules.AS_PUBLISHED, "Uint256")[0]
    assert build(Rules.UNSTATED, "int") == build(Rules.AS_PUBLISHED, "int")
    with following(Rules.UNSTATED):
        (suspect,) = find_suspects(load(f"act = when({condition}, timeout=60)", "Uint256").flow.phases)
    assert suspect.fault == ReleaseFault(FaultKind.SIGNED_COMPARISON, "act", ("n",))
    assert suspect.fits(build(Rules.AS_PUBLISHED, "Uint256")[0])


@pytest.mark.parametrize(
    "never",
    [
        "never = when(n > 10, after=[small])",
        "never = when(all_of(n > 10, PAID), after=[small], timeout=60)",
        "never = when(n > 10, after=[small]); last = join([never])",
        "never = when(n > 10, after=[small]); last = join([never, n])",
        "never = when(n > 10, after=[small]); last = when(n > 1, after=[never])",
        "never = when(n > 10, after=[small]); last = when(lambda ctx: at_time(5), after=[never], timeout=60)",
    ],
)
@on_virtual_time
async def test_a_phase_that_can_never_run_still_loads_after_a_corrected_one(never):
    nested = f"{NESTED}; inner = join([extreme, moderate]); outer = join([inner, low])"
    phases = f"{nested}; small = conditional(when=n < 5, timeout=60); {never}"
    with following(Rules.AS_PUBLISHED):
        load(phases).flow.compile()
    with following(Rules.UNSTATED):
        flow = load(phases).flow
        assert flow._is_corrected
        assert "never_runs" in list_findings(flow)
        await check_paths(flow, {3: "low outer small"})


@pytest.mark.parametrize(
    ("phases", "error"),
    [
        (
            "wait = when(all_of(n >= 5, at_time(3)), after=[big], timeout=60, on_failure='continue')",
            "never run",
        ),
        (
            "wait = when(all_of(n >= 5, at_block(3)), after=[big], timeout=60, on_failure='continue')",
            "never run",
        ),
        ("wait = when(all_of(n >= 5, at_time(3)), after=[big], timeout=60)", "never run"),
        (
            (
                f"pay = immediate(timeout=60, deliver_to={FORWARDER!r}); "
                f"wait = when(all_of(n >= 5, delivered(pay)), after=[big], timeout=60, deliver_to={FORWARDER!r})"
            ),
            "can have no `otherwise`",
        ),
    ],
)
def test_an_alternative_to_a_wait_that_must_come_needs_a_test_that_can_be_false(latest_rules, phases, error):
    load(f"big = when(n > 2); {phases}; rest = otherwise(wait)").flow.compile()
    with pytest.raises(DefinitionError, match=error):
        load(f"big = when(n > 5); {phases}; rest = otherwise(wait)").flow.compile()


@pytest.mark.parametrize("last", ["otherwise(small)", "otherwise(small, when=lambda ctx: ctx.result(n) > 7)"])
def test_no_later_arm_may_need_a_lapsed_delivery(latest_rules, last):
    delivers = f"timeout=60, deliver_to={FORWARDER!r}"
    wait = f"pay = immediate({delivers}); wait = when(all_of(n >= 5, delivered(pay)), {delivers})"
    load(f"{wait}; small = otherwise(wait, when=n < 3); refund = {last}").flow.compile()
    with pytest.raises(DefinitionError, match="'wait' can have no `otherwise` like 'refund'"):
        load(f"{wait}; small = otherwise(wait, when=n < 5); refund = {last}").flow.compile()


@on_virtual_time
async def test_a_long_chain_of_functions_does_not_repeat_its_tests_in_every_arm(rules):
    """With 19 kB of conditions, its registration took 17.7 million gas, which is more than a transaction can have."""
    arms = (f"a{at} = otherwise(a{at - 1}, when=lambda ctx: ctx.result(n) == {at})" for at in range(1, 12))
    flow = load("; ".join(["a0 = when(lambda ctx: ctx.result(n) == 0)", *arms, "rest = otherwise(a11)"])).flow
    assert sum(len(phase.trigger_condition) for phase in flow.compile().phases) < 10_000
    await check_paths(flow, {0: "a0", 6: "a6", 12: "rest"})


@pytest.mark.parametrize(
    "sell",
    [
        "sell = when(quote > 5, after=[big])",
        "sell = when(all_of(quote > 5, quote < 100, n < 1000), after=[big])",
        "sell = when(any_of(quote > 5, big > 3), after=[big])",
        "good = conditional(when=quote > 5, run_if_skipped=True, timeout=60); sell = join([good, big])",
    ],
)
def test_the_chain_skips_a_phase_with_its_listed_branch_whatever_an_observation_returns(latest_rules, sell):
    quote = "coordination(after=[big], timeout=60, reduce=stake_weighted_median, tolerance='1%')"
    module = load(f"big = when(n > 10); quote = {quote}; {sell}")
    module.flow.compile()
    results = {phase.index: (7).to_bytes(32) for phase in module.flow.phases} | {module.big.index: None}
    assert module.sell.trigger_condition
    assert evaluate_from_results(stored_condition(module.sell), results.items()) is False


ALARM = "alarm = continuous(interval='6s', until=True, tolerance='exact')"


def test_a_long_condition_keeps_its_test_of_an_alarm(latest_rules):
    act = "when(all_of(found(alarm), first > 0, first < 9, n > 3))"
    module = load(f"{ALARM}; first = when(found(alarm)); act = {act}")
    assert alarm_condition(module.alarm.index) in conjuncts(stored_condition(module.act))


def test_a_long_condition_gains_no_test_of_an_alarm(latest_rules):
    steps = "first = when(all_of(found(alarm), n > 3)); second = when(all_of(found(alarm), n <= 3))"
    act = "when(any_of(all_of(first > 0, n > 3), all_of(first <= 0, n > 3), second > 0, second <= 0), after=[alarm])"
    module = load(f"{ALARM}; {steps}; act = {act}")
    assert not list(alarm_phases_in(stored_condition(module.act)))


@on_virtual_time
async def test_a_long_condition_keeps_the_dependencies_that_its_fallback_repeats(latest_rules):
    step = "immediate(after=[big], timeout=60, run_if_skipped=True)"
    act = "when(all_of(n > 10, n < 20, step > 0, step < 9), on_failure=spare)"
    module = load(f"big = when(all_of(n > 10, n < 20)); step = {step}; spare = join([step, n]); act = {act}")
    await check_paths(module.flow, {15: "big step act", 25: "step"})


@pytest.mark.parametrize("trigger", ["source", "operators"])
def test_a_long_condition_of_a_phase_that_cannot_be_skipped_has_only_comparisons(rules, trigger):
    """The state machine does not evaluate `HasResult` for such a phase, so a trigger source could not start it."""
    options = "when=all_of(n > 5, n < 20), timeout=60"
    act = f"conditional({options}, after=[some], triggered_by={trigger!r})"
    module = load(f"some = conditional({options}, skip_if_unmet=True); act = {act}", "Uint256")
    assert {type(leaf) for leaf in leaves_of(stored_condition(module.act))} == {ResultCompare}


@pytest.mark.parametrize("kind", ["Uint256", "list[int]"])
@on_virtual_time
async def test_a_delivery_after_found_in_code_still_loads_in_a_corrected_workflow(kind):
    searched = f"@flow.when(result_equals(n, 3))\nasync def searched(ctx: Context) -> {kind}: ...\n"
    phases = (
        "small = when(result_below(n, 5)); some = conditional(when=found(searched), run_if_skipped=True); "
        f"pay = when(some > 0, deliver_to={FORWARDER!r})"
    )
    with following(Rules.AS_PUBLISHED):
        load(phases, "Uint256", searched).flow.compile()
    with following(Rules.UNSTATED):
        flow = load(phases, "Uint256", searched).flow
        assert flow._is_corrected
        await check_paths(flow, {4: "small"})


def test_a_delivery_after_found_in_code_must_list_the_searched_branch(latest_rules):
    searched = "@flow.when(result_equals(n, 3))\nasync def searched(ctx: Context) -> list[int]: ...\n"
    phases = (
        "some = conditional(when=found(searched), run_if_skipped=True); "
        f"pay = immediate(timeout=60, after=[some], deliver_to={FORWARDER!r})"
    )
    with pytest.raises(DefinitionError, match="even if 'searched'"):
        load(phases, helpers=searched).flow.compile()


def test_found_of_a_list_in_another_workflow_is_named(rules):
    other = "other = Workflow('other', operator_set=1, threshold='67%')\n" + "".join(
        f"@other.immediate(timeout=60)\nasync def o{at}(ctx: Context) -> list[int]: ...\n" for at in range(5)
    )
    flow = load(
        f"pay = conditional(when=found(o4), timeout=60, deliver_to={FORWARDER!r})", helpers=other
    ).flow
    if rules is Rules.UNSTATED:
        assert "foreign_phase" in list_findings(flow)
    else:
        with pytest.raises(DefinitionError, match="workflow 'other'"):
            flow.compile()


@pytest.mark.parametrize(
    "last",
    [
        "join([never, n])",
        "when(n > 1, after=[never])",
        "when(n > 1); joined = join([never, last])",
        "when(n < 4); joined = join([never, last])",
        "otherwise(never); joined = join([never, last])",
    ],
)
def test_a_phase_after_one_that_can_never_run_keeps_its_published_definition(last):
    phases = (
        f"small = conditional(when=n < 5, timeout=60); never = when(n > 10, after=[small]); last = {last}"
    )
    with following(Rules.AS_PUBLISHED):
        published = load(phases).flow.compile()
    with following(Rules.UNSTATED):
        assert load(phases).flow.compile() == published


@pytest.mark.parametrize(("other", "ran"), [("n > 1", "other"), ("n < 4", "other last")])
@on_virtual_time
async def test_only_a_contrary_branch_stands_in_for_one_that_can_never_run(other, ran):
    phases = "small = conditional(when=n < 5, timeout=60); never = when(n > 10, after=[small])"
    nested = f"{NESTED}; inner = join([extreme, moderate]); outer = join([inner, low])"
    with following(Rules.UNSTATED):
        flow = load(f"{nested}; {phases}; other = when({other}); last = join([never, other])").flow
        await check_paths(flow, {3: f"low outer small {ran}"})


def test_a_new_spelling_that_can_never_hold_is_refused_as_such(rules):
    with pytest.raises(DefinitionError, match="'never' could never run"):
        load("never = conditional(when=all_of(n < 5, n >= 2**255), timeout=60)", "Uint256").flow.compile()


@pytest.mark.parametrize(
    "phases",
    [
        "signed = conditional(when=all_of(n >= 2**255, result_at_least(n, 0)), timeout=60)",
        "signed = when(all_of(n >= 2**255, result_above(n, -1)))",
        "signed = when(result_at_least(n, 0)); huge = when(n >= 2**255, after=[signed])",
        "signed = when(result_below(n, 0)); huge = otherwise(signed, when=n >= 2**255)",
    ],
)
def test_a_contradiction_that_only_a_misread_sign_causes_names_that_comparison(rules, phases):
    with pytest.raises(DefinitionError, match=r"phase 'signed': it compares 'n', .* is never negative"):
        load(phases, "Uint256").flow.compile()


def test_an_alternative_that_only_a_misread_sign_rules_out_names_that_comparison(latest_rules):
    phases = "small = when(n < 2**255); signed = otherwise(small, when=result_at_least(n, 0))"
    with pytest.raises(DefinitionError, match=r"phase 'signed': it compares 'n', .* is never negative"):
        load(phases, "Uint256").flow.compile()


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        (
            (
                "one = when(lambda ctx: ctx.result(n) == 1); two = when(lambda ctx: ctx.result(n) == 2); "
                "last = join([one, two])"
            ),
            "write the later branch as `otherwise",
        ),
        (
            "second = when(n > 10); undo = when(lambda ctx: ctx.result(n) < 5 or ctx.result(second) < 1)",
            r"check `ctx.has_result\(second\)`",
        ),
    ],
)
def test_a_function_that_would_silently_skip_a_phase_is_refused(latest_rules, phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        load(phases).flow.compile()


def test_an_alternative_that_a_missing_result_could_skip_with_its_branch_is_refused(latest_rules):
    phases = "second = when(n > 10); done = when(any_of(n < 3, second > 0)); undo = otherwise(done)"
    with pytest.raises(DefinitionError, match="neither it nor 'done' would run if 'second' has no result"):
        load(phases).flow.compile()


def test_a_wait_that_is_too_long_once_its_tests_are_unsigned_does_not_load(latest_rules):
    wait = f"call_returns_true('{FORWARDER}', 'isDue()')"
    with pytest.raises(DefinitionError, match="split the phase in two"):
        load(f"act = when(any_of(n < 1, n < 2, n < 3, n < 4, {wait}), timeout=60)", "Uint256").flow.compile()


def test_a_comparison_with_a_string_is_refused_with_the_spelling_that_works(rules):
    with pytest.raises(DefinitionError, match=r"only with numbers, not with 'high'.*when\(lambda ctx"):
        load("act = when(result_equals(n, 'high'))")


@pytest.mark.parametrize(
    ("phases", "warnings"),
    [
        (
            "second = when(n > 10); undo = when(lambda ctx: not ctx.has_result(second), after=[second])",
            {"always_has_result"},
        ),
        ("second = when(n > 10); undo = when(lambda ctx: not ctx.has_result(second))", set()),
        (
            "one = when(lambda ctx: ctx.result(n) == 1); rest = otherwise(one); last = join([one, rest])",
            set(),
        ),
        (
            "first = when(PAID, timeout=600); last = when(PAID, after=[first], timeout=600)",
            {"misses_early_event"},
        ),
    ],
)
def test_validate_warns_only_of_a_check_or_a_wait_that_can_mislead(latest_rules, phases, warnings):
    assert list_findings(load(phases).flow) == warnings


def test_a_comparison_of_two_results_is_refused_with_the_spelling_that_works(rules):
    with pytest.raises(DefinitionError, match=r"when\(lambda ctx: ctx.result\(n\) >= ctx.result\(limit\)\)"):
        load("limit = join([]); act = when(n >= limit)")


def test_a_phase_that_can_never_run_is_an_error(rules):
    phases = "small = conditional(when=n < 5, timeout=60); never = conditional(when=n > 10, after=[small], timeout=60)"
    if rules is Rules.UNSTATED:
        assert "never_runs" in list_findings(load(phases).flow)
    else:
        with pytest.raises(DefinitionError, match="'never' could never run"):
            load(phases).flow.compile()


async def test_a_scaled_result_is_not_compared_with_a_decimal(rules):
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout="1m", decimals=2)
    async def price(ctx: Context) -> Decimal:
        return Decimal("0.90")

    @flow.immediate(after=[price], timeout="1m")
    async def depegged(ctx: Context) -> bool:
        return ctx.result(price) < Decimal("0.97")

    assert "units" in list_findings(flow)
    context = context_for(depegged, results={price: 90})
    if rules is Rules.UNSTATED:
        assert await depegged.handler(context) is False  # A published handler keeps its result.
    else:
        with pytest.raises((HandlerError, TypeError), match=r"price.to_decimal"):
            await depegged.handler(context)


def build_sale():
    flow = Workflow("flow", operator_set=1, threshold="66.67%", hosts=["api.example"])

    @flow.immediate(timeout="1m")
    async def balance(ctx: Context) -> int:
        return int(ctx.payload)

    @flow.when(balance >= 1_000)
    async def amount(ctx: Context) -> int:
        return ctx.result(balance)

    @flow.coordination(after=[amount], timeout="1m", reduce=stake_weighted_median, tolerance="1%")
    async def quote(ctx: Context) -> int:
        response = await ctx.http.get("https://api.example/quote", params={"sell": ctx.result(amount)})
        return int(response.json())

    @flow.immediate(after=[quote], timeout="1m")
    async def sell(ctx: Context) -> int:
        return ctx.result(quote)

    return flow


@pytest.mark.parametrize(("balance", "sold"), [(5_000, True), (0, False)])
@on_virtual_time
async def test_an_observation_is_skipped_with_its_branch(latest_rules, balance, sold):
    flow, requests = build_sale(), []

    def answer(request):
        requests.append(request)
        return httpx.Response(200, json=7)

    async with memory_network(flow, http=answer) as network:
        execution = await network.execute(b"%d" % balance)
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED
        assert network.status(execution, 3) is (PhaseStatus.COMPLETED if sold else PhaseStatus.SKIPPED)
    assert bool(requests) == sold


def build_request():
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout="1m", deliver_to=FORWARDER, calls_expire="never")
    async def ask(ctx: Context) -> Call:
        return ORACLE.request(7)

    @flow.when(delivered(ask), timeout="5m")
    async def asked(ctx: Context) -> int:
        return 1

    @flow.when(chain_event(ORACLE, ORACLE.Answered(id=7)), after=[asked], timeout="10m")
    async def answer(ctx: Context) -> int:
        return int(ctx.awaited.args(ORACLE.Answered).id)

    @flow.when(chain_event(ORACLE, ORACLE.Answered(id=7)), after=[answer], timeout="10m")
    async def second_answer(ctx: Context) -> int:
        return 1

    return flow


@pytest.mark.parametrize(
    ("build", "rule"), [(build_sale, "observes_after_skip"), (build_request, "misses_early_event")]
)
def test_a_project_without_rules_is_warned_of_what_it_lacks(build, rule):
    with following(Rules.UNSTATED):
        assert rule in list_findings(build())


@on_virtual_time
async def test_a_wait_sees_an_answer_that_came_before_it_began_and_a_second_wait_needs_another(latest_rules):
    flow = build_request()
    *_, answer, _, second_answer = flow.phases
    consumers = {FORWARDER: lambda _: network.log(ORACLE, ORACLE.Answered, 7)}
    async with memory_network(flow, consumers=consumers) as network:
        execution = await network.execute()
        assert await network.completed(execution, answer) == 7
        await settle(network, execution)
        assert network.status(execution, second_answer.index) is PhaseStatus.SKIPPED


@pytest.mark.parametrize(("paid_after_s", "is_in_time"), [(12, True), (3_000, False)])
@on_virtual_time
async def test_an_early_event_and_a_time_count_in_their_own_order(latest_rules, paid_after_s, is_in_time):
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout="1m")
    async def due(ctx: Context) -> int:
        return ctx.chain.time + 600

    @flow.conditional(when=chain_event(ORACLE, ORACLE.Asked), after=[due], timeout="3h")
    async def slow(ctx: Context) -> int:
        return 1

    def paid_or_due(ctx):
        return any_of(chain_event(ORACLE, ORACLE.Answered), at_time(ctx.result(due)))

    @flow.conditional(when=paid_or_due, after=[slow, due], timeout="2h")
    async def in_time(ctx: Context) -> bool:
        return ctx.awaited_event is not None

    async with memory_network(flow, weights=(1,)) as network:
        execution = await network.execute()
        await network.completed(execution, due)
        network.ledger.advance(paid_after_s)
        network.ledger.advance(12)
        network.log(ORACLE, ORACLE.Answered, 1)
        network.ledger.advance(3_000)
        network.log(ORACLE, ORACLE.Asked, 1)
        assert await network.result(execution, in_time) is is_in_time


@pytest.mark.parametrize("by_event", [False, True], ids=["by a call", "by an event"])
@on_virtual_time
async def test_a_wait_ignores_an_event_from_before_its_execution(latest_rules, by_event):
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.when(chain_event(ORACLE, ORACLE.Answered), timeout="10m")
    async def answer(ctx: Context) -> int:
        return int(ctx.awaited.args(ORACLE.Answered).id)

    async with memory_network(flow) as network:
        network.log(ORACLE, ORACLE.Answered, 1)
        network.ledger.advance(12)
        execution = await (network.execute_on(ORACLE, ORACLE.Asked, 2) if by_event else network.execute())
        network.log(ORACLE, ORACLE.Answered, 2)
        assert await network.result(execution, answer) == 2


@on_virtual_time
async def test_a_mock_contract_may_have_the_address_that_the_in_memory_chain_uses_for_deliveries(
    latest_rules,
):
    flow, desk = (
        Workflow("flow", operator_set=1, threshold="66.67%"),
        contract(DELIVERIES, abi="event Done();"),
    )

    @flow.when(chain_event(desk, desk.Done), timeout="10m")
    async def done(ctx: Context) -> int:
        return 1

    async with memory_network(flow) as network:
        execution = await network.execute()
        network.log(desk, desk.Done)
        assert await network.result(execution, done) == 1


def load_guide():
    text = "\n".join(block.text for block in blocks(GUIDES / "conditions.md", "python"))
    text = text.replace('"Cover",', f'"0x{"11" * 20}",').replace(
        'calls_expire="never"', f'calls_expire="never", deliver_to="{FORWARDER}"'
    )
    return sources.load(text, 1)


@pytest.mark.parametrize(
    ("approved_after_s", "called"), [(0, "release"), (1_800, "release"), (None, "reject")], ids=str
)
@on_virtual_time
async def test_the_guide_acts_on_an_approval_or_else_after_an_hour(latest_rules, approved_after_s, called):
    guide, state, calls = load_guide(), {"approved": approved_after_s == 0}, []
    chain = {guide.cover: {guide.cover.isApproved: lambda _: state["approved"]}}
    async with memory_network(guide.reviews, chain=chain, consumers={FORWARDER: calls.append}) as network:
        execution = await network.execute_on(guide.cover, guide.cover.ClaimOpened, 7)
        if approved_after_s != 0:
            await asyncio.sleep(60)
            network.ledger.advance(1_800)
            await asyncio.sleep(60)
            assert network.status(execution, guide.release.index - 1) is PhaseStatus.ACTIVE
            state["approved"] = approved_after_s is not None
            network.ledger.advance(12 if state["approved"] else 1_801)
        await network.ended(execution)
        await network.delivered(execution, guide.release if called == "release" else guide.expire)
    assert [each.value for each in calls] == [getattr(guide.cover, called)(7)]


@on_virtual_time
async def test_the_guide_declines_no_claim_that_has_not_been_held_yet(latest_rules):
    def revert(_call):
        raise RuntimeError("paused")

    guide = load_guide()
    chain = {guide.cover: {guide.cover.isApproved: lambda _: False, guide.cover.amountOf: lambda _: 2_000}}
    async with memory_network(guide.large_claims, chain=chain, consumers={FORWARDER: revert}) as network:
        execution = await network.execute_on(guide.cover, guide.cover.ClaimOpened, 7)
        await asyncio.sleep(60)
        network.ledger.advance(3_620)
        await asyncio.sleep(60)
        assert network.status(execution, guide.accept.index - 1) is PhaseStatus.ACTIVE


@pytest.mark.parametrize(
    ("first", "sees_earlier"),
    [
        ("first = when(PAID, timeout=60)", False),
        ("first = when(lambda ctx: all_of(PAID, at_time(5)), timeout=60)", False),
        ("first = when(lambda ctx: paid(), timeout=60)", False),
        ("first = when(lambda ctx: any_of(at_time(5), defined_later()), timeout=60)", False),
        (
            "spare = conditional(when=PAID, timeout=60); first = immediate(on_failure=spare, timeout=60)",
            False,
        ),
        (
            """first = when(lambda ctx: chain_event(ctx.payload, "Paid(uint256)"), timeout=60)""",
            False,
        ),
        (
            """first = when(lambda ctx: chain_event(ctx.payload, "Shipped(uint256)"), timeout=60)""",
            True,
        ),
        ("first = when(lambda ctx: at_time(int(ctx.payload)), timeout=60)", True),
    ],
)
def test_a_wait_sees_earlier_events_unless_one_could_end_two_waits(latest_rules, first, sees_earlier):
    flow = load(f"{first}; last = when(PAID, after=[first], timeout=60)").flow
    assert (EARLIER_EVENTS_MARKER in flow.compile().phases[-2].metadata) == sees_earlier


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        (
            (
                "first = immediate(on_failure='spare', timeout=60); last = when(PAID, after=[first], timeout=60); "
                "spare = conditional(when=PAID, timeout=60)"
            ),
            "define 'spare' before it",
        ),
        ("due = when(lambda ctx: ctx.chain.time > 5, timeout='1h')", "at_time"),
    ],
)
def test_a_wait_that_would_not_wait_as_written_is_refused(latest_rules, phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        load(phases).flow.compile()


@pytest.mark.parametrize("options", ["", ", on_failure='continue'"])
@pytest.mark.parametrize(("lifetime", "is_refused"), [("5m", True), ("never", False)])
def test_a_later_fallback_cannot_let_an_awaited_call_expire(latest_rules, options, lifetime, is_refused):
    call = "@flow.immediate(timeout=60, deliver_to={!r}, {})\nasync def {}(ctx: Context) -> Call: ...\n"
    pay = call.format(FORWARDER, "calls_expire='never', on_failure='spare'", "pay")
    spare = call.format(FORWARDER, f"calls_expire={lifetime!r}", "spare")
    wait = f"paid = when(delivered(pay), timeout=60{options})"
    load(wait, helpers=pay + spare).flow.compile()
    module = load(wait, helpers=pay)
    exec(spare, vars(module))
    with pytest.raises(DefinitionError, match="fallbacks before it") if is_refused else nullcontext():
        module.flow.compile()


def test_a_helper_that_is_defined_after_its_branch_is_refused(latest_rules):
    module = load("act = when(lambda ctx: late(ctx) > 5)")
    exec("def late(ctx): return ctx.result(n)", vars(module))
    with pytest.raises(DefinitionError, match="move that helper above"):
        module.flow.compile()


def test_a_right_function_without_rules_needs_no_upgraded_agent():
    with following(Rules.UNSTATED):
        module = load(
            "a = when(lambda ctx: late(), timeout=60); b = when(lambda ctx, c=n > 3: c, timeout=60)"
        )
        exec("def late(): return at_time(5)", vars(module))
        assert not module.flow._is_corrected


@pytest.mark.parametrize(
    ("skipping", "observing", "is_skipped"), [(33, 35, None), (35, 33, None), (67, 33, True), (33, 67, False)]
)
def test_only_a_quorum_decides_whether_an_observation_was_skipped(
    latest_rules, skipping, observing, is_skipped
):
    flow, value = build_sale(), (7).to_bytes(32)
    request = {"phase": 2, "observations": [(SKIPPED_RESULT, skipping), (value, observing)], "quorum": 67}
    if is_skipped is None:
        with pytest.raises(HandlerError, match="neither side is a quorum"):
            python_worker.reduce(flow, request)
    else:
        assert python_worker.reduce(flow, request) == (SKIPPED_RESULT if is_skipped else value)


@on_virtual_time
async def test_a_scaled_result_serves_as_a_threshold_and_as_a_watched_value(latest_rules):
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout="1m", decimals=2)
    async def price(ctx: Context) -> Decimal:
        return Decimal("0.90")

    async def watch(ctx: Context) -> int:
        return ctx.result(price) - 20

    @flow.conditional(
        after=[price], when=lambda ctx: price_below(ctx.result(price) - 10), watch=watch, timeout=60
    )
    async def echo(ctx: Context) -> bytes:
        return SKIPPED_RESULT

    @flow.immediate(after=[echo], timeout=60)
    async def last(ctx: Context) -> bool:
        return ctx.has_result(echo)  # Only a skipped observation's bytes stand for no result.

    async with memory_network(flow, weights=(1,)) as network:
        assert await network.result(await network.execute(), last)


@pytest.mark.parametrize(
    ("phases", "suited"),
    [
        (ARMS, [0]),
        (
            "outside = when(any_of(n < 95, n > 105)); inside = when(all_of(n >= 99, n <= 101))",
            [0, SEPARATE_NEEDS],
        ),
        ("some = when(n > 5); more = when(n > 10)", [SEPARATE_NEEDS]),
    ],
)
def test_a_shared_forwarder_that_0_9_0_deployed_still_suits_its_phases(phases, suited):
    definition = load(phases).flow.compile()
    assert [
        flag for flag in (0, SEPARATE_NEEDS) if suits_phases(SHARED | flag | 0b110, definition, [1, 2])
    ] == suited
