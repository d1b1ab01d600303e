"""A burst of events costs no wasted transaction, on production nodes with the template's settings."""

from collections import Counter

from hourglass.extensions.schedules.contracts.port import StartOccurrence
from life.call_events import changed
from life.launch import GWEI, MINUTE
from life.scenarios import play, stay_awake


def test_a_burst_beyond_the_budget_starts_every_event_without_a_revert():
    async def script(world):
        ledger = world.chain.ledger
        first = ledger.head.number
        with changed(ledger, base_fee_wei=50 * GWEI):
            for _ in range(16):
                world.service.emit(1)
            await stay_awake(world, 3 * MINUTE)
        return Counter(
            receipt.succeeded
            for block in map(ledger.get_block, range(first, ledger.head.number + 1))
            for sent, receipt in zip(block.transactions, block.receipts, strict=True)
            if isinstance(sent.call, StartOccurrence)
        )

    assert play("depeg-guard", script, 4 * MINUTE) == {True: 16}
