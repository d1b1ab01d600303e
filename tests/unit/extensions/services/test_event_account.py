"""The account of events on an in-memory chain without nodes, on which the test sends every transaction."""

import json
from collections import Counter
from dataclasses import dataclass, replace
from math import inf
from unittest.mock import AsyncMock

import pytest
from simulation.console_visitor import open_memory_sources
from support.chain import resumes
from support.chain.backends import open_memory_chain
from support.chain.retries import EMITTER, LIMITS, OPENED, PAY, PAYOUT, RAINFALL, UNLISTED, Insurer, cover

from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.port import ChainLog
from hourglass.cli.executions.services import format_services
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call, encode_start
from hourglass.extensions.services.events import deliveries, memory, searches
from hourglass.extensions.services.events.periods import Period, ScheduleChange, find_periods
from hourglass.extensions.services.facts import DeclaredService
from hourglass.extensions.services.health import EventOutcome, ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.rules.events import advise_on_loss
from hourglass.extensions.services.runs import MAX_RUNS
from hourglass.extensions.services.sources import Destination
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.consumers import MemoryConsumer
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.logs import raw_event
from hourglass.testing.fakes.chain.reports import MemoryReports
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.authoring.start_rules import MinimumAmountEvent
from hourglass.workflow.definition import Consumer, FailurePolicy, WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.rules import Rules
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import (
    MAX_DATA_BYTES,
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
)

ACTED, NOT_NEEDED, IN_PROGRESS, LOST, DISMISSED = EventOutcome
DAY, CONSUMER = 86_400, Address(b"\xc1" * 20)


@dataclass
class Service:
    insurer: Insurer
    reader: ServiceReader
    requests: Counter

    @property
    def ledger(self):
        return self.insurer.world.chain.ledger

    async def health(self, name="cover"):
        return await self.reader.read_health(self.insurer.world.admin.address, DeclaredService(name))

    async def events(self, name="cover"):
        health = await self.health(name)
        assert health.events.is_complete, health.problems
        return health.events.entries

    async def outcomes(self, name="cover"):
        return [each.outcome for each in await self.events(name)]

    async def deliver(self, execution, result=PAYOUT):
        number = await MemoryDeliveries(self.insurer.world.chain).get_execution_number(execution)
        await self.call_deliveries("deliver", execution, PAY, number, result)

    async def call_deliveries(self, function, *arguments):
        data = load_contract("Deliveries").encode_call(function, *arguments)
        await self.insurer.world.send(CallContract(self.insurer.deliveries, data))

    async def serve(self, event):
        await self.insurer.complete(execution := await self.insurer.start(event), RAINFALL, PAYOUT, b"")
        await self.deliver(execution)
        return execution

    async def lose(self):
        """Return an event, and its execution, which fails after its first result."""
        event = await self.insurer.emit(b"lost")
        return event, await self.insurer.fail(await self.insurer.start(event), RAINFALL)

    def add_block(self, logs):
        """Mine a block with these logs, each given as its emitter, topics, data and transaction."""
        number = self.ledger.mine().number
        mined = tuple(ChainLog(number, *log, index) for index, log in enumerate(logs))
        self.ledger._blocks[-1] = replace(self.ledger.latest_block, logs=mined)

    async def add_false_alarms(self, count):
        """Log events whose executions return no call. Most copy the logs of the first, to save signatures."""
        insurer, chain = self.insurer, self.insurer.world.chain
        first = self.ledger.head.number + 1
        await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, b"", b"")
        pattern = [logged.event for logged in await chain.events(first, self.ledger.head.number)]
        for block in range(0, count - 1 - MAX_RUNS, 50):
            logs = []
            for number in range(block, min(block + 50, count - 1 - MAX_RUNS)):
                event = StartingEvent(EMITTER, keccak(b"event %d" % number), 0, (OPENED,), b"alarm")
                logs.append((EMITTER, event.topics, event.data, event.transaction_hash))
                for step in (replace(each, execution_id=keccak(b"%d" % number)) for each in pattern):
                    if isinstance(step, WorkflowExecutionStarted):
                        step = replace(step, payload=encode_event_payload(event))
                    logs.append((chain.state_machine, *raw_event(chain.machine, step), step.execution_id))
            self.add_block(logs)
        # The fake finds one execution's events only among real ones, and the verdict reads the latest executions so.
        for _ in range(MAX_RUNS):
            await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, b"", b"")
        for _ in range(70):
            self.ledger.mine()


