"""The workflows that the simulated network runs.

Every value is derived from the execution's payload, and observations stay close to that value. The invariant checks can
therefore compute the valid results independently.
"""

import asyncio
from dataclasses import dataclass, replace
from functools import cache
from hashlib import sha256
from typing import Any

from hourglass.certificate.digests import definition_hash
from hourglass.devtools.simulator.consumers import ACCEPTING_CONSUMER, CRE_RECEIVER, REVERTING_CONSUMER
from hourglass.devtools.simulator.watch_target import CHECKER, FORWARDER, TARGET
from hourglass.workflow.authoring.triggers import delivered, found, price_above
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.handler.context import Context, EarlyStop, TaskContext
from hourglass.workflow.identifiers import WORD_BYTES, Address
from hourglass.workflow.reducers.basic import stake_weighted_median
from hourglass.workflow.streams.series import Series

TIMEOUT_S = 60
INTERVAL_S = 8
TICKS = 3
STREAM_S = 24
STREAM_INTERVAL_S = 6
PAID_STREAM_S = 80
PAID_INTERVAL_S = 12
RACING_STREAM_S = 24
RACING_INTERVAL_S = 2
MARKETS = ("BTC", "ETH", "SOL")
"""The keys of the racing keyed stream. Every honest operator reports all of them."""
MONITOR_INTERVAL_S = 3
MONITOR_TICKS = 5
ALARM_TICKS = (2, 3)
"""The ticks at which the monitor's alarm can begin. Enough ticks follow to show that a stop came late."""
KEEPER_INTERVAL_S = 6
KEEPER_BACKOFF_S = 20
WATCH_INTERVAL_S = 6
WATCH_DEPTH = 2
WATCH_MAX_AGE_S = 24
WATCH_GAS_LIMIT = 400_000
WATCH_RESTART_S = 45
"""The time between the starts of a watch's executions."""
WATCH_TIMEOUT_S = 80
"""An execution ticks for a minute, so its last ticks alternate with those of its successor."""
MAX_ALARM_LAG_S = 3
"""The longest time by which an honest operator sees the keeper's alarms begin and end later than another."""
OBSERVATION_SPREAD = 50
"""Upper bound on the difference between honest observations of the same value."""
BASE = 1_000
BN254_SET = 1
ECDSA_SET = 2
ON_BN254: dict[str, Any] = {"operator_set": BN254_SET, "threshold": "66.67%", "timeout": TIMEOUT_S}
ON_ECDSA: dict[str, Any] = ON_BN254 | {"operator_set": ECDSA_SET}
"""Options shared by all phases on the ECDSA operator set."""


def true_value(payload: bytes) -> int:
    """Derive the ground-truth value from an execution's payload."""
    return BASE + int.from_bytes(sha256(payload).digest()[:2], "big")


def noisy_observation(operator: Address, payload: bytes) -> int:
    """Return an operator's noisy observation of the true value. The noise varies with time."""
    moment = repr(asyncio.get_running_loop().time()).encode()
    return true_value(payload) + sha256(operator + payload + moment).digest()[0] % OBSERVATION_SPREAD


def is_plausible_observation(value: int, payload: bytes) -> bool:
    """Return True if an honest operator could have observed this value."""
    return true_value(payload) <= value < true_value(payload) + OBSERVATION_SPREAD


def alarm_tick(phase_name: str, payload: bytes) -> int | None:
    """Return the tick from which every honest operator votes to stop a series, or None if none ever does."""
    return payload[0] if phase_name == "monitor" and payload[0] else None


def alarm_periods(payload: bytes) -> list[tuple[int, int]]:
    """Return the loop times at which the keeper's alarms begin and end. The payload has each start and length."""
    return [(start, start + length) for start, length in zip(payload[::2], payload[1::2], strict=True)]


@dataclass(frozen=True, slots=True)
class CompiledWorkflow:
    """A workflow with its definition."""

    workflow: Workflow
    definition: WorkflowDefinition
    definition_hash: bytes


@cache
def main_workflows() -> tuple[CompiledWorkflow, ...]:
    """Return the main workflows, compiled once."""
    made = (
        _all_phase_types_workflow(),
        _agree_then_act_workflow("agree then act", attempts=2, deliver_to=CRE_RECEIVER),
        _two_curve_workflow(),
        _update_then_validate_workflow(),
    )
    return tuple(map(_compile, made))


@cache
def scheduled_workflow() -> CompiledWorkflow:
    """Return the workflow that the simulated schedules start. It has only one phase, which keeps its many executions
    cheap.
    """
    return _compile(_single_phase_workflow(Workflow("service")))


@cache
def insurable_workflow() -> CompiledWorkflow:
    """Return the workflow whose executions can be insured."""
    return _compile(_single_phase_workflow(Workflow("covered", timeout=2 * TIMEOUT_S)))


