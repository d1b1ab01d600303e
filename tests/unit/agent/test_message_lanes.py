"""One creator's messages delay no other creator's tick. The node and its duties are real, and time is virtual."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from support import samples
from support.nodes.duty_driver import ME

from agent import message_lanes
from agent.message_lanes import (
    LIMITS,
    MAX_INTAKE,
    MAX_LOCAL_LANES,
    MESSAGES_PER_CALL,
    MIN_MESSAGE_BYTES,
    MessageLanes,
    Origin,
    Owner,
)
from agent.node import AgentNode
from agent.node_io import Connections, NodeIO
from agent.reading.slot_reader import SlotReader
from agent.releases.config import CreatorConfig
from agent.rules.checks import AggregatorMessage, ChainSnapshot, Rejection
from hourglass.certificate.slots import ObservationSlot
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReleaseId, Tick
from hourglass.workflow.phases import PhaseType
from messages.types import PhaseRequest

MAX_CALLS = CreatorConfig.model_fields["max_calls"].default
VICTIM, UNACCEPTED = 200, 201
CONDITION = ChainSnapshot(
    samples.view(PhaseType.CONDITIONAL), samples.TABLE, samples.phase(PhaseType.CONDITIONAL)
)
TICK = ChainSnapshot(samples.view(PhaseType.CONTINUOUS), samples.TABLE, samples.continuous())
UNMET = Rejection(Reason.CONDITION_UNMET)


def address(creator: int) -> Address:
    return Address(bytes([creator]) * 20)


def request(creator: int, number: int, tick: int = 0) -> PhaseRequest:
    execution = ExecutionId(bytes([creator]) + number.to_bytes(31, "big"))
    return samples.request(slot=samples.OBSERVATION_SLOT._replace(execution_id=execution, tick=Tick(tick)))


class Agent:
    """A node in which the victim's work ends at once, and everybody else's waits in one step until `resume` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, stuck_in: str, is_local: bool = False) -> None:
        self.stuck_in, self.is_local = stuck_in, is_local
        self.steps = Counter[tuple[str, int]]()
        self.resume = asyncio.Event()
        self.barred: set[tuple[Address, OperatorSetId]] = set()

        async def read(_: object, slot: ObservationSlot, *__: object) -> ChainSnapshot:
            await self.step("read", slot)
            creator = address(slot.execution_id[0])
            release = None if self.is_local else ReleaseId(creator, bytes(32))
            return replace(TICK if slot.tick else CONDITION, creator=creator, release=release)

        async def check_cause(_: object, origin: Any) -> None:
            await self.step("cause", origin)

        async def run_code(_: object, request: PhaseRequest, *__: object) -> Rejection:
            await self.step("code", request.slot)
            return UNMET

        async def publish(_: object, response: Any) -> None:
            await self.step("publish", response.slot)

        monkeypatch.setattr(SlotReader, "read", read)
        monkeypatch.setattr(NodeIO, "check_cause", check_cause)
        monkeypatch.setattr(NodeIO, "evaluate_condition", run_code)
        monkeypatch.setattr(NodeIO, "run_handler", run_code)
        monkeypatch.setattr(NodeIO, "publish", publish)
        monkeypatch.setattr(
            "agent.telemetry.refusal_log.log", SimpleNamespace(info=ignore, warning=ignore, debug=ignore)
        )

    async def step(self, name: str, slot: Any) -> None:
        self.steps[name, creator := slot.execution_id[0]] += 1
        if name == self.stuck_in and creator != VICTIM:
            await self.resume.wait()

    async def receives(self, *requests: AggregatorMessage) -> None:
        """Pass on requests as the receiving task does. Raises TimeoutError if the node stops receiving."""
        async with asyncio.timeout(0.1):
            for each in requests:
                await self.node._dispatch(each)
        await asyncio.sleep(0.001)

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        handlers = SimpleNamespace(
            releases=SimpleNamespace(
                max_calls=lambda creator: None if creator[0] > VICTIM else MAX_CALLS,
                is_barred=lambda creator, operator_set: (creator, operator_set) in self.barred,
            ),
            poll_interval_s=ignore,
        )
        nothing: Any = None
        signer: Any = SimpleNamespace(may_have_signed=lambda _: False)

        async def main() -> None:
            async with asyncio.TaskGroup() as group:
                self.node = AgentNode(ME, Connections(nothing, nothing, signer, handlers), group)  # type: ignore[arg-type]
                self.node.main_tasks = (nothing,)
                await scenario()
                self.resume.set()

        run_simulated(main, seed=1)
        lanes = self.node.io.lanes
        assert not any([lanes.in_flight, lanes._in_intake, lanes._lanes, lanes._waiting_bytes])