async def watch(insurer):
    """Return the insurer's service, with a reader whose requests are counted."""
    chain, requests = insurer.world.chain, Counter()

    async def count(method):
        requests[method] += 1

    async def list_schedules():
        return await MemorySchedules(chain).list_served_schedules(ScheduleKind.EVENT)

    async def read_progress(_executions):
        return []

    sources = await open_memory_sources(MemoryChain(chain.ledger, count), list_schedules, read_progress)
    service = Service(insurer, ServiceReader(sources), requests)
    await service.call_deliveries("setStarter", insurer.schedule, True)
    return service


async def follow(service):
    """Start the workflow `audit` after each payout."""
    insurer, world = service.insurer, service.insurer.world
    await world.register_workflow(WorkflowDefinition("audit", (build_phase_definition("check"),)))
    awaited = AwaitedResult("cover", "pay").event(world.admin.address, world.chain.state_machine)
    await world.send(
        build_create_for_events_call(
            insurer.schedules.address, world.admin.address, "audit", awaited, LIMITS, 10**18
        )
    )


@pytest.fixture
def rules_2():
    with resumes.following(Rules.CHECKED):
        yield


@pytest.fixture
async def service():
    async with open_memory_chain() as world:
        chain = world.chain
        insurer = Insurer(
            world, MemorySchedules(chain), MemoryDeliveries(chain).address, MemoryInitiators(chain)
        )
        chain.ledger.code[CONSUMER] = MemoryConsumer()
        await insurer.register(cover())
        await insurer.set_consumer(PAY, CONSUMER)
        await insurer.create_schedule()
        yield await watch(insurer)


@pytest.mark.parametrize("data", [b"claim", bytes(16_000)], ids=["short", "hashed"])
async def test_an_event_is_in_progress_until_its_result_is_delivered(service, data):
    insurer = service.insurer
    event = await insurer.emit(data)
    assert await service.outcomes() == [IN_PROGRESS]
    await insurer.complete(execution := await insurer.start(event), RAINFALL, PAYOUT, b"")
    assert [(each.outcome, each.reason) for each in await service.events()] == [(IN_PROGRESS, None)]
    await insurer.world.advance(600)
    assert [(each.outcome, each.reason) for each in await service.events()] == [
        (IN_PROGRESS, Reason.DELIVERY_OVERDUE)
    ]
    await service.deliver(execution)
    assert await service.outcomes() == [ACTED]


async def test_a_reorg_undoes_a_delivery_and_an_event(service):
    await service.serve(await service.insurer.emit())
    assert await service.outcomes() == [ACTED]
    service.ledger.reorg(1)
    assert await service.outcomes() == [IN_PROGRESS]
    service.ledger.reorg(6)
    assert await service.outcomes() == []


async def test_an_optional_phase_that_fails_after_the_last_delivery_is_only_a_note(service):
    insurer, audit = service.insurer, build_phase_definition("audit", PAY, on_failure=FailurePolicy.CONTINUE)
    await insurer.register(replace(cover(), phases=(*cover().phases[:2], audit)))
    await insurer.set_consumer(PAY, CONSUMER)
    await service.deliver(await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL, PAYOUT))
    health = await service.health()
    assert [each.outcome for each in health.events.entries] == [ACTED]
    assert Reason.QUORUM_NOT_REACHED not in [each.reason for each in health.problems]
    assert ["'audit'" in note for note in health.notes] == [True]


async def test_an_execution_that_fails_after_its_delivery_is_lost_without_a_command_that_would_repeat_it(
    service,
):
    insurer = service.insurer
    await service.deliver(await insurer.fail(await insurer.start(await insurer.emit()), RAINFALL, PAYOUT))
    await insurer.world.advance(31 * DAY)
    (event,) = await service.events()
    assert (event.outcome, event.retry_command, "Do not repeat" in event.detail) == (LOST, "", True)


