"""Rebuilds who paid what from a chain's transactions and logs, without the fee contracts' own records."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.recounts import StreamId
from hourglass.extensions.fees.earlier.meter import Period
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.fee_state import METER, VAULT
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock, PooledTransaction
from hourglass.testing.fakes.chain.schedule_state import RENEWALS
from hourglass.workflow.identifiers import Address, ExecutionId


class Payment(NamedTuple):
    """A credit from an execution's stream deposit."""

    function: str
    """The meter's function that made the credit."""
    stream: StreamId | None
    account: Address
    amount: int


class Renewal(NamedTuple):
    """A `Renewed` event."""

    account: Address
    at: int
    execution: ExecutionId
    table: int
    spent_wei: int


@dataclass(slots=True)
class Books:
    """The payments on a chain, from its first block to some head."""

    paid_in_wei: int = 0
    """The ether that accounts sent to the state machine and to renewal accounts."""
    paid_out_wei: int = 0
    deposits: dict[ExecutionId, int] = field(default_factory=dict)
    payments: dict[ExecutionId, list[Payment]] = field(default_factory=lambda: defaultdict(list))
    periods: dict[StreamId, list[Period]] = field(default_factory=lambda: defaultdict(list))
    """The settled periods in order, with their corrections applied."""
    corrections: int = 0
    closes: Counter[ExecutionId] = field(default_factory=Counter)
    renewals: list[Renewal] = field(default_factory=list)

    @classmethod
    def read(cls, ledger: Ledger, head: int) -> Books:
        """Read the ledger's blocks up to number `head`."""
        books = cls()
        for mined in filter(None, map(ledger.get_block, range(head + 1))):
            for transaction, receipt in zip(mined.transactions, mined.receipts, strict=True):
                if receipt.succeeded:
                    books._add_transaction(mined, transaction)
        return books

    def _add_transaction(self, mined: MinedBlock, transaction: PooledTransaction) -> None:
        call = transaction.call
        to = call.to if isinstance(call, CallContract) else None
        is_renewal_call = to == RENEWALS or to in mined.state.renewal_accounts
        if isinstance(call, CallContract) and to == METER:
            self._add_meter_call(mined, transaction, call.data)
        elif isinstance(call, ExecuteWorkflow) or (isinstance(call, CallContract) and is_renewal_call):
            is_at_cost = any(_events(mined, transaction, "AtCostVault", AT_COST_VAULT, "Locked"))
            self.paid_in_wei += 0 if is_at_cost else call.value_wei
            for opened in _events(mined, transaction, "StreamMeter", METER, "BillOpened"):
                self.deposits[opened["executionId"]] = opened["deposit"]
            if to is not None:
                for renewed in _events(mined, transaction, "RenewalAccount", to, "Renewed"):
                    self._add_renewal(mined, to, renewed)

    def _add_renewal(self, mined: MinedBlock, account: Address, renewed: dict[str, Any]) -> None:
        execution = renewed["executionId"]
        spent_wei = renewed["spent"]
        self.renewals.append(
            Renewal(account, mined.header.timestamp, execution, renewed["referenceTimestamp"], spent_wei)
        )
        if execution in mined.state.at_cost.escrows:
            return  # The account's sponsor has paid.
        workflow = mined.state.workflows[mined.state.executions[execution].workflow_id]
        # An execution with a deposit also pays one wei for each phase.
        deposit = self.deposits.get(execution, 0)
        self.paid_out_wei += spent_wei - (deposit and deposit + len(workflow.definition.phases))

    def _add_meter_call(self, mined: MinedBlock, transaction: PooledTransaction, data: bytes) -> None:
        function, (subject, *_) = load_contract("StreamMeter").decode_call(data)
        if function in ("setRate", "setRateWithTickFee"):
            return
        stream = None if function == "close" else StreamId(*subject)
        execution = subject if stream is None else stream.execution
        self.payments[execution] += (
            Payment(function, stream, credited["account"], credited["amount"])
            for credited in _events(mined, transaction, "StreamFeeVault", VAULT, "Credited")
        )
        if stream is None:
            self.closes[execution] += 1
            return
        periods = self.periods[stream]
        for reported in _events(mined, transaction, "StreamMeter", METER, "PeriodReported"):
            period = Period(*reported["period"])
            if function == "settle":
                periods.append(period)
            else:
                periods[:] = (period if known.last_tick == period.last_tick else known for known in periods)
                self.corrections += 1


def _events(
    mined: MinedBlock, transaction: PooledTransaction, contract: str, emitter: Address, name: str
) -> Iterator[dict[str, Any]]:
    """Yield the fields of each event with this name that a transaction logged."""
    abi = load_contract(contract)
    wanted = transaction.tx_hash, emitter, abi.event_topic(name)
    for log in mined.logs:
        if (log.tx_hash, log.emitter, log.topics[0]) == wanted and (
            event := abi.event(list(log.topics), log.data)
        ):
            yield event[1]
