"""A condition's function decides its branch as Python would, or fails loudly. It never skips the branch in silence."""

from enum import IntEnum
from itertools import product

import pytest
from meaning.comparison import following
from meaning.test_known_cases import check_paths, load
from support.waiting import on_virtual_time

from agent.performers import python_worker
from hourglass import Workflow, result_below
from hourglass.errors import DefinitionError, HandlerError
from hourglass.operations.review.offline import offline_findings
from hourglass.testing.handlers import context_for
from hourglass.workflow.authoring.compiling import run_when_function
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.rules import STATED_RULES, Rules

HOLDERS = """
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple
SMALL, TINY = result_below(n, 10), result_below(n, 3)
@dataclass(slots=True)
class Market:
    price: object
    def is_small(self, ctx): return ctx.result(self.price) < 10
    def due(self, ctx): return at_time(ctx.chain.time + 60)
    def is_open(self, ctx): return ctx.chain.time > 5
class Pair(NamedTuple):
    price: object
class Terms:
    PRICE = n
    @staticmethod
    def small(): return result_below(n, 10)
eth, pair = Market(n), Pair(n)
def or_zero(ctx, phase):
    try: return ctx.result(phase)
    except LookupError: return 0
def unless_missing(ctx, phase):
    with suppress(LookupError): return ctx.result(phase) > 5
    return True
def if_safe(ctx):
    if n:
        return result_below(n, 10)
    return False
"""
LATE = """
@flow.immediate(timeout=60)
async def late(ctx: Context) -> list[int]:
    return [7] * int(ctx.payload)
"""
UPSTREAM = """
other = Workflow("other", operator_set=1, threshold="66.67%")
@other.immediate(timeout=60)
async def price(ctx: Context) -> int: ...
@other.immediate(timeout=60)
async def late(ctx: Context) -> list[int]: ...
@other.continuous(interval=60, until=True, timeout=600)
async def alarm(ctx: Context) -> bool: ...
"""
FUNCTIONS = (
    "lambda ctx: SMALL",
    "lambda ctx: SMALL if ctx.payload else TINY",
    "lambda ctx: eth.price < 10",
    "lambda ctx: pair.price < 10",
    "lambda ctx: Terms.PRICE < 10",
    "lambda ctx: Terms.small()",
    "lambda ctx: eth.is_small(ctx)",
    "eth.is_small",
    "lambda ctx: all(ctx.result(phase) < 10 for phase in (n,))",
    "lambda ctx, *, price=n: price < 10",
    "lambda ctx: [1] * (ctx.result(n) < 10)",
)


@pytest.fixture(autouse=True)
def latest_rules():
    with following(Rules.CHECKED):
        yield


@pytest.mark.parametrize(("function", "options"), list(product(FUNCTIONS, ("", ", timeout='5m'"))))
@on_virtual_time
async def test_a_function_decides_wherever_its_phase_is_kept(function, options):
    flow = load(f"act = when({function}{options}); rest = otherwise(act)", "Uint256", HOLDERS).flow
    await check_paths(flow, {5: "act", 10: "rest", 2**256 - 1: "rest"})


@on_virtual_time
async def test_a_function_may_return_found_of_a_list():
    flow = load("act = when(lambda ctx: found(late), timeout=60)", "int", LATE).flow
    await check_paths(flow, {1: "late act", 0: "late"})


async def decide(function, helpers=HOLDERS):
    module = load(f"act = when({function}, timeout='5m')", "int", helpers)
    test = module.flow.phases[1]
    assert test.name == "act_condition"  # Its failure ends the execution.
    return await test.handler(context_for(test, results={module.n: 5} if test.settings.after else {}))


@pytest.mark.parametrize(
    ("function", "cause"),
    [
        ("lambda ctx: result_below(0, 10)", "tests phase 'n', which it does not wait for"),
        ("lambda ctx: ctx.result(n) and None", "returned None"),
        ("lambda ctx: (ctx.result(n) > 10,)", "returned tuple"),
        ("lambda ctx: [n > 10, n > 20]", "a list of conditions"),
        ("lambda ctx: all_of(n == eth.price, n > 1)", "Python has evaluated"),
        ("lambda ctx: any_of(ctx.result(n) > 9, n > 100)", "if test else False"),
        ("if_safe", "tests the phase 'n' itself"),
        ("lambda ctx: SMALL if n == len(ctx.payload) else TINY", "tests the phase 'n' itself"),
        ("lambda ctx: SMALL if 5 != n else TINY", "tests the phase 'n' itself"),
        ("lambda ctx: SMALL if n in SEVERE else TINY", "tests the phase 'n' itself"),
    ],
)
async def test_a_value_that_cannot_decide_raises_an_error(function, cause):
    with pytest.raises((DefinitionError, HandlerError), match=cause):
        await decide(function)


