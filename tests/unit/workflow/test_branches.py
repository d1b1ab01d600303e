"""Branches compile to conditions that the state machine decides as Python would decide an `if`."""

import random
import re
from decimal import Decimal
from itertools import combinations, product
from textwrap import indent

import pytest

from hourglass import (
    Call,
    Consumer,
    Context,
    Workflow,
    all_of,
    any_of,
    approved_by,
    at_time,
    call_returns_true,
    contract_address,
    delivered,
    found,
    median,
    not_,
    price_above,
    result_above,
    result_equals,
)
from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.compiling import validate_dynamic_condition
from hourglass.workflow.conditions.published_exclusion import exclude_each_other
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.review.code_review.dropped_conditions import review_conditions
from hourglass.workflow.review.definition_warnings import find_definition_warnings

SINK = "0x" + "70" * 20


async def number(ctx: Context) -> int:
    return 1


async def text(ctx: Context) -> str:
    return "done"


async def call(ctx: Context) -> Call:
    return Call(SINK, b"call")


def new_flow(name="flow"):
    flow = Workflow(name, operator_set=1, threshold="66.67%")
    return flow, flow.immediate(timeout="1m", name="price")(number)


def plain(flow, name, *after, **options):
    return flow.immediate(timeout="1m", name=name, after=after, **options)(text)


def conditions_of(flow):
    phases = flow.compile().phases
    return [
        decode(each.trigger_condition, each.dependencies) if each.trigger_condition else None
        for each in phases
    ]


def run(flow, waits=(), **values):
    """Return the phases after the first that get a result. Only those in `waits` may be left to operators."""
    results = {}
    for phase, definition, condition in zip(
        flow.phases, flow.compile().phases, conditions_of(flow), strict=True
    ):
        inputs = [(index, results[index]) for index in definition.dependencies]
        holds = condition is None or evaluate_from_results(condition, inputs)
        assert holds is not None or phase.name in waits, f"{phase.name} would wait"
        value = values.get(phase.name, "a result that is not one word")
        encoded = INT.encode(value) if isinstance(value, int) else value and value.encode()
        results[phase.index] = None if holds is False else encoded
    return [phase.name for phase in flow.phases[1:] if results[phase.index] is not None]


def rules(flow):
    return [finding.rule for finding in find_definition_warnings(flow, flow.compile())]


@pytest.mark.parametrize(("price", "taken"), [(90, "low"), (97, "fair"), (103, "fair"), (104, "high")])
def test_one_alternative_runs_and_then_the_phase_after_all_of_them(price, taken):
    flow, source = new_flow()
    low = flow.when(source < 97, name="low")(text)
    fair = flow.otherwise(low, when=source <= 103, name="fair")(text)
    high = flow.otherwise(fair, name="high")(text)
    plain(flow, "report", low, fair, high)
    assert run(flow, price=price) == [taken, "report"]
    assert rules(flow) == []


def test_everything_after_a_skipped_gate_is_skipped_at_once():
    flow, price = new_flow()
    gate = flow.when(price < 97, name="gate")(text)
    payout = plain(flow, "payout", gate, deliver_to=SINK)
    flow.when(delivered(payout), timeout="5m", name="confirm")(text)
    flow.when(all_of(at_time(1), not_(delivered(payout))), timeout="5m", name="complain")(text)
    flow.when(at_time(1), after=["gate"], timeout="7d", name="later")(text)
    flow.when(call_returns_true(SINK, "isDue()"), after=[gate], timeout="7d", name="due")(text)
    flow.when(lambda ctx: at_time(1), after=[gate], timeout="7d", name="computed")(text)
    flow.conditional(when=at_time(1), after=[gate], skip_if_unmet=True, timeout="7d", name="old_form")(text)
    flow.aggregation(after=[payout], timeout="1m", name="summary")(text)
    assert run(flow, price=100) == []
    waits = ("confirm", "complain", "later", "due", "computed", "old_form")
    assert len(run(flow, waits, price=90)) == 9


