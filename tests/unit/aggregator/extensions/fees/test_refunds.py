"""The refund job with an endpoint that lags, or that lacks the `finalized` block tag."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest
from support.samples import SLOT

from aggregator.extensions.fees.earlier.refunds import FORGET_MISSING_S, RefundWork
from aggregator.leader_rotation import LeaderRotation
from hourglass.chain.block_time import MAX_REWIND_SPAN
from hourglass.chain.calls import CallContract
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

ME = Address(b"\x09" * 20)
ENDS_AT, WINDOW_S = 2 * FORGET_MISSING_S, 600


def refunds_sent(is_missing: Callable[[float], bool], ticks_until: float = 0) -> int:
    """Run the job on one bill, which reads lack at the given times. Return the number of refunds."""
    sent: list[object] = []

    async def run() -> None:
        began = loop_time()

        async def bill(_: object) -> Any:
            assert loop_time() - began >= ticks_until, "a ticking stream needs no request"
            found = SimpleNamespace(is_closed=bool(sent), rate=SimpleNamespace(window_s=WINDOW_S))
            return None if is_missing(loop_time() - began) else found

        async def deposit(*_: object) -> Any:
            return SimpleNamespace(ended_at=ENDS_AT if loop_time() - began > ENDS_AT else 0)

        async def head() -> Any:
            return SimpleNamespace(number=1, timestamp=loop_time() - began)

        async def finalized_block_number() -> int:
            return 1

        async def send(call: object) -> Any:
            sent.append(call)

        meter = SimpleNamespace(bill=bill, deposit=deposit, build_close_call=lambda _: CallContract(ME, b""))
        chain = cast(Any, SimpleNamespace(head=head, finalized_block_number=finalized_block_number))
        work = RefundWork(turns=LeaderRotation(ME, allowlist=(ME,)), chain=chain, meters=chain, send=send)
        ticking = SimpleNamespace(
            executions=lambda: [SLOT.execution_id] * (loop_time() - began < ticks_until)
        )
        work.ticking = cast(Any, ticking)
        work._watch(SLOT.execution_id, cast(Any, meter))
        while work.bills:
            assert loop_time() - began < 2 * ENDS_AT, "the bill is never forgotten"
            (item,) = work.pending_items()
            await asyncio.sleep(max(1, item.progress.next_try - loop_time()))
            await work.process_item(item)

    run_simulated(run, 0)
    return len(sent)


@pytest.mark.parametrize(
    "is_missing",
    [lambda _: False, lambda now: now < 900, lambda now: now % 2_000 < 1_500],
    ids=["never", "at first", "repeatedly"],
)
def test_a_bill_that_a_lagging_endpoint_lacks_is_still_refunded(is_missing: Callable[[float], bool]) -> None:
    assert refunds_sent(is_missing) == 1


def test_a_bill_is_read_and_refunded_only_after_its_stream_stops_ticking() -> None:
    assert refunds_sent(lambda _: False, ticks_until=ENDS_AT) == 1


def test_a_bill_that_a_reorg_removed_is_forgotten() -> None:
    assert refunds_sent(lambda _: True) == 0


@pytest.mark.parametrize("block_s", [1, 12])
def test_a_bill_is_found_refunded_and_forgotten_without_the_finalized_tag(block_s: int) -> None:
    sent_at: list[float] = []

    def returning(value: Callable[..., object]) -> Any:
        async def read(*arguments: object) -> object:
            return value(*arguments)

        return read

    def block(number: int) -> Any:
        return SimpleNamespace(number=number, timestamp=number * block_s)

    async def refuse() -> int:
        raise ChainError(Reason.ENDPOINT_REFUSED, "finalized block not found")

    rate = SimpleNamespace(window_s=60)
    meter = SimpleNamespace(
        address=ME,
        open_bills=returning(lambda *_: {SLOT.execution_id}),
        bill=returning(lambda _: SimpleNamespace(is_closed=bool(sent_at), rate=rate)),
        deposit=returning(lambda *_: SimpleNamespace(ended_at=1)),
        build_close_call=lambda _: CallContract(ME, b""),
    )
    chain: Any = SimpleNamespace(
        head=returning(lambda: block(10_000 + int(loop_time()) // block_s)),
        block=returning(block),
        start_block=returning(lambda: 0),
        finalized_block_number=refuse,
        find_current=returning(lambda: meter),
        find_installed=returning(lambda *_: ()),
    )

    async def run() -> None:
        send = returning(lambda _: sent_at.append(loop_time()))
        work = RefundWork(turns=LeaderRotation(ME, allowlist=(ME,)), chain=chain, meters=chain, send=send)
        async with asyncio.TaskGroup() as group:
            job = group.create_task(work.run(group))
            await asyncio.sleep(MAX_REWIND_SPAN.to_blocks(block_s) * block_s - block_s)
            while_reversible = len(sent_at), len(work.bills)
            await asyncio.sleep(120)
            job.cancel()
        assert (while_reversible, work.bills) == ((1, 1), {})

    run_simulated(run, 0)


async def test_bills_are_visited_in_an_order_that_does_not_depend_on_the_hash_seed() -> None:
    executions = [bytes([number]) * 32 for number in range(20)]
    meter = AsyncMock(**{"open_bills.return_value": set(executions)})
    chain = AsyncMock(**{"find_current.return_value": meter, "find_installed.return_value": ()})
    chain.head.return_value = SimpleNamespace(number=1)
    chain.start_block.return_value = chain.finalized_block_number.return_value = 0
    work = RefundWork(turns=LeaderRotation(ME), chain=chain, meters=chain, send=AsyncMock())
    await work._search_bills()
    assert [bill.execution for bill in work.pending_items()] == executions
