"""Decides from the chain whether a phase that has missed its deadline still waits for an owed call's delivery."""

from dataclasses import dataclass

from aggregator.attempt.terms import AttemptContext
from hourglass.chain.executions.authorization import Accounts
from hourglass.chain.executions.objections import Objections
from hourglass.chain.executions.successors import may_get_successor
from hourglass.chain.port import Block, Chain, ExecutionView
from hourglass.workflow.conditions.forms import NEVER
from hourglass.workflow.conditions.lapsing import can_lapse, has_negated_wait, read_lifetimes
from hourglass.workflow.conditions.stored_waits import is_open_ended_wait, wait_of
from hourglass.workflow.conditions.trigger_conditions import (
    Condition,
    ResultDelivered,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import map_leaves
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import FailurePolicy, WorkflowDefinition
from hourglass.workflow.identifiers import PhaseIndex

LOCKED_S = 3_600
"""The age from which a waiting execution is ended if it can be resumed. It locks a part of its owner's budget, and a
resume waits for the delivery without a lock.
"""


@dataclass(slots=True)
class DeliveryWait:
    """One attempt's wait. Every coroutine may raise ChainError."""

    chain: Chain
    accounts: Accounts
    definition: WorkflowDefinition
    execution: ExecutionView
    terms: AttemptContext
    _number: int | None = None
    _judged_at: int = 0

    async def is_pending(self) -> bool:
        """Return True while the timeout must wait for a delivery. Another attempt would only wait again."""
        phase = self.terms.phase
        if (wait := wait_of(phase)) is None or has_negated_wait(wait.condition):
            return False  # A negated part may end the window before the delivery comes.
        results = self.terms.dependency_results
        lifetimes = read_lifetimes(results)
        head = await self.chain.head()
        missing = [
            leaf
            for leaf in leaves_of(wait.condition)
            if isinstance(leaf, ResultDelivered)
            and leaf.chain_id is None
            and dict(results).get(leaf.phase_index)  # Operators await no delivery of an empty result.
            and (is_open_ended_wait(phase) or not can_lapse(leaf, lifetimes))
            and not await self._is_delivered(leaf.phase_index, head)
        ]

        def settle(leaf: Condition) -> Condition:
            return NEVER if leaf in missing else leaf

        outcome = evaluate_from_results(map_leaves(wait.condition, settle), results)
        return bool(missing) and outcome is False and not await self._is_left_to_resume(head)

    async def _is_delivered(self, index: PhaseIndex, head: Block) -> bool:
        if self._number is None:
            self._number = await self.accounts.get_execution_number(self.execution.execution_id)
        for member in self.definition.fallback_chain(index):
            if await self.accounts.is_delivered_at((self.execution.workflow_id, member), self._number, head):
                return True
        return False

    async def _is_left_to_resume(self, head: Block) -> bool:
        """Return True if the execution has waited long enough, and its failure would cost the event nothing."""
        if (
            self.terms.phase.options.on_failure is not FailurePolicy.FAIL_EXECUTION
            or head.timestamp < max(self.execution.started_at, self._judged_at) + LOCKED_S
        ):
            return False
        execution = await self.chain.execution(self.execution.execution_id) or self.execution
        objections = Objections(self.chain, self.accounts, may_cancel=True)
        is_resumable = (
            await may_get_successor(self.chain, self.accounts, execution)
            and not await self._has_other_open_phase(execution)
            and (
                (objection := await objections.object_to_automatic_resume(execution)) is None
                or not objection.is_final
            )
        )
        # The objections search logs, so a refusal is not judged again at every poll.
        self._judged_at = 0 if is_resumable else head.timestamp
        return is_resumable

    async def _has_other_open_phase(self, execution: ExecutionView) -> bool:
        """Return True if the failure would end other work. Waits for a delivery lose nothing by that."""
        for index, phase in enumerate(self.definition.phases):
            if index not in execution.resolved and not is_open_ended_wait(phase):
                view = await self.chain.phase(execution.execution_id, PhaseIndex(index))
                if view is not None and view.started_at:
                    return True
        return False
