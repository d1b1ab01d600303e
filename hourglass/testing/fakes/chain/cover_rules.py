"""In-memory fake of the `ExecutionCover` insurance contract and its buyer accounts. No I/O.

The fake has no fee vault, and does not check which conditions and operators are insurable.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from hourglass.chain.calls import CallContract, CancelExecution, ExecuteWorkflow
from hourglass.chain.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.cover_state import COVER, Cover, CoverState, Offer, account_of
from hourglass.testing.fakes.chain.rules import refusal
from hourglass.testing.fakes.chain.transitions import Progress
from hourglass.workflow.events import WorkflowExecutionStarted
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

BASIS_POINTS = 10_000


@dataclass(slots=True)
class CoverCall:
    """One call of `ExecutionCover`, or of a buyer's account."""

    progress: Progress
    """The state changes of the current transaction."""
    perform: Callable[[Address, ExecuteWorkflow | CancelExecution], None]
    """Calls the state machine with the given sender."""

    def performed(self, call: CallContract) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        if call.to != COVER:
            self._by_an_account(call)
            return
        self._keep(balance_wei=self._own.balance_wei + call.value_wei)
        match load_contract("ExecutionCover").called(call.data):
            case "offerFor", (workflow_id, payload_hash, max_wei, premium_bps):
                workflow = self.progress.state.workflows.get(workflow_id)
                if workflow is None:
                    raise refusal("UnknownWorkflow", workflow_id)
                if not workflow.definition.execution_timeout_s:
                    raise refusal("NoDeadline", workflow_id)
                terms = self.progress.sender, WorkflowId(workflow_id), payload_hash, max_wei, premium_bps
                self._keep(offers=(*self._own.offers, Offer(*terms, free_wei=call.value_wei)))
            case "renew", (number,):
                self._offered(number, rests=False)
            case "reduce", (number, amount):
                free = self._own.offers[number].free_wei
                if amount > free:
                    raise refusal("TooMuch", free, amount)
                self._offered(number, free_wei=free - amount)
                self._owe(self.progress.sender, amount)
            case "start", (number, amount, payload):
                self._start(number, amount, payload, call.value_wei)
            case "buy", _:
                raise refusal("SoldAtTheStartOnly")
            case "settle", (execution_id,):
                self._settle(ExecutionId(execution_id))
            case "withdraw", ():
                amount = self._own.owed_wei.get(self.progress.sender, 0)
                self._owe(self.progress.sender, -amount)
                self._keep(balance_wei=self._own.balance_wei - amount)
            case function, _:
                raise ValueError(f"the in-memory fake of ExecutionCover does not implement {function}")

    def _by_an_account(self, call: CallContract) -> None:
        buyer = self._own.buyers[call.to]
        function, arguments = load_contract("CoverAccount").called(call.data)
        if self.progress.sender != buyer:
            raise refusal("NotAllowed", str(buyer).lower(), str(self.progress.sender).lower())
        if function != "cancel":
            raise ValueError(f"the in-memory fake of CoverAccount does not implement {function}")
        self.perform(call.to, CancelExecution(ExecutionId(arguments[0])))

    def _start(self, number: int, amount: int, payload: bytes, value_wei: int) -> None:
        offer, buyer = self._own.offers[number], self.progress.sender
        if keccak(payload) != offer.payload_hash:
            raise refusal("OtherPayload", offer.payload_hash, keccak(payload))
        if offer.rests:
            raise refusal("OfferRests", number)
        available = min(offer.free_wei, offer.most_wei - offer.covered_wei)
        if not 0 < amount <= available:
            raise refusal("TooMuch", available, amount)
        premium = -(-amount * offer.premium_bps // BASIS_POINTS)
        if value_wei < premium:
            raise refusal("OtherPremium", premium, value_wei)
        covered = offer.covered_wei + amount
        self._change(number, free_wei=offer.free_wei - amount, covered_wei=covered)
        self._owe(offer.underwriter, premium)
        account = account_of(buyer)
        self._keep(
            balance_wei=self._own.balance_wei - (value_wei - premium),
            buyers={**self._own.buyers, account: buyer},
        )
        self.perform(account, ExecuteWorkflow(offer.workflow_id, payload))
        started = next(
            event for event in reversed(self.progress.events) if isinstance(event, WorkflowExecutionStarted)
        )
        cover = Cover(buyer, number, amount)
        self._keep(covers={**self._own.covers, started.execution_id: cover})

    def _settle(self, execution_id: ExecutionId) -> None:
        cover = self._own.covers.get(execution_id)
        if cover is None or not cover.amount_wei:
            raise refusal("NothingCovered", execution_id)
        execution, deadline = (
            self.progress.execution(execution_id),
            self.progress.state.spans[execution_id].deadline,
        )
        is_running = execution.status is ExecutionStatus.RUNNING
        if is_running and self.progress.now <= (deadline or 0):
            raise refusal("NotOver", deadline)
        offer, amount = self._own.offers[cover.offer], cover.amount_wei
        has_failed = is_running or execution.status is ExecutionStatus.FAILED
        settled = replace(cover, amount_wei=0, paid_wei=amount if has_failed else 0)
        self._keep(covers={**self._own.covers, execution_id: settled})
        covered = offer.covered_wei - amount
        if has_failed:
            self._change(cover.offer, covered_wei=covered, rests=True)
            self._owe(cover.buyer, amount)
        else:
            self._change(cover.offer, covered_wei=covered, free_wei=offer.free_wei + amount)

    # ── Changes ───────────────────────────────────────────────────────────────────────────────────────

    def _offered(self, number: int, **changes: Any) -> None:
        """Update an offer. Reverts unless the sender is the offer's underwriter."""
        expected, actual = self._own.offers[number].underwriter, self.progress.sender
        if actual != expected:
            raise refusal("NotTheUnderwriter", str(expected).lower(), str(actual).lower())
        self._change(number, **changes)

    def _change(self, number: int, **changes: Any) -> None:
        offers = list(self._own.offers)
        offers[number] = replace(offers[number], **changes)
        self._keep(offers=tuple(offers))

    def _owe(self, account: Address, wei: int) -> None:
        owed = self._own.owed_wei
        self._keep(owed_wei={**owed, account: owed.get(account, 0) + wei})

    def _keep(self, **changes: Any) -> None:
        self.progress.state = replace(self.progress.state, cover=replace(self._own, **changes))

    @property
    def _own(self) -> CoverState:
        return self.progress.state.cover