def test_an_author_can_say_that_a_phase_runs_after_a_skip():
    flow, price = new_flow()
    gate = flow.when(price < 97, name="gate")(text)
    log = plain(flow, "log", gate, run_if_skipped=True, deliver_to=SINK)
    plain(flow, "last", log)
    assert run(flow, price=100) == ["log", "last"]
    assert rules(flow) == []


def test_a_phase_after_two_independent_branches_needs_both():
    flow, price = new_flow()
    plain(flow, "both", flow.when(price < 97, name="a")(text), flow.when(price > 50, name="b")(text))
    assert [run(flow, price=price) for price in (10, 60)] == [["a"], ["a", "b", "both"]]


@pytest.mark.parametrize("kind", ["coordination", "waiting", "defined_first"])
def test_a_delivery_that_cannot_be_skipped_with_its_gate_is_refused(kind):
    flow, price = new_flow()
    if kind == "defined_first":
        plain(flow, "payout", "gate", deliver_to=SINK)
    gate = flow.when(price < 97, name="gate")(text)
    options = {"timeout": "2m", "after": [gate], "deliver_to": SINK, "name": "payout"}
    if kind == "coordination":
        flow.coordination(reduce=median, **options)(number)
    elif kind == "waiting":
        flow.conditional(when=at_time(1), **options)(number)
    with pytest.raises(
        DefinitionError, match=r"'payout': it can (deliver|fail) .* 'gate' is skipped.*run_if_skipped"
    ):
        flow.compile()


def test_neither_alternative_runs_without_a_value_to_compare():
    flow, _ = new_flow()
    rain = flow.immediate(timeout="1m", on_failure="continue", name="rain")(number)
    flow.otherwise(flow.when(rain > 50, name="pay")(text), name="reject")(text)
    assert [run(flow, rain=mm) for mm in (None, 10, 80)] == [[], ["rain", "reject"], ["rain", "pay"]]


@pytest.mark.parametrize("kind", ["time", "delivery", "function", "found", "mixed"])
def test_a_failure_of_a_branch_that_operators_check_cannot_start_an_alternative(kind):
    flow, price = new_flow()
    names = plain(flow, "names", deliver_to=SINK)
    condition = {
        "time": at_time(1),
        "delivery": delivered(names),
        "function": lambda ctx: price < 97,
        "found": found(names),
        "mixed": all_of(price < 97, at_time(1)),
    }[kind]
    with pytest.raises(DefinitionError, match=r"can have no `otherwise`.*`bool` phase"):
        flow.otherwise(flow.when(condition, timeout="1h")(text))
    for options in ({"attempts": 3}, {"on_failure": "continue"}):
        with pytest.raises(DefinitionError, match="would have no effect"):
            flow.when(condition, timeout="1h", **options)(number)


def test_an_alternative_that_repeats_an_earlier_test_does_not_release_the_last_one():
    flow, price = new_flow()
    pay = flow.when(price < 97, name="pay")(text)
    review = flow.otherwise(pay, when=all_of(not_(price < 97), price > 200), name="review")(text)
    flow.otherwise(review, name="refund")(text)
    assert [run(flow, price=price) for price in (90, 100, 201)] == [["pay"], ["refund"], ["review"]]


@pytest.mark.parametrize("is_branch", [False, True])
def test_a_phase_that_may_fail_passes_its_gate_on_instead_of_becoming_one(is_branch):
    flow, price = new_flow()
    options = {"name": "notify", "on_failure": "continue"}
    if is_branch:
        notify = flow.when(price < 97, **options)(text)
    else:
        notify = plain(flow, "notify", flow.when(price < 97, name="gate")(text), on_failure="continue")
    plain(flow, "payout", notify, deliver_to=SINK)
    assert run(flow, price=90, notify=None)[-1] == "payout"
    assert run(flow, price=100) == []


