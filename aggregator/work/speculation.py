"""Speculative execution: runs phases before they start on-chain, so that several phases complete in one block.

A certificate determines which phases the contract will start next. The aggregator simulates that (the forecast),
operators sign those phases immediately, and the execution's certificates are submitted in order in one transaction:

    certificate ─▶ phases_after ─▶ a session for each phase that depends only on results ─▶ certificate ─▶ …
                   when no speculative session is running, or the next block is near ─▶ send

A forecast fails if another certificate is mined first, or a new operator table is pinned. The phase that started
differently then runs normally, the speculation that depends on it is discarded, and its new certificate starts
speculation again. An operator signs each speculative round once, so a handler phase whose round was used for the failed
forecast is requested in the next round (`SPECULATIVE_HANDLER_ROUNDS`). A COORDINATION phase has one round per
aggregator, and waits for its on-chain start if that round was used.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import structlog

from aggregator.attempt.terms import AttemptContext
from aggregator.session_driver import SendCall
from aggregator.sources.phases import PhaseSource
from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.calls import Call, Receipt, SubmitPhaseResult
from hourglass.chain.executions.results import read_open_attempt
from hourglass.chain.port import PhaseView
from hourglass.common.backoff import backoff_s
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND, can_run_speculatively
from hourglass.workflow.execution.state import ExecutionState, IllegalTransitionError, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.observation_limits import has_room_for_certificates
from messages.fields import MAX_SPECULATIVE_CERTIFICATES

CONTESTED_HOOK_DELAY_S = 1.0
"""The time for a backup's simulation to find the leader's result in the mempool. A second delivery would revert."""
MAX_HOOK_TURNS = 2
"""The most aggregators for which a delivery waits in this way, so that it still reaches the next block."""
MIN_SLACK_TIMEOUT_S = 60
"""With a shorter timeout, every result is near its deadline, and the next phase may have no block to spare."""
MIN_BLOCK_TIME_S = 2.0
"""Minimum block time for speculation. With faster blocks it saves no time."""
BATCH_WINDOW_FRACTION = 0.5
"""The fraction of each block interval in which certificates are collected for one shared transaction.

A certificate that is ready later in the interval is sent immediately.
"""
MAX_CERTIFICATE_BYTES = 262_144
"""Maximum total size of the certificates attached to a speculative request."""
FIRST_BACKOFF_S = 5.0
"""Seconds for which speculative execution first pauses after a rejection by the RPC endpoint or the operators."""
LONGEST_BACKOFF_S = 600.0
"""Maximum seconds of that pause, which doubles with each consecutive rejection."""
CANNOT_SIMULATE = "The endpoint rejects eth_simulateV1, or the state machine's version is below 0.5.0."

Companion = Callable[[SubmitPhaseResult], Coroutine[Any, Any, None]]
"""Sends a transaction that should be mined in the same block as a phase result."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class Backoff:
    """Counts consecutive rejections of speculative execution, and holds the event loop time of the next try."""

    failures: int = 0
    retry_at: float = 0.0

    def record_rejection(self, now: float) -> float:
        """Record a rejection and return the seconds until speculation is retried.

        A rejection during the current pause does not lengthen the pause.
        """
        if now >= self.retry_at:
            self.failures += 1
            self.retry_at = now + backoff_s(self.failures, FIRST_BACKOFF_S, LONGEST_BACKOFF_S)
        return self.retry_at - now


@dataclass(slots=True, eq=False)
class SubmissionBatch:
    """A batch of certificates that are submitted in one transaction."""

    is_contested: bool
    """True if another aggregator may already have submitted a result in this batch, or a result that the batch needs.
    """
    released: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass(slots=True, eq=False)
class SpeculativeExecution:
    """The speculative state of one execution: its unmined certificates and running speculative phases."""

    certified: dict[PhaseIndex, SubmitPhaseResult] = field(default_factory=dict)
    """Certified results that are not mined yet, in certification order."""
    running_phases: set[PhaseIndex] = field(default_factory=set)
    """The phases that operators are executing speculatively."""
    next_batch: SubmissionBatch | None = None

    @property
    def certificates(self) -> tuple[PhaseCertificate, ...]:
        """The certificates of the unmined results, in the form that speculative requests carry."""
        return tuple(
            PhaseCertificate(call.phase_index, call.round, call.result, call.certificate.encode())
            for call in self.certified.values()
        )


