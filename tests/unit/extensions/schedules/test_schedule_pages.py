"""Schedules are asked about many at a time, and one that no endpoint can answer for hides none of the others."""

from typing import Any

from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.client import PAGE_SIZE, EvmSchedules
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

COUNT, COSTLY = 2 * PAGE_SIZE + 7, 123


class Schedules(EvmSchedules):
    async def _read_factory(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        if function == "count":
            return (COUNT,)
        first, size = arguments
        asked = range(first, min(first + size, COUNT + 1))
        if COSTLY in asked:
            raise RevertedError(Reason.CALL_REFUSED, "unknown")
        return ([number.to_bytes(20, "big") for number in asked],)


async def test_a_schedule_that_takes_too_much_gas_hides_no_other() -> None:
    found = [
        int.from_bytes(address, "big")
        for address in await Schedules(None, Address(bytes(20)))._all_timed_schedules()
    ]
    assert found == [number for number in range(1, COUNT + 1) if number != COSTLY]
