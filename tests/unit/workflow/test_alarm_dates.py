"""The calls of a monitor's response expire from the time of its alarm."""

import pytest
from meaning.comparison import following

from agent.performers.python_worker import encode_result
from hourglass import Call, Context, Workflow, all_of, any_of, chain_event, contract, found
from hourglass.testing.handlers import context_for
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.streams.actions import split_terms
from hourglass.workflow.streams.alarms import Found

VAULT = contract("0x" + "11" * 20, abi="function pause();")
ALARM_AT = 1_790_000_000


async def date_of_response(rules, decorator="conditional", calls_expire="10m", follows_loss=False):
    pin_rules(rules)
    try:
        monitor = Workflow("monitor", operator_set=1, threshold="66.67%")

        @monitor.continuous(interval="6s", until=True, tolerance="exact", depth=3)
        async def is_short(ctx: Context) -> bool:
            return True

        @monitor.conditional(when=found(is_short))
        async def loss(ctx: Context) -> int:
            return 1

        async def pause(ctx: Context) -> Call:
            return VAULT.pause()

        options = {"deliver_to": "0x" + "f0" * 20, "calls_expire": calls_expire}
        options |= {"after": [is_short, loss]} if follows_loss else {}
        if decorator == "when":
            response = monitor.when(found(is_short), **options)(pause)
        else:
            response = monitor.conditional(when=found(is_short), **options)(pause)
    finally:
        pin_rules(None)
    results = {is_short: Found(True, ALARM_AT)} | ({loss: 1} if follows_loss else {})
    encoded = await encode_result(response, context_for(response, results=results), VAULT.pause(), False)
    return split_terms(encoded)[0].read_at


@pytest.mark.parametrize("decorator", ["conditional", "when"])
async def test_a_response_is_dated_by_its_alarm(decorator):
    assert await date_of_response(Rules.CHECKED, decorator) == ALARM_AT


@pytest.mark.parametrize("rules", [Rules.AS_PUBLISHED, Rules.UNSTATED])
async def test_earlier_rules_keep_the_phases_start(rules):
    assert await date_of_response(rules) == 0


@pytest.mark.parametrize("options", [{"calls_expire": "never"}, {"follows_loss": True}])
async def test_owed_calls_and_later_phases_are_not_dated_by_the_alarm(options):
    assert await date_of_response(Rules.CHECKED, **options) == 0


OPTIONS = {"deliver_to": "0x" + "f0" * 20, "calls_expire": "10m"}


def add_stream(monitor, name):
    @monitor.continuous(name=name, interval="6s", until=True, tolerance="exact", depth=3)
    async def stream(ctx: Context) -> bool:
        return True

    return stream


async def date_with(decorator, *alarms):
    """Return the date of the response that this decorator adds after one stream for each alarm."""

    async def pause(ctx: Context) -> Call:
        return VAULT.pause()

    with following(Rules.CHECKED):
        monitor = Workflow("monitor", operator_set=1, threshold="66.67%")
        streams = {add_stream(monitor, f"stream{number}"): alarm for number, alarm in enumerate(alarms)}
        response = decorator(monitor, *streams)(pause)
        dependencies = [monitor.phases[index] for index in monitor.compile().phases[-1].dependencies]
    results = {phase: streams.get(phase, True) for phase in dependencies if phase._awaits is None}
    encoded = await encode_result(response, context_for(response, results=results), VAULT.pause(), False)
    return split_terms(encoded)[0].read_at


@pytest.mark.parametrize(
    "decorator",
    [
        lambda flow, stream: flow.conditional(when=found(stream), after=["stream0"], **OPTIONS),
        lambda flow, stream: flow.conditional(when=found(0), after=[stream], timeout="5m", **OPTIONS),
        lambda flow, stream: flow.when(lambda ctx: bool(ctx.result(stream)), after=[stream], **OPTIONS),
        lambda flow, stream: flow.when(lambda ctx: bool(ctx.result(stream)), **OPTIONS),
        lambda flow, stream: flow.immediate(after=[stream], timeout="1m", **OPTIONS),
    ],
    ids=["name", "index", "function", "function without after", "immediate"],
)
async def test_the_date_does_not_depend_on_the_spelling(decorator):
    assert await date_with(decorator, Found(True, ALARM_AT)) == ALARM_AT


@pytest.mark.parametrize(
    ("other", "date"), [(Found(False), 0), (Found(True, ALARM_AT + 900), ALARM_AT + 900)]
)
async def test_a_response_to_either_stream_is_not_dated_before_both_have_ended(other, date):
    def decorator(flow, first, second):
        return flow.when(any_of(found(first), found(second)), **OPTIONS)

    assert await date_with(decorator, Found(True, ALARM_AT), other) == date


@pytest.mark.parametrize("form", ["branch", "function", "conditional", "no wait"])
async def test_the_fallback_of_a_wait_is_not_dated_by_the_alarm_before_that_wait(form):
    confirmed = chain_event("0x" + "11" * 20, "Confirmed()")

    async def first(ctx: Context) -> Call:
        return VAULT.pause()

    def decorator(flow, stream):
        options = {"after": [stream], "timeout": "1h", "on_failure": "pause", **OPTIONS}
        if form == "conditional":
            flow.conditional(when=confirmed, **options)(first)
        else:
            waits = {"branch": all_of(found(stream), confirmed), "function": lambda ctx: confirmed}
            flow.when(waits.get(form, found(stream)), **options)(first)
        return flow.immediate(after=[stream], timeout="1m", **OPTIONS)

    assert await date_with(decorator, Found(True, ALARM_AT)) == (ALARM_AT if form == "no wait" else 0)
