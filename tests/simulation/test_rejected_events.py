"""An event whose handler raises `PermanentError` is not restarted, and stays lost until it is dismissed."""

import asyncio

from simulation.console_visitor import open_memory_sources
from simulation.keeper_network import Run, simulate
from support.chain.retries import LIMITS

from hourglass import Context, PermanentError, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.health import EventOutcome, ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import MAX_DATA_BYTES, decode_event_payload

COVER, ETHER = Address(b"\x11" * 20), 10**18


def claims(error: Exception) -> Workflow:
    workflow = Workflow("claims", operator_set=1, threshold="66.67%")
    workflow.on_event(COVER, "Filed(bytes)")

    @workflow.immediate(timeout=40)
    async def delay(ctx: Context) -> int:
        if ctx.event.data == b"typo":
            raise error
        return 1

    return workflow


async def file_claim(run: Run, workflow: Workflow, data: bytes, wait_s: int) -> None:
    ledger, (event,) = run.network.ledger, workflow.awaited
    if not ledger.latest_block.state.schedules:
        owner = run.network.admin
        ledger.send(
            build_create_for_events_call(SCHEDULES, owner.address, "claims", event, LIMITS, ETHER), owner
        )
        await asyncio.sleep(45)
        (schedule,) = ledger.latest_block.state.schedules
        trust = load_contract("Deliveries").encode_call("setStarter", str(schedule), True)
        ledger.send(CallContract(DELIVERIES, trust), owner)
    ledger.emit_log(COVER, event.topics[:1], data)
    await asyncio.sleep(wait_s)


def count_starts(run: Run) -> int:
    ledger = run.network.ledger
    events = (each.event for block in ledger.stored_blocks(0, ledger.head.number) for each in block.events)
    return sum(decode_event_payload(getattr(each, "payload", b"")) is not None for each in events)


async def read_health(run: Run):
    chain = MemoryChain(run.network.ledger)

    async def read_progress(executions):
        return [await run.node.report.progress(executions)]

    async def list_schedules():
        return await MemorySchedules(chain).list_served_schedules(ScheduleKind.EVENT)

    reader = ServiceReader(await open_memory_sources(chain, list_schedules, read_progress))
    return await reader.read_health(run.network.admin.address, DeclaredService("claims"))


def test_an_event_with_an_ordinary_error_is_restarted() -> None:
    workflow = claims(ValueError("bug"))

    async def script(run: Run) -> None:
        await file_claim(run, workflow, b"typo", 240)
        assert count_starts(run) == 2

    simulate(workflow, 0, script)


def test_a_long_event_is_lost_until_it_is_dismissed() -> None:
    workflow = claims(ValueError("bug"))

    async def script(run: Run) -> None:
        ledger = run.network.ledger
        await file_claim(run, workflow, bytes(MAX_DATA_BYTES + 1), 0)
        lost = ledger.latest_block.logs[-1]
        await file_claim(run, workflow, b"LH1", 60)
        assert count_starts(run) == 1
        (problem,) = (await read_health(run)).problems
        assert (problem.state, problem.reason) == (ServiceState.UNHEALTHY, Reason.EVENT_TOO_LONG)
        assert lost.tx_hash.hex() in problem.detail
        data = load_contract("Deliveries").encode_call(
            "setStarter", dismissal_address("claims", lost.tx_hash, 0), True
        )
        ledger.send(CallContract(DELIVERIES, data), run.network.admin)
        ledger.mine()
        assert (await read_health(run)).state is ServiceState.HEALTHY

    simulate(workflow, 0, script)


def test_a_rejected_event_starts_once_and_stays_lost_after_another_has_worked() -> None:
    workflow = claims(PermanentError("unknown flight"))

    async def script(run: Run) -> None:
        await file_claim(run, workflow, b"typo", 400)
        assert count_starts(run) == 1
        (event,) = (await read_health(run)).events.entries
        assert (event.outcome, event.reason) == (EventOutcome.LOST, Reason.PERMANENT_ERROR)
        await file_claim(run, workflow, b"LH1", 60)
        health = await read_health(run)
        assert [each.reason for each in health.problems] == [Reason.PERMANENT_ERROR]
        assert [each.outcome for each in health.events.entries] == [EventOutcome.LOST, EventOutcome.ACTED]

    simulate(workflow, 0, script)