async def test_a_retry_or_the_creators_own_execution_serves_a_lost_event(service):
    insurer = service.insurer
    (retried, failed), (by_hand, _) = await service.lose(), await service.lose()
    assert await service.outcomes() == [LOST, LOST]
    retry, manual = (
        await insurer.retry(failed, retried),
        await insurer.world.execute(insurer.version, encode_event_payload(by_hand)),
    )
    assert await service.outcomes() == [IN_PROGRESS, IN_PROGRESS]
    for execution in (retry, manual):
        await insurer.complete(execution, RAINFALL, PAYOUT, b"")
        await service.deliver(execution)
    assert await service.outcomes() == [ACTED, ACTED]


@pytest.mark.parametrize("outcome", [ACTED, LOST])
async def test_the_creators_own_execution_ends_the_wait_for_a_restart_once_it_has_a_result(service, outcome):
    insurer = service.insurer
    await insurer.fail(await insurer.start(event := await insurer.emit()))
    assert await service.outcomes() == [IN_PROGRESS]
    manual = await insurer.world.execute(insurer.version, encode_event_payload(event))
    if outcome is LOST:
        await insurer.fail(manual, RAINFALL)
    else:
        await insurer.complete(manual, RAINFALL, PAYOUT, b"")
        await service.deliver(manual)
    assert await service.outcomes() == [outcome]


async def test_no_execution_of_a_third_party_hides_a_lost_event_or_invents_one(service):
    insurer = service.insurer
    event, failed = await service.lose()
    too_old = await insurer.emit()
    await insurer.world.advance(DAY + 60)
    await insurer.retry(failed, event, UNLISTED)
    await insurer.start(too_old, UNLISTED)
    await insurer.start(replace(event, index=1), UNLISTED)
    await insurer.fail(await insurer.start(replace(event, data=b"fabricated"), UNLISTED))
    assert [(each.outcome, each.executions) for each in await service.events()] == [
        (LOST, (failed,)),
        (LOST, ()),
    ]


async def test_equal_logs_of_one_transaction_are_separate_events(service):
    insurer, transaction = service.insurer, keccak(b"batch")
    service.add_block([(EMITTER, (topic,), b"claim", transaction) for topic in (bytes(32), *[OPENED] * 3)])
    await service.serve(StartingEvent(EMITTER, transaction, 2, (OPENED,), b"claim"))
    await insurer.world.advance(DAY + 60)
    await service.call_deliveries("setStarter", dismissal_address("cover", transaction, 3), True)
    events = await service.events()
    assert [each.outcome for each in events] == [LOST, ACTED, DISMISSED]
    assert events[0].dismiss_command.endswith(f"--event 0x{transaction.hex()}:1")


async def test_a_replaced_schedule_keeps_its_events_and_shares_none_with_its_successor(service):
    insurer, old = service.insurer, service.insurer.schedule
    await service.serve(await insurer.emit())
    await insurer.emit(b"left behind")
    await insurer.create_schedule()
    overlapping = await insurer.emit()
    data = load_contract("EventSchedule").encode_call("setLimits", replace(LIMITS, runs=0).as_tuple())
    await insurer.world.send(CallContract(old, data))
    assert await service.outcomes() == [ACTED, LOST, IN_PROGRESS]
    await service.serve(overlapping)
    await insurer.call("setLimits", replace(LIMITS, runs=0).as_tuple())
    await insurer.emit(b"after the end")
    assert await service.outcomes() == [ACTED, LOST, ACTED]


async def test_an_event_below_the_minimum_is_none_and_a_long_one_is_lost(service):
    insurer, owner = service.insurer, service.insurer.world.admin.address
    await insurer.register(replace(cover(), name="large"))
    awaited = MinimumAmountEvent(EMITTER, (OPENED,), at_least=100)
    await insurer.world.send(
        build_create_for_events_call(insurer.schedules.address, owner, "large", awaited, LIMITS, 10**18)
    )
    for data in ((99).to_bytes(32), (100).to_bytes(32), (100).to_bytes(32) + bytes(MAX_DATA_BYTES)):
        await insurer.emit(data)
    events = await service.events("large")
    assert [(each.reason, each.retry_command) for each in events] == [(None, ""), (Reason.EVENT_TOO_LONG, "")]


