"""The author's bill. It compares the chain's transactions and the vault's events with what really happened.

1. Fees are paid for each completed phase and each certified tick, give or take what a recount would cost.
2. The sender of a transaction gets back nearly its gas, and never more. An empty verifier cannot repay a refresh.
3. No transaction is needless. One may revert if an event has overtaken it, and a few after an outage.
"""

from collections import Counter, defaultdict
from math import inf

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.devtools.simulator.oracle.vault_books import read_entries
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.streams.series import interval_of
from life import oracle
from life.author import ACCOUNT, TERMS
from life.chain import DEPLOYER
from life.launch import BLOCK_S, HOUR, MINUTE
from life.target import most_repeats

RECOUNT_GAS = 510_000
"""The gas of a recount with two ticks."""
LEAST_REIMBURSED = 0.75
"""A fifth of a delivery's gas reaches the aggregators only with the next payout."""
LATER_REIMBURSED = {"Recount", "SealPool", "PayOut", "CorrectAbsences", "ForfeitShares"}
WITHOUT_TICKS = (oracle.NO_QUORUM, oracle.BUS_DOWN, oracle.SOURCES_DOWN)
WASTED_AFTER_OUTAGE = 8
SETTLED_S = TERMS.window_s + HOUR


def overlap_s(periods, start, end):
    """Return the part of a time span that at least one of the periods covers."""
    total = 0
    for first, last in sorted(periods):
        first, last = max(first, start), min(last, end)
        if first < last:
            total, start = total + last - first, last
    return total


def is_wasted(transaction, receipt):
    """Return True if a transaction reverted, or only cancelled its nonce."""
    return not receipt.succeeded or bool(receipt.reverted) or is_cancellation(transaction)


def is_cancellation(transaction):
    """A private mempool takes no transaction to its own sender."""
    return getattr(transaction.call, "to", None) in (transaction.sender, ZERO_ADDRESS)


def use_allowance(counts, time):
    """Take one from the count of a time span that contains `time`. Return False if no such count is left."""
    if span := next((span for span in +counts if span[0] <= time <= span[1]), None):
        counts[span] -= 1
    return span is not None


