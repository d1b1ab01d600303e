"""A comparison of results with `decimals` is right, raises an error, or is reported by `validate`."""

import runpy
from contextlib import suppress
from decimal import Decimal
from itertools import product
from random import Random

import pytest
from meaning.comparison import following
from meaning.test_known_cases import list_findings, load

from hourglass import result_below
from hourglass.errors import DefinitionError, HandlerError
from hourglass.testing.handlers import context_for
from hourglass.workflow.rules import Rules

SOURCE = """
from decimal import Decimal
from hourglass import Context, Workflow
flow = Workflow("flow", operator_set=1, threshold="66.67%")
FLOOR, PEG, LIMITS = Decimal("0.97"), Decimal(1), dict(usdc=Decimal("0.97"))
class Terms:
    FLOOR = Decimal("0.97")
@flow.immediate(timeout=60, decimals=2)
async def a(ctx: Context) -> Decimal: ...
@flow.immediate(timeout=60, decimals=2)
async def b(ctx: Context) -> Decimal: ...
@flow.immediate(timeout=60, decimals=8)
async def fine(ctx: Context) -> Decimal: ...
@flow.immediate(after=[a, b, fine], timeout=60)
async def is_below(ctx: Context) -> bool:
    return {}
"""
PHASES = SOURCE[SOURCE.index("class Terms") :].format("True")
"""The source without its header, for `load`."""
LOW = (
    "ctx.result(a)",
    "abs(-ctx.result(a))",
    "min(ctx.result(a), ctx.result(b))",
    "(ctx.result(a) + ctx.result(b)) / 2",
    "(ctx.result(a) + ctx.result(b)) // 2",
    "Decimal(ctx.result(a))",
    "float(ctx.result(a))",
    "ctx.result(b) * Decimal('0.9')",
    "0.9 * ctx.result(b)",
    "ctx.result(a) / PEG",
)
"""Expressions that stand for about 0.9."""
HIGH = (
    "Decimal('0.97')",
    "0.97",
    "FLOOR",
    "Terms.FLOOR",
    "LIMITS['usdc']",
    "fine.to_decimal(ctx.result(fine))",
)
"""Expressions for 0.97."""
MIXED = [*product(LOW, HIGH), ("ctx.result(a)", "1"), ("ctx.result(a)", "Decimal(ctx.payload.decode())")]
RIGHT = (
    "a.to_decimal(ctx.result(a)) < FLOOR",
    "a.to_decimal(ctx.result(a)) < fine.to_decimal(ctx.result(fine))",
    "ctx.result(a) < ctx.result(b)",
    "ctx.result(a) < 97",
    "ctx.result(a) < int(FLOOR * 100)",
    "Decimal(ctx.result(a)) < FLOOR * 100",
    "Decimal(ctx.result(a)) / 10**2 < FLOOR",
    "Decimal(ctx.result(a)) / ctx.result(b) < PEG * (1 - Decimal('0.01'))",
    "ctx.result(a) / 100 < 0.97",
    "ctx.result(a) * Decimal('0.01') < FLOOR",
    "ctx.result(a) * 10**6 < ctx.result(fine)",
    "ctx.result(a) / ctx.result(b) < 0.99",
    "ctx.result(a) * 100 < ctx.result(b) * 99",
    "(ctx.result(a) + ctx.result(b)) // 2 < 97",
)


async def judge(expression, folder):
    """Return the handler's result or None for an error, and whether `validate` reports the expression."""
    (file := folder / f"workflow_{len(list(folder.iterdir()))}.py").write_text(SOURCE.format(expression))
    with following(Rules.CHECKED):
        names, outcome = runpy.run_path(str(file)), None
        results = {names["a"]: 90, names["b"]: 92, names["fine"]: int(Decimal("0.97").scaleb(8))}
        with suppress(HandlerError, TypeError):
            outcome = await names["is_below"].handler(
                context_for(names["is_below"], results=results, payload=b"0.97")
            )
        return outcome, "units" in list_findings(names["flow"])


async def test_validate_reports_each_comparison_that_mixes_units(tmp_path):
    spellings = [text for low, high in MIXED for text in (f"{low} < {high}", f"{high} > {low}")]
    spellings += [f"ctx.result(a) in {{{high}}}" for high in HIGH]
    assert [text for text in spellings if not (await judge(text, tmp_path))[1]] == []


KEEPING = (
    "abs({})",
    "max({0}, {0})",
    "sum([{0}, {0}]) / 2",
    "sorted([{0}, {0}])[0]",
    "({0} if ctx.payload else {0})",
)
"""Forms that keep the unit of any number."""
OF_SCALED = (*KEEPING, "int({})", "round({})", "Decimal({})", "float({})", "({}) * 2", "({}) * (1 - FLOOR)")
OF_FRACTION = (
    *KEEPING,
    "round({}, 2)",
    "({}) * FLOOR",
    "({}) * (1 - FLOOR)",
    "({}) / PEG",
    "({}) - FLOOR",
    "3 * ({})",
)