async def test_a_time_that_lacks_at_time_does_not_count_as_true():
    module = load("act = when(lambda ctx: ctx.result(n), timeout='1d')")
    test = module.flow.phases[1]
    with pytest.raises((DefinitionError, HandlerError), match="`at_time"):
        await test.handler(context_for(test, results={module.n: 1_800_000_000}))


async def test_a_phase_of_another_workflow_is_not_read_by_its_index():
    with pytest.raises(DefinitionError, match="a phase of workflow 'other'"):
        await decide("lambda ctx: all_of(n > 0, price < 97)", UPSTREAM)


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        ("m = join([]); act = when(found(late), after=[m])", "a phase of workflow 'other'"),
        ("m = join([]); k = join([]); act = when(found(alarm), after=[k])", "a phase of workflow 'other'"),
        ("act = conditional(when=price < 97, after=[n], timeout=60)", "a phase of workflow 'other'"),
        (
            (
                "buy = when(lambda ctx: ctx.result(price) < 97); sell = when(lambda ctx: ctx.result(price) >= 97); "
                "last = join([buy, sell])"
            ),
            "may exclude each other",
        ),
    ],
)
def test_a_test_of_another_workflows_phase_that_would_mislead_does_not_load(phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        load(phases, "int", UPSTREAM).flow.compile()


@pytest.mark.parametrize("use", ["not {}", "1 if {} else 0", "all([{}])", "{} and True"])
@pytest.mark.parametrize(
    "condition", ["result_below(n, 5)", "found(n)", "found(late)", "at_time(5)", "not_(n > 5)"]
)
def test_a_condition_has_no_truth_value_in_an_authors_code(use, condition):
    module = load("m = join([])", "int", LATE)
    with pytest.raises(TypeError, match="a condition is not a bool"):
        eval(use.format(condition), vars(module))
    with following(Rules.UNSTATED):
        assert eval(f"bool({condition})", vars(module))


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        ("lambda ctx: not any(map(ctx.has_result, [a, b]))", {0: "act", 1: "a"}),
        ("lambda ctx: sum(map(ctx.has_result, [a, b, c])) >= 2", {1: "a", 2: "a b act"}),
        (
            "lambda ctx: ctx.has_result(a) and not any(ctx.has_result(p) for p in (b, c))",
            {1: "a act", 2: "a b"},
        ),
    ],
)
@on_virtual_time
async def test_a_function_may_ask_for_results_in_any_way(function, expected):
    await check_paths(
        load(f"a = when(n > 0); b = when(n > 1); c = when(n > 2); act = when({function})").flow, expected
    )


@on_virtual_time
async def test_a_function_that_fails_starts_no_alternative():
    act = "act = when(lambda ctx: 1 // ctx.result(n) > 0, on_failure='continue', run_if_skipped=True)"
    await check_paths(load(f"{act}; rest = otherwise(act)").flow, {0: "", 1: "act", 2: "rest"})


def test_a_function_has_as_long_as_its_branch():
    flow = load("act = when(lambda ctx: ctx.result(n) == 1, timeout='1d')").flow
    assert [phase.timeout_s for phase in flow.compile().phases[1:]] == [86_400, 86_400]


def test_an_enum_is_no_integer_where_release_0_9_0_took_it_for_none():
    member, module = IntEnum("Status", "OPEN").OPEN, load("m = join([])")
    with pytest.raises(DefinitionError, match="must be a whole number"):
        result_below(module.n, member)
    encode = python_worker._encode_keyed
    assert encode({"a": member, "b": 2}, None) == encode({"b": 2}, None)