@dataclass(slots=True)
class SpeculativeExecutor:
    """Coordinates speculative execution for all executions on this node. Use it only from the event loop."""

    source: PhaseSource
    send: SendCall
    open: Callable[[AttemptContext], None]
    """Callback that opens a speculative session."""
    _companions: list[Companion] = field(default_factory=list)
    executions: dict[ExecutionId, SpeculativeExecution] = field(default_factory=dict)
    block_at: float = 0.0
    """The event loop time at which the head block was seen."""
    _endpoint_backoff: Backoff = field(default_factory=Backoff)
    _rejected: dict[tuple[WorkflowId, PhaseIndex], Backoff] = field(default_factory=dict)
    """The backoff state of each phase that operators have refused to run speculatively."""
    _blocks_are_fast: bool = False

    def add_submission_hook(self, companion: Companion) -> None:
        """Register `companion` to run at the same time as each speculative submission.

        If a submission fails, the running `companion` is cancelled.
        """
        self._companions.append(companion)

    async def submit(self, call: Call) -> Receipt:
        """Send a contract call. Raises ChainError.

        A phase's result may be held back briefly, so that it shares a transaction with the results of the next phases.
        """
        if not isinstance(call, SubmitPhaseResult) or not self._is_speculation_worthwhile():
            return await self.send(call)
        speculative = self.executions.setdefault(call.execution_id, SpeculativeExecution())
        speculative.certified[call.phase_index] = call
        try:
            await self._forecast_next_phases(call, speculative)
            speculative.running_phases.discard(call.phase_index)
            batch = await self._wait_for_batch(call, speculative)
            if speculative.certified.get(call.phase_index) is not call:
                raise ChainError(
                    Reason.NOT_AHEAD,
                    "An earlier phase started on-chain with different parameters than were forecast.",
                )
            position = [*speculative.certified].index(call.phase_index)
            is_followed = position + 1 < len(speculative.certified)
            placed = replace(call, is_contested=batch.is_contested, place=position, is_followed=is_followed)
            if await self._may_miss_deadline(call.execution_id, speculative):
                # If this result or one that it needs is mined too late, a companion reverts at this node's cost.
                return await self.send(placed)
            # After a wait for confirmations, aggregators submit at the same moment, so their deliveries take turns.
            turn = min(len(self.source.turns.predecessors(call.execution_id)), MAX_HOOK_TURNS)
            delay_s = CONTESTED_HOOK_DELAY_S * (call.is_contested + turn * batch.is_contested)
            return await self._send_with_hooks(placed, delay_s)
        finally:
            if speculative.certified.get(call.phase_index) is call:
                del speculative.certified[call.phase_index]
            if not speculative.certified and self.executions.get(call.execution_id) is speculative:
                del self.executions[call.execution_id]

    async def _may_miss_deadline(self, execution_id: ExecutionId, speculative: SpeculativeExecution) -> bool:
        near = [index for index, phase in speculative.certified.items() if phase.is_deadline_near]
        if not near or (execution := self.source.history.executions.get(execution_id)) is None:
            return bool(near)
        phases = (await self.source.workflow(execution.workflow_id)).definition.phases
        return any(phases[index].timeout_s >= MIN_SLACK_TIMEOUT_S for index in near)

    def _is_speculation_worthwhile(self) -> bool:
        """Return True if blocks are slow enough for speculation, and log when that changes."""
        block_s = self.source.turns.pace.block_s
        are_fast = 0 < block_s < MIN_BLOCK_TIME_S
        if are_fast and not self._blocks_are_fast:
            detail = (
                f"The block time is {block_s:.2g} s; speculation needs at least {MIN_BLOCK_TIME_S:g} s to save "
                "time."
            )
            log.info("speculation is off", detail=detail)
        elif self._blocks_are_fast and not are_fast:
            log.info("speculation is on again")
        self._blocks_are_fast = are_fast
        return block_s >= MIN_BLOCK_TIME_S

    async def _send_with_hooks(self, call: SubmitPhaseResult, delay_s: float) -> Receipt:
        async def run_hook(index: int) -> None:
            await asyncio.sleep(delay_s)
            await self._companions[index](call)

        if not self._companions:
            return await self.send(call)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(run_hook(index)) for index in range(len(self._companions))]
            try:
                outcome: Receipt | ChainError = await self.send(call)
            except ChainError as error:
                outcome = error
                for task in tasks:
                    task.cancel()
        if isinstance(outcome, ChainError):
            raise outcome
        return outcome

    async def _wait_for_batch(
        self, call: SubmitPhaseResult, speculative: SpeculativeExecution
    ) -> SubmissionBatch:
        """Hold the certificate until the execution has no running speculative phase, or the next block is near."""
        loop = asyncio.get_running_loop()
        pace = self.source.turns.pace
        is_first = len(speculative.certified) == 1
        batch = speculative.next_batch = speculative.next_batch or SubmissionBatch(
            call.is_contested if is_first else True
        )
        until = self.block_at + BATCH_WINDOW_FRACTION * pace.block_s
        timer = loop.call_at(until, self._release_batch, speculative)
        try:
            if not speculative.running_phases or loop.time() >= until:
                self._release_batch(speculative)
                # Yield so that the waiting certificates are sent first, since each depends on its predecessors.
                await asyncio.sleep(0)
            await batch.released.wait()
        finally:
            timer.cancel()
        return batch

    def _release_batch(self, speculative: SpeculativeExecution) -> None:
        if speculative.next_batch is not None:
            speculative.next_batch.released.set()
            speculative.next_batch = None

    # ── Forecasting ───────────────────────────────────────────────────────────────────────────────────────

    async def _forecast_next_phases(self, call: SubmitPhaseResult, speculative: SpeculativeExecution) -> None:
        """Simulate the pending certificates, and open a session for each phase that they will start."""
        execution = self.source.history.executions.get(call.execution_id)
        if execution is None or len(speculative.certified) >= MAX_SPECULATIVE_CERTIFICATES:
            return
        if call.round >= FIRST_SPECULATIVE_ROUND:
            self._rejected.pop((execution.workflow_id, call.phase_index), None)
        certified = speculative.certificates
        if (
            sum(len(certificate.result) + len(certificate.certificate) for certificate in certified)
            > MAX_CERTIFICATE_BYTES
        ):
            return
        try:
            workflow = await self.source.workflow(execution.workflow_id)
            waiting = self._candidate_phases(execution, range(len(workflow.definition.phases)), speculative)
            if not waiting:
                return
            views = await self.source.chain.simulate_phases_after_results(
                call.execution_id, certified, waiting
            )
            if views is None:
                retry_s = self._endpoint_backoff.record_rejection(asyncio.get_running_loop().time())
                log.warning("speculation is off", detail=CANNOT_SIMULATE, retry_s=round(retry_s))
                return
            if self._endpoint_backoff.failures:
                self._endpoint_backoff = Backoff()
                log.info("speculation is on again")
            for index, view in zip(waiting, views, strict=True):
                if view.status is PhaseStatus.ACTIVE and index not in speculative.running_phases:
                    await self._open_session(execution, index, view, speculative, certified)
        except ChainError as error:
            log.info("speculation was skipped", reason=error.reason.code, detail=error.detail)

    def _candidate_phases(
        self, execution: ExecutionState, phases: Iterable[int], speculative: SpeculativeExecution
    ) -> Sequence[PhaseIndex]:
        now = asyncio.get_running_loop().time()
        if now < self._endpoint_backoff.retry_at:
            return ()
        return [
            index
            for index in map(PhaseIndex, phases)
            if execution.phase(index).status is PhaseStatus.PENDING
            and index not in speculative.certified
            and index not in speculative.running_phases
            and now >= self._rejected.get((execution.workflow_id, index), Backoff()).retry_at
        ]

    async def _open_session(
        self,
        execution: ExecutionState,
        index: PhaseIndex,
        view: PhaseView,
        speculative: SpeculativeExecution,
        certified: tuple[PhaseCertificate, ...],
    ) -> None:
        started = read_open_attempt(execution.execution_id, index, view)
        phase = (await self.source.workflow(execution.workflow_id)).definition.phases[index]
        results = tuple(
            (dependency, _known_phase_result(execution, dependency, speculative))
            for dependency in phase.dependencies
        )
        if (
            started is None
            or not can_run_speculatively(phase, results)
            or inputs_hash(execution.payload, results, None) != view.inputs_hash
        ):
            return
        table = await self.source.chain.operator_table(view.operator_set, view.reference_timestamp)
        sizes = (
            len(certified_phase.result) + len(certified_phase.certificate) for certified_phase in certified
        )
        if index in speculative.running_phases or not has_room_for_certificates(
            phase, len(table.operators), sizes
        ):
            return
        speculative.running_phases.add(index)
        self.open(
            AttemptContext(
                me=self.source.turns.me,
                slot=self.source.slot(started),
                started=started,
                started_at=view.started_at,
                phase=phase,
                payload=execution.payload,
                dependency_results=results,
                trigger_data=None,
                table=table,
                aggregators=view.aggregators,
                certified=certified,
            )
        )

    def on_session_failed(self, terms: AttemptContext, is_unsuited: bool) -> None:
        """Clean up after a speculative session has ended without a certificate.

        `is_unsuited` is True if the operators cannot run this phase speculatively. Speculation for the phase then
        pauses.
        """
        execution_id = terms.slot.execution_id
        index = terms.slot.phase_index
        execution = self.source.history.executions.get(execution_id)
        if is_unsuited and execution is not None:
            now = asyncio.get_running_loop().time()
            self._rejected = {
                key: backoff
                for key, backoff in self._rejected.items()
                if now < backoff.retry_at + LONGEST_BACKOFF_S
            }
            retry_s = self._rejected.setdefault((execution.workflow_id, index), Backoff()).record_rejection(
                now
            )
            log.info(
                "speculation is off for a phase",
                detail="Too many operators refuse to execute this phase speculatively.",
                execution=execution_id.hex(),
                phase=index,
                retry_s=round(retry_s),
            )
        self.discard(execution_id, index)

    def discard(self, execution_id: ExecutionId, index: PhaseIndex) -> None:
        """Discard a speculative phase and its certificate. Other phases then no longer wait for the phase or use its
        result.
        """
        speculative = self.executions.get(execution_id)
        if speculative is not None:
            speculative.certified.pop(index, None)
            speculative.running_phases.discard(index)
            if not speculative.running_phases:
                self._release_batch(speculative)


def _known_phase_result(
    execution: ExecutionState, index: PhaseIndex, speculative: SpeculativeExecution
) -> bytes | None:
    """Return a phase's certified or mined result, or None if the phase has no result."""
    if index in speculative.certified:
        return speculative.certified[index].result
    try:
        ((_, result),) = execution.results((index,))
    except IllegalTransitionError:
        return None
    return result
