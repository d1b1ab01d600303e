"""Starts executions, emits events, approves phases and advances the clock of an in-memory network."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta
from typing import Any

from hourglass.certificate.digests import approval_digest
from hourglass.certificate.ecdsa import address_of
from hourglass.certificate.slots import phase_slot
from hourglass.chain.calls import CancelExecution, ExecuteWorkflow, Trigger
from hourglass.chain.tasks.values import TaskHash
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits, StartRejection
from hourglass.testing.argument_checks import BYTES, encode_payload, require_kind
from hourglass.testing.event_triggers import build_starting_log
from hourglass.testing.fakes.chain.calls import mock_approval
from hourglass.testing.fakes.chain.ledger import THIRD_PARTY
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.handlers import logged
from hourglass.testing.network_waits import NetworkWaits
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.conditions.trigger_encoding import decode as decode_condition
from hourglass.workflow.conditions.trigger_rules import build_trigger_data
from hourglass.workflow.definition import is_stream_metadata
from hourglass.workflow.encoding import abi_signatures
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.encoding.value_codecs import INT, Struct, encode_by_runtime_type
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId, OperatorSetId, to_address
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.schedules.terms import Overlap, Schedule
from hourglass.workflow.starting_event import (
    AwaitedResult,
    StartingEvent,
    encode_event_payload,
    encode_result_log_data,
)
from hourglass.workflow.streams.series import tick_schedule_of

DEFAULT_OPERATOR_SET = 1
UNLIMITED_WEI = 2**63
ADMIN = Account(address_of(b"\x11" * WORD_BYTES), b"\x11" * WORD_BYTES)
"""The fake chain's admin account, which registers and executes workflows."""


