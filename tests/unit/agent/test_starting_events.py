"""An operator signs only for an execution that started soon after its event, and for no event twice."""

from collections import Counter
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.rules.starting_event_checks import StartingEventChecks
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId, WorkflowId
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    MAX_GUARDED_RESULT_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    UpstreamTrust,
    origin_topics,
)

SCHEDULE, EXECUTION = Address(b"\3" * 20), ExecutionId(b"\5" * 32)
CREATOR, WORKFLOW = Address(b"\4" * 20), WorkflowId(b"\6" * 32)
BLOCK_S = 12
CONTRACT = load_contract("EventSchedule")
LOGGED = (PHASE_COMPLETED_TOPIC, bytes(32), bytes(32))
WITH_ORIGIN = *LOGGED, *origin_topics(SCHEDULE, "oracle", "update")


@dataclass
class Chain:
    """A schedule has started an execution at `started`."""

    since: int | None
    started: int
    resumed: int | None = None
    has_old_states: bool = True
    awaits: tuple[bytes, ...] = ()
    blocks_per_tick: int = 1
    """Blocks that share a timestamp."""
    creator: Address = CREATOR
    fork: bytes = bytes(32)
    asked: Counter[str] = field(default_factory=Counter)

    async def execution(self, _: ExecutionId) -> Any:
        self.asked["execution"] += 1
        started_at = (await self.block(BlockNumber(self.started))).timestamp
        return SimpleNamespace(
            execution_id=EXECUTION,
            workflow_id=WORKFLOW,
            initiator=SCHEDULE,
            started_at=started_at,
            payload=b"",
        )

    async def workflow(self, _: WorkflowId) -> Any:
        return SimpleNamespace(creator=self.creator, definition=WorkflowDefinition("cover", ()))

    async def block(self, number: BlockNumber) -> Block:
        return Block(number, self.fork, self.fork, ChainTime(number // self.blocks_per_tick * BLOCK_S))

    async def execution_events(self, _: ExecutionId, first: int, last: int) -> tuple[Any, ...]:
        self.asked["events"] += 1
        started = SimpleNamespace(event=WorkflowExecutionStarted(EXECUTION, WORKFLOW, SCHEDULE, b""))
        return (started,) if first <= self.started <= last else ()

    async def schedule_start_block(self, account: Address, block: Block) -> int | None:
        assert account == SCHEDULE
        if self.resumed is None or block.number >= self.resumed:
            return self.resumed or self.since
        if not self.has_old_states:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        return self.since

    async def call_at_block(self, to: Address, data: bytes, block: Block) -> bytes:
        assert to == SCHEDULE
        if data != CONTRACT.encode_call("terms"):
            return b""
        return abi.encode(["(address,string,address,bytes32[])"], [(SCHEDULE, "desk", SCHEDULE, self.awaits)])


def judge(chain: Chain) -> StartingEventChecks:
    return StartingEventChecks(cast("Any", chain))


async def refused(
    judging: StartingEventChecks, at: int, seen: int = 200, topics: tuple[bytes, ...] = ()
) -> bool:
    event = StartingEvent(SCHEDULE, bytes(32), 0, topics, b"")
    found = await judging.check(EXECUTION, event, BlockNumber(at), BlockNumber(seen))
    assert found is None or found.reason is Reason.EVENT_UNSEEN
    return found is not None


async def test_event_before_schedule_creation_is_rejected_but_same_block_is_accepted() -> None:
    chain = Chain(since=100, started=110)
    assert await refused(judge(chain), 99)
    assert not await refused(judge(chain), 100)


async def test_an_initiator_that_is_no_schedule_has_no_first_block() -> None:
    assert not await refused(judge(Chain(since=None, started=110)), 1)


async def test_resuming_a_schedule_does_not_invalidate_its_earlier_executions() -> None:
    for has_old_states in (True, False):
        restarted = Chain(since=100, started=110, resumed=120, has_old_states=has_old_states)
        assert not await refused(judge(restarted), 105)
    chain = Chain(since=100, started=110)
    judging = judge(chain)
    assert not await refused(judging, 105)
    chain.resumed = 110
    assert not await refused(judging, 105)
    assert chain.asked["execution"] == 1, "later phases cost no more reads"


async def test_an_event_that_was_too_old_stays_so_when_the_schedule_is_resumed() -> None:
    assert await refused(judge(Chain(since=100, started=110, resumed=120)), 99)


async def test_a_lagging_endpoint_does_not_excuse_an_old_event() -> None:
    class Lagging(Chain):
        async def schedule_start_block(self, account: Address, block: Block) -> int | None:
            if block.number < 120:
                raise ChainError(Reason.ENDPOINT_REFUSED, "Unknown block")
            return 120

    with pytest.raises(ChainError):
        await refused(judge(Lagging(since=100, started=110, resumed=120)), 99, seen=125)


async def test_a_schedule_that_a_reorg_may_still_move_is_judged_again() -> None:
    chain = Chain(since=100, started=101)
    judging = judge(chain)
    assert await refused(judging, 99, seen=105)
    chain.since = 98
    assert not await refused(judging, 99, seen=106)


async def test_a_result_counts_in_the_form_in_which_its_schedule_awaits_it() -> None:
    for awaits, is_refused in ((LOGGED, True), (LOGGED[:1], True), (WITH_ORIGIN, False)):
        chain = Chain(since=100, started=110, awaits=awaits)
        assert await refused(judge(chain), 105, topics=WITH_ORIGIN) == is_refused
    assert not await refused(judge(Chain(since=100, started=110, awaits=LOGGED)), 105, topics=LOGGED)
    assert not await refused(judge(Chain(since=None, started=110)), 105, topics=WITH_ORIGIN)


async def test_a_result_counts_only_under_the_policy_that_its_schedule_names() -> None:
    guarded, other = ((*WITH_ORIGIN, bytes([number]) * 32, b"\xff" * 32) for number in (1, 2))
    for awaits in (WITH_ORIGIN, guarded, (*WITH_ORIGIN, bytes(32), bytes(32))):
        for topics in (WITH_ORIGIN, guarded, other):
            chain = Chain(since=100, started=110, awaits=awaits)
            assert await refused(judge(chain), 105, topics=topics) == (topics != awaits)


async def reason(judging: StartingEventChecks, at: int, seen: int = 100_000) -> Reason | None:
    event = StartingEvent(SCHEDULE, bytes(32), 0, (), b"")
    found = await judging.check(EXECUTION, event, BlockNumber(at), BlockNumber(seen))
    return None if found is None else found.reason


@pytest.mark.parametrize("blocks_per_tick", [1, 5, 100])
@pytest.mark.parametrize("since", [None, 0], ids=["account", "schedule"])
async def test_a_start_is_early_by_block_number_even_within_one_second(
    blocks_per_tick: int, since: int | None
) -> None:
    for started in range(95, 205):
        chain = Chain(since, started, blocks_per_tick=blocks_per_tick, creator=SCHEDULE)
        assert await reason(judge(chain), 102) is (Reason.STARTED_BEFORE_EVENT if started < 102 else None)
        assert chain.asked["events"] <= 5, "the search ends with the event's second"


async def test_accepted_start_is_verified_again_after_a_reorg() -> None:
    chain = Chain(since=0, started=110)
    judging = judge(chain)
    assert await reason(judging, 105) is None
    assert await reason(judging, 111) is Reason.STARTED_BEFORE_EVENT, "the event moved"
    chain.started, chain.fork = 104, b"\1" * 32
    assert await reason(judging, 105) is Reason.STARTED_BEFORE_EVENT, "the start moved"
    chain.started, chain.fork = 105, b"\2" * 32
    assert await reason(judging, 105) is None


@pytest.mark.parametrize("since", [None, 0], ids=["account", "schedule"])
async def test_only_the_creator_starts_more_than_a_day_after_the_event(since: int | None) -> None:
    last = 100 + MAX_EVENT_AGE_S // BLOCK_S
    assert await reason(judge(Chain(since, last)), 100) is None
    assert await reason(judge(Chain(since, last + 1)), 100) is Reason.EVENT_TOO_OLD
    assert await reason(judge(Chain(since, last + 1, creator=SCHEDULE)), 100) is None


async def test_not_even_the_creator_starts_long_after_a_guarded_result() -> None:
    topics = *WITH_ORIGIN, *UpstreamTrust(Address(b"\7" * 20), None).topics
    result, last = (
        StartingEvent(SCHEDULE, bytes(32), 0, topics, b""),
        100 + MAX_GUARDED_RESULT_AGE_S // BLOCK_S,
    )
    for started, expected in ((last, None), (last + 1, Reason.EVENT_TOO_OLD)):
        checks = StartingEventChecks(cast(Any, Chain(None, started, creator=SCHEDULE)))
        rejection = await checks.check(EXECUTION, result, BlockNumber(100), BlockNumber(started))
        assert (rejection and rejection.reason) is expected


async def test_a_missing_block_does_not_make_an_event_from_before_the_schedule_count() -> None:
    class Withholding(Chain):
        async def block(self, number):
            return None if number == 100 else await super().block(number)

    with pytest.raises(ChainError):
        await refused(judge(Withholding(since=100, started=110)), 90)