def test_validate_finds_a_phase_that_code_tests_instead_of_its_result():
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout=60)
    async def is_safe(ctx) -> bool:
        return False

    @flow.immediate(timeout=60)
    async def price(ctx) -> int:
        return 90

    def is_cheap(ctx):
        return is_safe and result_below(price, int(ctx.payload))

    @flow.when(is_cheap)
    async def buy(ctx) -> int:
        return 1 if is_safe else 0

    @flow.when(lambda ctx: price == 90)
    async def sell(ctx) -> int:
        return sum(1 for price in (ctx.result(is_safe),) if price)

    @flow.when(lambda ctx: price in {90, 91})
    async def hold(ctx) -> bool:
        return is_safe is True

    level, levels = IntEnum("Level", "LOW HIGH"), {1, 2}

    @flow.when(lambda ctx: price > 0)
    async def report(ctx) -> bool:
        return any([price == level.HIGH, 90 == price, price in levels, price in [is_safe, buy]])  # noqa: SIM300

    findings = [
        finding for finding in offline_findings(flow, flow.compile(), ()) if finding.rule == "phase_as_value"
    ]
    assert [finding.severity.name for finding in findings] == ["ERROR"] * 8


async def is_big(ctx):
    return len(ctx.payload) > 100


def test_validate_reports_a_slip_in_a_function_once():
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.when(lambda ctx: not is_big(ctx))
    async def act(ctx) -> int:
        return 1

    assert [finding.rule for finding in offline_findings(flow, flow.compile(), ())].count("not_awaited") == 1


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        (
            (
                "buy = when(lambda ctx: ctx.payload == b'1'); sell = when(lambda ctx: ctx.payload == b'2'); "
                "last = join([buy, sell])"
            ),
            "test the execution's inputs in code",
        ),
        (
            "review = when(n > 10); pay = when(lambda ctx: ctx.payload == b'1' or ctx.result(review) > 0)",
            r"has_result\(review\)",
        ),
        ("extra = when(n > 10); pay = when(lambda ctx: any_of(n < 3, extra > 0))", r"has_result\(extra\)"),
        ("pay = when(lambda ctx: ctx.http.get('https://api.example'), timeout=60)", "computed once"),
        ("extra = when(n > 10); pay = when(lambda ctx: or_zero(ctx, extra) < 3)", r"has_result\(extra\)"),
        (
            "extra = when(n > 10); pay = when(lambda ctx, by={1: n, 2: extra}: ctx.result(by[ctx.result(n)]) > 0)",
            r"has_result\(extra\)",
        ),
        (
            "high = when(n > 10); low = otherwise(high); pay = when(lambda ctx: ctx.result(high) or ctx.result(low))",
            "unless it checks `ctx.has_result`",
        ),
        (
            "high = when(n > 10); low = when(lambda ctx: not ctx.has_result(high)); last = join([high, low])",
            "by whether the other has a result",
        ),
        ("extra = when(n > 10); pay = when(lambda ctx: unless_missing(ctx, extra))", r"has_result\(extra\)"),
        (
            (
                "buy = when(lambda ctx: ctx.result(n) < 5); sell = when(lambda ctx: ctx.result(n) >= 5); "
                "pay = when(lambda ctx: ctx.result(buy) + ctx.result(sell) > 0)"
            ),
            "may exclude each other",
        ),
        ("pay = when(eth.is_open, timeout=60)", "computed once"),
        ("pay = when(lambda ctx: ctx.chain.time > 5 and n > 0, timeout=60)", "computed once"),
    ],
)
def test_a_function_that_would_be_skipped_in_silence_does_not_load(phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        load(phases, "int", HOLDERS).flow.compile()


SPARING = """
@flow.when(n > 10)
async def extra(ctx: Context) -> int: return 1
REVIEW, LISTED, KEYED = False, [n, extra], {0: n, 1: extra}
TESTS, CONDITIONS = (lambda ctx: True, lambda ctx: ctx.result(extra) > 0), [n > 0, extra > 0]
def is_positive(ctx): return ctx.result(extra) > 0
def is_waived(ctx):
    if not REVIEW:
        return True
    return is_positive(ctx)
"""
READS = ("ctx.result(extra) > 0", "is_positive(ctx)", "extra > 0")
WAIVERS = ("not REVIEW", "ctx.execution_id != b''", "ctx.attempt < 2", "len('x') == 1")
FORMS = ("{waiver} or {read}", "True if {waiver} else {read}")
CHOICES = (
    "ctx.result(LISTED[0]) > 0",
    "ctx.result(next(iter(LISTED))) > 0",
    "ctx.result(KEYED.get(0)) > 0",
    "TESTS[0](ctx)",
    "CONDITIONS[0]",
    "is_waived(ctx)",
)


@pytest.mark.parametrize(
    "body",
    [
        *CHOICES,
        *(form.format(waiver=waiver, read=read) for form, waiver, read in product(FORMS, WAIVERS, READS)),
    ],
)
def test_a_function_that_is_true_without_a_phase_that_it_names_does_not_load(body):
    with pytest.raises(DefinitionError, match=r"has_result\(extra\)"):
        load(f"pay = when(lambda ctx: {body})", "int", SPARING).flow.compile()


@pytest.mark.parametrize(
    "function",
    [
        "lambda ctx: 0 < ctx.result(extra) < 100",
        "lambda ctx: is_positive(ctx) or REVIEW",
        "lambda ctx, phase=extra: ctx.result(phase) > 0 or REVIEW",
        "lambda ctx: ctx.has_result(LISTED[1]) and ctx.result(LISTED[1]) > 0",
    ],
)
@on_virtual_time
async def test_a_function_that_needs_its_phase_on_every_path_loads(function):
    await check_paths(load(f"pay = when({function})", "int", SPARING).flow, {5: "", 15: "extra pay"})


LATER = "at_time(ctx.chain.time)"
SMALL_ARMS = ("n < 10", "lambda ctx: ctx.result(n) < 10", f"lambda ctx: all_of(n < 10, {LATER}), timeout=600")
LARGE_ARMS = (
    f"lambda ctx: all_of(n >= 10, {LATER}), timeout=600",
    f"lambda ctx: all_of(not_(SMALL), {LATER}), timeout=600",
    f"lambda ctx: {LATER} if ctx.result(n) >= 10 else False, timeout=600",
    f"lambda ctx: ctx.result(n) >= 10 and {LATER}, timeout=600",
    "lambda ctx: not Market.is_small(eth, ctx), after=[n]",
    "lambda ctx: ctx.result({'eth': eth}['eth'].price) >= 10, after=[n]",
    "lambda ctx: ctx.result([eth][0].price) >= 10, after=[n], timeout=600",
)


@pytest.mark.parametrize(("small", "large"), list(product(SMALL_ARMS, LARGE_ARMS)))
def test_a_join_of_arms_that_code_may_keep_apart_does_not_load(small, large):
    with pytest.raises(DefinitionError, match="may exclude each other"):
        load(
            f"small = when({small}); large = when({large}); pay = join([small, large])", "int", HOLDERS
        ).flow.compile()


@pytest.mark.parametrize(
    ("arms", "expected"),
    [
        (
            f"a = when(n < 10); b = otherwise(a, when=lambda ctx: {LATER}, timeout=600)",
            {5: "a pay", 15: "b pay"},
        ),
        (
            "; ".join(f"{name} = when(lambda ctx: at_time(ctx.result(n)), timeout=600)" for name in "ab"),
            {5: "a b pay"},
        ),
    ],
)
@on_virtual_time
async def test_a_join_follows_waits_that_the_compiler_can_tell_apart(arms, expected):
    await check_paths(load(f"{arms}; pay = join([a, b])").flow, expected)


PAYMENTS = """
from hourglass import contract
ABI = "event Transfer(address indexed to); event Cancelled(uint256 id); event Disputed(uint256 id);"
shop = contract("0x" + "51" * 20, abi=ABI)
def built(ctx):
    token = contract("0x" + "70" * 20, abi=ABI)
    return chain_event(token, token.Transfer)
def looked_up(ctx): return chain_event(shop, getattr(shop, "Transfer"))
def spelled(ctx): return chain_event(shop, "Transfer" + ctx.payload.decode())
"""


def load_instalments(payment):
    first = f"lambda ctx: any_of({payment}(ctx), chain_event(shop, shop.Cancelled))"
    second = f"lambda ctx: any_of({payment}(ctx), chain_event(shop, shop.Disputed))"
    return load(
        f"a = when({first}, timeout=600); b = when({second}, after=[a], timeout=600)", "int", PAYMENTS
    )


@pytest.mark.parametrize("payment", ["built", "looked_up"])
def test_one_log_cannot_end_two_waits_whose_code_does_not_name_its_event(payment):
    phases = load_instalments(payment).flow.compile().phases
    assert [EARLIER_EVENTS_MARKER in phase.metadata for phase in phases[-4::2]] == [True, False]


async def test_a_wait_for_an_event_that_the_compiler_did_not_know_of_raises_an_error():
    module = load_instalments("spelled")
    context = context_for(module.a, payload=b"(address)")
    with pytest.raises(DefinitionError, match="could also end the wait of 'b'"):
        await run_when_function(module.a.when, module.a, module.flow.phases, context, Rules.CHECKED)


@pytest.mark.parametrize("use", ["1 if n else 0", "n and True", "not n", "[phase for phase in [n] if phase]"])
def test_a_bool_phase_has_no_truth_value_in_an_authors_code(use):
    module = load("m = join([])", "bool")
    with pytest.raises(TypeError, match=r"`when\(n\)`"):
        eval(use, vars(module))
    assert eval("[m] if m else []", vars(module)) == [module.m]
    with following(Rules.UNSTATED):
        eval(use, vars(module))


@on_virtual_time
async def test_a_function_may_wait_only_if_a_test_holds():
    flow = load("act = when(lambda ctx: at_time(5) if ctx.result(n) == 5 else False, timeout=60)").flow
    await check_paths(flow, {5: "act", 6: ""})


def test_a_branch_waits_for_what_its_handler_reads_through_a_helper():
    helpers = "@flow.when(at_time(5), timeout=60)\nasync def pay(ctx: Context) -> int: return doubled(ctx)\n"
    assert load("m = join([])", "int", helpers).flow.compile().phases[1].dependencies == (0,)


def test_a_phase_that_only_converts_a_value_is_not_needed():
    helpers = "@flow.when(n > 10, decimals=2)\nasync def price(ctx: Context) -> Decimal: ...\n"
    flow = load("act = when(lambda ctx: price.to_decimal(ctx.result(n)) < 1)", "int", helpers).flow
    assert flow.compile().phases[2].dependencies == (0,)


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        (
            (
                "first = when(n > 10); act = conditional(after=[first, n], when=value_below(10), timeout=60, "
                "run_if_skipped=True)"
            ),
            "as an int256 from 'n'",
        ),
        (
            (
                "high = when(n > 10); spare = coordination(after=[high], reduce=majority, timeout=60); "
                "first = coordination(after=[high], reduce=majority, timeout=60, run_if_skipped=True, on_failure=spare)"
            ),
            "'spare' would be skipped without it",
        ),
    ],
)
def test_a_value_that_would_come_from_the_wrong_phase_does_not_load(phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        load(phases, "Uint256").flow.compile()


def test_a_join_after_found_of_a_list_and_its_opposite_does_not_load():
    phases = "chase = when(found(late)); close = when(lambda ctx: not ctx.result(late)); last = join([chase, close])"
    with pytest.raises(DefinitionError, match="test 'late' in code"):
        load(phases, "int", LATE).flow.compile()


@pytest.mark.parametrize("rules", STATED_RULES)
def test_a_method_that_returns_a_wait_is_a_wait(rules):
    with following(rules):
        flow = load("act = when(lambda ctx: eth.due(ctx), timeout='5m')", "int", HOLDERS).flow
        waiters = ["act_wait"] if rules >= Rules.CHECKED else []
        assert [phase.name for phase in flow.compile().phases] == ["n", *waiters, "act"]
        assert not flow._is_corrected


@pytest.mark.parametrize("function", ["lambda ctx: all_of(SMALL, at_time(5))", "lambda ctx: n < 10"])
@pytest.mark.parametrize("kind", ["Uint256", "Uint64"])
@on_virtual_time
async def test_a_project_without_rules_compares_an_unsigned_result_in_a_function(function, kind):
    with following(Rules.UNSTATED):
        flow = load(f"act = when({function}, after=[n], timeout='5m')", kind, HOLDERS).flow
        await check_paths(flow, {5: "act", 2 ** int(kind[4:]) - 1: ""})


async def test_a_published_function_still_cannot_compare_an_unsigned_result_with_an_operator():
    with following(Rules.AS_PUBLISHED):
        module = load("act = when(lambda ctx: n < 10, timeout='5m')", "Uint256")
        act = module.flow.phases[1]
        context = context_for(act, results={module.n: 2**256 - 1})
        with pytest.raises(DefinitionError, match="only an int or a Decimal"):
            await run_when_function(act.when, act, module.flow.phases, context, Rules.AS_PUBLISHED)


@on_virtual_time
async def test_an_operator_never_tests_the_sign_of_a_uint256():
    with following(Rules.UNSTATED):
        await check_paths(load("act = when(n >= 0)", "Uint256").flow, {2**256 - 1: "act"})