def nest(random, start, forms):
    for form in random.choices(forms, k=random.randrange(3)):
        start = form.format(start)
    return start


async def test_validate_follows_units_through_nested_arithmetic(tmp_path):
    random, missed = Random(0), []
    for _ in range(150):
        low = nest(random, "ctx.result(a)", OF_SCALED)
        high = nest(random, random.choice([*HIGH, "Decimal(97) / 100"]), OF_FRACTION)
        missed += [] if (await judge(text := f"{high} > {low}", tmp_path))[1] else [text]
    assert missed == []


@pytest.mark.parametrize("function", ["Rule().is_low", "partial(Rule.is_low, None)"])
def test_validate_reads_a_method_and_a_partial(function, tmp_path):
    rule = "from functools import partial\nclass Rule:\n    def is_low(self, ctx): return FLOOR > ctx.result(a)\n"
    branch = f"@flow.when({function})\nasync def act(ctx: Context) -> int: ...\n"
    (file := tmp_path / "workflow.py").write_text(SOURCE.format("True") + rule + branch)
    with following(Rules.CHECKED):
        assert "units" in list_findings(runpy.run_path(str(file))["flow"])


@pytest.mark.parametrize(
    "expression", ["ctx.result(fine) < ctx.result(a)", "ctx.result(a) - ctx.result(fine) < 0"]
)
async def test_results_with_different_decimals_do_not_mix(expression, tmp_path):
    assert await judge(expression, tmp_path) == (None, True)


def test_a_result_is_not_converted_or_tested_with_the_decimals_of_another_phase():
    with following(Rules.CHECKED):
        module = load("m = join([])", "int", PHASES)
        fine = context_for(module.is_below, results={module.a: 90, module.b: 92, module.fine: 8}).result(
            module.fine
        )
        with pytest.raises(ValueError, match="'fine' has 8 decimals, and phase 'a' has 2"):
            module.a.to_decimal(fine)
        with pytest.raises(DefinitionError, match="'fine' has 8 decimals, and phase 'n' has none"):
            result_below(module.n, fine)


@pytest.mark.parametrize(
    ("value", "is_reported"),
    [
        ("ctx.result(a) * Decimal('1.05')", True),
        ("Decimal(ctx.result(a))", True),
        ("a.to_decimal(ctx.result(a)) * Decimal('1.05')", False),
        ("ctx.result(a) * Decimal('0.01')", False),
        ("Decimal(int(bool(a < ctx.result(b) * Decimal('0.97'))))", True),
        ("Decimal(int(bool(a < ctx.result(b))))", False),
    ],
)
def test_validate_reports_a_fraction_that_would_be_scaled_twice(value, is_reported, tmp_path):
    source = SOURCE.replace("fine], timeout=60)", "fine], timeout=60, decimals=2)").replace(
        "bool:", "Decimal:"
    )
    (file := tmp_path / "workflow.py").write_text(source.format(value))
    with following(Rules.CHECKED):
        assert ("units" in list_findings(runpy.run_path(str(file))["flow"])) == is_reported


@pytest.mark.parametrize(
    "phase",
    ["when(result_above(1, 3000), after=[a])", "conditional(when=price_above(3000), after=[a], timeout=60)"],
)
def test_a_condition_on_the_integer_behind_a_decimal_does_not_load(phase):
    helpers = "from hourglass import price_above, result_above\n" + PHASES
    with (
        following(Rules.CHECKED),
        pytest.raises(DefinitionError, match="the integer of 'a', which has 2 decimals"),
    ):
        load(f"act = {phase}", "int", helpers).flow.compile()


@pytest.mark.parametrize(("bound", "is_reported"), [("FLOOR", True), ("97", False), ("Decimal(97)", False)])
def test_validate_reports_a_fraction_beside_a_result_that_was_passed_on_as_an_int(
    bound, is_reported, tmp_path
):
    later = (
        "@flow.immediate(after=[a], timeout=60)\nasync def copy(ctx: Context) -> int: return ctx.result(a)\n"
        f"@flow.when(lambda ctx: ctx.result(copy) < {bound})\nasync def act(ctx: Context) -> int: ...\n"
    )
    (file := tmp_path / "workflow.py").write_text(SOURCE.format("True") + later)
    with following(Rules.CHECKED):
        assert ("units" in list_findings(runpy.run_path(str(file))["flow"])) == is_reported


def test_a_phase_is_compared_with_a_result_of_the_same_decimals():
    with following(Rules.CHECKED):
        module = load("m = join([])", "int", PHASES)
        limit = context_for(module.is_below, results={module.a: 90, module.b: 92, module.fine: 8}).result(
            module.b
        )
        assert (module.a < limit).value == 92


@pytest.mark.parametrize("expression", RIGHT)
async def test_a_right_comparison_holds_and_is_not_reported(expression, tmp_path):
    assert await judge(expression, tmp_path) == (True, False)