async def test_upstream_results_are_events_and_a_third_partys_needs_nothing(service):
    insurer, world = service.insurer, service.insurer.world
    await follow(service)
    await service.serve(await insurer.emit())
    strangers = await world.execute(insurer.version, b"", UNLISTED)
    await insurer.complete(strangers, RAINFALL, PAYOUT)
    assert await service.outcomes("audit") == [IN_PROGRESS, NOT_NEEDED]

    *_, schedule = await insurer.schedules.list_served_schedules(ScheduleKind.EVENT)
    occurrence, _ = (await insurer.schedules.scan_events((schedule.awaits,), 0)).occurrences
    receipt = await world.send(CallContract(schedule.schedule, encode_start(occurrence)))
    await insurer.complete(receipt.started_executions[0], b"fine")
    assert await service.outcomes("audit") == [ACTED, NOT_NEEDED]


async def test_a_resumed_event_acts_once_the_kept_call_of_its_first_execution_is_delivered(rules_2):
    async with resumes.open_memory_office(workflow := resumes.claims()) as office:
        service = await watch(office.insurer)
        failed, event = await resumes.break_off(office, workflow, delivers=False)
        assert [(each.outcome, each.reason) for each in await service.events()] == [
            (IN_PROGRESS, Reason.QUORUM_NOT_REACHED)
        ]
        kept, office.pending = office.pending, []
        await office.run(await office.insurer.retry(failed, event, resumes.AGGREGATOR))
        assert (office.effects, await service.outcomes()) == ({"close": 1}, [IN_PROGRESS])
        office.pending = kept
        await office.deliver()
        assert await service.outcomes() == [ACTED]


async def test_an_event_that_operators_would_not_resume_is_lost_until_its_owner_retries_the_expired_call(
    rules_2,
):
    async with resumes.open_memory_office(workflow := resumes.two_steps(resumes.EXPIRING)) as office:
        service = await watch(office.insurer)
        failed, event = await resumes.break_off(office, workflow, delivers=False)
        (entry,) = await service.events()
        assert (entry.outcome, entry.retry_command) == (LOST, f"hourglass workflow retry 0x{failed.hex()}")
        await office.run(await office.insurer.retry(failed, event))
        assert (office.effects, await service.outcomes()) == ({"pay": 1, "close": 1}, [ACTED])


async def test_a_result_is_accounted_for_on_each_chain_and_an_unreadable_chain_hides_no_loss(service):
    insurer, sources = service.insurer, service.reader.sources
    ledger = Ledger(replace(service.ledger.home, chain_id=8_453), ())
    remote, contract = MemoryChain(ledger), Address(b"\xde" * 20)
    service.ledger.remote_consumers[insurer.version, PAY, 8_453] = Consumer(
        CONSUMER, 100_000, 8_453, confirmations=0
    )
    destinations = {8_453: Destination(remote, contract)}
    service.reader = ServiceReader(
        replace(sources, reports=MemoryReports(sources.chain), destinations=destinations)
    )

    async def read():
        ledger.mine(max(1, service.ledger.head.timestamp - ledger.head.timestamp))
        account = (await service.reader.read_events(insurer.world.admin.address, "cover")).account
        return account.is_complete, [(each.outcome, each.reason) for each in account.entries]

    async def fail(_method):
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    execution, lost = await service.serve(await insurer.emit()), (LOST, Reason.QUORUM_NOT_REACHED)
    await service.lose()
    assert await read() == (True, [(IN_PROGRESS, Reason.DELIVERY_OVERDUE), lost])
    fields = {"executionId": execution, "phaseIndex": PAY, "consumer": CONSUMER}
    ledger.emit_log(contract, *load_contract("Deliveries").encode_log("Delivered", fields))
    assert await read() == (True, [(ACTED, None), lost])
    remote.before = fail
    assert await read() == (False, [(IN_PROGRESS, Reason.HEALTH_UNKNOWN), lost])


async def test_thousands_of_false_alarms_cost_few_requests_and_hide_no_lost_event(service):
    event, _ = await service.lose()
    await service.add_false_alarms(2_000)
    await service.reader.read_events(service.insurer.world.admin.address, "cover")
    assert service.requests.total() < 80, service.requests
    health = await service.health()
    assert Counter(each.outcome for each in health.events.entries) == {LOST: 1, NOT_NEEDED: 2_000}
    assert health.state is ServiceState.UNHEALTHY
    assert health.events.to_json()["unsettled"][0]["transaction"] == f"0x{event.transaction_hash.hex()}"
    service.requests.clear()
    await service.reader.read_events(service.insurer.world.admin.address, "cover")
    assert service.requests.total() < 20, service.requests


