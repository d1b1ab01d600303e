"""Economic attackers who try to profit at others' expense: third parties, a schedule owner and an insurance buyer."""

import asyncio
from dataclasses import dataclass, replace
from random import Random

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.consumers import CRE_RECEIVER, contract_call
from hourglass.devtools.simulator.schedules import (
    EMITTER,
    ETHER,
    GWEI,
    MOVED_TOPIC,
    SimulatedSchedules,
    schedules_awaiting,
    start_call,
)
from hourglass.devtools.simulator.workflows import scheduled_workflow
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.cover_state import COVER, buyer_account_address
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import WorkflowId
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.starting_event import StartingEvent

INSURED_PAYLOAD = b"as agreed"
MAX_INSURED_WEI = ETHER
PREMIUM_BPS = 200
MAX_EARLY_START_S = 100.0
"""The maximum time between an attacker's start of an execution and the event that is supposed to have caused it.

The value exceeds the phase timeout, so the execution can fail before the event happens.
"""
MAX_UINT256 = 2**256 - 1


@dataclass(slots=True)
class EconomicAttackers:
    """Simulated attackers that try to profit at the expense of others. Each attacker has its own account. `services`
    holds the attacked schedules.
    """

    ledger: Ledger
    random: Random
    services: SimulatedSchedules
    insurable_workflow: WorkflowId
    """The workflow whose executions can be insured."""
    event_sender: Account
    owner: Account
    underwriter: Account
    insured: Account

    def offer_insurance(self) -> None:
        """Create the underwriter's insurance offer in the next block."""
        terms = self.insurable_workflow, keccak(INSURED_PAYLOAD), MAX_INSURED_WEI, PREMIUM_BPS
        self._call_insurance(self.underwriter, "offerFor", *terms, value_wei=10 * MAX_INSURED_WEI)

    # ── Third party ──

    async def start_before_event(self, force: float) -> None:
        """Start an execution for an event that has not happened yet, and emit the event later. By then, the execution
        may have failed.
        """
        word = self.services.unique_word()
        try:
            # The nonce gap keeps this transaction in the mempool until the gap is filled below.
            tx_hash = self.ledger.send(CallContract(EMITTER, word), self.event_sender, ahead=1)
        except ChainError:
            return
        event = StartingEvent(EMITTER, tx_hash, 0, (MOVED_TOPIC,), word)
        for address in schedules_awaiting(self.ledger, EMITTER):
            self.ledger.try_send(start_call(address, event), self.services.third_party)
        await asyncio.sleep(MAX_EARLY_START_S * force)
        self.ledger.try_send(CallContract(self.event_sender.address, b""), self.event_sender)

    def deliver_out_of_order(self, workflow: WorkflowId) -> None:
        """Start a third-party execution, and try to deliver certified results in reverse order."""
        payload = b"a stranger's %d" % self.random.getrandbits(32)
        fee = self._quote(workflow)
        self.ledger.try_send(ExecuteWorkflow(workflow, payload, fee), self.services.third_party)
        state = self.ledger.latest_block.state
        for number, (execution_id, execution) in reversed(list(enumerate(state.executions.items(), 1))):
            for index, phase in execution.phases.items():
                consumer = state.consumers.get((execution.workflow_id, index))
                if phase.completed is None or consumer is None or consumer.account != CRE_RECEIVER:
                    continue
                arguments = execution_id, index, number, phase.completed.result
                call = contract_call("Deliveries", DELIVERIES, "deliver", *arguments)
                self.ledger.try_send(call, self.services.third_party)

    # ── Schedule owner ──

    def evade_reimbursement(self) -> None:
        """Try to get executions started without reimbursing the aggregators' gas.

        The attacker creates schedules, and then drains their deposits, pauses them or limits their spending.
        """
        creator = self.services.owner.address
        workflow = scheduled_workflow().definition.name
        schedules = self.ledger.latest_block.state.schedules
        own_schedules = [
            address for address, schedule in schedules.items() if schedule.owner == self.owner.address
        ]
        limits = SpendingLimits(ETHER, 100 * GWEI)
        if not own_schedules:
            now = self.ledger.head.timestamp
            wanted = build_schedule("10s", payload=b"cheated", overlap="start")
            wanted = replace(wanted, ends_at=self.services.ends_at)
            self.ledger.try_send(
                build_create_call(SCHEDULES, creator, workflow, wanted, limits, now, ETHER), self.owner
            )
            event = ChainEvent(EMITTER, (MOVED_TOPIC,))
            self.ledger.try_send(
                build_create_for_events_call(SCHEDULES, creator, workflow, event, limits, ETHER), self.owner
            )
            return
        target = self.random.choice(own_schedules)
        zero_limits = SpendingLimits(0, 0, 0)
        function, *arguments = self.random.choice(
            (
                ("withdraw", MAX_UINT256),
                ("setPaused", not schedules[target].is_paused),
                ("setLimits", self.random.choice((limits, zero_limits)).as_tuple()),
            )
        )
        self.ledger.try_send(contract_call("TimedSchedule", target, function, *arguments), self.owner)
        self.ledger.try_send(CallContract(target, b"", self.random.choice((0, ETHER // 100))), self.owner)

    # ── Insurance buyer ──

    def attempt_insurance_fraud(self) -> None:
        """Buy insurance and try every action that might trigger a payout."""
        payload = self.random.choice((INSURED_PAYLOAD, INSURED_PAYLOAD, b"no handler takes this"))
        wanted = 0, self.random.randint(1, MAX_INSURED_WEI), payload
        price_wei = MAX_INSURED_WEI * PREMIUM_BPS // 10_000 + self._quote(self.insurable_workflow)
        self._call_insurance(self.insured, "start", *wanted, value_wei=price_wei)
        state = self.ledger.latest_block.state
        for execution_id in state.cover.covers:
            self._call_insurance(self.insured, "settle", execution_id)
            if (
                state.executions[execution_id].status is ExecutionStatus.RUNNING
                and self.random.random() < 0.2
            ):
                account = buyer_account_address(self.insured.address)
                self.ledger.try_send(
                    contract_call("CoverAccount", account, "cancel", execution_id), self.insured
                )
        self._call_insurance(self.insured, "withdraw")
        self._call_insurance(self.underwriter, "reduce", 0, MAX_INSURED_WEI)
        self._call_insurance(self.underwriter, "renew", 0)

    # ── Helpers ──

    def _quote(self, workflow: WorkflowId) -> int:
        state = self.ledger.latest_block.state
        return quote_start(state, state.workflows[workflow].definition)

    def _call_insurance(self, sender: Account, function: str, *arguments: object, value_wei: int = 0) -> None:
        call = contract_call("ExecutionCover", COVER, function, *arguments, value_wei=value_wei)
        self.ledger.try_send(call, sender)
