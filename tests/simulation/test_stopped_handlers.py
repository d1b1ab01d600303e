"""Operators stop a handler that gives up, and one whose execution has ended."""

import asyncio
import pickle
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import pytest
from simulation.injected.stage import Stage
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import eventually

from agent.reading.slot_reader import CHECK_INTERVAL_S
from aggregator.attempt.collection import GIVEN_UP_BACKOFF
from hourglass import (
    ChainReadError,
    Context,
    PermanentError,
    Workflow,
    at_time,
    delivered,
    stake_weighted_median,
)
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.records.event_log import EventLog
from hourglass.records.explanation import explain_execution
from hourglass.records.sources import Sources
from hourglass.records.verdict_text import format_time_of_day
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.handlers import context_for
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from messages.subjects import PHASES

HOUR = 3_600
COMMON: dict[str, Any] = {"operator_set": 1, "threshold": "66%", "timeout": HOUR}
RETRY_S = 0.2 * GIVEN_UP_BACKOFF
"""The in-memory aggregator's interval between requests to an operator that gave up."""


def giving_up(kind: str = "immediate", limit: int = 0, **options: Any) -> tuple[Workflow, list[int]]:
    """Return a workflow whose first phase gives up, and the attempt of each of that handler's runs."""
    workflow, runs = Workflow("claims", timeout=limit), list[int]()

    async def pay(ctx: Context) -> int:
        runs.append(ctx.attempt)
        raise PermanentError("unknown\x1b account")

    getattr(workflow, kind)(**COMMON, **options)(pay)
    if options.get("on_failure") == "refund":

        @workflow.immediate(**COMMON)
        async def refund(ctx: Context) -> int:
            return 1

    return workflow, runs


def count_requests(network: MemoryNetwork) -> int:
    return len(list(network._published_messages(PHASES.name)))


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("immediate", {}),
        ("coordination", {"reduce": stake_weighted_median}),
        ("conditional", {"when": at_time(1)}),
    ],
)
@on_virtual_time_with_http
async def test_handler_that_gave_up_runs_once_in_all_attempts(kind: str, options: dict[str, Any]) -> None:
    workflow, runs = giving_up(kind, attempts=3, **options)
    async with memory_network(workflow, weights=(1, 1)) as network:
        execution = await network.execute()
        for _ in ("a wait that sees the handler run", "a later wait"):
            with pytest.raises(TimeoutError, match="handler of 'pay' fails") as raised:
                await network.ended(execution)
            assert isinstance(raised.value.__cause__, PermanentError)
        before = count_requests(network)
        await asyncio.sleep(2 * RETRY_S)
        assert count_requests(network) - before <= 2
        for attempt in (2, 3):
            network.ledger.advance(HOUR + 1)
            await eventually(lambda attempt=attempt: network.attempt(execution, 0) == attempt)  # type: ignore[misc]
            await asyncio.sleep(1)
        network.ledger.advance(HOUR + 1)
        assert (await network.ended(execution)).status is ExecutionStatus.FAILED
        assert runs == [1, 1]
        assert network.refusals(execution).count("permanent_error") == 2
        for node in network.agent_nodes.values():
            await node.io.missed_phases.check_ready()
        answer = await Stage(network).why(execution)
        assert answer.cause is Reason.PERMANENT_ERROR
        assert "unknown" in answer.sentence
        assert "must wait" not in answer.sentence


@pytest.mark.parametrize(
    ("kind", "options", "wait_s", "outcome"),
    [
        ("immediate", {"attempts": 3}, 3 * HOUR, "the execution fails."),
        (
            "immediate",
            {"attempts": 3, "limit": 2 * HOUR},
            2 * HOUR,
            "the execution fails at its own deadline",
        ),
        ("immediate", {"on_failure": "refund"}, HOUR, "the fallback, phase 1 (refund), starts"),
        ("immediate", {"on_failure": "continue"}, HOUR, "the execution continues"),
        ("conditional", {"when": at_time(1), "skip_if_unmet": True}, HOUR, "the phase is skipped"),
    ],
)
@on_virtual_time_with_http
async def test_why_names_the_stake_the_message_the_wait_and_what_follows(
    kind: str, options: dict[str, Any], wait_s: int, outcome: str
) -> None:
    async with memory_network(giving_up(kind, **options)[0], weights=(1, 1)) as network:
        execution = await network.execute()
        await eventually(lambda: len(network.refusals(execution)) == 2)
        answer = await Stage(network).why(execution)
        assert answer.cause is Reason.PERMANENT_ERROR
        assert answer.verdict is not None
        assert "hourglass workflow cancel" in answer.verdict.advice
        end = format_time_of_day(answer.verdict.attempt.started_at + wait_s)
        for part in ("(100.0 %) gave up", "PermanentError: unknown\\x1b account", f"{end} UTC", outcome):
            assert part in answer.sentence