def test_a_branch_that_a_handler_checks_for_gates_neither_its_followers_nor_its_alternative():
    flow, price = new_flow()
    bonus = flow.when(price > 100, name="bonus")(number)

    @flow.when(price > 5, deliver_to=SINK)
    async def total(ctx: Context) -> int:
        return ctx.result(bonus) if ctx.has_result(bonus) else 0

    flow.otherwise(total, name="nothing")(text)
    plain(flow, "payout", total, deliver_to=SINK)
    assert [run(flow, price=price) for price in (1, 10)] == [["nothing"], ["total", "payout"]]
    assert refusal(flow.with_operator_sets({1: 2})) == ""


@pytest.mark.parametrize("delay", ["after", "gate", "fallback"])
def test_calls_that_could_expire_before_their_branch_starts_are_refused(delay):
    flow, first = new_flow()
    wait = flow.when(at_time(1), timeout="1d", name="wait")(text)
    failure = wait if delay == "fallback" else "fail"
    usd = flow.immediate(after=[first], timeout="1m", name="usd", on_failure=failure)(number)
    after = {"after": [plain(flow, "slow", first)], "gate": [wait], "fallback": [first]}[delay]
    with pytest.raises(DefinitionError, match="could expire while it waits"):
        flow.when(usd < 97, after=after, reads_at=usd, calls_expire="5m")(call)


@pytest.mark.parametrize("seed", range(5))
def test_nested_branches_run_as_the_same_ifs_do(seed):
    chance = random.Random(seed)
    flow, _ = new_flow()
    tests = [
        (lambda a, b: a < 1, lambda a, b: a < 1),
        (lambda a, b: b >= 1, lambda a, b: b >= 1),
        (lambda a, b: result_equals(a, 1), lambda a, b: a == 1),
        (lambda a, b: all_of(a > 0, b <= 1), lambda a, b: a > 0 and b <= 1),
        (lambda a, b: any_of(a > 1, b > 1), lambda a, b: a > 1 or b > 1),
    ]
    inputs = [
        [flow.immediate(timeout="1m", name=f"{name}{depth}")(number) for name in "ab"] for depth in (0, 1)
    ]

    def add_if(after, depth):
        """Return the arms of an if/elif/else, each as its test, its phases' names and the `if` inside it."""
        arms, previous = [], None
        for condition, holds in [
            *chance.sample(tests, chance.randint(1, 2)),
            (lambda a, b: None, lambda a, b: True),
        ]:
            name, test = f"arm{len(flow.phases)}", condition(*inputs[depth])
            if previous is None:
                previous = flow.when(test, after=after, name=name)(text)
            else:
                previous = flow.otherwise(previous, when=test, name=name)(text)
            step = plain(flow, f"{name}_step", previous)
            inner = add_if([step], 1) if not depth and chance.random() < 0.5 else []
            arms.append((holds, [name, step.name], inner))
        return arms

    def taken(arms, a, b):
        return next((names + taken(inner, b, a) for holds, names, inner in arms if holds(a, b)), [])

    arms, together = add_if([], 0), set()
    for a, b in product(range(3), repeat=2):
        ran = run(flow, a0=a, b0=b, a1=b, b1=a)[4:]
        assert ran == taken(arms, a, b)
        together |= set(combinations([phase.index for phase in flow.phases if phase.name in ran], 2))
    conditions = conditions_of(flow)
    assert not any(exclude_each_other(*pair, conditions) for pair in together)
    outer = [phase.index for phase in flow.phases if phase.name in (names[1] for _, names, _ in arms)]
    assert all(exclude_each_other(*pair, conditions) for pair in combinations(outer, 2))


LINKS = {
    "immediate": lambda flow, **options: flow.immediate(**options),
    "coordination": lambda flow, **options: flow.coordination(reduce=median, **options),
    "when": lambda flow, after, **options: flow.when(after[0] > 0, **options),
    "negated": lambda flow, after, **options: flow.when(not_(after[0] < 0), **options),
    "skipping": lambda flow, after, **options: flow.conditional(
        when=after[0] > 0, skip_if_unmet=True, **options
    ),
    "strict": lambda flow, after, **options: flow.conditional(when=after[0] > 0, **options),
}


def refusal(flow):
    try:
        flow.compile()
    except DefinitionError as error:
        return error.detail
    return ""


