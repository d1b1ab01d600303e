"""Operators work for another workflow's result if there is one, and read it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import pytest
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow, always
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.executions.authorization import Authorization
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits, StartRejection
from hourglass.extensions.schedules.contracts.skips import check_upstream
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.network import ADMIN, MemoryNetwork, memory_network
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import (
    PHASE_COMPLETED_TOPIC,
    AwaitedResult,
    StartingEvent,
    UpstreamTrust,
    encode_event_payload,
    encode_result_log_data,
)

oracle, desk = Workflow("oracle"), Workflow("desk")
LONG = bytes(15_999) + b"\x07"


@oracle.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def update(ctx: Context) -> int:
    return 5


@desk.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def double(ctx: Context) -> int:
    return 2 * ctx.result(update)


@on_virtual_time
async def test_each_result_starts_an_execution_that_reads_it() -> None:
    updates = desk.after(oracle, update)
    async with memory_network(desk) as network:
        for price in (4_998, 5_001):
            execution = await network.execute_after(updates, price)
            assert await network.result(execution, double) == 2 * price


@on_virtual_time
async def test_a_handler_reads_the_whole_of_a_long_result() -> None:
    book, reader = Workflow("book"), Workflow("reader")

    @book.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def text(ctx: Context) -> bytes:
        return LONG

    @reader.conditional(operator_set=1, threshold="66.67%", timeout=60, when=always())
    async def ends(ctx: Context) -> list[int]:
        read = ctx.result(text)
        assert read == ctx.event.result(bytes)
        return [len(read), read[-1]]

    async with memory_network(reader) as network:
        execution = await network.execute_after(reader.after(book, text), LONG)
        assert await network.result(execution, ends) == [16_000, 7]


async def refused(network: MemoryNetwork, execution: ExecutionId, reason: str = "event_unseen") -> None:
    await eventually(lambda: network.refusals(execution) == [reason] * len(network.operators))


@pytest.mark.parametrize("data", [b"", encode_result_log_data(LONG)], ids=["short", "long"])
@on_virtual_time
async def test_agents_reject_an_event_for_a_nonexistent_result(data: bytes) -> None:
    async with memory_network(desk) as network:
        event = AwaitedResult("oracle", "update").event(network.operators[0], network.chain.state_machine)
        told = StartingEvent(event.emitter, b"\x05" * 32, 0, event.topics, data)
        await refused(network, await network.execute(encode_event_payload(told)))


@on_virtual_time
async def test_agents_reject_a_long_result_with_altered_data_or_emitter() -> None:
    async with memory_network(desk) as network:
        event = AwaitedResult("oracle", "update").event(network.operators[0], network.chain.state_machine)
        network.ledger.emit_log(event.emitter, event.topics, encode_result_log_data(LONG))
        (log,) = network.ledger.latest_block.logs
        real = StartingEvent(log.emitter, log.tx_hash, 0, log.topics, log.data)
        for false in (
            replace(real, data=encode_result_log_data(LONG[:-1] + b"\x08")),
            replace(real, emitter=network.operators[0]),
        ):
            await refused(network, await network.execute(encode_event_payload(false)))


class SchedulesOfEmittedResults(MemorySchedules):
    """Finds the result that a test has just emitted. The network's agents serve only the downstream workflow."""

    async def logs(self, *_: Any) -> list[Any]:
        return list(self.chain.ledger.latest_block.logs)


@asynccontextmanager
async def guarded_desk() -> AsyncIterator[tuple[MemoryNetwork, Any]]:
    """Yield a network whose schedule trusts only `oracle`, and a function with which its owner starts it."""
    policy, guard = Address(b"\x01" * 20), Address(b"\x02" * 20)
    contracts = {
        policy: {
            "guard()(address)": guard,
            "listsStarters()(bool)": False,
            "isTrusted(bytes32)(bool)": lambda digest: digest == definition_hash(oracle.compile()),
        },
        guard: {"requireRunning()(uint64)": 0},
    }
    async with memory_network(desk, chain=contracts) as network:
        chain, creator = network.chain, ADMIN.address
        sender, schedules = TransactionSender(chain, ADMIN), SchedulesOfEmittedResults(chain)
        event = AwaitedResult("oracle", "update").event(
            creator, chain.state_machine, UpstreamTrust(policy, keccak(b""))
        )
        await sender.send(
            build_create_for_events_call(
                SCHEDULES, creator, "desk", event, SpendingLimits(2**63, 2**63), 2**63
            )
        )
        (schedule,) = await schedules.list_served_schedules(ScheduleKind.EVENT)

        async def start(call: Any) -> ExecutionId:
            events = (logged.event for logged in (await sender.send(call)).events)
            return next(each.execution_id for each in events if isinstance(each, WorkflowExecutionStarted))

        async def follow(version: Workflow, price: int, held_s: int = 0) -> tuple[ExecutionId, bool]:
            """Return the downstream execution for a result, and whether aggregators would have started it."""
            await sender.send(RegisterWorkflow(version.compile()))
            upstream = await start(
                ExecuteWorkflow((await chain.latest_workflow(creator, "oracle")).workflow_id, b"")
            )
            topics = PHASE_COMPLETED_TOPIC, upstream, bytes(32)
            network.ledger.emit_log(
                chain.state_machine, topics, encode_result_log_data(price.to_bytes(32, "big"))
            )
            occurrence = (await schedules.scan_events([schedule.awaits], None)).occurrences[-1]
            call = await schedules.prepare_start(occurrence, creator)
            network.ledger.advance(held_s or 1)
            rejection = await check_upstream(Authorization(chain), creator, occurrence)
            is_due = not isinstance(await schedules.prepare_start(occurrence, creator), StartRejection)
            return await start(call), rejection is None and is_due

        yield network, follow


@on_virtual_time
async def test_a_version_that_the_upstream_policy_does_not_trust_gets_no_signature() -> None:
    """The creator's key registers another version of the upstream workflow, and starts the schedule itself."""
    stolen = Workflow("oracle")

    @stolen.immediate(operator_set=1, threshold="51%", timeout=60)
    async def update(ctx: Context) -> int:
        return 666

    async with guarded_desk() as (network, follow):
        honest, is_started = await follow(oracle, 5_000)
        assert is_started
        assert await network.result(honest, double) == 10_000
        forged, is_started = await follow(stolen, 666)
        assert not is_started
        await refused(network, forged, "start_unauthorized")


@on_virtual_time
async def test_guarded_result_withheld_by_the_schedule_owner_gets_no_signature() -> None:
    async with guarded_desk() as (network, follow):
        recent, is_started = await follow(oracle, 5_000, held_s=5 * 60)
        assert is_started
        assert await network.result(recent, double) == 10_000
        held, is_started = await follow(oracle, 4_000, held_s=16 * 60)
        assert not is_started
        await refused(network, held, "event_too_old")
