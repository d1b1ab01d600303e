"""Judges the operators' pay in a life, from the fee vault's events and the chain's nonces."""

from collections import Counter

from hourglass.devtools.simulator.oracle.vault_books import read_entries
from life.launch import DAY, GWEI, OPERATOR_SET

PAYOUT_WEI = 320_000 * 2 * GWEI
"""An upper bound on the cost of a payout at the usual gas price."""
DUE_DAYS = {10 * PAYOUT_WEI: 7, 4 * PAYOUT_WEI: 28}
"""The days after which aggregators pay a pool of at least this size."""
GRACE_S = 2 * DAY
"""Room for an outage or a gas spike, and for a pool that grows large enough only after its day."""


def due_times(state):
    """Yield the chain times at which an aggregator has something to send to the vault."""
    vault = state.at_cost
    yield from (escrow.refund_due_at for escrow in vault.escrows.values())
    for pool in (*vault.pools.values(), *(payout.pool for payout in vault.payouts.values())):
        for least_wei, days in DUE_DAYS.items():
            if pool.total >= least_wei:
                yield max((pool.since_day + days) * DAY, pool.held_until_hour * 3_600)


def judge(world, verdict):
    """Add a fault if a pool or a refund is overdue, or an operator has sent a transaction or lacks half of its pay."""
    ledger, epoch = world.chain.ledger, world.chain.epoch
    head, earned, tables = ledger.latest_block, Counter(), {}
    for block in ledger.stored_blocks(0, head.header.number):
        for entry in read_entries(block):
            if entry.name == "PoolOpened":
                tables[entry.fields["pool"]] = block.state.table(OPERATOR_SET, entry.fields["table"][2])
            elif entry.name == "PoolSealed":
                verdict.counts["payouts"] += 1
                if (
                    not block.state.at_cost.payouts
                    or block.header.timestamp + GRACE_S < head.header.timestamp
                ):
                    members = tables[entry.fields["pool"]].members
                    earned.update(dict.fromkeys(members, entry.fields["earnings"][0] // len(members)))
    before = next(
        (
            block
            for block in reversed(list(ledger.stored_blocks(0, head.header.number)))
            if block.header.timestamp + GRACE_S < head.header.timestamp
        ),
        head,
    )
    for time in set(due_times(before.state)) & set(due_times(head.state)):
        if 0 < time < head.header.timestamp - GRACE_S:
            verdict.add_fault("unpaid", time - epoch, "a payout or a refund that was due")
    for operator in world.operators:
        paid = head.state.at_cost.sent.get(operator.address, 0)
        if 2 * paid < earned[operator.address] or operator.address in head.nonces:
            text = f"{operator.name} got {paid} of {earned[operator.address]} wei"
            verdict.add_fault("unpaid", head.header.timestamp - epoch, text)