@pytest.mark.parametrize("first", LINKS)
def test_a_payout_follows_its_gate_through_any_two_phases_or_is_refused_until_it_lists_the_gate(first):
    for second, *policies, lists_gate in product(
        LINKS, ("fail", "continue"), ("fail", "continue"), (False, True)
    ):
        flow, price = new_flow()
        last = gate = flow.when(price < 97, name="gate")(number)
        links = list(zip((first, second), policies, strict=True))
        for index, (kind, policy) in enumerate(links):
            last = LINKS[kind](flow, after=[last], timeout="1m", on_failure=policy, name=f"link{index}")(
                number
            )
        listed = [each for each in flow.phases[gate.index : last.index] if lists_gate]
        plain(flow, "payout", last, *listed, deliver_to=SINK)
        if reason := refusal(flow):
            assert "strict" in (first, second) or ("coordination" in (first, second) and not lists_gate), (
                reason
            )
            continue
        values = {"gate": 1, "link0": 1, "link1": 1}
        assert "payout" not in run(flow, price=100, **values), links
        assert "payout" in run(flow, price=90, **values), links
        if policies[1] == "continue":
            assert "payout" in run(flow, price=90, **values | {"link1": None}), links


def build_random_graph(chance):
    """Return a workflow that ends in a payout, each phase's listed ancestors, and the groups of alternatives."""
    flow, price = new_flow()
    ancestors, groups = {price: set()}, {}
    for index in range(chance.randint(3, 7)):
        after, name = chance.sample(list(ancestors), min(len(ancestors), chance.randint(1, 2))), f"p{index}"
        kind = chance.choice(["if", "if", "else", "else", "immediate", "coordination", "anyway"])
        if kind == "else" and (open_ifs := [each for each, group in groups.items() if len(group) == 1]):
            previous = chance.choice(open_ifs)
            phase, after = flow.otherwise(previous, name=name)(number), list(ancestors[previous])
            groups[phase] = groups[previous] = {previous, phase}
        elif kind in ("if", "else"):
            phase = flow.when(price > chance.randint(1, 4), after=after, name=name)(number)
            groups[phase] = {phase}
        elif kind == "coordination":
            phase = flow.coordination(after=after, timeout="1m", reduce=median, name=name)(number)
        else:
            phase = plain(flow, name, *after, run_if_skipped=kind == "anyway")
        ancestors[phase] = set(after).union(*(ancestors[each] for each in after))
    after = chance.sample(list(ancestors), 2)
    plain(flow, "payout", *after, deliver_to=SINK)
    return flow, set(after).union(*(ancestors[each] for each in after)), groups


def test_in_a_random_graph_no_payout_follows_a_skipped_branch_that_has_no_alternative_before_it():
    checked = 0
    for seed in range(80):
        try:
            flow, ancestors, groups = build_random_graph(random.Random(seed))
            conditions = conditions_of(flow)
        except DefinitionError:
            continue
        branches = [each for each in ancestors if each in groups]
        lone = [
            one
            for one in branches
            if not any(exclude_each_other(one.index, other.index, conditions) for other in ancestors)
        ]
        for price in (0, 2, 3, 5):
            ran = run(flow, price=price)
            checked += any(each.name not in ran for each in lone)
            assert "payout" not in ran or all(each.name in ran for each in lone), (seed, price)
    assert checked > 25


@pytest.mark.parametrize("later", ["dependency", "indirect", "failing fallback"])
def test_a_gate_that_is_defined_after_its_payout_is_refused(later):
    flow, price = new_flow()
    if later == "failing fallback":
        rain = flow.immediate(timeout="1m", on_failure="backup", name="rain")(number)
        flow.otherwise(flow.when(rain > 50, name="pay")(text), deliver_to=SINK, name="payout")(text)
        flow.immediate(timeout="1m", on_failure="continue", name="backup")(number)
    else:
        other = "kyc" if later == "dependency" else plain(flow, "between", "kyc")
        plain(flow, "payout", flow.when(price < 97, name="gate")(text), other, deliver_to=SINK)
        flow.when(price > 5, name="kyc")(text)
    assert re.search("it can deliver its result even if|cannot be skipped with '(kyc|rain)'", refusal(flow))


