"""`validate` warns about an owed call that `workflow retry` could not make after the delivery of a value."""

from collections.abc import Callable
from typing import Any

import pytest

from hourglass import Call, Consumer, Context, Workflow, at_time, delivered
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.review.definition_warnings import find_definition_warnings

FORWARDER, DESK = "0x" + "f0" * 20, "0x" + "de" * 20
OWED: dict[str, Any] = {"deliver_to": FORWARDER, "calls_expire": "never", "timeout": "1m"}
VALUE: dict[str, Any] = {"deliver_to": DESK, "timeout": "1m"}
EXPIRING = OWED | {"calls_expire": "5m"}


async def call(ctx: Context) -> Call:
    return Call(DESK, b"call")


async def number(ctx: Context) -> int:
    return 1


def read(flow: Workflow, name: str = "rain", **options: Any) -> Phase[int]:
    return flow.immediate(name=name, timeout="1m", **options)(number)


def pay_first(flow: Workflow, **options: Any) -> Phase[Any]:
    return flow.immediate(name="pay", **VALUE | options)(number)


def after_a_delivery(flow: Workflow) -> None:
    flow.when(delivered(pay_first(flow)), name="close", **OWED)(call)


def after_a_step_between(flow: Workflow) -> None:
    flow.immediate(name="close", after=[read(flow, after=[pay_first(flow)])], **OWED)(call)


def after_other_calls(flow: Workflow) -> None:
    pause = flow.immediate(name="pause", **EXPIRING)(call)
    pay = flow.when(delivered(pause), name="pay", **OWED)(call)
    flow.when(delivered(pay), name="close", **OWED)(call)


def after_a_value_for_another_chain(flow: Workflow) -> None:
    pay = read(flow, "pay", deliver_to=Consumer(DESK, chain_id=8453))
    flow.immediate(name="close", after=[pay], **OWED)(call)


def after_a_fallback_that_delivers(flow: Workflow) -> None:
    rain = read(flow, on_failure="pay")
    read(flow, "pay", deliver_to=DESK)
    flow.immediate(name="close", after=[rain], **OWED)(call)


def after_a_join(flow: Workflow) -> None:
    pay = flow.when(read(flow) > 50, name="pay", **VALUE)(number)
    other = flow.otherwise(pay, name="other")(number)
    flow.immediate(name="close", after=[pay, other], **OWED)(call)


def beside_an_overlapping_branch(flow: Workflow) -> None:
    rain = read(flow)
    flow.when(rain >= 50, name="pay", **VALUE)(number)
    flow.when(rain <= 50, name="close", **OWED)(call)


def before_an_expiring_call(flow: Workflow) -> None:
    flow.when(delivered(pay_first(flow)), name="close", **EXPIRING)(call)


def alternatives(flow: Workflow) -> None:
    rain = read(flow)
    flood = flow.when(rain > 90, name="flood", **VALUE)(number)
    pay = flow.otherwise(flood, when=rain > 50, name="pay", **VALUE)(number)
    flow.otherwise(pay, name="close", **OWED)(call)


def disjoint_branches(flow: Workflow) -> None:
    rain = read(flow)
    flow.when(rain > 50, name="pay", **VALUE)(number)
    flow.when(rain < 51, name="close", **OWED)(call)


def alternatives_of_several_steps(flow: Workflow) -> None:
    wet = flow.when(read(flow) > 50, name="wet")(number)
    dry = flow.otherwise(wet, name="dry")(number)
    flow.immediate(name="pay", after=[wet], **OWED)(call)
    flow.immediate(name="close", after=[dry], **OWED)(call)


def a_wait_and_its_fallback(flow: Workflow) -> None:
    flow.conditional(when=at_time(1_900_000_000), name="pay", on_failure="close", **OWED)(call)
    flow.immediate(name="close", **OWED)(call)


def find_warnings(build: Callable[[Workflow], None]) -> dict[str, str]:
    flow = Workflow("flow", operator_set=1, threshold="66.67%")
    flow.on_event(DESK, "Due(uint256)")
    build(flow)
    found = find_definition_warnings(flow, flow.compile())
    return {flow.phases[each.phase or 0].name: each.text for each in found if each.rule == "unretryable_call"}


@pytest.mark.parametrize(
    "build",
    [
        after_a_delivery,
        after_a_step_between,
        after_a_value_for_another_chain,
        after_a_fallback_that_delivers,
        after_a_join,
        beside_an_overlapping_branch,
    ],
)
def test_an_owed_call_that_a_delivered_value_can_precede_gets_a_warning(build) -> None:
    warnings = find_warnings(build)
    assert list(warnings) == ["close"]
    assert "'pay'" in warnings["close"]


@pytest.mark.parametrize(
    "build",
    [
        after_other_calls,
        before_an_expiring_call,
        alternatives,
        disjoint_branches,
        alternatives_of_several_steps,
        a_wait_and_its_fallback,
    ],
)
def test_an_owed_call_that_no_delivered_value_can_precede_gets_no_warning(build) -> None:
    assert find_warnings(build) == {}


def test_a_switch_with_many_owed_arms_gets_no_warning() -> None:
    def build(flow: Workflow) -> None:
        rain = read(flow)
        arm = flow.when(rain < 0, name="arm", **OWED)(call)
        for limit in range(1, 5):
            arm = flow.otherwise(arm, when=rain < limit, name=f"arm{limit}", **OWED)(call)

    assert find_warnings(build) == {}
