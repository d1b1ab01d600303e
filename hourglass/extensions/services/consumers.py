"""Reads what a service's consumers on one chain have received, and which results they still lack."""

from collections.abc import AsyncIterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from itertools import islice, takewhile

from hourglass.chain.executions.report_finality import last_final_block
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import explain_expiry
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.void_results import PastDelivery, Response
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.services.facts import FixedCall, Obstacle, Receiver, Run, Undelivered
from hourglass.extensions.services.health import ServiceEffect
from hourglass.extensions.services.recent_logs import MAX_LOGS
from hourglass.extensions.services.runs import EDGE_RUNS, MACHINE, RunReader, Start, thin_out
from hourglass.extensions.services.sources import ServiceSources, Window, fields_of
from hourglass.reasons import Reason
from hourglass.records.progress import Progress
from hourglass.records.typed_results import decode_result
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import decode_calls, holds_calls, is_owed

SUPERSEDED_ERRORS = ("OldResult", "OldAnswer", "CallVoid")


async def simulate_delivery(
    sources: ServiceSources, arguments: DeliveryArguments, creator: Address
) -> DeliveryRefusal | None:
    """Return why an aggregator could not deliver a result on the source chain now, or None. Raises ChainError."""
    assert sources.deliveries is not None
    sender = next(iter(await sources.chain.aggregators()), creator)
    try:
        outcome = await sources.deliveries.prepare_delivery(arguments, sender)
    except ChainError as error:
        if error.reason is not Reason.DELIVERY_UNPAID:
            raise
        return DeliveryRefusal(RefusalOutcome.TRY_AGAIN, error.detail, error.reason)
    return outcome if isinstance(outcome, DeliveryRefusal) else None


def is_superseded(refusal: DeliveryRefusal, result: bytes) -> bool:
    """Return True if the consumer rejects a result because another has served its need."""
    return refusal.error.startswith(SUPERSEDED_ERRORS) and not is_owed(result)


def describe_refusal(refusal: DeliveryRefusal, result: bytes) -> Obstacle:
    """Return a refusal as the end of a sentence about the consumer."""
    refusal = explain_expiry(refusal, result)
    is_bare = refusal.reason is Reason.CONSUMER_FAILED and not refusal.error.startswith("the call ")
    text = f"it reverts with {refusal.error}" if is_bare else refusal.error
    if refusal.outcome is RefusalOutcome.TRY_AGAIN and is_owed(result):
        text = f"{text.rstrip('.')}. These calls are owed, so aggregators retry them until they succeed."
    return Obstacle(refusal.reason, text)