@pytest.mark.parametrize("lists_gate", [False, True])
def test_a_handler_cannot_check_its_way_around_an_indirect_gate(lists_gate):
    flow, price = new_flow()
    gate = flow.when(price < 97, name="gate")(number)
    loss = flow.coordination(after=[gate], timeout="1m", reduce=median, name="loss")(number)

    @flow.when(price > 0, after=[gate] * lists_gate, deliver_to=SINK)
    async def payout(ctx: Context) -> int:
        return ctx.result(loss) if ctx.has_result(loss) and ctx.has_result(gate) else 0

    if lists_gate:
        assert [run(flow, price=price) for price in (100, 90)] == [["loss"], ["gate", "loss", "payout"]]
    else:
        assert "Add 'gate' to its `after`" in refusal(flow)


def test_a_join_that_cannot_be_skipped_does_not_weaken_a_listed_branch():
    flow, price = new_flow()
    approved = flow.when(price > 50, name="approved")(number)
    arms = [approved, flow.otherwise(approved, name="denied")(number)]
    rate = flow.coordination(after=arms, timeout="1m", reduce=median, name="rate")(number)
    payout = plain(flow, "payout", approved, rate, deliver_to=SINK)
    assert ["payout" in run(flow, price=price) for price in (10, 80)] == [False, True]
    assert flow.compile().phases[payout.index].dependencies == (approved.index, rate.index)


def test_a_conditions_function_is_not_asked_about_a_skipped_phase_unless_it_checks_for_it():
    flow, price = new_flow()
    gate = flow.when(price < 97, name="gate")(number)
    flow.when(lambda ctx: not_(gate > ctx.result(price)), timeout="1m", name="negates")(text)
    flow.when(lambda ctx: ctx.has_result(gate), timeout="1m", name="checks")(text)
    assert run(flow, ["checks"], price=100) == ["checks"]


def test_a_handler_that_reads_either_alternative_runs_after_either():
    flow, price = new_flow()
    high = flow.when(price > 50, name="high")(number)
    low = flow.otherwise(high, name="low")(number)

    @flow.when(price > 0)
    async def payout(ctx: Context) -> int:
        return ctx.result(high) if ctx.has_result(high) else ctx.result(low)

    assert [run(flow, price=price) for price in (10, 80)] == [["low", "payout"], ["high", "payout"]]


def test_a_delivery_after_a_fallback_that_is_a_later_branch_is_refused():
    flow, price = new_flow()
    plain(flow, "payout", plain(flow, "claim", price, on_failure="second_try"), deliver_to=SINK)
    flow.when(price < 97, name="second_try")(text)
    with pytest.raises(DefinitionError, match="can deliver its result even if 'claim' is skipped"):
        flow.compile()


def test_a_sign_off_that_nobody_triggered_is_not_taken_for_its_condition():
    flow, price = new_flow()
    options = {"triggered_by": "source", "skip_if_unmet": True, "on_failure": "continue", "timeout": "1h"}
    sign_off = flow.conditional(when=price > 50, name="sign_off", **options)(text)
    flow.when(price > 0, after=[sign_off], name="payout")(text)
    assert run(flow, price=80, sign_off=None) == []


def test_a_wait_that_cannot_be_skipped_with_its_branch_is_refused():
    flow, price = new_flow()
    large = flow.when(price > 50, name="large")(text)
    flow.conditional(when=at_time(1), after=[large], triggered_by="source", skip_if_unmet=True, timeout="1d")(
        text
    )
    with pytest.raises(DefinitionError, match="cannot be skipped with 'large'"):
        flow.compile()


def test_a_read_on_one_path_of_a_handler_does_not_skip_it_and_gets_a_warning():
    flow, price = new_flow()
    bonus = flow.when(price > 80, name="bonus")(number)

    @flow.when(price > 50)
    async def pay(ctx: Context) -> int:
        return ctx.result(bonus) if ctx.result(price) > 80 else 0

    assert run(flow, price=60) == ["pay"]
    assert rules(flow) == ["result_may_be_missing"]