@on_virtual_time_with_http
async def test_why_predicts_the_skip_of_a_phase_whose_delivery_the_contract_does_not_see() -> None:
    workflow, target = Workflow("confirmed"), "0x" + "70" * 20

    @workflow.immediate(**COMMON, deliver_to=target)
    async def pay(ctx: Context) -> int:
        return 1

    @workflow.when(delivered(pay), **COMMON)
    async def confirm(ctx: Context) -> int:
        raise PermanentError

    async with memory_network(workflow, weights=(1,), consumers={target: lambda *_: None}) as network:
        execution = await network.execute()
        await eventually(lambda: "permanent_error" in network.refusals(execution))
        await (log := EventLog(network.chain)).read()
        sources, delivered_at = Sources(bus=MemoryBus(network.hub)), {0: network.ledger.head.timestamp}
        answer = await explain_execution(log, sources, execution, delivered_at=delivered_at)
        assert "the phase is skipped" in answer.sentence
        network.ledger.advance(HOUR + 1)
        await network.reached(execution, confirm, "SKIPPED")


@on_virtual_time_with_http
async def test_operator_that_gives_up_does_not_stop_the_others() -> None:
    workflow, runs, is_up = Workflow("minority"), Counter[bytes](), asyncio.Event()

    @workflow.immediate(**COMMON)
    async def pay(ctx: Context) -> int:
        runs[ctx.operator] += 1
        if ctx.operator == network.operators[0]:
            raise ExceptionGroup("of a task group", [PermanentError("no licence")])
        if not is_up.is_set():
            raise ConnectionError
        return 7

    async with memory_network(workflow, weights=(1, 4)) as network:
        execution = await network.execute()
        await eventually(lambda: runs[network.operators[1]] > 4)
        assert "can still reach the quorum" in (await Stage(network).why(execution)).sentence
        (driver,) = network.aggregator_nodes[0].phases.drivers.values()
        assert driver.session.expected_signers() == {network.operators[1]}
        is_up.set()
        assert await network.result(execution, pay) == 7
        assert runs[network.operators[0]] == 1


@on_virtual_time_with_http
async def test_reload_and_another_execution_run_the_handler_again() -> None:
    workflow, runs = giving_up()
    async with memory_network(workflow, weights=(1,)) as network:
        for _ in range(3):
            await network.execute()
        await asyncio.sleep(2 * RETRY_S)
        assert len(runs) == 3
        (node,) = network.agent_nodes.values()
        await node.io.missed_phases.check_ready()
        node.connections.handlers.files.reloads += 1
        await asyncio.sleep(2 * RETRY_S)
        assert len(runs) == 6


@on_virtual_time_with_http
async def test_tick_that_gives_up_leaves_the_next_tick_running() -> None:
    workflow, ticks = Workflow("stream"), list[int]()

    @workflow.continuous(**COMMON, interval=10, keep="latest")
    async def price(ctx: Context) -> int:
        ticks.append(ctx.tick)
        if ctx.tick == 1:
            raise PermanentError("the market is closed")
        return 5

    async with memory_network(workflow, weights=(1,)) as network:
        execution = await network.execute()
        await asyncio.sleep(5)
        network.ledger.advance(10)
        await eventually(lambda: 2 in ticks)
        assert ticks == [1, 2]
        assert "permanent_error" in network.refusals(execution)


@pytest.mark.parametrize("where", ["when", "watch", "after a failed read"])
@on_virtual_time_with_http
async def test_only_a_handlers_own_judgement_is_permanent(where: str) -> None:
    workflow, raised = Workflow("retried"), list[str]()

    def give_up_once(place: str) -> None:
        if place == where and not raised:
            raised.append(place)
            raise PermanentError(place)

    def when(ctx: Context) -> Any:
        give_up_once("when")
        return at_time(1)

    async def watch(ctx: Context) -> int:
        give_up_once("watch")
        return 1

    @workflow.conditional(**COMMON, when=when, watch=watch)
    async def act(ctx: Context) -> int:
        if where == "after a failed read" and not raised:
            ctx._failed_reads.append(ChainReadError(Reason.CHAIN_UNREACHABLE))
            give_up_once(where)
        return 7

    async with memory_network(workflow, weights=(1,)) as network:
        execution = await network.execute()
        assert await network.result(execution, act) == 7
        assert raised == [where]
        assert "permanent_error" not in network.refusals(execution)