@cache
def stream_workflow() -> CompiledWorkflow:
    """Return a workflow with one short stream."""
    return _plain_stream("ticker", BN254_SET, STREAM_S, STREAM_INTERVAL_S)


@cache
def paid_workflow(operator_set: int) -> CompiledWorkflow:
    """Return a workflow whose stream is long enough for several settlements and a renewal."""
    return _plain_stream(f"paid ticker {operator_set}", operator_set, PAID_STREAM_S, PAID_INTERVAL_S)


@cache
def keyed_workflow(tolerance: int | None = None) -> CompiledWorkflow:
    """Return a workflow with one short keyed stream. Operators often lack one of its keys."""
    workflow = Workflow("board", operator_set=ECDSA_SET, threshold="66.67%")

    @workflow.continuous(timeout=STREAM_S, interval=STREAM_INTERVAL_S, keep="latest", tolerance=tolerance)
    async def keyed(ctx: Context) -> dict[str, int]:
        seen = noisy_observation(ctx.operator, ctx.payload)
        values = {"price": seen, "0x" + "ab" * WORD_BYTES: -seen} | ({"flaky": seen} if seen % 4 else {})
        # Under a narrow tolerance, every noisy key may be disputed.
        return values if tolerance is None else values | {"steady": true_value(ctx.payload)}

    return _compile(workflow)


@cache
def racing_stream_workflows() -> tuple[CompiledWorkflow, ...]:
    """Return a plain and a keyed stream, whose ticks are shorter than a round."""
    keyed = Workflow("fast board", operator_set=ECDSA_SET, threshold="66.67%")

    @keyed.continuous(
        timeout=RACING_STREAM_S, interval=RACING_INTERVAL_S, keep="latest", tolerance=OBSERVATION_SPREAD
    )
    async def markets(ctx: Context) -> dict[str, int]:
        seen = noisy_observation(ctx.operator, ctx.payload)
        return dict.fromkeys(MARKETS, seen) | {"disputed": seen if seen % 4 else -seen}

    return _plain_stream("fast ticker", ECDSA_SET, RACING_STREAM_S, RACING_INTERVAL_S), _compile(keyed)


@cache
def monitor_workflow() -> CompiledWorkflow:
    """Return a workflow with one series, which an alarm stops. The payload begins with the alarm's tick, or 0."""
    workflow = Workflow("monitor")

    @workflow.continuous(interval=MONITOR_INTERVAL_S, updates=MONITOR_TICKS, **ON_ECDSA)
    async def monitor(ctx: Context) -> int:
        seen = noisy_observation(ctx.operator, ctx.payload)
        alarm = alarm_tick("monitor", ctx.payload)
        if alarm is not None and ctx.tick >= alarm:
            raise EarlyStop(seen)
        return seen

    return _compile(workflow)


@cache
def keeper_workflow(version: int) -> CompiledWorkflow:
    """Return a release of a workflow whose stream ends at an alarm, and whose second phase acts on the alarm."""
    workflow = Workflow("keeper")

    @workflow.continuous(interval=KEEPER_INTERVAL_S, until=True, max_backoff=KEEPER_BACKOFF_S, **ON_ECDSA)
    async def due(ctx: Context) -> int:
        seen_at = asyncio.get_running_loop().time() - ctx.operator[0] % (MAX_ALARM_LAG_S + 1)
        is_due = any(start <= seen_at < end for start, end in alarm_periods(ctx.payload))
        return noisy_observation(ctx.operator, ctx.payload) if is_due else 0

    @workflow.conditional(
        when=found(due), deliver_to=ACCEPTING_CONSUMER, metadata=bytes([version]), **ON_ECDSA
    )
    async def perform(ctx: Context) -> int:
        return int(ctx.result(due).value) * 2

    return _compile(workflow)


@cache
def watch_workflow() -> CompiledWorkflow:
    """Return a workflow whose `watch` makes the calls that its target requests. Its overlap is shortened."""
    workflow = Workflow("watch", operator_set=ECDSA_SET, threshold="66.67%")

    @workflow.watch(
        every=WATCH_INTERVAL_S,
        depth=WATCH_DEPTH,
        restart_every=WATCH_RESTART_S,
        deliver_to=Consumer(FORWARDER, WATCH_GAS_LIMIT),
    )
    async def serve(ctx: Context) -> Call | None:
        is_due, calldata = await ctx.chain.call(TARGET, CHECKER)
        return Call(TARGET, calldata) if is_due else None

    definition = workflow.compile()
    definition = replace(definition, phases=(replace(definition.phases[0], timeout_s=WATCH_TIMEOUT_S),))
    return CompiledWorkflow(workflow, definition, definition_hash(definition))


@cache
def event_triggered_workflow() -> CompiledWorkflow:
    """Return the workflow that an event triggers. Its second phase can be signed speculatively."""
    return _compile(_agree_then_act_workflow("reaction", attempts=1, deliver_to=None))


