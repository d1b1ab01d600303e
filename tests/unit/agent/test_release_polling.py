"""An agent's requests for announcements do not grow with the number of its creators."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager, nullcontext, suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
from support.waiting import eventually

from agent.releases.config import ReleasesConfig
from agent.releases.following import AnnouncementFollower
from agent.releases.polling import announcement_interval_s, seconds_to_next_read
from hourglass.chain.contracts.releases import EvmReleases
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address
from messages.releases import ReleaseState, ReleaseStatus

HOUR_S = 3_600


def creators(count):
    return [Address(number.to_bytes(20)) for number in range(1, count + 1)]


def settings(count, **more):
    entries = [{"address": str(creator)} for creator in creators(count)]
    return ReleasesConfig.model_validate({"directory": "/releases", "creators": entries, **more})


class Endpoint:
    """Serves a `Releases` contract in which a creator's revision is its number of announcements."""

    def __init__(self, refuses_batches=False):
        self.requests, self.announced, self.refuses_batches = Counter(), Counter(), refuses_batches

    def revision(self, creator):
        return self.announced[creator].to_bytes(32)

    async def view(self, _contract, _address, name, creator):
        await self.receive(name)
        creator = Address.parse(creator)
        rows = [(number.to_bytes(32), 1, 0, "project", ()) for number in range(self.announced[creator])]
        return (self.revision(creator),) if name == "revisionOf" else (self.revision(creator), rows)

    async def call_views(self, calls):
        await self.receive("batch")
        if self.refuses_batches:
            raise ChainError(Reason.ENDPOINT_REFUSED)
        return [self.revision(Address(data[-20:])) for _, data in calls]

    async def receive(self, name):
        self.requests[name] += 1
        await asyncio.sleep(0.08)


def follow(config, endpoint):
    """Return an hour's requests, and the seconds until the last creator's announcement is seen."""
    contract, interval_s = EvmReleases(endpoint, Address(b"\x77" * 20)), announcement_interval_s(config, 1.0)
    seen = SimpleNamespace(at=None)

    async def poll(number, creator):
        await asyncio.sleep(number % 7)  # Creators are added at any time.
        while True:
            if await contract.announcements(creator):
                seen.at = seen.at or loop_time()
            await asyncio.sleep(seconds_to_next_read(loop_time(), interval_s))

    async def main():
        accounts = creators(len(config.creators))
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(poll(*entry)) for entry in enumerate(accounts)]
            await asyncio.sleep(interval_s + 10)
            endpoint.requests.clear()
            endpoint.announced[accounts[-1]], began = 1, loop_time()
            await asyncio.sleep(HOUR_S)
            for task in tasks:
                task.cancel()
        return endpoint.requests, seen.at - began

    return run_simulated(main, 0)


@pytest.mark.parametrize(("count", "within_s"), [(1, 120), (2, 120), (100, 120), (250, 360)])
def test_an_agent_makes_720_requests_a_day_for_any_number_of_creators(count, within_s):
    requests, noticed_s = follow(settings(count), Endpoint())
    assert (requests.pop("announcementsOf"), 24 * requests.total()) == (1, 720)
    assert noticed_s <= within_s


@pytest.mark.parametrize("chain_poll_s", [1, 10, 12])
def test_an_agent_that_polls_the_chain_slowly_still_reads_every_two_minutes(chain_poll_s):
    assert announcement_interval_s(settings(1), chain_poll_s) == 120


@pytest.mark.parametrize("interval_s", [3, 60])
def test_an_interval_that_the_operator_has_set_is_kept(interval_s):
    requests, noticed_s = follow(settings(3, poll_interval_s=interval_s), Endpoint())
    assert (requests["batch"], noticed_s <= interval_s + 1) == (HOUR_S // interval_s, True)


@pytest.mark.parametrize(
    ("fails_until_s", "expected"),
    [(241, [0, 120, 240, 245, 360, 480]), (400, [0, 120, 240, 245, 255, 300, 360, 480])],
)
def test_a_failed_read_is_soon_repeated_but_an_outage_adds_only_three_requests(fails_until_s, expected):
    reads = []

    class Follower(AnnouncementFollower):
        async def _read_announcements(self):
            reads.append(round(loop_time()))
            if 240 <= reads[-1] < fails_until_s:
                raise ChainError(Reason.CHAIN_UNREACHABLE)

    @asynccontextmanager
    async def reporting(_event):
        with suppress(ChainError):
            yield

    async def main():
        sources = SimpleNamespace(poll_interval_s=1.0)
        state = SimpleNamespace(shared=settings(1), sources=sources, has_read=True, reporting=reporting)
        state.announced, state.hold = {}, None
        with suppress(TimeoutError):
            await asyncio.wait_for(Follower(state).run(), 500)

    run_simulated(main, 0)
    assert reads == expected


@pytest.mark.parametrize("delay_s", [60, 300, 420])
def test_a_review_delay_runs_from_the_download_and_ends_on_time(delay_s):
    digest, downloaded_at = b"\x01" * 32, 10
    announcement = SimpleNamespace(digest=digest, announced_at=1, project="project")
    reads = []

    async def announcements(_creator):
        reads.append(loop_time())
        return [announcement]

    async def head_time():
        return int(loop_time())

    def hold(digest):
        left_s = delay_s - state.records[digest].review_s
        return ReleaseState(ReleaseStatus.WAITING_FOR_DELAY, "", state.now + left_s) if left_s > 0 else None

    sources = SimpleNamespace(
        poll_interval_s=1.0, announcements=SimpleNamespace(announcements=announcements), head_time=head_time
    )
    state = MagicMock(shared=settings(1), sources=sources, has_read=False, now=0, announced={}, records={})
    state.read_decisions, state.hold = AsyncMock(), hold
    state.reporting, state.is_readable = lambda _: nullcontext(), lambda _: loop_time() >= downloaded_at
    state.states = lambda: {digest: held for digest in state.announced if (held := hold(digest))}

    async def main():
        following = asyncio.create_task(AnnouncementFollower(state).run())
        await eventually(lambda: state.records and not hold(digest), "the delay's end", timeout_s=1_000)
        following.cancel()
        return loop_time()

    assert downloaded_at + delay_s <= run_simulated(main, 0) <= downloaded_at + delay_s + 7
    assert len(reads) <= 3 + delay_s // 120


def test_an_endpoint_that_refuses_the_batch_still_shows_every_announcement():
    requests, noticed_s = follow(settings(3), Endpoint(refuses_batches=True))
    assert (requests["revisionOf"], noticed_s <= 120) == (3 * HOUR_S // 120, True)