async def test_thousands_of_events_without_a_start_cost_few_requests_and_are_lost_by_their_own_age(service):
    for number in range(1_000):
        service.add_block([(EMITTER, (OPENED,), b"", keccak(b"%d" % number))])
    times = [block.header.timestamp for block in service.ledger._blocks[-1_000:]]
    service.ledger.mine(times[300] + DAY - service.ledger.head.timestamp)
    reading = await service.reader.read_events(service.insurer.world.admin.address, "cover")
    assert [each.outcome for each in reading.account.entries] == [LOST] * 300 + [IN_PROGRESS] * 700
    assert service.requests.total() < 120, service.requests
    text = format_services([await service.health()])
    assert "0 acted, 0 needed nothing, 700 in progress, 300 lost" in text
    assert text.count("hourglass workflow execute cover --input 0x") == 11
    assert "--workflow cover --lost` dismisses all 300" in text


async def test_a_search_that_reaches_its_limit_makes_the_account_incomplete(service, monkeypatch):
    monkeypatch.setattr(searches, "MAX_LOGS", 70)
    await service.add_false_alarms(113)
    health = await service.health()
    assert [each.outcome for each in health.events.entries] == [NOT_NEEDED] * 62
    assert not health.events.is_complete
    assert any("reached its limit" in each.detail for each in health.problems)


async def test_events_beyond_the_lookups_of_one_reading_are_unknown_until_the_next(service, monkeypatch):
    monkeypatch.setattr(memory, "MAX_LOOKUPS", 2)
    for _ in range(3):
        await service.lose()
    events = (await service.health()).events
    assert (events.is_complete, [each.outcome for each in events.entries]) == (
        False,
        [IN_PROGRESS, LOST, LOST],
    )
    assert await service.outcomes() == [LOST] * 3


async def test_events_that_await_a_resume_take_turns_until_the_account_is_complete(rules_2, monkeypatch):
    monkeypatch.setattr(memory, "MAX_LOOKUPS", 20)
    async with resumes.open_memory_office(resumes.two_steps()) as office:
        service = await watch(office.insurer)
        for _ in range(3):
            await office.run(await office.insurer.start(await office.insurer.emit()), ("close",))
        readings = [await service.reader.read_events(office.world.admin.address, "cover") for _ in range(3)]
        assert [each.account.is_complete for each in readings] == [False, True, True]


async def test_upstream_results_without_a_start_cost_a_lookup_only_once(service, monkeypatch):
    monkeypatch.setattr(memory, "MAX_LOOKUPS", 2)
    await follow(service)
    for _ in range(3):
        await service.serve(await service.insurer.emit())
    assert not (await service.health("audit")).events.is_complete
    assert await service.outcomes("audit") == [IN_PROGRESS] * 3


async def test_the_result_of_an_upstream_execution_that_an_outage_has_held_is_an_event(service):
    insurer, world = service.insurer, service.insurer.world
    phases = build_phase_definition("rain", max_attempts=3), build_phase_definition("pay", 0)
    await insurer.register(WorkflowDefinition("cover", phases))
    upstream = await insurer.start(await insurer.emit())
    await world.advance(20 * DAY)
    await world.send(CheckPhaseTimeout(upstream, 0))
    await follow(service)
    await insurer.complete(upstream, RAINFALL, PAYOUT)
    await world.advance(50 * DAY)
    assert await service.outcomes("audit") == [LOST]