@cache
def upstream_workflow() -> CompiledWorkflow:
    """Return the workflow whose results start `downstream_workflow`. The returned workflow also has the handler for
    TaskMailbox tasks.
    """
    workflow = _single_phase_workflow(Workflow("source"))

    @workflow.task
    async def task(ctx: TaskContext) -> bytes:
        return true_value(ctx.payload).to_bytes(WORD_BYTES, "big")

    return _compile(workflow)


@cache
def downstream_workflow() -> CompiledWorkflow:
    """Return the workflow that starts after each result of `upstream_workflow`."""
    workflow = Workflow("follower")
    first = workflow.immediate(name="first", **ON_ECDSA)(_measure)
    workflow.coordination(name="agree", after=[first], reduce=stake_weighted_median, **ON_BN254)(_observe)
    workflow.after(upstream_workflow().workflow, upstream_workflow().definition.phases[0].name)
    return _compile(workflow)


def all_workflows() -> tuple[CompiledWorkflow, ...]:
    """Return all workflows: the main workflows and those used by schedules, insurance and extra workloads."""
    return (
        *main_workflows(),
        scheduled_workflow(),
        insurable_workflow(),
        stream_workflow(),
        keyed_workflow(),
        paid_workflow(BN254_SET),
        paid_workflow(ECDSA_SET),
        event_triggered_workflow(),
        upstream_workflow(),
        downstream_workflow(),
        *racing_stream_workflows(),
        monitor_workflow(),
        keeper_workflow(1),
        keeper_workflow(2),
        watch_workflow(),
    )


def _compile(workflow: Workflow) -> CompiledWorkflow:
    definition = workflow.compile()
    return CompiledWorkflow(workflow, definition, definition_hash(definition))


def _plain_stream(name: str, operator_set: int, timeout_s: int, interval_s: int) -> CompiledWorkflow:
    workflow = Workflow(name, operator_set=operator_set, threshold="66.67%")
    workflow.continuous(name="stream", timeout=timeout_s, interval=interval_s, keep="latest")(_observe)
    return _compile(workflow)


def _single_phase_workflow(workflow: Workflow) -> Workflow:
    workflow.immediate(name="measure", **ON_BN254)(_measure)
    return workflow


def _all_phase_types_workflow() -> Workflow:
    workflow = Workflow("five types")
    measure = workflow.immediate(name="measure", attempts=2, **ON_BN254)(_measure)
    follow = workflow.continuous(
        name="follow", interval=INTERVAL_S, updates=TICKS, attempts=2, stored="hash", **ON_BN254
    )(_observe)
    agree = workflow.coordination(
        name="agree",
        after=[measure],
        reduce=stake_weighted_median,
        attempts=2,
        deliver_to=ACCEPTING_CONSUMER,
        **ON_BN254,
    )(_observe)

    @workflow.conditional(
        after=[agree], when=price_above(BASE - 1), attempts=2, deliver_to=REVERTING_CONSUMER, **ON_BN254
    )
    async def act(ctx: Context) -> int:
        return ctx.result(agree) * 2

    @workflow.aggregation(after=[follow, act], attempts=2, **ON_BN254)
    async def combine(ctx: Context) -> int:
        series: Series[int] = ctx.result(follow)
        return ctx.result(act) + series.count

    return workflow


def _agree_then_act_workflow(name: str, attempts: int, deliver_to: Address | None) -> Workflow:
    workflow = Workflow(name)
    agree = workflow.coordination(name="agree", reduce=stake_weighted_median, attempts=attempts, **ON_BN254)(
        _observe
    )

    @workflow.immediate(after=[agree], deliver_to=deliver_to, **ON_BN254)
    async def act(ctx: Context) -> int:
        return ctx.result(agree) * 2

    return workflow


def _two_curve_workflow() -> Workflow:
    workflow = Workflow("two curves")
    first = workflow.immediate(name="first", attempts=3, deliver_to=REVERTING_CONSUMER, **ON_ECDSA)(_measure)

    @workflow.immediate(after=[first], attempts=3, **ON_BN254)
    async def second(ctx: Context) -> int:
        return ctx.result(first) + 1

    return workflow


def _update_then_validate_workflow() -> Workflow:
    workflow = Workflow("update then validate")
    update = workflow.immediate(name="update", attempts=2, deliver_to=ACCEPTING_CONSUMER, **ON_BN254)(
        _measure
    )

    @workflow.conditional(after=[update], when=delivered(update), attempts=3, **ON_BN254)
    async def validate(ctx: Context) -> int:
        return ctx.result(update) + 1

    return workflow


async def _measure(ctx: Context) -> int:
    return true_value(ctx.payload)


async def _observe(ctx: Context) -> int:
    return noisy_observation(ctx.operator, ctx.payload)
