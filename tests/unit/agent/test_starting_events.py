"""An operator works for no event that is older than the schedule that started the execution, and for none twice."""

from collections import Counter
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

from agent.starting_event_checks import StartingEvents
from hourglass.chain.codec import load_contract
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow import abi
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, ExecutionId
from hourglass.workflow.starting_event import COMPLETED, StartingEvent, origin_topics

SCHEDULE, EXECUTION = Address(b"\3" * 20), ExecutionId(b"\5" * 32)
BLOCK_S = 12
CONFIRMATIONS = 6
CONTRACT = load_contract("EventSchedule")
LOGGED = (COMPLETED, bytes(32), bytes(32))
WITH_ORIGIN = *LOGGED, *origin_topics(SCHEDULE, "oracle", "update")


@dataclass
class Chain:
    """A schedule has started an execution at `started`."""

    since: int | None
    started: int
    resumed: int | None = None
    has_old_states: bool = True
    awaits: tuple[bytes, ...] = ()
    asked: Counter[str] = field(default_factory=Counter)

    async def execution(self, _: ExecutionId) -> Any:
        self.asked["execution"] += 1
        return SimpleNamespace(initiator=SCHEDULE, started_at=ChainTime(self.started * BLOCK_S))

    async def block(self, number: BlockNumber) -> Block:
        return Block(number, bytes(32), bytes(32), ChainTime(number * BLOCK_S))

    async def schedule_since(self, account: Address, block: Block) -> int | None:
        assert account == SCHEDULE
        if self.resumed is None or block.number >= self.resumed:
            return self.resumed or self.since
        if not self.has_old_states:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        return self.since

    async def call_at(self, to: Address, data: bytes, block: Block) -> bytes:
        assert (to, data) == (SCHEDULE, CONTRACT.call("terms"))
        return abi.encode(["(address,string,address,bytes32[])"], [(SCHEDULE, "desk", SCHEDULE, self.awaits)])


def judge(chain: Chain) -> StartingEvents:
    return StartingEvents(cast("Any", chain), CONFIRMATIONS)


async def refused(judging: StartingEvents, at: int, seen: int = 200, topics: tuple[bytes, ...] = ()) -> bool:
    event = StartingEvent(SCHEDULE, bytes(32), 0, topics, b"")
    found = await judging.check(EXECUTION, event, BlockNumber(at), BlockNumber(seen))
    assert found is None or found.reason is Reason.EVENT_UNSEEN
    return found is not None


async def test_an_event_from_before_the_schedule_is_refused_and_one_of_its_own_block_is_not() -> None:
    chain = Chain(since=100, started=110)
    assert await refused(judge(chain), 99)
    assert not await refused(judge(chain), 100)


async def test_what_another_account_has_started_may_be_for_an_event_of_any_age() -> None:
    assert not await refused(judge(Chain(since=None, started=110)), 1)


async def test_a_schedule_that_is_resumed_later_spoils_no_execution_that_it_has_started() -> None:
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
