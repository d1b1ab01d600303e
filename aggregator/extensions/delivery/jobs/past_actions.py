"""Rebuilds a forwarder's record of repeated actions from its `Forwarded` logs, after the aggregator has restarted.

Idle ticks leave no log. Actions therefore count as one streak only if no idle tick can lie between them, or if their
times follow the backoff.
"""

from collections.abc import Sequence
from functools import partial
from itertools import pairwise, takewhile
from typing import NamedTuple

from aggregator.extensions.delivery.jobs.call_record import MAX_CYCLE, CallRecord, Check
from hourglass.chain.block_time import BlockSpan, estimate_span_start_block, require_block
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.extensions.delivery.contracts.feed_events import FORWARDED
from hourglass.extensions.delivery.contracts.forwarder import find_action
from hourglass.workflow.identifiers import Address, BlockNumber
from hourglass.workflow.streams.alarms import MAX_BACKLOG_ACTIONS

MAX_LOGS = 64
"""More actions than a service's status needs in order to report calls that never end."""
MAX_RANGES = 32
"""The most log queries for one forwarder."""
MAX_DECODED = 2 * MAX_CYCLE
"""The most actions whose calls are read, with one request each."""
PROVING_WAITS = 3
"""The number of consecutive gaps that must equal the backoff, so that the match is no coincidence."""
MAX_DOUBLINGS = 24
DOWNTIME_S = 600
"""Seconds for which an action may be overdue. After that, the need may have ended and returned unseen."""


class Streak(NamedTuple):
    """The latest actions of a forwarder that no idle tick has interrupted."""

    actions: int
    """A lower bound on their number."""
    has_backed_off: bool = False


def find_streak(record: CallRecord, times: Sequence[int], lag_s: float) -> Streak:
    """Return the streak that ends with the last of the actions' ticks, which are ordered by time.

    `lag_s` is the time from a tick until a later tick can see its action.
    """
    gaps = [later - earlier for earlier, later in pairwise(times)][::-1]
    prompt_s = lag_s + record.interval_s

    def count_waits(repeats: int) -> int | None:
        """Count the gaps that show a backoff, or return None if `repeats` actions do not explain the gaps."""
        waits = 0
        for before, gap_s in zip(range(repeats - 1, 0, -1), gaps, strict=False):
            wait_s = record.wait_s(before)
            if gap_s >= prompt_s:
                if not wait_s <= gap_s <= wait_s + record.interval_s:
                    return None
                if (waits := waits + 1) == PROVING_WAITS:
                    return waits
            elif wait_s >= prompt_s:
                return None
        return waits if repeats - 1 <= len(gaps) else None

    for repeats in range(MAX_BACKLOG_ACTIONS + 1, MAX_BACKLOG_ACTIONS + MAX_DOUBLINGS):
        if count_waits(repeats):
            return Streak(repeats, has_backed_off=True)
    return Streak(1 + sum(1 for _ in takewhile(lambda gap_s: gap_s < prompt_s, gaps)))


async def restore_record(
    chain: Chain,
    forwarder: Address,
    record: CallRecord,
    acted_in_block: int,
    definition_hash: bytes,
    mining_s: float,
) -> None:
    """Give a new record the streak that ends in `acted_in_block`, if there is one. Raises ChainError."""
    latest = record.latest
    acted = await require_block(chain, acted_in_block)
    if latest.time > acted.timestamp + record.max_backoff_s + record.interval_s + DOWNTIME_S:
        return
    span = BlockSpan((PROVING_WAITS + 1) * (record.max_backoff_s + record.interval_s), MAX_LOGS)
    logs = await _read_logs(
        chain, forwarder, await estimate_span_start_block(chain, acted, span), acted.number
    )
    if len(logs) < 2 or logs[-1].block != acted_in_block:
        return
    times = [int.from_bytes(log.data) for log in logs]
    read_delay_s = max(0, latest.time - (await require_block(chain, latest.action.block)).timestamp)
    streak = find_streak(record, times, read_delay_s + mining_s)
    if latest.time > times[-1] + record.wait_s(streak.actions) + record.interval_s + DOWNTIME_S:
        return
    checks: list[Check] = []
    for log, time in list(zip(logs, times, strict=True))[::-1][: min(streak.actions, MAX_DECODED)]:
        data = await chain.calldata_of(log.tx_hash) or b""
        # A new version has its own record, because it may have removed the cause.
        if definition_hash not in data or (action := find_action(data, log)) is None:
            streak = Streak(len(checks))
            break
        checks.insert(0, Check(time, action))
    if checks:
        record.restore(checks, acted_in_block, streak.actions, streak.has_backed_off)


async def _read_logs(
    chain: Chain, forwarder: Address, first: BlockNumber, last: BlockNumber
) -> list[ChainLog]:
    read = partial(chain.logs_matching, forwarder, (FORWARDED,))
    logs = list[ChainLog]()
    ranges = 0
    async for _, page in search_in_ranges(read, first, last, newest_first=True):
        logs = [*page, *logs]
        ranges = ranges + 1
        if len(logs) >= MAX_LOGS or ranges == MAX_RANGES:
            break
    return logs[-MAX_LOGS:]
