"""The definition of a `watch`, and the calls that its handler returns."""

import random
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from agent.performers.python_worker import encode_result
from hourglass import Action, Call, Consumer, Context, Workflow, contract, found, majority, reducer
from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.records.typed_results import decode_result
from hourglass.testing.handlers import context_for
from hourglass.workflow.encoding import abi
from hourglass.workflow.handler.chain_reads import ChainReadError
from hourglass.workflow.release import with_release
from hourglass.workflow.review.definition_warnings import find_definition_warnings
from hourglass.workflow.schedules.terms import Overlap
from hourglass.workflow.streams.actions import MAX_TICK_CALL_BYTES, decode_action, decode_calls, encode_action
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.observation_limits import observation_limit
from hourglass.workflow.streams.phase_tolerance import find_deviation, signers_vouch_for_value
from hourglass.workflow.streams.series import (
    TickValue,
    decode_continuous_metadata,
    sends_calls,
    tick_schedule_of,
)

FORWARDER, BASE = "0x" + "f0" * 20, 8453
UPKEEP = "function performUpkeep(bytes performData)"
TARGET, ON_BASE = contract("0x" + "70" * 20, UPKEEP), contract("0x" + "70" * 20, UPKEEP, chain_id=BASE)


def new_workflow(**options: Any) -> Workflow:
    return Workflow("keeper", operator_set=1, threshold="66.67%", **options)


def returning(value: Any = None, kind: Any = Call | None) -> Any:
    async def upkeep(ctx: Context) -> Any:
        return value

    upkeep.__annotations__["return"] = kind
    return upkeep


def watch(value: Any = None, workflow: Workflow | None = None, **options: Any) -> Any:
    options = {"every": "1m", "deliver_to": FORWARDER} | options
    return (workflow or new_workflow()).watch(**options)(returning(value))


async def observe(phase: Any, **mocks: Any) -> Action:
    context = context_for(phase, chain={}, **mocks)
    encoded = await encode_result(phase, context, await phase.handler(context), stop=False)
    return decode_action(TickValue.decode(encoded).value)


def test_a_watch_is_an_exact_stream_at_a_shared_block_whose_executions_overlap() -> None:
    watch(workflow=(workflow := new_workflow()))
    definition = workflow.compile()
    (phase,), (schedule,) = definition.phases, workflow.schedules
    plan, ticks = (
        decode_continuous_metadata(phase.metadata),
        tick_schedule_of(phase.metadata, 0, phase.timeout_s),
    )
    assert (plan.sends_calls, plan.tolerance, plan.depth, plan.until) == (True, "exact", 3, False)
    assert signers_vouch_for_value(phase)
    assert schedule.overlap is Overlap.START
    assert ticks.last_window_end >= schedule.interval_s + 240


def test_only_a_handler_that_cannot_see_its_effect_gets_a_warning() -> None:
    blind, reading = new_workflow(), new_workflow()
    watch(TARGET.performUpkeep(b""), blind)

    @reading.watch(every="1m", deliver_to=FORWARDER)
    async def upkeep(ctx: Context) -> Call | None:
        return None if await ctx.chain.balance(TARGET) else TARGET.performUpkeep(b"")

    assert [each.rule for each in find_definition_warnings(blind, blind.compile())] == ["unconditional_call"]
    assert find_definition_warnings(reading, reading.compile()) == ()


@pytest.mark.parametrize(
    "add_trigger",
    [
        lambda workflow: workflow.every("1h"),
        lambda workflow: workflow.on_event(TARGET, "Paused()"),
        lambda workflow: workflow.after("other", "phase"),
        lambda workflow: watch(workflow=workflow, name="second", deliver_to=TARGET, restart_every="6h"),
    ],
)
def test_a_second_trigger_that_would_multiply_a_watch_is_rejected(add_trigger: Any) -> None:
    watch(workflow=(workflow := new_workflow()))
    add_trigger(workflow)
    with pytest.raises(DefinitionError, match="2 triggers"):
        workflow.compile()


def test_a_released_watch_still_sends_calls_at_its_depth() -> None:
    watch(workflow=(workflow := new_workflow()))
    (phase,) = with_release(workflow.compile(), bytes(range(32))).phases
    assert sends_calls(phase)
    assert decode_continuous_metadata(phase.metadata).depth == 3


@pytest.mark.parametrize(("given", "seconds"), [(None, 3_600), ("1h", 3_600), (0, 0), ("7d", 604_800)])
def test_only_another_max_backoff_than_the_default_changes_the_definition(given: Any, seconds: int) -> None:
    watch(workflow=(workflow := new_workflow()), max_backoff=given)
    (phase,) = with_release(workflow.compile(), bytes(32)).phases
    plan = decode_continuous_metadata(phase.metadata)
    assert (plan.sends_calls, plan.tolerance, plan.depth, plan.max_backoff_s) == (True, "exact", 3, seconds)
    assert (b"tolerance=exact block_depth=3 calls release=" in phase.metadata) == (seconds == 3_600)