def ignore(*_: object, **__: object) -> None:
    return None


@pytest.mark.parametrize(
    ("creators", "stuck_in", "is_local", "tick"),
    [
        pytest.param([1], "code", False, 0, id="conditions"),
        pytest.param([1], "code", False, 1, id="ticks"),
        pytest.param([1], "cause", False, 0, id="checks of causes"),
        pytest.param([1], "read", False, 0, id="before the creator is known"),
        pytest.param(range(1, 13), "code", False, 1, id="twelve creators"),
        pytest.param(range(UNACCEPTED, 250), "cause", False, 1, id="creators that are not accepted"),
        pytest.param([1], "code", True, 1, id="local workflows"),
    ],
)
def test_stuck_work_of_other_creators_delays_no_tick(
    monkeypatch: pytest.MonkeyPatch, creators: list[int], stuck_in: str, is_local: bool, tick: int
) -> None:
    agent, flood = Agent(monkeypatch, stuck_in, is_local), MAX_INTAKE + 200

    async def scenario() -> None:
        await agent.receives(*(request(creators[n % len(creators)], n, tick) for n in range(flood)))
        assert agent.node.in_flight == flood
        await agent.receives(request(VICTIM, 0, tick=1))
        assert agent.steps["code", VICTIM] == 1

    agent.run(scenario)
    assert agent.node.refusal_counts == {Reason.CONDITION_UNMET: flood + 1}, "waiting work is not lost"


def test_full_lane_blocks_only_the_other_phases_of_its_creator(monkeypatch: pytest.MonkeyPatch) -> None:
    agent, limit = Agent(monkeypatch, "code"), MESSAGES_PER_CALL * MAX_CALLS

    async def scenario() -> None:
        await agent.receives(*(request(1, n) for n in range(limit + 5)))
        assert agent.steps["code", 1] == limit
        await agent.receives(request(1, limit + 4))
        assert agent.node.in_flight == limit + 5, "a resent request does not wait twice"
        await agent.receives(request(VICTIM, 0), request(1, 9_999, tick=1))
        assert (agent.steps["code", VICTIM], agent.steps["code", 1]) == (1, limit + 1)
        assert agent.node.not_ready_reason() is None

    agent.run(scenario)
    assert agent.steps["read", 1] == agent.steps["code", 1] + 5, "the state is read again after a wait"


@pytest.mark.parametrize("tick", [0, 1])
@pytest.mark.parametrize("is_local", [False, True])
def test_release_does_no_work_outside_its_creators_operator_sets(
    monkeypatch: pytest.MonkeyPatch, tick: int, is_local: bool
) -> None:
    agent = Agent(monkeypatch, "nothing", is_local)
    agent.barred = {(address(1), samples.SET), (address(2), OperatorSetId(samples.SET.avs, 99))}
    agent.run(lambda: agent.receives(request(1, 0, tick), request(2, 0, tick)))
    assert agent.steps["cause", 1] == agent.steps["code", 1] == is_local
    assert agent.steps["code", 2] == 1
    assert agent.node.refusal_counts.get(Reason.CREATOR_NOT_ACCEPTED, 0) == (not is_local)


