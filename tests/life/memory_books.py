"""Reads the books of a life from the in-memory chain, and judges its bill and its pay."""

from collections import defaultdict

from hourglass.chain.calls import Batch, SubmitPhaseResult
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.devtools.simulator.oracle.vault_books import read_entries
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.streams.series import interval_of
from life import bill, pay
from life.author import ACCOUNT
from life.books import Books, Ended, Entry, Sent, Stream, sum_withdrawals
from life.chain import DEPLOYER
from life.launch import OPERATOR_SET


def judge(world, verdict, end):
    books = read_books(world, end)
    state = world.chain.state
    excuses = bill.Excuses(
        world.wakes,
        world.races,
        late_results=len(state.executions) * (len(world.service.project.workflow.phases) > 1),
        rival_starts=[(slot, slot + world.service.within_s) for slot in world.slots_with_rival_starts],
        dropped_at=world.chain.dropped_slots,
        privately_cancelled={
            tx_hash: list_jobs(call) for tx_hash, call in world.privately_replaced.items() if call is not None
        },
    )
    bill.judge(books, excuses, verdict)
    for service in world.services:
        name = service.project.workflow.name
        versions = {id for id, workflow in state.workflows.items() if workflow.definition.name == name}
        starts = sum(execution.workflow_id in versions for execution in state.executions.values())
        # A release or a race may each cost a start.
        needed = service.most_starts(end) + len(versions) - 1 + len(world.races)
        bill.judge_starts(books, name, starts, needed, bool(service.backed_off_by), verdict)
    pay.judge(books, verdict)


def list_jobs(call):
    """Return what a call does. Two aggregators may certify one result with different signers."""
    if isinstance(call, Batch):
        return tuple(job for inner in call.calls for job in list_jobs(inner))
    return ((call.execution_id, call.phase_index) if isinstance(call, SubmitPhaseResult) else call,)


def due_times(state):
    vault = state.at_cost
    pools = *vault.pools.values(), *(payout.pool for payout in vault.payouts.values())
    return pay.due_times((escrow.refund_due_at for escrow in vault.escrows.values()), pools)


def read_books(world, end=0):
    chain = world.chain
    state = chain.state
    blocks = list(chain.ledger.stored_blocks(0, chain.ledger.head.number))
    books = Books(chain.epoch, end, world.periods, world.absent_periods, world.rotated_at)
    for block in blocks:
        _read_block(books, block, chain.time_of(block))
    books.attempt_starts = {key: start.at - chain.epoch for key, start in state.attempt_starts.items()}
    books.members = {table.reference_timestamp: table.members for table in state.tables[OPERATOR_SET]}
    books.ended = list(_find_ended(books, blocks, chain))
    books.reports = {
        id: (report.is_open, {absence.operator: absence.missed_bps for absence in report.absences})
        for id, report in state.at_cost.reports.items()
    }
    books.pools = list(state.at_cost.pools.values())
    long_ago = blocks[-1].header.timestamp - pay.GRACE_S
    before = next((block for block in reversed(blocks) if block.header.timestamp < long_ago), blocks[-1])
    books.overdue = {
        time for time in set(due_times(before.state)) & set(due_times(state)) if 0 < time < long_ago
    }
    return books


def _read_block(books, block, time):
    entries = defaultdict(list)
    for name, fields, _, transaction in read_entries(block):
        books.entries.append(Entry(name, fields, time, transaction.tx_hash, transaction.sender))
        entries[transaction.tx_hash].append(books.entries[-1])
    for transaction, receipt in zip(block.transactions, block.receipts, strict=True):
        if (sender := transaction.sender) in (ACCOUNT.address, DEPLOYER.address):
            continue
        kind = type(transaction.call).__name__
        to = getattr(transaction.call, "to", None)
        repaid_wei = sum_withdrawals(entries[transaction.tx_hash], sender)
        if to == OWN_VERIFIER:
            repaid_wei = receipt.credited_wei
        # Work depends on a refresh, so an aggregator pays what the verifier cannot.
        if to == GAS_DEPOSITS or (kind == "RefreshTable" and not block.state.own_verifier.balance_wei):
            repaid_wei = None
        books.sent.append(
            Sent(
                time,
                transaction.tx_hash,
                sender,
                kind,
                receipt.gas_used,
                receipt.effective_gas_price_wei,
                block.header.base_fee_wei,
                repaid_wei,
                has_reverted=not receipt.succeeded or bool(receipt.reverted),
                # A private mempool takes no transaction to its own sender.
                is_cancellation=to in (sender, ZERO_ADDRESS),
                is_to_self=to == sender,
                jobs=list_jobs(transaction.call),
            )
        )


def _find_ended(books, blocks, chain):
    for id, execution in chain.state.executions.items():
        if execution.status is ExecutionStatus.RUNNING:
            continue
        block = next(
            block
            for block in blocks
            if id in block.state.executions and block.state.executions[id].status is execution.status
        )
        streams = [
            Stream(
                index,
                interval_of(phase),
                books.attempt_starts[id, index],
                started.deadline - chain.epoch,
                books.members[started.reference_timestamp],
            )
            for index, phase in enumerate(chain.state.workflows[execution.workflow_id].definition.phases)
            if phase.is_stream and (started := execution.phase(index).started) is not None
        ]
        yield Ended(id, chain.time_of(block), block.header.base_fee_wei or chain.ledger.base_fee_wei, streams)
