"""Lists to which anybody may add cost a limited number of requests, and hide nobody's schedule."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.listing import (
    MAX_FAILED_REQUESTS,
    MAX_PAGES_PER_POLL,
    MAX_TRACKED,
    PAGE_SIZE,
    PageRotation,
    ScheduleList,
    serving_priority,
)
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

CREATOR, STRANGER = Address(b"\xc0" * 20), Address(b"\x57" * 20)


def numbered(number: int) -> Address:
    return Address(number.to_bytes(20, "big"))


@dataclass
class Contract:
    """Schedules by address, of which some take too much gas to read."""

    schedules: dict[Address, ScheduleOverview]
    costly: frozenset[Address] = frozenset()
    asked: list[int] = field(default_factory=list)
    checked: list[tuple[Address, str]] = field(default_factory=list)

    async def candidates(self) -> Sequence[Address]:
        return list(self.schedules)

    async def stand(self, which: Sequence[Address]) -> Sequence[ScheduleOverview]:
        self.asked.append(len(which))
        if self.costly & set(which):
            raise RevertedError(Reason.CALL_REFUSED, "unknown")
        return [self.schedules[address] for address in which]

    async def is_registered(self, creator: Address, workflow: str) -> bool:
        self.checked.append((creator, workflow))
        return (creator, workflow) == (CREATOR, "service")

    def listed(self) -> ScheduleList:
        return ScheduleList(self.candidates, self.stand, self.is_registered)


def made(
    number: int, owner: Address, wei: int, creator: Address = CREATOR, name: str = "service"
) -> ScheduleOverview:
    return ScheduleOverview(numbered(number), owner, creator, name, None, False, wei, can_pay=wei > 0)


def of(*schedules: ScheduleOverview, costly: Sequence[int] = ()) -> Contract:
    return Contract({schedule.schedule: schedule for schedule in schedules}, frozenset(map(numbered, costly)))


def test_every_page_of_a_long_list_has_its_turn_and_the_latest_is_always_read() -> None:
    pages, seen = PageRotation(), set()
    for _ in range(10):
        now = pages.next_page_starts(95 * PAGE_SIZE + 7, PAGE_SIZE)
        assert len(now) == MAX_PAGES_PER_POLL
        assert now[0] == 94 * PAGE_SIZE + 8
        seen |= {number for first in now for number in range(first, first + PAGE_SIZE)}
    assert set(range(1, 94 * PAGE_SIZE)) - seen, "not yet"
    for _ in range(2):
        seen |= {
            number
            for first in pages.next_page_starts(95 * PAGE_SIZE + 7, PAGE_SIZE)
            for number in range(first, first + PAGE_SIZE)
        }
    assert set(range(1, 95 * PAGE_SIZE + 8)) <= seen
    assert PageRotation().next_page_starts(0, PAGE_SIZE) == []


async def test_creators_schedule_precedes_a_thousand_lookalikes() -> None:
    false = [made(number, STRANGER, 10**18, STRANGER, f"w{number}") for number in range(1, MAX_TRACKED + 200)]
    own = made(9_999, CREATOR, 1)
    listed = of(*false, own).listed()
    for _ in range(30):
        found = await listed.poll()
    assert len(found) == MAX_TRACKED
    first = min(found, key=serving_priority)
    assert (first.schedule, first.is_creator_owned) == (own.schedule, True)


async def test_one_balance_does_not_count_in_full_for_each_of_its_schedules() -> None:
    def sponsored(number: int, owner: Address, wei: int) -> ScheduleOverview:
        return replace(made(number, owner, 0), sponsor=PayerAccount(wei, wei, 0, 0), can_pay=True, next_at=1)

    many = [sponsored(number, STRANGER, 3 * 10**18) for number in range(1, MAX_TRACKED + 1)]
    many[0] = replace(many[0], is_paused=True)
    found = await of(*many, sponsored(9_999, numbered(7), 2 * 10**18)).listed().poll()
    assert [schedule.schedule for schedule in found[:3]] == [numbered(2), numbered(9_999), numbered(3)]


async def test_a_schedule_that_no_endpoint_can_answer_for_hides_no_other() -> None:
    contract = of(*(made(number, STRANGER, 1) for number in range(1, 3 * PAGE_SIZE)), costly=(123,))
    listed = contract.listed()
    found = await listed.poll()
    assert {schedule.schedule for schedule in found} == contract.schedules.keys() - contract.costly
    contract.asked.clear()
    assert await listed.poll() == found
    assert sum(contract.asked) == len(found), "it is not tried each time"


async def test_schedules_with_failing_reads_cost_a_bounded_number_of_requests() -> None:
    contract = of(*(made(number, STRANGER, 1) for number in range(1, 1_000)), costly=range(1, 1_000, 2))
    await contract.listed().poll()
    assert len(contract.asked) <= 3 * MAX_FAILED_REQUESTS


async def test_a_schedule_that_a_reorg_has_removed_is_forgotten() -> None:
    contract = of(made(1, CREATOR, 5), made(2, CREATOR, 5))
    listed = contract.listed()
    assert len(await listed.poll()) == 2
    del contract.schedules[numbered(2)]
    contract.costly = frozenset({numbered(2)})
    assert [schedule.schedule for schedule in await listed.poll()] == [numbered(1)]


async def test_a_workflow_that_is_registered_is_asked_about_once() -> None:
    contract = of(made(1, CREATOR, 5), made(2, STRANGER, 5), made(3, STRANGER, 5, STRANGER))
    listed = contract.listed()
    for _ in range(3):
        found = await listed.poll()
    assert contract.checked.count((CREATOR, "service")) == 1
    assert contract.checked.count((STRANGER, "service")) == 3, "it may be registered later"
    assert [schedule.is_registered for schedule in found] == [True, True, False]


async def test_an_endpoint_that_is_down_is_an_error() -> None:
    async def down(_: Sequence[Address]) -> Sequence[ScheduleOverview]:
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    contract = of(made(1, CREATOR, 5))
    listed = ScheduleList(contract.candidates, down, contract.is_registered)
    try:
        await listed.poll()
    except ChainError as error:
        assert error.reason is Reason.CHAIN_UNREACHABLE
    else:
        raise AssertionError("it was taken for an empty list")