async def test_further_runs_examine_the_results_that_earlier_ones_have_left(service, monkeypatch):
    monkeypatch.setattr(deliveries, "MAX_EXAMINED", 2)
    insurer, disk = service.insurer, {}
    for result in (b"value", PAYOUT, PAYOUT):
        await insurer.complete(await insurer.start(await insurer.emit()), RAINFALL, result, b"")
    await insurer.world.advance(3_600)

    async def list_unread(*urgent):
        reader = ServiceReader(service.reader.sources)
        reading = await reader.read_events(insurer.world.admin.address, "cover", urgent)
        return [log.transaction for log, history in reading.histories.items() if history.is_unread]

    (last,) = await list_unread()
    assert last not in await list_unread(last)
    monkeypatch.setattr(memory, "remember_fact", lambda _, key, fact: disk.update({key: json.dumps(fact)}))
    monkeypatch.setattr(memory, "recall_fact", lambda _, key: json.loads(disk.get(key, "null")))
    assert [await list_unread(), await list_unread()] == [[last], []]


async def test_causes_are_read_again_after_a_change_of_the_aggregators(service, monkeypatch):
    await service.lose()
    await service.events()
    monkeypatch.setattr(memory, "MAX_LOOKUPS", 0)
    assert (await service.health()).events.is_complete
    monkeypatch.setattr(MemoryChain, "aggregators", AsyncMock(return_value=(UNLISTED.address,)))
    assert not (await service.health()).events.is_complete


@pytest.mark.parametrize("fault", ["timeout", "no delivery"])
async def test_an_execution_by_hand_that_does_not_serve_a_dismissed_event_is_a_note(service, fault):
    insurer, (event, _) = service.insurer, await service.lose()

    async def execute():
        return await insurer.world.execute(insurer.version, encode_event_payload(event))

    async def read_notes():
        health = await service.health()
        return health.events.entries[0].outcome, ["by hand" in note for note in health.notes]

    await insurer.fail(await execute())
    await service.call_deliveries("setStarter", dismissal_address("cover", event.transaction_hash, 0), True)
    assert await read_notes() == (DISMISSED, [])
    execution = await execute()
    if fault == "timeout":
        await insurer.fail(execution)
    else:
        await insurer.complete(execution, RAINFALL, b"value", b"")
        await insurer.world.advance(600)
    assert await read_notes() == (DISMISSED, [True])
    if fault == "timeout":
        await insurer.complete(execution := await execute(), RAINFALL, b"value", b"")
    await service.deliver(execution, b"value")
    assert await read_notes() == (ACTED, [])


async def test_an_execution_by_hand_with_a_wrong_index_hides_no_dismissal(service):
    insurer = service.insurer
    event = await insurer.emit()
    await insurer.world.advance(DAY + 60)
    await insurer.fail(
        await insurer.world.execute(insurer.version, encode_event_payload(replace(event, index=17)))
    )
    await service.call_deliveries("setStarter", dismissal_address("cover", event.transaction_hash, 0), True)
    assert await service.outcomes() == [DISMISSED]


async def test_the_advice_for_a_lost_event_puts_its_dismissal_before_any_work_by_hand(service):
    await service.insurer.emit(bytes(MAX_DATA_BYTES + 1))
    advice = advise_on_loss(*await service.events())
    assert advice.index("cancel --dismiss") < advice.index("by hand")


async def test_the_account_keeps_a_lost_event_for_62_days(service):
    await service.lose()
    await service.insurer.world.advance(61 * DAY)
    assert await service.outcomes() == [LOST]
    await service.insurer.world.advance(3 * DAY)
    assert await service.outcomes() == []


PAUSE, RESUME, END, REVIVE = (
    {"is_paused": True},
    {"is_paused": False},
    {"has_runs": False},
    {"has_runs": True},
)


@pytest.mark.parametrize(
    ("changes", "periods"),
    [
        ([], [(10, inf)]),
        ([RESUME], [(10, inf)]),
        ([PAUSE, PAUSE, RESUME, RESUME], [(10, 20), (40, inf)]),
        ([END, END], [(10, 20)]),
        ([END, REVIVE], [(10, inf)]),
        ([END, PAUSE, RESUME], [(10, 20)]),
        ([END, PAUSE, REVIVE, RESUME], [(10, 20), (50, inf)]),
    ],
)
def test_a_schedule_answers_for_the_events_between_its_activation_and_its_pause_or_end(changes, periods):
    logs = [
        ScheduleChange(10 * number, 0, EMITTER, **each) for number, each in enumerate((REVIVE, *changes), 1)
    ]
    assert find_periods(logs, periods[-1][0]) == [Period(first, (end, 0)) for first, end in periods]
