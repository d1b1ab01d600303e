"""A phase states its decimals once, and its handler's Decimal is scaled once."""

from decimal import ROUND_UP, Decimal, localcontext

import pytest

from agent.performers.reducing import apply_builtin_reducer
from hourglass import Context, Workflow, mean, median, moved_by, reducer, result_above
from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.release import with_release
from hourglass.workflow.streams.decimals import decimals_of, scale, unscale
from hourglass.workflow.streams.phase_tolerance import tolerance_of
from hourglass.workflow.streams.series import decode_continuous_metadata

TERMS = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}
STREAM = TERMS | {"interval": "1s", "keep": "latest"}
INVALID = [5_000 * 10**8, 1.5, Decimal("NaN"), Decimal("sNaN"), Decimal("-Inf"), Decimal("1e999999999")]


def returning(value=Decimal(1), kind=Decimal):
    async def price(ctx: Context):
        return value

    price.__annotations__["return"] = kind
    return price


@pytest.mark.parametrize(
    ("text", "decimals", "scaled"),
    [
        ("4998.12", 8, 4998_12000000),
        ("0.125", 2, 12),
        ("-0.135", 2, -14),
        ("1e-999999999", 8, 0),
        ("0e999999999", 8, 0),
        ("123456789012345678.123456789012345678", 18, 123456789012345678_123456789012345678),
    ],
)
def test_scaling_does_not_depend_on_the_handlers_decimal_context(text, decimals, scaled):
    with localcontext(prec=2, rounding=ROUND_UP):
        assert scale(Decimal(text), decimals) == scaled == scale(unscale(scaled, decimals), decimals)


@pytest.mark.parametrize("value", [*INVALID, Decimal("1e50")], ids=str)
async def test_a_value_that_cannot_be_scaled_is_rejected(value):
    phase = Workflow("w").immediate(**TERMS, decimals=8)(returning(value))
    with pytest.raises(HandlerError) as raised:
        await phase.handler(context_for(phase))
    assert raised.value.reason is Reason.HANDLER_WRONG_TYPE


async def test_a_key_that_cannot_be_scaled_holds_up_no_other():
    values = {f"bad{n}": value for n, value in enumerate([*INVALID, Decimal(5_000 * 10**8)])}
    workflow = Workflow("w")
    handler = returning(values | {"ETH": Decimal("0.5"), "": Decimal(1)}, dict[str, Decimal])
    phase = workflow.continuous(**STREAM, decimals=8)(handler)
    async with memory_network(workflow, [1]) as network:
        assert await network.streamed(await network.execute(), phase) == {"ETH": 50_000_000}


async def test_reducers_conditions_and_later_phases_keep_the_scale():
    workflow = Workflow("w")
    bid = workflow.coordination(**TERMS, reduce=median, decimals=2, name="bid")(returning(Decimal("1.10")))
    ask = workflow.immediate(**TERMS, decimals=2, name="ask")(returning(Decimal("1.30")))
    middle = workflow.combine("middle", of=[bid, ask], reduce=mean, **TERMS)

    @workflow.conditional(**TERMS, after=[middle], when=result_above(middle, Decimal("1.19")), decimals=4)
    async def finer(ctx: Context) -> Decimal:
        return middle.to_decimal(ctx.result(middle))

    phases = workflow.compile().phases
    assert [*map(decimals_of, with_release(workflow.compile(), bytes(32)).phases)] == [2, 2, 2, 4]
    assert apply_builtin_reducer(phases[0], [(INT.encode(7), 1)]) == INT.encode(7)
    async with memory_network(workflow, [1]) as network:
        assert await network.result(await network.execute(), finer) == 12_000
    for ambiguous in (119, Decimal("1.191")):
        with pytest.raises(DefinitionError):
            result_above(middle, ambiguous)
    with pytest.raises(DefinitionError, match="different `decimals`"):
        workflow.combine("mixed", of=[bid, finer], reduce=mean, **TERMS)
    workflow.immediate(**TERMS, decimals=3, on_failure=ask)(returning())
    with pytest.raises(DefinitionError, match="fallback"):
        workflow.compile()


@pytest.mark.parametrize("keys", [None, ("ETH",)], ids=["single", "keyed"])
def test_adopting_decimals_changes_no_tolerance_and_no_update_rule(keys):
    def compiled(kind, distance, decimals):
        workflow, rule = Workflow("w"), moved_by(("1%", distance), or_older_than="1h", keys=keys)
        handler = returning(kind=dict[str, kind] if keys else kind)
        workflow.continuous(**STREAM, tolerance=("0.07%", distance), deliver_when=rule, decimals=decimals)(
            handler
        )
        (phase,) = workflow.compile().phases
        assert decimals_of(phase) == decimals
        return tolerance_of(phase), decode_continuous_metadata(phase.metadata)

    assert compiled(Decimal, Decimal("0.05"), 2) == compiled(int, 5, None)


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        (int, {"decimals": 8}),
        (Decimal, {}),
        (Decimal, {"decimals": -1}),
        (Decimal, {"decimals": True}),
        (dict[str, Decimal], {"decimals": 19}),
        (Decimal, {"decimals": 8, "tolerance": 5}),
        (Decimal, {"decimals": 8, "until": True}),
        (int, {"reduce": reducer("scale=1e8 first")(lambda values: values[0].value)}),
    ],
)
def test_an_unclear_scale_is_rejected(kind, options):
    def build():
        workflow = Workflow("w")
        workflow.continuous(**STREAM, **options)(returning(kind=kind))
        workflow.compile()

    with pytest.raises(DefinitionError, match="decimals"):
        build()
