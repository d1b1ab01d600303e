"""Reads the books of a life from the blocks of the real contracts."""

from collections import defaultdict
from contextlib import suppress

from hourglass.avs.deployment import MACHINE
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_chain_log, decode_event
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.pools import Pool
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.testing.life.units import EPOCH
from hourglass.workflow.execution import events as steps
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.streams.series import interval_of
from life import bill, oracle, pay
from life.books import Books, Ended, Entry, Sent, Stream, sum_withdrawals
from life.chain import now
from life.launch import BLOCK_S, MINUTE
from life.real.contracts import view_vault, wake_at

UNMETERED_GAS = 20_000
CALLED_CONTRACTS = (
    MACHINE,
    "AtCostVault",
    "Deliveries",
    BN254_VERIFIER,
    "GasDeposits",
    "TimedSchedule",
    "EventSchedule",
)
KINDS = {
    "submit": "SubmitPhaseResult",
    "batch": "Batch",
    "deliver": "DeliverResult",
    "refresh": "RefreshTable",
    "timeOut": "CheckPhaseTimeout",
    "recount": "Recount",
    "refund": "Refund",
    "seal": "SealPool",
    "payOut": "PayOut",
    "correct": "CorrectAbsences",
    "forfeit": "ForfeitShares",
}
"""The kinds of transactions that `bill.py` knows, by the start of their functions' names."""