def test_a_function_that_returns_a_bool_is_refused_because_a_phase_differs_from_every_value():
    flow, price = new_flow()
    pay = flow.when(lambda ctx: price != 0, timeout="1m")(text)
    with pytest.raises(DefinitionError, match="result_differs"):
        validate_dynamic_condition(pay.when(None), pay, flow.compile())


@pytest.mark.parametrize("form", ["when", "approvals", "conditional"])
def test_a_derived_dependency_never_becomes_the_watched_value(form):
    flow, amount = new_flow()
    if form == "conditional":
        flow.conditional(when=all_of(amount > 0, price_above(97)), timeout="5m")(text)
    else:
        flow.when(all_of(amount > 0, price_above(97) if form == "when" else approved_by(SINK)), timeout="5m")(
            text
        )
    assert refusal(flow)


def test_a_phase_after_an_alternative_and_a_branch_that_excludes_it_runs_after_either():
    flow, rain = new_flow()
    reject = flow.otherwise(flow.when(rain > 50, name="pay")(text), name="reject")(text)
    plain(flow, "settle", flow.when(rain > 80, name="big")(text), reject)
    assert ["settle" in run(flow, price=mm) for mm in (10, 60, 90)] == [True, False, True]


@pytest.mark.parametrize("form", ["when", "conditional"])
def test_a_branch_cannot_take_a_pending_delivery_for_a_missing_one(form):
    flow, price = new_flow()
    pay = flow.when(price > 50, name="pay", deliver_to=SINK)(text)
    if form == "when":
        flow.when(all_of(price > 0, not_(delivered(pay))), timeout="1h", name="refund")(text)
    else:
        flow.conditional(when=not_(delivered(pay)), skip_if_unmet=True, timeout="1h", name="refund")(text)
    assert "holds at once" in refusal(flow)


def test_a_branch_has_only_one_alternative():
    flow, rain = new_flow()
    pay = flow.when(rain > 50, name="pay")(text)
    flow.otherwise(pay, when=rain > 20, name="half")(text)
    with pytest.raises(DefinitionError, match=r"write `otherwise\(half\)`"):
        flow.otherwise(pay)


@pytest.mark.parametrize("lists_both", [False, True])
def test_a_join_after_a_phase_that_cannot_be_skipped_must_list_both_alternatives(lists_both):
    flow, rain = new_flow()
    big = flow.when(rain > 50, name="big")(text)
    small = flow.otherwise(big, name="small")(text)
    amount = flow.coordination(after=[big], timeout="1m", reduce=median, name="amount")(number)
    plain(flow, "pay", amount, small, *[big] * lists_both, deliver_to=SINK)
    if lists_both:
        assert all("pay" in run(flow, price=mm) for mm in (10, 90))
    else:
        assert "Add 'big' to its `after`" in refusal(flow)


def test_an_alternative_is_no_fallback_and_no_phase_precedes_the_branch_that_it_lists():
    flow, rain = new_flow()
    flow.otherwise(flow.when(rain > 50, on_failure="reject", name="pay")(text), name="reject")(text)
    assert "cannot be a fallback" in refusal(flow)
    flow, rain = new_flow()
    plain(flow, "early", "gate")
    flow.when(rain > 50, name="gate")(text)
    assert "'early' cannot be skipped with 'gate'" in refusal(flow)


def test_a_branch_runs_after_the_phases_that_its_conditions_function_compares():
    flow, price = new_flow()
    limit = flow.immediate(timeout="1m", name="limit")(number)
    pay = flow.when(lambda ctx: price > ctx.result(limit), timeout="1m")(text)
    assert flow.compile().phases[pay.index].dependencies == (price.index, limit.index)


