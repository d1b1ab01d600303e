"""In-memory fake of the `ExecutionCover` insurance contract and its buyer accounts. No I/O.

The fake does not check which conditions are insurable.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from hourglass.certificate.table_rule import table_lifetime
from hourglass.chain.calls import CallContract, CancelExecution, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.testing.fakes.chain.cover_state import COVER, Cover, CoverState, Offer, buyer_account_address
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.rules import latest_table, revert_error
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, CurveType, ExecutionId, PhaseIndex, WorkflowId

BASIS_POINTS = 10_000


@dataclass(slots=True)
class CoverCall:
    """One call of `ExecutionCover`, or of a buyer's account."""

    progress: CallState
    perform: Callable[[Address, ExecuteWorkflow | CancelExecution], None]
    """Calls the state machine with the given sender."""

    def execute(self, call: CallContract) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        if call.to != COVER:
            self._execute_account_call(call)
            return
        self._update_state(balance_wei=self._cover_state.balance_wei + call.value_wei)
        match load_contract("ExecutionCover").decode_call(call.data):
            case "offerFor", (workflow_id, payload_hash, max_wei, premium_bps):
                workflow = self.progress.state.workflows.get(workflow_id)
                if workflow is None:
                    raise revert_error("UnknownWorkflow", workflow_id)
                if not workflow.definition.execution_timeout_s:
                    raise revert_error("NoDeadline", workflow_id)
                for index, phase in enumerate(workflow.definition.phases):
                    if phase.is_stream:
                        raise revert_error("StreamNotCovered", workflow_id, index)
                terms = self.progress.sender, WorkflowId(workflow_id), payload_hash, max_wei, premium_bps
                self._update_state(offers=(*self._cover_state.offers, Offer(*terms, free_wei=call.value_wei)))
            case "renew", (number,):
                self._update_own_offer(number, is_suspended=False)
            case "reduce", (number, amount):
                free = self._cover_state.offers[number].free_wei
                if amount > free:
                    raise revert_error("TooMuch", free, amount)
                self._update_own_offer(number, free_wei=free - amount)
                self._credit(self.progress.sender, amount)
            case "start", (number, amount, payload):
                self._start(number, amount, payload, call.value_wei)
            case "buy", _:
                raise revert_error("SoldAtTheStartOnly")
            case "settle", (execution_id,):
                self._settle(ExecutionId(execution_id))
            case "withdraw", ():
                amount = self._cover_state.owed_wei.get(self.progress.sender, 0)
                self._credit(self.progress.sender, -amount)
                self._update_state(balance_wei=self._cover_state.balance_wei - amount)
            case function, _:
                raise ValueError(f"the in-memory fake of ExecutionCover does not implement {function}")

    def _execute_account_call(self, call: CallContract) -> None:
        buyer = self._cover_state.buyers[call.to]
        function, arguments = load_contract("CoverAccount").decode_call(call.data)
        if self.progress.sender != buyer:
            raise revert_error("NotAllowed", str(buyer).lower(), str(self.progress.sender).lower())
        if function != "cancel":
            raise ValueError(f"the in-memory fake of CoverAccount does not implement {function}")
        self.perform(call.to, CancelExecution(ExecutionId(arguments[0])))

    def _start(self, number: int, amount: int, payload: bytes, value_wei: int) -> None:
        offer = self._cover_state.offers[number]
        buyer = self.progress.sender
        if keccak(payload) != offer.payload_hash:
            raise revert_error("OtherPayload", offer.payload_hash, keccak(payload))
        if offer.is_suspended:
            raise revert_error("OfferRests", number)
        available = min(offer.free_wei, offer.max_wei - offer.covered_wei)
        if not 0 < amount <= available:
            raise revert_error("TooMuch", available, amount)
        premium = -(-amount * offer.premium_bps // BASIS_POINTS)
        if value_wei < premium:
            raise revert_error("OtherPremium", premium, value_wei)
        covered = offer.covered_wei + amount
        self._update_offer(number, free_wei=offer.free_wei - amount, covered_wei=covered)
        self._credit(offer.underwriter, premium)
        account = buyer_account_address(buyer)
        self._update_state(
            balance_wei=self._cover_state.balance_wei - (value_wei - premium),
            buyers={**self._cover_state.buyers, account: buyer},
        )
        state = self.progress.state
        fee = min(value_wei - premium, quote_start(state, state.workflows[offer.workflow_id].definition))
        self.perform(account, ExecuteWorkflow(offer.workflow_id, payload, fee))
        started = next(
            event for event in reversed(self.progress.events) if isinstance(event, WorkflowExecutionStarted)
        )
        self._require_operators_until_deadline(offer.workflow_id, started.execution_id)
        cover = Cover(buyer, number, amount)
        self._update_state(covers={**self._cover_state.covers, started.execution_id: cover})

    def _require_operators_until_deadline(self, workflow_id: WorkflowId, execution_id: ExecutionId) -> None:
        state = self.progress.state
        workflow = state.workflows[workflow_id]
        deadline = state.execution_periods[execution_id].deadline or 0
        for index, phase in enumerate(workflow.definition.phases):
            table = latest_table(state, workflow.operator_set(PhaseIndex(index)), phase.required_stake)
            lifetime_s = table_lifetime(table.max_staleness_s, state.max_table_age_s)
            ends = [table.reference_timestamp + lifetime_s] if lifetime_s else []
            ends += [state.bn254_end] if state.bn254_end and table.curve is CurveType.BN254 else []
            if ends and min(ends) < deadline:
                raise revert_error("OperatorsEndEarly", index, min(ends), deadline)

    def _settle(self, execution_id: ExecutionId) -> None:
        cover = self._cover_state.covers.get(execution_id)
        if cover is None or not cover.amount_wei:
            raise revert_error("NothingCovered", execution_id)
        execution = self.progress.execution(execution_id)
        deadline = self.progress.state.execution_periods[execution_id].deadline
        is_running = execution.status is ExecutionStatus.RUNNING
        if is_running and self.progress.now <= (deadline or 0):
            raise revert_error("NotOver", deadline)
        offer = self._cover_state.offers[cover.offer]
        amount = cover.amount_wei
        has_failed = is_running or execution.status is ExecutionStatus.FAILED
        settled = replace(cover, amount_wei=0, paid_wei=amount if has_failed else 0)
        self._update_state(covers={**self._cover_state.covers, execution_id: settled})
        covered = offer.covered_wei - amount
        if has_failed:
            self._update_offer(cover.offer, covered_wei=covered, is_suspended=True)
            self._credit(cover.buyer, amount)
        else:
            self._update_offer(cover.offer, covered_wei=covered, free_wei=offer.free_wei + amount)

    # ── Changes ───────────────────────────────────────────────────────────────────────────────────────

    def _update_own_offer(self, number: int, **changes: Any) -> None:
        expected = self._cover_state.offers[number].underwriter
        actual = self.progress.sender
        if actual != expected:
            raise revert_error("NotTheUnderwriter", str(expected).lower(), str(actual).lower())
        self._update_offer(number, **changes)

    def _update_offer(self, number: int, **changes: Any) -> None:
        offers = list(self._cover_state.offers)
        offers[number] = replace(offers[number], **changes)
        self._update_state(offers=tuple(offers))

    def _credit(self, account: Address, wei: int) -> None:
        owed = self._cover_state.owed_wei
        self._update_state(owed_wei={**owed, account: owed.get(account, 0) + wei})

    def _update_state(self, **changes: Any) -> None:
        self.progress.state = replace(self.progress.state, cover=replace(self._cover_state, **changes))

    @property
    def _cover_state(self) -> CoverState:
        return self.progress.state.cover
