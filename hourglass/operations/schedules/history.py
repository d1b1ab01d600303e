"""Reads how a schedule was created, and which limits its owner has set since."""

from dataclasses import dataclass
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.schedule_marks import ScheduleMark, find_mark
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import ChainLog
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits, is_held
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber


@dataclass(frozen=True, slots=True)
class ScheduleHistory:
    """The record of a schedule. It is empty if the endpoint has pruned the schedule's creation."""

    mark: ScheduleMark | None = None
    changes: tuple[tuple[BlockNumber, SpendingLimits], ...] = ()
    """The limits at the creation, and after each change."""

    @property
    def created_at(self) -> int:
        """The block of the creation, or 0."""
        return self.changes[0][0] if self.changes else 0

    @property
    def chosen(self) -> SpendingLimits | None:
        """The latest limits that were set without a hold."""
        return next((limits for _, limits in reversed(self.changes) if not is_held(limits)), None)

    @property
    def held_at(self) -> int:
        """The block from which a held schedule has been on hold, or 0."""
        since = 0
        for block, limits in self.changes:
            since = (since or block) if is_held(limits) else 0
        return since

    @property
    def is_unfinished(self) -> bool:
        """True for a successor that was created on hold, and has not received its predecessor's settings."""
        return bool(self.changes) and self.chosen is None


async def read_schedule_history(schedules: EvmSchedules, schedule: Address) -> ScheduleHistory:
    """Return the record of one of the factory's schedules. Raises ChainError."""
    chain = schedules.chain
    topics = load_contract("Schedules").event_topic("ScheduleCreated"), schedule.rjust(WORD_BYTES, b"\0")
    read = partial(chain.logs_matching, schedules.address, topics)
    first = await chain.start_block()
    last = (await chain.head()).number
    async for _, logs in search_in_ranges(read, first, last, newest_first=True):
        for creation in logs:
            changes = await _read_logs(chain, schedule, "LimitsSet", creation.block)
            return ScheduleHistory(
                await _read_mark(chain, creation), tuple((log.block, _decode_limits(log)) for log in changes)
            )
    return ScheduleHistory()


async def find_end_block(chain: EvmChain, schedule: Address, first: BlockNumber) -> int:
    """Return the block of an ended schedule's last start or change from `first` on, or 0. Raises ChainError."""
    logs = [
        log for name in ("LimitsSet", "Started") for log in await _read_logs(chain, schedule, name, first)
    ]
    return max((log.block for log in logs), default=0)


async def _read_logs(chain: EvmChain, schedule: Address, event: str, first: BlockNumber) -> list[ChainLog]:
    read = partial(chain.logs_matching, schedule, (load_contract("TimedSchedule").event_topic(event),))
    ranges = search_in_ranges(read, first, (await chain.head()).number)
    return [log async for _, logs in ranges for log in logs]


def _decode_limits(log: ChainLog) -> SpendingLimits:
    decoded = load_contract("TimedSchedule").event(list(log.topics), log.data)
    assert decoded is not None
    return SpendingLimits(*decoded[1]["limits"])


async def _read_mark(chain: EvmChain, creation: ChainLog) -> ScheduleMark | None:
    # Nodes drop the index of old transactions by hash, but keep the blocks.
    block = await chain.rpc.request("eth_getBlockByNumber", hex(creation.block), True)
    for transaction in block["transactions"] if block else ():
        if transaction["hash"] == f"0x{creation.tx_hash.hex()}":
            return find_mark(bytes.fromhex(transaction["input"][2:]))
    return None
