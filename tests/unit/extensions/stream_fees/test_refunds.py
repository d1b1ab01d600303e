"""The refund job with an endpoint that lags."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from samples import SLOT

from aggregator.leader_rotation import LeaderRotation
from hourglass.chain.calls import CallContract
from hourglass.chain.loop_time import loop_time
from hourglass.extensions.stream_fees.refunds import FORGET_MISSING_S, RefundWork
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

ME = Address(b"\x09" * 20)
ENDS_AT, WINDOW_S = 2 * FORGET_MISSING_S, 600


def refunds_sent(is_missing: Callable[[float], bool]) -> int:
    """Run the job on one bill, which reads lack at the given times. Return the number of refunds."""
    sent: list[object] = []

    async def run() -> None:
        began = loop_time()

        async def bill(_: object) -> Any:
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


def test_a_bill_that_a_reorg_removed_is_forgotten() -> None:
    assert refunds_sent(lambda _: True) == 0