def test_a_phase_that_outlives_its_branch_may_neither_start_a_workflow_nor_combine_nothing():
    flow, price = new_flow()
    gate = flow.when(price < 97, name="gate")(number)
    loss = flow.coordination(after=[gate], timeout="1m", reduce=median, name="loss")(number)
    with pytest.raises(DefinitionError, match="can start this workflow even if 'gate'"):
        new_flow("payer")[0].after(flow, loss)
    assert new_flow("payer")[0].after(flow, plain(flow, "checked", loss, gate)).phase == "checked"
    flow.combine("quotes", of=[gate], reduce=median, timeout="1m")
    with pytest.raises(DefinitionError, match="'quotes' cannot be skipped with 'gate'"):
        flow.compile()


def test_a_branch_that_only_code_tests_is_skipped_at_once_too():
    flow, price = new_flow()
    gate, names = flow.when(price < 97, name="gate")(number), flow.when(price < 97, name="names")(text)
    flow.when(all_of(gate > 0, call_returns_true(SINK, "isDue()")), timeout="7d", name="due")(text)
    flow.when(found(names), name="listed")(text)
    assert run(flow, price=100) == []


def test_a_branch_runs_after_the_phases_that_its_code_names():
    flow, price = new_flow()
    volume = flow.immediate(timeout="1m", name="volume")(number)
    note = flow.when(volume > 5, name="note")(text)
    pay = flow.when(volume > 9, name="pay")(text)

    @flow.when(price < 97)
    async def act(ctx: Context) -> str:
        said = ctx.result(note) if ctx.has_result(note) else ctx.payload.pay
        return f"{[ctx.result(volume) for _ in said]}"

    @flow.when(price < 97, after=[pay])
    async def repeat(ctx: Context) -> str:
        return ctx.result(pay)

    phases = flow.compile().phases
    assert phases[act.index].dependencies == (price.index, volume.index, note.index)
    assert phases[repeat.index].dependencies == (pay.index, price.index)
    assert run(flow, price=90, volume=1) == ["volume", "act"]


def test_a_conditional_phase_runs_after_the_phases_of_its_condition():
    definitions = []
    for states_after in (False, True):
        flow, price = new_flow()
        flow.conditional(when=price > 5, after=[price] * states_after, timeout="1m")(text)
        definitions.append(flow.compile())
    assert definitions[0] == definitions[1]


def test_calls_of_a_branch_go_to_the_forwarder_unless_it_says_otherwise():
    flow, price = new_flow()
    pay = flow.when(price < 97, name="pay")(call)
    flow.otherwise(pay, name="reject")(call)
    flow.when(price < 97, name="kept", deliver_to=None)(call)
    flow.when(price < 97, name="elsewhere", deliver_to=SINK)(call)
    consumers = [phase.consumer and str(phase.consumer.account) for phase in flow.compile().phases[1:]]
    assert consumers == [str(contract_address("Forwarder"))] * 2 + [None, SINK]


def test_a_phase_with_decimals_is_compared_in_its_own_unit():
    flow, _ = new_flow()

    @flow.immediate(timeout="1m", decimals=2)
    async def usd(ctx: Context) -> Decimal:
        return Decimal(1)

    flow.when(usd < Decimal("0.97"), name="pause")(text)
    assert [run(flow, usd=cents) for cents in (96, 97)] == [["usd", "pause"], ["usd"]]