@pytest.mark.parametrize(("every", "rules"), [("1h", []), ("6h", ["slow_watch"])])
def test_a_very_slow_watch_gets_a_warning(every: str, rules: list[str]) -> None:
    workflow = new_workflow()

    @workflow.watch(every=every, deliver_to=FORWARDER)
    async def upkeep(ctx: Context) -> Call | None:
        return None if await ctx.chain.balance(TARGET) else TARGET.performUpkeep(b"")

    assert [each.rule for each in find_definition_warnings(workflow, workflow.compile())] == rules


def test_two_watches_share_one_schedule_but_not_one_forwarder() -> None:
    watch(workflow=(workflow := new_workflow()))
    watch(workflow=workflow, name="second", deliver_to="0x" + "f1" * 20)
    assert len(workflow.schedules) == 1
    with pytest.raises(DefinitionError, match="already serves"):
        watch(workflow=workflow, name="third")


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"depth": 0}, "at least 1"),
        ({"depth": 17}, "0 to 16"),
        ({"max_backoff": "8d"}, "max_backoff"),
        ({"threshold": "none"}, "one operator"),
        ({"deliver_to": None}, "one forwarder"),
        ({"deliver_to": [FORWARDER, Consumer(FORWARDER, chain_id=BASE)]}, "one forwarder"),
        ({"deliver_to": Consumer(FORWARDER, chain_id=BASE)}, r"chains=\[8453\]"),
        ({"every": "soon"}, "`every`"),
        ({"every": "7d"}, "rarer call"),
    ],
)
def test_an_unsafe_or_invalid_option_is_rejected(options: dict[str, Any], problem: str) -> None:
    with pytest.raises(DefinitionError, match=problem):
        watch(**options)


def test_only_a_watch_or_a_deterministic_phase_returns_calls() -> None:
    with pytest.raises(DefinitionError, match=r"Call \| None"):
        new_workflow().watch(every="1m", deliver_to=FORWARDER)(returning(kind=bool))
    with pytest.raises(DefinitionError, match="Use `watch`"):
        new_workflow().coordination(timeout="1m", reduce=majority)(returning())
    with pytest.raises(DefinitionError, match="Use `watch`"):
        new_workflow().continuous(interval="1m", until=True)(returning())


@pytest.mark.parametrize(
    "name",
    [
        "keep=latest sign=definition block_depth=3 calls",
        "keep=latest sign=definition tolerance=exact calls",
        "keep=latest tolerance=exact block_depth=3 calls",
        "keep=latest sign=definition tolerance=exact block_depth=3 calls2",
    ],
)
def test_a_stream_without_every_safeguard_sends_no_calls_and_keeps_the_small_limit(name: str) -> None:
    watch(workflow=(workflow := new_workflow()))
    metadata = abi.encode(["uint256", "uint256", "string"], [60, 1, name])
    phase = replace(workflow.compile().phases[0], metadata=metadata)
    assert not sends_calls(phase)
    assert observation_limit(phase, 5) == 896
    schedule = tick_schedule_of(metadata, 0, phase.timeout_s)
    hashed = bytes(schedule.format.definition_bytes)
    with pytest.raises(ValueError, match="exceeds"):
        schedule.decode_certified_value(StreamValue(1, 1, bytes(900), hashed, schedule.format).encode())


def test_an_earlier_custom_reducer_named_calls_keeps_its_meaning() -> None:
    workflow, custom = new_workflow(), reducer("calls")(lambda seen: seen[0].value)
    options = {"keep": "latest", "sign_definition": True, "tolerance": "exact", "reduce": custom}
    workflow.continuous(interval="1m", timeout="1h", **options)(returning(kind=int))
    assert not sends_calls(workflow.compile().phases[0])


async def test_calls_are_bound_to_the_forwarder_its_gas_limit_and_the_block_that_was_read() -> None:
    calls = [TARGET.performUpkeep(b"a"), TARGET.performUpkeep(b"b")]
    phase = watch(calls, deliver_to=Consumer(FORWARDER, gas_limit=700_000))
    header, action = await context_for(phase, chain={}).chain.header(), await observe(phase)
    assert action == Action(tuple(calls), action.forwarder, header.number, header.hash, 700_000)
    assert action.forwarder == bytes.fromhex(FORWARDER[2:])


@pytest.mark.parametrize("idle", [None, []])
async def test_an_idle_tick_is_empty_so_that_operators_on_different_forks_agree(idle: Any) -> None:
    assert encode_action(await observe(watch(idle))) == b""


