"""`calls_expire`: what it accepts, what operators sign for it, and the warning without it."""

from dataclasses import replace

import pytest

from agent.performers.python_worker import encode_result
from agent.rules.checks import MAX_DETAIL_LENGTH
from hourglass import (
    Call,
    Consumer,
    Context,
    Workflow,
    at_time,
    call_returns_true,
    contract,
    price_above,
)
from hourglass.errors import DefinitionError, HandlerError
from hourglass.operations.review.offline import offline_findings
from hourglass.reasons import Reason
from hourglass.testing.handlers import context_for
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.review.definition_warnings import find_definition_warnings
from hourglass.workflow.streams.actions import CallTerms, decode_calls, encode_calls, holds_calls, split_terms

FORWARDER = "0x" + "f0" * 20
POOL = contract("0x" + "11" * 20, abi="event Drained(); function pause();")


def build(decorator="immediate", returns=Call | None, **options):
    workflow = Workflow("guard", operator_set=1, threshold="66.67%", chains=[8453])

    async def pause(ctx: Context):
        return POOL.pause()

    pause.__annotations__["return"] = returns
    return workflow, getattr(workflow, decorator)(**{"timeout": "5m", "deliver_to": FORWARDER} | options)(
        pause
    )


@pytest.mark.parametrize(
    ("stated", "terms"),
    [(None, None), ("5m", CallTerms(300)), (3_600, CallTerms(3_600)), ("never", CallTerms(0))],
)
async def test_the_signed_result_has_the_stated_terms_and_decodes_as_calls(stated, terms):
    _, phase = build(calls_expire=stated)
    result = await encode_result(phase, context_for(phase), POOL.pause(), False)
    assert split_terms(result) == (terms, encode_calls(POOL.pause()))
    assert phase.result_type.decode(result) == POOL.pause()
    assert await encode_result(phase, context_for(phase), None, False) == b""


@pytest.mark.parametrize("when", [at_time(1_900_000_000), call_returns_true(FORWARDER, "isDue()(bool)")])
async def test_calls_after_a_wait_are_dated_by_the_block_that_the_handler_read(when):
    _, phase = build("conditional", when=when, timeout="2d", calls_expire="5m")
    context = context_for(phase, chain={})
    context = replace(context, reader=replace(context.chain, time=1_900_000_008))
    terms, _ = split_terms(await encode_result(phase, context, POOL.pause(), False))
    assert terms == CallTerms(300, 1_900_000_008)


def test_the_statement_does_not_change_the_definition():
    assert build(calls_expire="never")[0].compile() == build()[0].compile()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"calls_expire": "30s"}, 'must be "1m" to "1h"'),
        ({"calls_expire": "1d"}, 'or "never"'),
        ({"calls_expire": 0}, "calls_expire"),
        ({"calls_expire": "soon"}, "calls_expire"),
        ({"calls_expire": "5m", "returns": bool}, "a Call or a list of calls"),
        ({"calls_expire": "5m", "deliver_to": Consumer(FORWARDER, chain_id=8453)}, "finality"),
        (
            {"calls_expire": "5m", "decorator": "conditional", "when": price_above(5), "timeout": "1d"},
            "from a later phase",
        ),
    ],
)
def test_a_statement_that_cannot_work_is_rejected(options, message):
    with pytest.raises(DefinitionError, match=message):
        build(**options)


@pytest.mark.parametrize(
    ("stated", "has_event", "is_warned"),
    [(None, True, True), ("5m", True, False), ("never", True, False), (None, False, False)],
)
def test_only_an_event_without_a_statement_is_warned_of(stated, has_event, is_warned):
    workflow, _ = build(calls_expire=stated)
    workflow.on_event(POOL, POOL.Drained) if has_event else workflow.every("1h")
    rules = [finding.rule for finding in offline_findings(workflow, workflow.compile(), ())]
    assert ("unstated_expiry" in rules) == is_warned


@pytest.mark.parametrize("result", [b"", b"\xff" * 32, b"\xff" * 64, bytes(32), CallTerms(0).encode()])
def test_other_results_are_not_taken_for_calls(result):
    assert split_terms(result) == (None, result)
    assert not holds_calls(result)
    if result:
        with pytest.raises(ValueError, match="call"):
            decode_calls(result)


@pytest.mark.parametrize(
    ("options", "has_timer", "rule"),
    [
        ({"decorator": "conditional", "when": at_time(1_900_000_000)}, True, "unstated_expiry"),
        ({"timeout": "1h"}, True, "unstated_expiry"),
        ({"timeout": "40m", "deliver_to": Consumer(FORWARDER, chain_id=8453)}, True, "unstated_expiry"),
        ({}, False, "unstated_expiry"),
        (
            {
                "decorator": "conditional",
                "when": lambda _: price_above(5),
                "timeout": "1d",
                "calls_expire": "5m",
            },
            True,
            "early_expiry",
        ),
    ],
    ids=[
        "a wait",
        "a long timeout",
        "a long timeout and finality",
        "started by hand",
        "a computed condition",
    ],
)
def test_calls_that_the_rule_would_not_protect_are_warned_of(options, has_timer, rule):
    workflow, _ = build(**options)
    if has_timer:
        workflow.every("2h")
    assert rule in [finding.rule for finding in offline_findings(workflow, workflow.compile(), ())]


def test_timers_with_several_payloads_are_warned_of():
    workflow, _ = build()
    workflow.every("1m", payload=b"a")
    workflow.every("1m", payload=b"b")
    assert "unstated_expiry" in [
        finding.rule for finding in offline_findings(workflow, workflow.compile(), ())
    ]


TRANSFER = Call(POOL, bytes(68))


@pytest.mark.parametrize(
    ("stated", "calls", "remedy"),
    [
        ("never", [TRANSFER] * 200, "only the first 181,"),
        (None, [TRANSFER] * 182, "only the first 181,"),
        ("5m", [TRANSFER, Call(POOL, bytes(16_257))], "only the first 1,"),
        (None, [Call(POOL, bytes(16_355))], "Shorten the first call"),
    ],
)
async def test_calls_that_exceed_a_result_get_advice_about_calls(stated, calls, remedy):
    _, phase = build(returns=list[Call], calls_expire=stated)
    with pytest.raises(HandlerError) as error:
        await encode_result(phase, context_for(phase), calls, False)
    assert (error.value.reason, remedy in error.value.detail) == (Reason.RESULT_TOO_LARGE, True)
    assert "hash" not in str(error.value)
    assert len(error.value.detail) <= MAX_DETAIL_LENGTH


@pytest.mark.parametrize(("stated", "size"), [("never", 16_346), (None, 16_354)])
async def test_calls_may_fill_a_result(stated, size):
    _, phase = build(calls_expire=stated)
    result = await encode_result(phase, context_for(phase), Call(POOL, bytes(size)), False)
    assert len(result) == MAX_RESULT_BYTES


@pytest.mark.parametrize(
    ("options", "is_warned"),
    [
        ({"deliver_to": None, "calls_expire": "5m"}, True),
        ({"deliver_to": None, "calls_expire": "never"}, True),
        ({"deliver_to": None}, False),
        ({"deliver_to": Consumer(FORWARDER, chain_id=8453), "calls_expire": "never"}, False),
    ],
)
def test_calls_with_terms_but_no_consumer_get_a_warning(options, is_warned):
    workflow, _ = build(**options)
    rules = [finding.rule for finding in find_definition_warnings(workflow, workflow.compile())]
    assert ("undelivered_calls" in rules) is is_warned