class Books:
    def __init__(self, world):
        self.world, self.chain, ledger = world, world.chain, world.chain.ledger
        self.blocks = list(ledger.stored_blocks(0, ledger.head.number))
        self.entries = [entry for block in self.blocks for entry in read_entries(block)]
        self.by_execution = defaultdict(list)
        for entry in self.entries:
            self.by_execution[entry.fields.get("executionId")].append(entry)
        self.sent = [
            (block, transaction, receipt)
            for block in self.blocks
            for transaction, receipt in zip(block.transactions, block.receipts, strict=True)
            if transaction.sender not in (ACCOUNT.address, DEPLOYER.address)
        ]

    def judge(self, verdict, end):
        faults = (
            *self._judge_fees(end),
            *self._judge_gas(),
            *self._judge_starts(end),
            *self._judge_reverts(),
        )
        for time, text in faults:
            verdict.add_fault("wrong bill", time, text)
        verdict.counts["transactions"] = len(self.sent)
        verdict.counts["reverted"] = sum(not receipt.succeeded for _, _, receipt in self.sent)

    def periods_of(self, *causes):
        return [(period.start, period.end) for period in self.world.periods if period.cause in causes]

    def _judge_fees(self, end):
        state = self.chain.state
        for id, execution in state.executions.items():
            if execution.status is ExecutionStatus.RUNNING:
                continue
            ended = next(
                block
                for block in self.blocks
                if id in block.state.executions and block.state.executions[id].status is execution.status
            )
            if (ended_at := self.chain.time_of(ended)) > end - SETTLED_S:
                continue
            entries = self.by_execution[id]
            paid = sum(each.fields["fees"] for each in entries if each.name == "ResultPaid")
            paid += sum(each.fields["change"] for each in entries if each.name == "Recounted")
            least, most = self._owed_fees(id, execution, ended)
            if not least <= paid <= most:
                yield ended_at, f"an execution paid {paid:,} wei in fees, not {int(least):,} to {int(most):,}"

    def _owed_fees(self, id, execution, ended):
        state, epoch = self.chain.state, self.chain.epoch
        results = {
            each.fields["phaseIndex"]: each.at for each in self.by_execution[id] if each.name == "ResultPaid"
        }
        least = most = TERMS.phase_fee * len(results)
        for index, phase in enumerate(state.workflows[execution.workflow_id].definition.phases):
            if not phase.is_stream or (started := execution.phase(index).started) is None:
                continue
            interval_s, start = interval_of(phase), state.attempt_starts[id, index].at - epoch
            stop = min(results.get(index, ended.header.timestamp), started.deadline) - epoch
            gaps = [*self.periods_of(*WITHOUT_TICKS), *self._without_members(started)]
            ticks = (stop - start - overlap_s(gaps, start, stop)) / interval_s
            # Ticks are in flight at both ends of the stream and of each gap, and counts lag by a hundredth.
            blur = (1 + sum(first < stop and last > start for first, last in gaps)) * (
                2 + 5 * MINUTE / interval_s
            )
            base_fee = ended.header.base_fee_wei or self.chain.ledger.base_fee_wei
            margin = RECOUNT_GAS * (base_fee + refunded_tip(base_fee))
            least += (0.99 * ticks - blur) * TERMS.tick_price(interval_s) - margin
            if any(start < time < stop + TERMS.window_s for time in self.world.rotated_at):
                ticks = (stop - start) / interval_s
            most += (1.01 * ticks + blur) * TERMS.tick_price(interval_s) + margin
        return least, most

    def _without_members(self, started):
        """Yield the periods in which a stream's own table had no quorum."""
        members = self.chain.state.table(started.operator_set, started.reference_timestamp).members
        changes = sorted(
            (time, step)
            for member in members
            for period in self.world.absent_periods[member]
            for time, step in zip(period, (1, -1), strict=True)
        )
        absent, since = 0, inf
        for time, step in changes:
            absent += step
            if 3 * absent >= len(members):
                since = min(since, time)
            elif since < inf:
                yield since, time
                since = inf

    def _judge_gas(self):
        received, owed, moved = Counter(), Counter(), {}
        for entry in self.entries:
            if entry.name == "Withdrawn" and entry.fields["recipient"] == entry.transaction.sender:
                received[entry.transaction.tx_hash] += entry.fields["amount"]
            elif entry.name == "Recounted":
                moved[entry.transaction.tx_hash] = abs(entry.fields["change"])
            elif entry.name == "PoolSealed":
                moved[entry.transaction.tx_hash] = sum(entry.fields["earnings"][:3]) // 2
        for block, transaction, receipt in self.sent:
            time, kind, wei = (
                self.chain.time_of(block),
                type(transaction.call).__name__,
                received[transaction.tx_hash],
            )
            if is_wasted(transaction, receipt) or getattr(transaction.call, "to", None) == GAS_DEPOSITS:
                continue
            if getattr(transaction.call, "to", None) == OWN_VERIFIER:
                wei = receipt.credited_wei
                if kind == "RefreshTable" and not block.state.own_verifier.balance_wei:
                    continue  # Work depends on this refresh, so an aggregator pays what the verifier cannot.
            owed[transaction.sender] += receipt.cost_wei * (kind == "Recount")  # The refund pays for it.
            if moved.get(transaction.tx_hash, inf) < LEAST_REIMBURSED * receipt.cost_wei:
                yield time, f"a {kind} was not worth its gas"
            # A sender bears the higher tip of a replacement itself.
            usual_price = block.header.base_fee_wei + refunded_tip(block.header.base_fee_wei)
            least = LEAST_REIMBURSED * receipt.gas_used * min(receipt.effective_gas_price_wei, usual_price)
            if kind not in LATER_REIMBURSED and not least <= wei <= receipt.cost_wei + owed[
                transaction.sender
            ] * (kind == "Refund"):
                yield time, f"the sender of a {kind} got {wei:,} wei for gas that cost {receipt.cost_wei:,}"

    def _judge_starts(self, end):
        """An obstacle, a release or a race may each cost a start, and a long obstacle several."""
        world, state = self.world, self.chain.state
        for service in world.services:
            name = service.project.workflow.name
            versions = {id for id, each in state.workflows.items() if each.definition.name == name}
            starts = sum(each.workflow_id in versions for each in state.executions.values())
            obstacles = [period for period in world.periods if period.cause.is_obstacle]
            spare = sum(
                most_repeats(min(each.end, end) - each.start)
                for each in obstacles
                if service.backed_off_by or not each.cause.is_in_target
            )
            if starts > (most := service.most_starts(end) + len(versions) - 1 + len(world.races) + spare):
                yield end, f"{name} was started {starts} times, and {most:.0f} would have been enough"

    def _judge_reverts(self):
        world, state = self.world, self.chain.state
        # When an outage, another obstacle or a skip ends, both aggregators may find the same work overdue.
        outages = self.periods_of(
            oracle.NO_QUORUM, oracle.BUS_DOWN, oracle.ENDPOINT_DOWN, oracle.TRANSACTIONS_LOST
        )
        spare = Counter({(end - MINUTE, end + 2 * MINUTE): WASTED_AFTER_OUTAGE for _, end in outages})
        blocked = self.periods_of(oracle.FUNDS_SPENT, oracle.GAS_UNPAID, oracle.TABLE_TOO_OLD)
        spare.update((end - MINUTE, end + 2 * MINUTE) for _, end in blocked)
        spare.update((time, time + 2 * BLOCK_S) for time in world.wakes)
        spare.update((time, time + 2 * HOUR) for time in world.races)
        # An aggregator whose endpoint lags by a leader's turn repeats the leader's transactions.
        spare.update(
            {
                (start, end + MINUTE): len(self.sent) // 2
                for start, end in self.periods_of(oracle.ENDPOINT_LAGS)
            }
        )
        # A dropped transaction leaves a gap in its sender's nonces, which the sender fills when it next sends.
        gaps = sorted(self.chain.dropped_slots)
        # A backup's turn has begun when a condition comes true or an alarm is certified, so both may send that result.
        late_results = len(state.executions) * (len(world.service.project.workflow.phases) > 1)
        rivals = Counter((slot, slot + world.service.within_s) for slot in world.slots_with_rival_starts)
        # A backup cannot see a private transaction. It may repeat each once, and must then free that nonce.
        useful_at = [self.chain.time_of(each[0]) for each in self.sent if not is_wasted(*each[1:])]
        repeats = Counter(
            {
                (start, end): sum(start <= time <= end for time in useful_at)
                for start, end in world.private_spans
            }
        )
        # Deliveries come first, because only the spans can excuse them. The order adds no allowance.
        wasted = [each for each in self.sent if is_wasted(*each[1:])]
        for block, sent, _ in sorted(wasted, key=lambda each: type(each[1].call).__name__ != "DeliverResult"):
            time, kind = self.chain.time_of(block), type(sent.call).__name__
            if is_cancellation(sent) and use_allowance(repeats, time):
                continue
            if (kind == "DeliverResult" and use_allowance(rivals, time)) or use_allowance(spare, time):
                continue
            if getattr(sent.call, "to", None) == sent.sender and gaps and gaps[0] < time:
                del gaps[0]
            elif kind in ("SubmitPhaseResult", "Batch") and late_results:
                late_results -= 1
            else:
                yield time, f"a {kind} was wasted"