async def test_a_forwarder_on_base_gets_the_block_of_base_and_only_calls_for_base() -> None:
    options = {"deliver_to": Consumer(FORWARDER, chain_id=BASE)}
    phase = watch(ON_BASE.performUpkeep(b""), new_workflow(chains=[BASE]), **options)
    base = await context_for(phase, chain={}, chains={BASE: {}}).chain.on(BASE)
    action = await observe(phase, chains={BASE: {}})
    assert (action.block_hash, action.calls[0].chain_id) == ((await base.header()).hash, BASE)
    with pytest.raises(HandlerError, match="chain_id=8453"):
        await observe(
            watch(TARGET.performUpkeep(b""), new_workflow(chains=[BASE]), **options), chains={BASE: {}}
        )


async def test_perform_data_of_2000_bytes_fits_and_a_longer_call_points_to_until() -> None:
    assert await observe(watch(TARGET.performUpkeep(bytes(2_000))))
    assert await observe(watch(Call(TARGET, bytes(MAX_TICK_CALL_BYTES - 22))))
    with pytest.raises(HandlerError, match="until=True") as raised:
        await observe(watch(Call(TARGET, bytes(MAX_TICK_CALL_BYTES - 21))))
    assert raised.value.reason is Reason.RESULT_TOO_LARGE


async def test_too_many_calls_get_the_number_that_fits_in_a_tick() -> None:
    with pytest.raises(HandlerError, match="only the first 27, and the rest in the next tick"):
        await observe(watch([Call(TARGET, bytes(68))] * 28))


@pytest.mark.parametrize(
    "value",
    [True, b"data", [None], Call(TARGET, b""), [TARGET.performUpkeep(b""), ON_BASE.performUpkeep(b"")]],
)
async def test_a_value_that_no_forwarder_could_call_is_rejected(value: Any) -> None:
    with pytest.raises(HandlerError) as raised:
        await observe(watch(value))
    assert raised.value.reason is Reason.HANDLER_WRONG_TYPE


async def test_read_failure_caught_by_the_handler_still_raises() -> None:
    @new_workflow().watch(every="1m", deliver_to=FORWARDER)
    async def upkeep(ctx: Context) -> Call | None:
        with suppress(ChainReadError):
            await ctx.chain.on(BASE)
        return None

    with pytest.raises(ChainReadError):
        await observe(upkeep)


async def test_an_operator_signs_no_action_that_differs_from_its_own_in_any_part() -> None:
    own = await observe(watch(TARGET.performUpkeep(bytes(2_000)), workflow := new_workflow()))
    (phase,) = workflow.compile().phases

    def deviation(proposed: Action) -> str | None:
        signed = StreamValue(1, 1, encode_action(proposed), bytes(32), StreamFormat.WITH_DEFINITION)
        return find_deviation(phase, StreamValue(1, 0, encode_action(own)).encode(), signed.encode())

    assert deviation(own) is None
    changes = {
        "calls": (TARGET.performUpkeep(b"x"),),
        "block": own.block + 1,
        "gas_limit": 1,
        "block_hash": b"1" * 32,
    }
    assert all(deviation(replace(own, **{name: value})) for name, value in changes.items())
    assert deviation(Action())


async def test_a_phase_after_an_alarm_returns_calls_that_no_tick_could_carry() -> None:
    workflow, call = new_workflow(), TARGET.performUpkeep(bytes(16_000))
    due = workflow.continuous(interval="1m", until=True, name="due")(returning(kind=bool))
    one = workflow.conditional(when=found(due), deliver_to=FORWARDER)(returning(call))
    several = workflow.conditional(when=found(due), name="several")(returning(kind=list[Call]))
    assert one.result_type.decode(one.value_type.encode(call)) == call
    assert one.result_type.decode(one.value_type.encode(None)) is None
    assert (
        several.result_type.decode(several.value_type.encode([ON_BASE.performUpkeep(b"")] * 2))[1].chain_id
        == BASE
    )
    with pytest.raises(HandlerError, match="limit"):
        several.value_type.encode([call, call])


async def test_a_tick_is_displayed_as_its_calls() -> None:
    action = await observe(watch(TARGET.performUpkeep(b""), workflow := new_workflow()))
    signed = StreamValue(1, 1, encode_action(action), bytes(32), StreamFormat.WITH_DEFINITION)
    assert (
        f"{TARGET}.0x4585e33b(empty)"
        in decode_result(signed.encode(), workflow.compile().phases[0], of_tick=True).text
    )


def test_damaged_actions_decode_to_themselves_or_raise_value_error() -> None:
    rng = random.Random(74)
    valid = encode_action(Action((TARGET.performUpkeep(b"abc"), Call(TARGET, bytes(4)))))
    outcomes = set()
    for _ in range(3_000):
        data = bytearray(
            valid[: rng.choice((len(valid), rng.randrange(len(valid))))]
            + rng.randbytes(rng.choice((0, 0, 5)))
        )
        for _ in range(rng.randrange(3) if data else 0):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            assert encode_action(decode_action(bytes(data))) == data
            outcomes.add("decoded")
        except ValueError:
            outcomes.add("rejected")
    assert outcomes == {"decoded", "rejected"}
    with pytest.raises(ValueError, match="cut off"):
        decode_calls(bytes(8))
