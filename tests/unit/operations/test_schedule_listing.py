"""`status` reads each schedule at most twice, however many services it judges and however long that takes."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from hourglass.chain.endpoints.one_reading import SHARED_S, one_reading
from hourglass.chain.loop_time import loop_time
from hourglass.operations.services.schedule_listing import ScheduleListing
from hourglass.testing.virtual_time import run_simulated


class Schedules:
    def __init__(self, count):
        self.count, self.reads = count, Counter()

    def read(self, number):
        self.reads[number] += 1
        return SimpleNamespace(number=number, read_at=loop_time())

    async def list_all_overviews(self):
        return [self.read(number) for number in range(self.count)]

    async def reread_overview(self, overview):
        return self.read(overview.number)


@pytest.mark.parametrize(("services", "most_reads"), [(10, 1), (100, 2)])
def test_each_service_gets_a_fresh_schedule_without_reading_the_others(services, most_reads):
    schedules = Schedules(services)
    listing = ScheduleListing(schedules)

    async def read_all():
        with one_reading():
            for number in range(services):
                own = await listing.refresh((await listing.list_all())[number])
                assert loop_time() - own.read_at <= SHARED_S
                await asyncio.sleep(1)

    for reading in (1, 2):
        run_simulated(read_all, 0)
        assert min(schedules.reads.values()) == reading
        assert max(schedules.reads.values()) == reading * most_reads