async def test_unit_test_receives_the_exception_with_its_reason() -> None:
    (pay,) = giving_up()[0].phases
    with pytest.raises(PermanentError, match=r"^unknown. account$") as raised:
        await pay.handler(context_for(pay))
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.reason, str(copy)) == (Reason.PERMANENT_ERROR, str(raised.value))


# ── Executions that end ───────────────────────────────────────────────────────────────────────────────


@dataclass
class SlowHandler:
    """A handler that runs for ten minutes, and records how many of its calls are running."""

    swallows: bool = False
    running: int = 0
    workflow: Workflow = field(default_factory=lambda: Workflow("slow"))

    def add(self, kind: str = "immediate", **options: Any) -> None:
        async def slow(ctx: Context) -> int:
            self.running += 1
            try:
                await asyncio.sleep(500)
            except asyncio.CancelledError:
                if not self.swallows:
                    raise
            finally:
                self.running -= 1
            return 1

        getattr(self.workflow, kind)(**COMMON, **options)(slow)


@pytest.mark.parametrize(
    ("kind", "options", "swallows"),
    [
        ("immediate", {}, False),
        ("immediate", {}, True),
        ("coordination", {"reduce": stake_weighted_median}, False),
        ("conditional", {"when": at_time(1)}, False),
        ("continuous", {"interval": 300, "keep": "latest"}, False),
    ],
)
@on_virtual_time_with_http
async def test_cancellation_stops_handlers_and_then_all_reads(
    kind: str, options: dict[str, Any], swallows: bool
) -> None:
    handler, reads = SlowHandler(swallows), Counter[str]()
    handler.add(kind, **options)

    async def count(method: str) -> None:
        reads[method] += 1

    async with memory_network(handler.workflow, weights=(1, 1)) as network:
        execution = await network.execute()
        await eventually(lambda: handler.running == 2)
        await asyncio.sleep(
            1
        )  # the aggregator repeats its request, and learns that the operators are working
        await network.cancel(execution)
        await asyncio.sleep(CHECK_INTERVAL_S + 0.1)
        assert handler.running == 0
        network.chain.before = count
        await asyncio.sleep(2 * CHECK_INTERVAL_S)
        assert not reads["phase"]
        assert not any(node.io.metrics._messages["attestation"] for node in network.agent_nodes.values())
        assert network.status(execution, 0) is PhaseStatus.INTERRUPTED
        answer = await Stage(network).why(execution, 0)
        assert answer.verdict is not None
        assert answer.verdict.attempt.status is PhaseStatus.INTERRUPTED
        assert answer.cause is Reason.EXECUTION_CANCELLED
        assert "still_working" not in answer.verdict.misses_by_code


@pytest.mark.parametrize(("passed_s", "status"), [(61, PhaseStatus.INTERRUPTED), (HOUR + 1, None)])
@on_virtual_time_with_http
async def test_parallel_failure_or_deadline_stops_the_handler(
    passed_s: int, status: PhaseStatus | None
) -> None:
    handler = SlowHandler()
    handler.add()

    @handler.workflow.immediate(**COMMON | {"timeout": 60})
    async def broken(ctx: Context) -> int:
        raise PermanentError

    async with memory_network(handler.workflow, weights=(1,)) as network:
        execution = await network.execute()
        await eventually(lambda: handler.running == 1)
        network.ledger.advance(passed_s)
        await asyncio.sleep(CHECK_INTERVAL_S + 0.1)
        assert handler.running == 0
        assert ("handler_timed_out" in network.refusals(execution)) == (status is None)
        assert status in (None, network.status(execution, 0))


@on_virtual_time_with_http
async def test_failing_endpoint_or_a_result_of_the_others_does_not_stop_a_handler() -> None:
    workflow, finished = Workflow("late"), list[bytes]()

    @workflow.immediate(**COMMON)
    async def answer(ctx: Context) -> int:
        if ctx.operator == network.operators[0]:
            await asyncio.sleep(2.5 * CHECK_INTERVAL_S)
        finished.append(ctx.operator)
        return 1

    async def fail(method: str) -> None:
        if method == "phase":
            raise ChainError(Reason.CHAIN_UNREACHABLE)

    async with memory_network(workflow, weights=(1, 4)) as network:
        await network.result(await network.execute(), answer)
        await asyncio.sleep(CHECK_INTERVAL_S)
        network.chain.before = fail
        await eventually(lambda: len(finished) == 2)