def test_longest_queue_loses_its_latest_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_lanes, "MAX_WAITING_BYTES", 10 * MIN_MESSAGE_BYTES)
    agent, limit = Agent(monkeypatch, "code"), MESSAGES_PER_CALL * MAX_CALLS

    async def scenario() -> None:
        for creator, waiting in ((1, 12), (2, 3)):
            await agent.receives(*(request(creator, n) for n in range(limit + waiting)))
        assert agent.node.refusal_counts == {Reason.RELEASE_BUSY: 5}

    agent.run(scenario)
    assert (agent.steps["code", 1], agent.steps["code", 2]) == (limit + 7, limit + 3)


def test_stopping_agent_rejects_waiting_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    agent, limit = Agent(monkeypatch, "read"), LIMITS[Origin.UNKNOWN]

    async def scenario() -> None:
        await agent.receives(*(request(1, n) for n in range(limit + 3)))
        assert agent.node.not_ready_reason() is Reason.BUSY
        agent.node.io.lanes.drop_waiting()

    agent.run(scenario)
    assert agent.node.refusal_counts == {Reason.CONDITION_UNMET: limit, Reason.STOPPING: 3}


def test_task_without_a_ticket_cannot_read_a_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    agent = Agent(monkeypatch, "code")

    async def scenario() -> None:
        with pytest.raises(LookupError):
            await agent.node.get_or_create_duty(samples.OBSERVATION_SLOT).handle(samples.request())

    agent.run(scenario)
    assert not agent.steps


async def test_full_intake_stops_receiving_until_a_message_leaves_it() -> None:
    lanes = MessageLanes(ignore)
    tickets = [lanes.issue(0, False) for _ in range(MAX_INTAKE)]
    receiving = asyncio.create_task(lanes.wait_for_intake())
    await asyncio.sleep(0)
    assert lanes.is_busy
    assert not receiving.done()
    lanes.enter(tickets[0], Owner(Origin.LOCAL))
    await receiving


async def test_number_of_lanes_is_bounded_although_anyone_can_be_a_creator() -> None:
    lanes = MessageLanes(ignore)
    for creator in range(100):
        for origin in (Origin.LOCAL, Origin.RELEASE):
            lanes.enter(lanes.issue(0, False), Owner(origin, address(creator)))
    assert +lanes._lane_counts == {Origin.LOCAL: MAX_LOCAL_LANES + 1, Origin.UNACCEPTED: 1}


async def test_cancelled_message_passes_its_turn_on() -> None:
    lanes, owner = MessageLanes(lambda _: 1), Owner(Origin.RELEASE, address(1))
    tickets = [lanes.issue(0, False) for _ in range(MESSAGES_PER_CALL + 2)]
    *_, cancelled, last = [lanes.enter(ticket, owner) for ticket in tickets]
    assert cancelled is not None
    assert last is not None
    cancelled.cancel()
    lanes.retire(tickets[0])
    assert not last.done()
    lanes.retire(tickets[-2])
    assert await last is None


def test_held_proposals_leave_their_lane_to_the_leaders_proposals() -> None:
    async def main() -> None:
        lanes, owner = MessageLanes(lambda _: 1), Owner(Origin.RELEASE, address(1))
        held = [lanes.issue(0, is_tick=True) for _ in range(MESSAGES_PER_CALL)]
        for ticket in held:
            lanes.enter(ticket, owner)
        holds = [asyncio.create_task(lanes.hold(ticket, 1.0)) for ticket in held]
        await asyncio.sleep(0.5)
        leader = lanes.issue(0, is_tick=True)
        assert lanes.enter(leader, owner) is None
        await asyncio.sleep(1)
        assert [hold.done() for hold in holds] == [True, False], "they return within the lane's limit"
        lanes.retire(leader)
        assert await holds[1] is None

    run_simulated(main, 0)