@dataclass(frozen=True, slots=True)
class ConsumerReader:
    """Reads the deliveries to the latest version's consumers on one chain. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    deliveries: Address
    latest: RegisteredWorkflow
    starts: Sequence[Start]
    runs: Sequence[Run]
    payloads: Sequence[bytes]
    """The payloads whose results are judged separately."""
    schedules: Sequence[ScheduleOverview]
    reader: RunReader
    window_of_source: Window
    reports: Sequence[Progress] = ()
    accounted: Set[ExecutionId] = frozenset()
    """The executions whose deliveries the account of events judges."""
    fixed_calls: Set[FixedCall] = frozenset()

    @property
    def _is_source(self) -> bool:
        return self.window.chain.chain_id == self.sources.chain.chain_id

    async def _consumer_of(self, version: RegisteredWorkflow, index: PhaseIndex) -> Consumer | None:
        deliveries = self.sources.deliveries
        reports = self.sources.reports
        if self._is_source:
            return None if deliveries is None else await deliveries.get_consumer(version.workflow_id, index)
        chain_id = self.window.chain.chain_id
        return None if reports is None else await reports.get_consumer(version.workflow_id, index, chain_id)

    async def _is_covered(self, target: Address) -> bool:
        deposits = await GasDeposits.of_sponsor(self.window.chain, self.latest.creator)
        return bool((await deposits.target(self.latest.creator, target)).max_gas)

    async def delivered_logs(self, receiver: Receiver) -> list[ChainLog]:
        """Return the deliveries of the service's results to a consumer, oldest first."""
        logs = await self.window.logs(
            "Deliveries", self.deliveries, "Delivered", None, None, receiver.address
        )
        own = {start.execution for start in self.starts}
        return [log for log in logs if log.topics[1] in own]

    async def _add_deliveries(self, receiver: Receiver, consumer: Consumer) -> Receiver:
        logs = await self.delivered_logs(receiver)
        if not self._is_source:
            is_paid = await self._is_covered(self.deliveries)
            receiver = replace(receiver, needs_confirmations=bool(consumer.confirmations), is_paid=is_paid)
        if logs:
            receiver = replace(receiver, last_effect=await self._describe_last_effect(receiver, logs))
        delivered = {
            log.topics[1]: log.block for log in logs if int.from_bytes(log.topics[2]) == receiver.phase
        }
        ordered = [
            start
            for start in self._order_by_result(receiver, delivered)
            if start.execution in delivered or start.execution not in self.accounted
        ]
        undelivered = [
            start
            for start in self.starts
            if start.execution not in delivered and start.execution not in self.accounted
        ]
        groups = [
            ordered,
            *([start for start in ordered if start.payload == payload] for payload in self.payloads),
        ]
        pending = dict.fromkeys(
            tuple(takewhile(lambda start: start.execution not in delivered, group)) for group in groups
        )
        missing = [
            delivery
            for starts in pending
            if (delivery := await self._find_undelivered(starts, receiver, consumer))
        ]
        if undelivered and await self._is_result_forwarder(receiver):
            missing += [
                candidate async for candidate in self._find_unserved_calls(undelivered, receiver, consumer)
            ]
        worst = min(
            missing,
            key=lambda candidate: (
                candidate.refusal is None,
                candidate.awaits_finality,
                candidate.completed_at,
            ),
            default=None,
        )
        return replace(receiver, undelivered=worst)

    async def _describe_last_effect(self, receiver: Receiver, logs: Sequence[ChainLog]) -> ServiceEffect:
        """Describe the latest delivery. Empty results hide no earlier one among the executions that were read."""
        runs = {bytes(run.state.execution_id): run for run in self.runs}
        effects = []
        for log in takewhile(lambda log: log.topics[1] in runs, reversed(logs)):
            run = runs[log.topics[1]]
            index = PhaseIndex(int.from_bytes(log.topics[2]))
            if (completed := run.state.phase(index).completed) is not None:
                effects.append((log, decode_result(completed.result, run.version.definition.phases[index])))
        log, result = max(effects, key=lambda effect: bool(effect[1].data), default=(logs[-1], None))
        where = "" if self._is_source else f" on chain {receiver.chain_id}"
        return ServiceEffect(
            await self.window.time_of(log.block),
            f"delivered to {receiver.address}{where}",
            "" if result is None else result.text,
            receiver.address,
            tuple(decode_calls(result.data)) if result and holds_calls(result.data) else (),
        )

    async def _is_result_forwarder(self, receiver: Receiver) -> bool:
        address = receiver.address
        return await self.window.view(RESULT_FORWARDER, address, "isAllowed", str(address), b"") is not None

    async def _find_unserved_calls(
        self, undelivered: Sequence[Start], receiver: Receiver, consumer: Consumer
    ) -> AsyncIterator[Undelivered]:
        """Yield the calls that later deliveries do not make up for: a timer's may be empty, and a debt remains."""
        source = self.window_of_source
        executions = {start.execution for start in self.starts}
        logs = await source.logs(
            MACHINE, source.chain.state_machine, "PhaseCompleted", None, receiver.phase.to_bytes()
        )
        results = {
            log.topics[1]: fields_of(MACHINE, log)["result"] for log in logs if log.topics[1] in executions
        }
        if len(logs) >= MAX_LOGS:
            # Other services' results have crowded out the earlier ones.
            for start in thin_out([start for start in undelivered if start.block <= logs[0].block]):
                run = await self.reader.read(source, start)
                if receiver.phase in run.completions and (
                    completed := run.state.phase(receiver.phase).completed
                ):
                    results[start.execution] = completed.result
        calls = [start for start in undelivered if results.get(start.execution)]
        owed = [start for start in calls if is_owed(results[start.execution])]
        waiting = {start.execution for start in undelivered}
        latest = takewhile(
            lambda start: start.execution in waiting,
            (
                start
                for start in self.starts
                if results.get(start.execution) and not decode_event_payload(start.payload)
            ),
        )
        timed = islice(latest, EDGE_RUNS)
        for start in dict.fromkeys((*thin_out(owed), *timed)):
            result = results[start.execution]
            # On a destination chain, only a forwarder that knows the rule can tell whether a later call replaced it.
            is_known = self._is_source or is_owed(result)
            is_known = is_known or await self.window.view(
                RESULT_FORWARDER, receiver.address, "isDecision", result
            )
            if is_known and (missing := await self._find_undelivered([start], receiver, consumer)):
                yield missing

    def _order_by_result(self, receiver: Receiver, delivered: Mapping[bytes, BlockNumber]) -> list[Start]:
        """Return the starts with the latest result first. A long vote ends after a short one that started later."""
        ends = dict(delivered) if self._is_source else {}
        for run in self.runs:
            if end := run.completions.get(receiver.phase):
                ends[run.state.execution_id] = end.block
        starts = []
        superseded = set[bytes]()
        for start in self.starts:
            # On the source chain, a simulation tells whether the consumer still needs an earlier execution's result.
            if self._is_source or start.payload not in superseded or start.execution in delivered:
                starts.append(start)
            if start.execution in delivered:
                superseded.add(start.payload)
        return sorted(starts, key=lambda start: ends.get(start.execution, start.block), reverse=True)

    async def _find_undelivered(
        self, starts: Sequence[Start], receiver: Receiver, consumer: Consumer
    ) -> Undelivered | None:
        """Examine the executions since a delivered one. The oldest result shows whether a busy service is overdue."""
        known = {run.state.execution_id: run for run in self.runs}
        chosen = {*known, *(start.execution for start in thin_out(starts))}
        runs = [
            known.get(start.execution) or await self.reader.read(self.window_of_source, start)
            for start in starts
            if start.execution in chosen
        ]
        results = [
            run
            for run in runs
            if receiver.phase in run.completions and await self._is_receiver_of(run, receiver)
        ]
        results.sort(key=lambda run: run.completions[receiver.phase].block, reverse=True)
        if not results or (latest := await self._examine(results[0], receiver)) is None:
            return None
        oldest = results[-1].completions[receiver.phase]
        if self._is_source:
            return replace(latest, completed_at=oldest.at)
        final = await last_final_block(
            self.sources.chain, consumer.confirmations or 0, self.window_of_source.head.number
        )
        return replace(latest, completed_at=oldest.at, awaits_finality=oldest.block > final)

    async def _is_receiver_of(self, run: Run, receiver: Receiver) -> bool:
        consumer = (
            None if run.version == self.latest else await self._consumer_of(run.version, receiver.phase)
        )
        return run.version == self.latest or (consumer is not None and consumer.account == receiver.address)

    async def _examine(self, run: Run, receiver: Receiver) -> Undelivered | None:
        """Return why a result is not delivered, or None if the consumer does not need it."""
        chain = self.sources.chain
        deliveries = self.sources.deliveries
        end = run.completions[receiver.phase]
        execution = run.state.execution_id
        completed = run.state.phase(receiver.phase).completed
        missing = Undelivered(execution, end.at)
        if deliveries is None or completed is None:
            return missing
        if not self._is_source:
            return None if await self._is_void_there(run, receiver, completed.result) else missing
        number = await deliveries.get_execution_number(execution)
        arguments = DeliveryArguments(
            execution, receiver.phase, number, completed.result, run.state.workflow_id
        )
        past = [
            PastDelivery(log.block, ExecutionId(log.topics[1]), PhaseIndex(int.from_bytes(log.topics[2])))
            for log in await self.delivered_logs(receiver)
        ]
        if await Response(chain, run.version, arguments, end.block).find_voiding(past):
            return None
        refusal = await simulate_delivery(self.sources, arguments, self.latest.creator)
        if refusal is None:
            return missing
        if refusal.outcome is RefusalOutcome.DELIVERED or is_superseded(refusal, completed.result):
            return None
        return replace(missing, refusal=describe_refusal(refusal, completed.result))

    async def _is_void_there(self, run: Run, receiver: Receiver, result: bytes) -> bool:
        """Ask a forwarder on a destination chain, where a delivery cannot be simulated without signatures."""
        phase = holds_calls(result) and await self.sources.chain.phase(run.state.execution_id, receiver.phase)
        return bool(
            phase
            and await self.window.view(
                RESULT_FORWARDER, receiver.address, "isVoidInPhase", result, phase.started_at, receiver.phase
            )
        )
