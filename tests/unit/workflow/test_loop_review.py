"""`validate` reports the phases of a loop that all read a variable's last value."""

from textwrap import indent
from types import ModuleType

import pytest
from support.waiting import on_virtual_time

from hourglass.errors import DefinitionError
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network
from hourglass.workflow.review.code_review.loop_variables import review_loops

FILE = "/author/workflow.py"
HEAD = """
from hourglass import *
flow = Workflow("flow", operator_set=1, threshold="66.67%")
MARKETS, TOKEN = ["ETH", "BTC", "SOL"], "0x" + "70" * 20
"""
FOR = "for market in MARKETS:"
PHASE = "@flow.immediate(timeout=60, name=market)\nasync def part(ctx: Context{}) -> str:\n    return {}"
CONDITIONAL = (
    "@flow.conditional(timeout=60, name=market, {})\nasync def part(ctx: Context) -> str:\n    return {}"
)
WATCH = "@flow.watch(name=market, every=12, deliver_to='0x' + market.encode().hex() * 6 + '0000')"


def block(head: str, *body: str) -> str:
    return head + "\n" + indent("\n".join(body), "    ") + "\n"


def phase(returned: str, parameters: str = "") -> str:
    return PHASE.format(parameters, returned)


def load(source: str) -> ModuleType:
    module = ModuleType("workflow_of_author")
    exec(compile(HEAD + source, FILE, "exec"), vars(module))
    return module


def findings(source: str) -> list[str]:
    return [str(finding) for finding in review_loops(load(source).flow, {FILE: HEAD + source}.get)]


@pytest.mark.parametrize(
    ("source", "variable", "value"),
    [
        (block(FOR, phase("market")), "market", "'SOL'"),
        (block("def build():", block(FOR, phase("market"))) + "build()", "market", "'SOL'"),
        (block(FOR, phase("[market for _ in 'a'][0]")), "market", "'SOL'"),
        (block(FOR, "path = market.lower()", phase("path")), "path", "'sol'"),
        (block(FOR, "if market == 'ETH': unit = 18", "else: unit = 8", phase("unit")), "unit", "8"),
        (block("while MARKETS:", "market = MARKETS.pop(0)", phase("market")), "market", "'SOL'"),
        (block(FOR, "def fetch(): return market", phase("fetch()")), "market", "'SOL'"),
        (block(FOR, "def fetch(): return market", phase("fetch()", ", fetch=fetch")), "market", "'SOL'"),
        (block(FOR, "def fetch(market=market): return market", phase("fetch()")), "fetch", "<function fetch"),
        ("def fetch(): return market\n" + block(FOR, phase("fetch()")), "market", "'SOL'"),
        (block(FOR, phase("ctx.result(part)")), "part", "the phase SOL"),
        (
            block("def create(name):", phase("market").replace("name=market", "name=name"))
            + block(FOR, "create(market)"),
            "market",
            "'SOL'",
        ),
        (
            block(FOR, CONDITIONAL.format("when=lambda ctx: after_block(len(market))", "''")),
            "market",
            "'SOL'",
        ),
        (
            block(FOR, CONDITIONAL.format("when=lambda ctx, market=market: always()", "market")),
            "market",
            "'SOL'",
        ),
        (
            block(
                FOR,
                CONDITIONAL.format(
                    "when=chain_event(TOKEN, 'Set(string)', where=lambda m: m == market)", "''"
                ),
            ),
            "market",
            "'SOL'",
        ),
        (
            block(
                FOR,
                "async def look(ctx): return len(market)",
                CONDITIONAL.format("when=always(), watch=look", "''"),
            ),
            "market",
            "'SOL'",
        ),
        (
            block(FOR, WATCH, "async def check(ctx) -> Call: return Call(TOKEN, market.encode())"),
            "market",
            "'SOL'",
        ),
    ],
)
def test_a_shared_variable_is_reported_with_its_phases_and_value(
    source: str, variable: str, value: str
) -> None:
    (finding,) = findings(source)
    assert f"`{variable}` " in finding
    assert f"ETH, BTC, SOL all get its last value, {value}" in finding
    assert f"`{variable}={variable}`" in finding


WORKING = [
    block(FOR, phase("market", ", market: str = market")),
    block(FOR, phase("market", ", *, market=market")),
    block("def build():", block(FOR, phase("market", ", market=market"))) + "build()",
    block("def create(market):", phase("market")) + block(FOR, "create(market)"),
    block("def create(market):", phase("market")) + "parts = [create(market) for market in MARKETS]",
    block(FOR, "def upper(text): return text.upper()", "gap = ''", phase("upper(m + gap)", ", m=market")),
    block(FOR, phase("[market for market in MARKETS if market == name][0]", ", name=market")),
]


@pytest.mark.parametrize("source", WORKING)
async def test_default_arguments_and_factories_have_no_finding_and_keep_their_values(source: str) -> None:
    assert findings(source) == []
    assert [await each.handler(context_for(each)) for each in load(source).flow.phases] == [
        "ETH",
        "BTC",
        "SOL",
    ]


@pytest.mark.parametrize(
    "source",
    [
        block(FOR, phase("market  # hourglass: ignore[loop_variable]")),
        block("for market in ['ETH']:", phase("market")),
        block("for each in MARKETS:", "last = each") + block(FOR, phase("last")),
    ],
)
def test_a_value_that_the_phases_are_meant_to_share_has_no_finding(source: str) -> None:
    assert findings(source) == []


@on_virtual_time
async def test_phases_with_a_default_argument_certify_their_own_values() -> None:
    flow = load(WORKING[0]).flow
    async with memory_network(flow, weights=(1,)) as network:
        execution = await network.execute()
        assert [await network.result(execution, each) for each in flow.phases] == ["ETH", "BTC", "SOL"]


def test_a_loop_without_names_is_told_to_name_its_phases() -> None:
    with pytest.raises(DefinitionError, match="`name=`"):
        load(block(FOR, phase("market").replace(", name=market", "")))


TYPED_LOOP = (
    "from typing import Annotated\nhandlers = {}\nfor market, Result in zip(MARKETS, (int, bool, bool)):"
)
REGISTER = "flow.immediate(timeout=60, name=market)(handlers[market])"


def typed_handler(annotation: str) -> str:
    return f"async def part(ctx: Context) -> {annotation}: ...\nhandlers[market] = part"


@pytest.mark.parametrize("annotation", ["Result", "Annotated[Result, 'note']"])
def test_a_return_type_that_is_read_after_its_loop_is_reported(annotation: str) -> None:
    (finding,) = findings(block(TYPED_LOOP, typed_handler(annotation)) + block(FOR, REGISTER))
    assert "`Result` " in finding
    assert "ETH, BTC, SOL all got the result type bool" in finding


@pytest.mark.parametrize(
    "source",
    [
        block(TYPED_LOOP, typed_handler("Result"), REGISTER),
        block(TYPED_LOOP, typed_handler("int")) + block(FOR, REGISTER),
        block(TYPED_LOOP, typed_handler("Result").replace("...", "...  # hourglass: ignore"))
        + block(FOR, REGISTER),
    ],
)
def test_a_return_type_that_is_the_intended_one_has_no_finding(source: str) -> None:
    assert findings(source) == []