class NetworkActions(NetworkWaits):
    """The methods of `MemoryNetwork` that change the chain or the nodes."""

    __slots__ = ()

    async def execute(self, payload: bytes | Struct = b"") -> ExecutionId:
        """Start an execution of the workflow.

        Args:
            payload: The execution's input, which handlers read as `ctx.payload`.

        Returns:
            The ID of the new execution.
        """
        sender = TransactionSender(self.chain, ADMIN)
        receipt = await sender.send(ExecuteWorkflow(self.workflow_id, encode_payload(payload)))
        (started,) = receipt.started_executions
        if self.ledger.latest_block.state.forwarders:
            self.ledger.mine()  # The first tick reads the start block, and a forwarder needs that block's hash.
        return started

    async def execute_after(self, awaited: AwaitedResult, result: object) -> ExecutionId:
        """Start an execution as if another workflow had just produced a result. Use this to test a `Workflow.after`
        rule.

        Args:
            awaited: The value that `Workflow.after` returned.
            result: The other workflow's result.

        Returns:
            The ID of the new execution.

        Raises:
            ValueError: The rule belongs to another workflow, or the result is too long.
        """
        require_kind("awaited", awaited, AwaitedResult, "the rule that `Workflow.after` returned")
        if self._workflow.runs_by_itself and awaited not in self._workflow.awaited_results:
            raise ValueError(
                f"{self._workflow.name!r} does not start after phase {awaited.phase!r} of {awaited.workflow!r}: pass "
                "the rule that its own `after` returned"
            )
        if len(encoded := encode_by_runtime_type(result)) > MAX_RESULT_BYTES:
            raise ValueError(
                f"the result has {len(encoded):,} bytes, but a phase can return at most {MAX_RESULT_BYTES:,}"
            )
        event = awaited.event(ADMIN.address, self.chain.state_machine)
        return await self._execute_for_event(event.emitter, event.topics, encode_result_log_data(encoded))

    async def execute_on(
        self,
        emitter: Contract | Address | str,
        event: abi_signatures.EventLike,
        *arguments: Any,
        sender: Address | str | None = None,
    ) -> ExecutionId:
        """Emit a contract event and start an execution for the event, as an event schedule would.

        The event must match one of the workflow's `on_event` rules, with its filters and `at_least`. A workflow without
        any `on_event`, `every` or `after` takes every event. Funds and daily limits are not simulated.

        Args:
            emitter: The address of the contract that emits the event.
            event: The event signature, such as `"Transfer(address,address,uint256)"`.
            *arguments: The event's arguments.
            sender: The sender of the event's transaction, which `ctx.chain.transaction` returns. Defaults to an
                unrelated account.

        Returns:
            The ID of the new execution.

        Raises:
            ValueError: The arguments do not match the signature, or the event would start no execution because it
                matches no rule or is too long. Nothing is emitted then.
        """
        signature = abi_signatures.parse_event_signature(event)
        log = build_starting_log(self._workflow, to_address(emitter), signature, arguments)
        return await self._execute_for_event(log.emitter, log.topics, log.data, _parse_sender(sender))

    async def run_schedule(self, schedule: Schedule, span: timedelta) -> AsyncIterator[ExecutionId]:
        """Create a schedule and fast-forward the chain's clock through the schedule's occurrences.

        The clock advances each time the caller requests the next execution, so simulating a month takes seconds. If the
        previous execution is still running, the schedule's `overlap` policy applies.

        Args:
            schedule: The schedule to create for the workflow.
            span: How much chain time to simulate.

        Yields:
            The ID of each execution that the schedule starts.

        Raises:
            RuntimeError: The schedule could not start a due execution.
        """
        require_kind("schedule", schedule, Schedule, "the schedule that `Workflow.every` returned")
        require_kind("span", span, timedelta, "a timedelta")
        name = self.ledger.latest_block.state.workflows[self.workflow_id].definition.name
        schedules = MemorySchedules(self.chain)
        sender = TransactionSender(self.chain, ADMIN)
        now = self.ledger.head.timestamp
        limits = SpendingLimits(UNLIMITED_WEI, UNLIMITED_WEI, schedule.runs)
        await sender.send(
            build_create_call(SCHEDULES, ADMIN.address, name, schedule, limits, now, UNLIMITED_WEI)
        )
        previous_execution = None
        after_skip = 0  # a skip sends no transaction, so the contract still reports the skipped occurrence
        while True:
            overview = (await schedules.list_timed_overviews())[-1]
            if overview.next_at is None:
                return
            due_at = max(overview.next_at, after_skip)
            if due_at > now + span.total_seconds():
                return
            self._advance_clock_to(due_at)
            if schedule.overlap is Overlap.WAIT and previous_execution is not None:
                await self.ended(previous_execution)
            ready = await schedules.prepare_start(Occurrence(overview.schedule, due_at), ADMIN.address)
            if isinstance(ready, StartRejection):
                if ready.skip is None:
                    raise RuntimeError(f"The schedule could not start an execution: {ready.detail}.")
                after_skip = ready.skip.next_at
                continue
            for started in (await sender.send(ready)).started_executions:
                previous_execution = started
                yield started

    async def run_out(self, execution: ExecutionId, phase: Phase[Any]) -> None:
        """Fast-forward the chain's clock to the last tick of a running stream.

        A stream with `until` then ends without an alarm, unless its handler reports one in that tick.

        Args:
            execution: The execution ID.
            phase: The stream's phase.

        Raises:
            ValueError: The phase is not a running stream.
        """
        self._check_phase(execution, phase)
        view = await self.chain.phase(execution, phase.index)
        if view is None or view.status is not PhaseStatus.ACTIVE or not is_stream_metadata(phase.metadata):
            raise ValueError(f"phase {phase.name!r} is not a running stream")
        schedule = tick_schedule_of(phase.metadata, view.started_at, view.deadline)
        self._advance_clock_to(schedule.due_time(schedule.tick_count))

    def log(
        self,
        emitter: Contract | Address | str,
        event: abi_signatures.EventLike,
        *arguments: Any,
        sender: Address | str | None = None,
    ) -> None:
        """Emit a contract event in a new block: `network.log(TOKEN, "Paid(address,uint256)", ALICE, 5)`.

        Args:
            emitter: The address of the contract that emits the event.
            event: The event signature. If no parameter is marked `indexed`, the first three are indexed.
            *arguments: The event's arguments.
            sender: The sender of the event's transaction. Defaults to an unrelated account.

        Raises:
            ValueError: The arguments do not match the signature.
        """
        seen_event = logged(emitter, event, *arguments)
        self.ledger.emit_log(seen_event.emitter, seen_event.topics, seen_event.data, _parse_sender(sender))

    def create_task(
        self, payload: bytes, operator_set: int = DEFAULT_OPERATOR_SET, sla_s: int = 120
    ) -> TaskHash:
        """Create a TaskMailbox task.

        Args:
            payload: The task's input.
            operator_set: The number of the AVS's operator set that executes the task.
            sla_s: Seconds until the task expires.

        Returns:
            The task hash.

        Raises:
            RevertedError: The TaskMailbox reverted.
        """
        require_kind("payload", payload, BYTES, "bytes")
        require_kind("operator_set", operator_set, int, "an operator set's number")
        require_kind("sla_s", sla_s, int, "a whole number of seconds")
        return self.ledger.create_task(OperatorSetId(self.ledger.home.avs, operator_set), payload, sla_s)

    async def trigger(self, execution: ExecutionId, phase: Phase[Any], data: bytes = b"") -> None:
        """Trigger a waiting conditional phase, acting as an authorized trigger source.

        Args:
            execution: The execution ID.
            phase: The phase to trigger.
            data: The trigger data against which the contract evaluates the condition.

        Raises:
            RevertedError: The contract reverted, for example because the condition is not met.
        """
        self._check_phase(execution, phase)
        require_kind("data", data, BYTES, "the encoded trigger data, as bytes")
        await TransactionSender(self.chain, ADMIN).send(Trigger(execution, phase.index, data))

    async def approve(
        self, execution: ExecutionId, phase: Phase[Any], *approvers: Address | str, value: int | None = None
    ) -> None:
        """Trigger a waiting phase with simulated approvals. The approvers' private keys are not needed.

        Args:
            execution: The execution ID.
            phase: The phase whose condition requires approvals.
            *approvers: The addresses of the approving accounts.
            value: The price or value to compare, if the condition contains a comparison.

        Raises:
            ValueError: The phase has not started.
            RevertedError: The contract reverted, for example because there are too few approvals.
        """
        self._check_phase(execution, phase)
        require_kind("value", value, int | None, "an integer")
        started = self._phase_state(execution, phase.index).started
        if started is None:
            raise ValueError(f"phase {phase.name!r} has not started")
        digest = approval_digest(phase_slot(self.chain.chain_id, self.chain.state_machine, started))
        approvals = {mock_approval(digest, approver): approver for approver in map(to_address, approvers)}
        workflow = self.ledger.latest_block.state.workflows[self.workflow_id]
        defined = workflow.definition.phases[phase.index]
        data = build_trigger_data(
            decode_condition(defined.trigger_condition, defined.dependencies),
            None if value is None else INT.encode(value),
            tuple(approvals),
            lambda _: None,
            approvals.get,
        )
        await self.trigger(execution, phase, data)

    async def cancel(self, execution: ExecutionId) -> None:
        """Cancel an execution, acting as its initiator.

        Args:
            execution: The execution ID.

        Raises:
            RevertedError: The execution is not running, or a schedule started it.
        """
        self._check_execution(execution)
        await TransactionSender(self.chain, ADMIN).send(CancelExecution(execution))

    async def restart_aggregators(self) -> None:
        """Restart all aggregators. They keep their keys and lose their in-memory state."""
        for task in self.aggregators:
            task.cancel()
        await asyncio.gather(*self.aggregators, return_exceptions=True)
        self.aggregator_nodes.clear()
        self.aggregators = [start() for start in self._aggregator_starts]

    def _advance_clock_to(self, moment: int) -> None:
        """Advance the chain's clock to the given Unix time.

        The agents record a heartbeat on the way. Otherwise they would consider their journals outdated and refuse to
        sign.
        """
        # After hours of inactivity, a journal only permits signing for phases that start after its next heartbeat.
        self.ledger.advance(max(1, moment - 2 - self.ledger.head.timestamp))
        for signer in self._signers:
            signer.record_heartbeat(self.ledger.head.timestamp)
        self.ledger.advance(2)

    async def _execute_for_event(
        self, emitter: Address, topics: Sequence[bytes], data: bytes, sender: Address = THIRD_PARTY
    ) -> ExecutionId:
        self.ledger.emit_log(emitter, topics, data, sender)
        (log,) = self.ledger.latest_block.logs
        return await self.execute(
            encode_event_payload(StartingEvent(log.emitter, log.tx_hash, 0, log.topics, data))
        )


def _parse_sender(sender: Address | str | None) -> Address:
    return THIRD_PARTY if sender is None else to_address(sender)