@pytest.mark.parametrize(
    ("slip", "remedy"),
    [
        (lambda flow, price: 90 < price < 97, "all_of"),
        (lambda flow, price: price < 90 or price > 110, "any_of"),
        (lambda flow, price: flow.when(price == 97)(text), "result_equals"),
        (lambda flow, price: flow.when(not price)(text), "not_"),
        (lambda flow, price: flow.when(price)(text), "not bool"),
        (lambda flow, price: flow.when(None)(text), "not a condition"),
        (lambda flow, price: price < 0.97, "whole number"),
        (lambda flow, price: plain(flow, "name") < 5, "only an int"),
        (lambda flow, price: flow.when(new_flow("other")[1] < 97)(text), "workflow 'other'"),
        (lambda flow, price: flow.when(found(new_flow("other")[1]))(text), "workflow 'other'"),
        (lambda flow, price: flow.when(at_time(1))(text), "give it a `timeout`"),
        (lambda flow, price: flow.when(price < 97, run_if_skipped="no")(text), "True or False"),
        (lambda flow, price: flow.when(all_of(price < 90, price > 97))(text), "could never run"),
        (
            lambda flow, price: flow.otherwise(pay := flow.when(price < 9)(text), after=[pay])(number),
            "could never run",
        ),
        (
            lambda flow, price: flow.otherwise(flow.when(price < 9)(text), run_if_skipped=True),
            "without a value",
        ),
        (lambda flow, price: flow.otherwise(price), "a phase that `when` has added"),
        (lambda flow, price: flow.otherwise("price"), "a phase that `when` has added"),
    ],
)
def test_a_slip_is_refused_with_its_remedy(slip, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        slip(*new_flow())


def gated_payout(**options):
    flow, price = new_flow()
    gate = flow.conditional(
        after=[price], when=result_above(price, 5), skip_if_unmet=True, timeout="1m", name="gate"
    )(number)
    plain(flow, "payout", plain(flow, "between", gate), deliver_to=SINK, **options)
    return flow


def test_a_workflow_without_when_keeps_its_meaning_and_gets_a_warning():
    assert run(gated_payout(), price=1) == ["between", "payout"]
    assert rules(gated_payout()) == ["ignores_skip"]
    assert rules(gated_payout(run_if_skipped=True)) == []
    assert gated_payout(run_if_skipped=True).compile() == gated_payout().compile()


def test_a_delivery_that_ignores_a_failed_check_gets_the_warning():
    flow, _ = new_flow()
    plain(flow, "payout", plain(flow, "check", on_failure="continue"), deliver_to=SINK)
    assert rules(flow) == ["ignores_skip"]


def test_a_list_of_calls_gets_more_gas_unless_the_author_states_a_limit():
    async def calls(ctx: Context) -> list[Call]:
        return []

    flow, price = new_flow()
    options = [{}, {"calls_expire": "never"}, {"deliver_to": [SINK]}, {"deliver_to": Consumer(SINK)}]
    for index, given in enumerate(options):
        flow.when(price < 97, name=f"list{index}", **given)(calls)
    flow.when(price < 97, calls_expire="never")(call)
    flow.immediate(timeout="1m", deliver_to=SINK)(calls)
    limits = [phase.consumer.gas_limit for phase in flow.compile().phases[1:]]
    assert limits == [3_000_000, 6_000_000, 3_000_000, 500_000, 500_000, 500_000]


JOINED = """
from hourglass import *

flow = Workflow("flow", operator_set=1, threshold="66.67%")
STRICT = True

@flow.immediate(timeout="1m")
async def valid(ctx: Context) -> bool:
    valid = ctx.payload
    return bool(valid and STRICT)

@flow.immediate(timeout="1m")
async def price(ctx: Context) -> int:
    return 1

is_high = result_above(price, 5)

@flow.{}, timeout="1m")
async def act(ctx: Context) -> int:
    return 1
"""


@pytest.mark.parametrize(
    ("decorator", "errors"),
    [
        ("when(valid and price < 97", [True]),
        ("when(is_high or valid", [True]),
        ("when(all_of(valid, at_time(1) and is_high)", [True]),
        ("when(lambda ctx: at_time(1) and is_high", [True]),
        ("conditional(after=[valid, price], when=valid and is_high", [False]),
        ("when(STRICT and is_high", []),
        ("when(all_of(valid, price < 97)", []),
    ],
)
def test_conditions_that_python_would_join_are_a_finding(decorator, errors):
    source, names = JOINED.format(decorator), {}
    exec(compile(source, "joined.py", "exec"), names)
    assert [finding.is_error for finding in review_conditions(names["flow"], lambda _: source)] == errors


def test_conditions_that_python_would_join_in_a_factory_are_a_finding():
    imports, body = JOINED.format("when(valid and price < 97").strip().split("\n", 1)
    source, names = f"{imports}\ndef build():{indent(body, '    ')}\n    return flow", {}
    exec(compile(source, "joined.py", "exec"), names)
    assert [each.code for each in review_conditions(names["build"](), lambda _: source)] == [
        "valid and price < 97"
    ]