class Records:
    def __init__(self, world, truth, log):
        self.world = world
        self.books = Books(EPOCH, 0, truth.periods, truth.absent_periods, truth.rotated_at, UNMETERED_GAS)
        self.books.members = truth.tables.members
        self.rival_starts = []
        """The times of the blocks with more than one start."""
        self._truth = truth
        self._log = log
        self._next_block = 1
        self._streams = defaultdict(dict)
        self._tables = {}
        self._due_since = {}
        stage = world.stage
        self._people = {world.avs.neighbour.address, *(account.address for account in stage.accounts)}

    def read_launch(self):
        """Read the blocks so far, in which operators have registered themselves."""
        self.read_new_blocks()
        self.books.sent.clear()

    def read_new_blocks(self):
        ledger = self.world.reads.ledger
        head = ledger.blocks.head - ledger.is_head_orphaned
        for number in ledger.blocks.mined_between(self._next_block, head):
            self._read_block(number)
        self._next_block = head + 1

    def read_dues(self):
        """Record the refunds and payouts that are due, and were so at a reading `pay.GRACE_S` ago."""
        books = self.books
        earnings = [view_vault(self.world, "earningsOf", table) for table in self._tables.values()]
        books.pools = [
            Pool(*pool) for open_pool, set_aside, *_ in earnings for pool in (open_pool, set_aside)
        ]
        returned = {entry.fields["executionId"] for entry in books.entries_named("EscrowReturned")}
        pending = {
            entry.fields["executionId"]: entry.fields["dueAt"]
            for entry in books.entries_named("RefundPending")
        }
        due = set(pay.due_times((time for id, time in pending.items() if id not in returned), books.pools))
        self._due_since = {time: self._due_since.get(time, max(now(), time - EPOCH)) for time in due}
        books.overdue |= {time for time, since in self._due_since.items() if now() > since + pay.GRACE_S}

    def close(self):
        """Return the books at the life's end."""
        self.read_new_blocks()
        self.read_dues()
        self.books.end = int(now())
        for entry in self.books.entries_named("AbsencesReported"):
            report = entry.fields["report"]
            is_open, missed_bps = view_vault(self.world, "absencesOf", report)
            operators = (operator for _, operator, *_ in report[-1])
            self.books.reports[entry.fields["reportId"]] = (
                is_open,
                dict(zip(operators, missed_bps, strict=True)),
            )
        return self.books

    def _read_block(self, number):
        evm = self.world.stage.evm
        block = evm.request("eth_getBlockByNumber", hex(number), True)
        time = number * BLOCK_S
        base_fee_wei = int(block["baseFeePerGas"], 16)
        starts = 0
        receipts = evm.request("eth_getBlockReceipts", hex(number))
        for transaction, receipt in zip(block["transactions"], receipts, strict=True):
            events = self._read_steps(receipt, time, base_fee_wei)
            starts += sum(isinstance(event, steps.WorkflowExecutionStarted) for event in events)
            entries = self._read_entries(receipt, time)
            if Address.parse(receipt["from"]) not in self._people:
                self._read_sent(transaction, receipt, time, base_fee_wei, events, entries)
        if starts > 1:
            self.rival_starts.append(time)

    def _read_steps(self, receipt, time, base_fee_wei):
        machine = self.world.avs.deployment.state_machine
        logs = (log for log in receipt["logs"] if Address.parse(log["address"]) == machine)
        events = [logged.event for log in logs if (logged := decode_event(load_contract(MACHINE), log))]
        for event in events:
            match event:
                case steps.PhaseStarted():
                    self._record_attempt(event, time)
                case steps.PhaseCompleted():
                    self._truth.record_result()
                case steps.WorkflowCompleted() | steps.WorkflowFailed() | steps.WorkflowCancelled():
                    streams = list(self._streams.pop(event.execution_id, {}).values())
                    self.books.ended.append(Ended(event.execution_id, time, base_fee_wei, streams))
                    if any(self._may_need_recount(stream) for stream in streams):
                        wake_at(self.world, time + 2 * MINUTE)  # A backup's turn comes after the leader's.
        return events

    def _may_need_recount(self, stream):
        return any(
            end > stream.start
            for _, end in self.books.periods_of(oracle.NODE_DOWN, oracle.OPERATOR_GONE, *bill.WITHOUT_TICKS)
        )

    def _record_attempt(self, event, time):
        id = event.execution_id
        index = event.phase_index
        self.books.attempt_starts[id, index] = time
        if (execution := self.world.history.executions.get(id)) is None:
            return
        if (phase := self.world.setting.project.definitions[execution.workflow].phases[index]).is_stream:
            members = self.books.members[event.reference_timestamp]
            self._streams[id][index] = Stream(
                index, interval_of(phase), time, event.deadline - EPOCH, members
            )

    def _read_entries(self, receipt, time):
        origin = bytes.fromhex(receipt["transactionHash"][2:]), Address.parse(receipt["from"])
        events = find_events(receipt, "AtCostVault", self.world.avs.deployment.fee_vault)
        entries = [Entry(name, fields, time, *origin) for name, fields in events]
        for name, fields in events:
            if name == "PoolOpened":
                self._tables[fields["pool"]] = fields["table"]
            elif name == "RefundPending":
                wake_at(self.world, fields["dueAt"] - EPOCH)
        self.books.entries += entries
        return entries

    def _read_sent(self, transaction, receipt, time, base_fee_wei, events, entries):
        sender = Address.parse(receipt["from"])
        to = Address.parse(receipt["to"] or str(ZERO_ADDRESS))
        kind, arguments = decode_kind(bytes.fromhex(transaction["input"][2:]))
        repaid_wei = None if to == GAS_DEPOSITS else sum_withdrawals(entries, sender)
        for name, fields in find_events(receipt, BN254_VERIFIER, self.world.avs.deployment.operator_table):
            if name == "GasReimbursed":
                # Work depends on a refresh, so an aggregator pays what the verifier cannot.
                repaid_wei = fields["paid"] if fields["paid"] == fields["cost"] else None
        results = sum(isinstance(event, steps.PhaseCompleted) for event in events)
        sent = Sent(
            time,
            bytes.fromhex(receipt["transactionHash"][2:]),
            sender,
            kind,
            int(receipt["gasUsed"], 16),
            int(receipt["effectiveGasPrice"], 16),
            base_fee_wei,
            repaid_wei,
            has_reverted=receipt["status"] != "0x1" or (kind == "Batch" and results < len(arguments[0])),
            is_cancellation=to in (sender, ZERO_ADDRESS),
            is_to_self=to == sender,
        )
        self.books.sent.append(sent)
        names = ", ".join(type(event).__name__ for event in events)
        self._log(f"  block: {kind}{' (wasted)' * sent.is_wasted} from {str(sender)[:6]} → {names}")


def find_events(receipt, contract, address):
    """Return the name and the fields of each event of one contract."""
    logs = (log for log in map(decode_chain_log, receipt["logs"]) if log.emitter == address)
    return [event for log in logs if (event := load_contract(contract).event(list(log.topics), log.data))]


def decode_kind(data):
    """Return a transaction's kind and its arguments."""
    for contract in CALLED_CONTRACTS:
        with suppress(ValueError, KeyError):
            function, arguments = load_contract(contract).decode_call(data)
            return next(
                (kind for start, kind in KINDS.items() if function.startswith(start)), function
            ), arguments
    return f"call of 0x{data[:4].hex()}", ()
