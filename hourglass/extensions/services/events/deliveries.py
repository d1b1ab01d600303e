"""Reads what has become of the results of a service's events, at their consumers on every chain."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence, Set
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS, ViewCall
from hourglass.chain.executions.results import last_final_block
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, RefusalOutcome
from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.consumers import describe_refusal, is_superseded, simulate_delivery
from hourglass.extensions.services.events.facts import Delivery, DeliveryState, EventExecution
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.searches import follow_executions
from hourglass.extensions.services.facts import Obstacle
from hourglass.extensions.services.rules.common import GRACE_S, PUBLISH_ADVICE
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.reasons import Reason
from hourglass.records.event_log import REORG_DEPTH
from hourglass.workflow.definition import FINALITY_S, Consumer, RegisteredWorkflow
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES
from hourglass.workflow.execution.events import PhaseCompleted, PhaseStarted
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    Address,
    BlockNumber,
    ChainId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import decode_calls, holds_calls, is_owed, split_terms

MAX_EXAMINED = 25
"""The most undelivered results that one reading examines one by one. The others take turns."""
UNTRUSTED_STARTER_ERRORS = "InitiatorNotTrusted", "StartedByStranger"
"""The refusals that end once the schedule is trusted, after which anyone can deliver the result."""
MAX_BATCH_BYTES = 24_000
"""The calldata of one batch of views, whose creation code must stay below 49,152 bytes (EIP-3860)."""


class _Finding(NamedTuple):
    """The outcome of an examination, and the source chain's head at that time and when it first had that state."""

    state: DeliveryState
    obstacle: Obstacle | None
    examined_at: int
    found_at: int


class _Receipt(NamedTuple):
    block: BlockNumber
    phase: PhaseIndex
    consumer: Address


@dataclass(slots=True)
class DeliveryReader:
    """One reading's deliveries. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    open_window: Callable[[ChainId], Awaitable[Window]]
    """Returns a destination chain's window."""
    unread: set[bytes] = field(default_factory=set)
    """The executions with a result whose fate this reading has not established."""
    unsettled: set[bytes] = field(default_factory=set)
    """The executions with a delivery that a reorg could still undo."""
    failures: list[str] = field(default_factory=list)
    """A sentence for each destination chain that could not be read."""
    _consumers: dict[tuple[WorkflowId, PhaseIndex], dict[ChainId, Consumer]] = field(default_factory=dict)
    _windows: dict[ChainId, Window] = field(default_factory=dict)

    async def consumers_of(self, version: RegisteredWorkflow, index: PhaseIndex) -> dict[ChainId, Consumer]:
        """Return a phase's current consumer on each chain."""
        if (place := (version.workflow_id, index)) not in self._consumers:
            sources, found = self.sources, dict[ChainId, Consumer | None]()
            if sources.deliveries is not None:
                found[sources.chain.chain_id] = await sources.deliveries.get_consumer(*place)
            if sources.reports is not None:
                found |= {
                    each: await sources.reports.get_consumer(*place, each) for each in sources.destinations
                }
            self._consumers[place] = {chain_id: each for chain_id, each in found.items() if each is not None}
        return self._consumers[place]

    async def window_of(self, chain_id: ChainId) -> Window:
        """Return a chain's window."""
        if chain_id != self.window.chain.chain_id and chain_id not in self._windows:
            self._windows[chain_id] = await self.open_window(chain_id)
        return self._windows.get(chain_id, self.window)

    async def find(self, executions: Sequence[EventExecution]) -> list[Delivery]:
        """Return a delivery for each result and consumer. It is pending unless a log shows it."""
        by_chain, found = defaultdict[ChainId, list[Delivery]](list), list[Delivery]()
        for execution in executions:
            for index, result in execution.payloads.items():
                for chain_id, consumer in (await self._destinations_of(execution, index, result)).items():
                    is_on_source = chain_id == self.window.chain.chain_id
                    by_chain[chain_id].append(
                        Delivery(execution, index, chain_id, consumer, is_on_source=is_on_source)
                    )
        for chain_id, wanted in by_chain.items():
            try:
                found += await self._add_receipts(chain_id, wanted)
            except ChainError as error:
                self._note_failure(chain_id, wanted, error)
                found += wanted
        return found

    def _note_failure(self, chain_id: ChainId, deliveries: Sequence[Delivery], error: ChainError) -> None:
        """Go on without a destination chain, so that it hides no loss elsewhere."""
        if chain_id == self.window.chain.chain_id:
            raise error
        self.failures.append(f"The deliveries on chain {chain_id} could not be read. {error}")
        self.unread.update(each.execution.start.execution for each in deliveries)

    async def _destinations_of(
        self, execution: EventExecution, index: PhaseIndex, result: bytes
    ) -> dict[ChainId, Address | None]:
        consumers = await self.consumers_of(execution.version, index)
        accounts = dict[ChainId, Address | None]({key: each.account for key, each in consumers.items()})
        if split_terms(result)[0] is None:
            return accounts
        # Calls with terms are meant for one chain's forwarder, even if that has since been disconnected.
        chain_id = ChainId(decode_calls(result)[0].chain_id or self.window.chain.chain_id)
        return {chain_id: accounts.get(chain_id)} if chain_id in accounts or not accounts else accounts

    async def _add_receipts(self, chain_id: ChainId, wanted: Sequence[Delivery]) -> list[Delivery]:
        sources, is_source = self.sources, chain_id == self.window.chain.chain_id
        if is_source and sources.deliveries is not None:
            contract = sources.deliveries.address
        elif chain_id in sources.destinations:
            contract = sources.destinations[chain_id].deliveries
        else:
            self.unread.update(each.execution.start.execution for each in wanted)
            return list(wanted)
        window, phases = await self.window_of(chain_id), defaultdict[bytes, set[PhaseIndex]](set)
        for each in wanted:
            phases[each.execution.start.execution].add(each.phase)
        trails, first = {}, BlockNumber(0)
        for number, start in enumerate(sorted({each.execution.start for each in wanted})):
            if not is_source and number % MAX_ALTERNATIVES == 0:
                # Another chain's clock may differ.
                day = await self.window.time_of(start.block) // DAY_S - 1
                first = await window.cache.first_block_at(max(day * DAY_S, window.not_before), window.head)
            trails[bytes(start.execution)] = self.memory.trail(
                start.block if is_source else first, chain_id, start
            )
        self.unread |= await follow_executions(
            window,
            contract,
            (load_contract("Deliveries").event_topic("Delivered"),),
            trails,
            _decode_receipt,
            lambda execution, receipts: phases[execution] <= {receipt.phase for receipt in receipts},
        )
        found = []
        for each in wanted:
            execution = each.execution.start.execution
            receipt = next((own for own in trails[execution].items if own.phase == each.phase), None)
            if receipt is None:
                found.append(each)
                continue
            if receipt.block > window.head.number - REORG_DEPTH:
                self.unsettled.add(execution)
            found.append(
                replace(each, consumer=receipt.consumer, state=DeliveryState.DELIVERED, block=receipt.block)
            )
        return found

    async def examine(self, pending: Sequence[Delivery], dismissed: Set[str]) -> list[Delivery]:
        """Return these undelivered results, each with its state and its obstacle.

        `dismissed` has the keys of those for which it no longer matters why they were lost, or whether they are void.
        """
        known = [each for each in pending if each.execution.start.execution not in self.unread]
        voids = await self._ask_forwarders(known)
        turns = []
        for each in known:
            if voids.get(each.key):
                self._record(each, DeliveryState.VOID, None)
            elif voids.get(each.key) is False and (expiry := await self._find_expiry(each)):
                self._record(each, DeliveryState.LOST, expiry)
            elif each.key in dismissed and self.memory.recall(self.window, f"lost {each.key}"):
                self._record(each, DeliveryState.LOST, None)
            elif not holds_calls(each.result) and self.memory.recall(self.window, each.key):
                self.memory.put(_Finding(DeliveryState.VOID, None, 0, 0), _Finding, each.key)
            elif (finding := self._finding_of(each)) is None or not self._is_final(finding):
                turns.append((finding.examined_at if finding else -1, not holds_calls(each.result), each))
        for *_, each in sorted(turns, key=lambda turn: turn[:2])[:MAX_EXAMINED]:
            try:
                self._record(each, *await self._examine(each))
            except ChainError as error:
                self._note_failure(each.chain_id, [each], error)
        return list(map(self._apply_finding, pending))

    def _finding_of(self, delivery: Delivery) -> _Finding | None:
        finding: _Finding | None = self.memory.get(_Finding, delivery.key)
        return finding

    def _is_final(self, finding: _Finding) -> bool:
        is_done = finding.state in (DeliveryState.VOID, DeliveryState.DELIVERED)
        return is_done and (not finding.found_at or finding.examined_at > finding.found_at + REORG_DEPTH)

    def _record(self, delivery: Delivery, state: DeliveryState, obstacle: Obstacle | None) -> None:
        earlier, head = self._finding_of(delivery), self.window.head.number
        found_at = earlier.found_at if earlier and earlier.state is state else head
        self.memory.put(_Finding(state, obstacle, head, found_at), _Finding, delivery.key)

    def _apply_finding(self, delivery: Delivery) -> Delivery:
        execution = delivery.execution.start.execution
        if (finding := self._finding_of(delivery)) is None:
            # The results of a burst that is being delivered need no examination yet.
            if self.window.head.timestamp > delivery.execution.earliest_start(delivery.phase) + GRACE_S:
                self.unread.add(execution)
            return delivery
        if not self._is_final(finding):
            self.unsettled.add(execution)
        return replace(delivery, state=finding.state, obstacle=finding.obstacle)

    async def _ask_forwarders(self, pending: Sequence[Delivery]) -> dict[str, bool]:
        """Return whether each call that can expire is void, in few requests. An old forwarder cannot say."""
        by_chain, answers = defaultdict[ChainId, list[tuple[Delivery, ViewCall]]](list), dict[str, bool]()
        for each in pending:
            if each.consumer and holds_calls(each.result) and not is_owed(each.result):
                arguments = each.result, await self._read_start(each), each.phase
                data = load_contract(RESULT_FORWARDER).encode_call("isVoidInPhase", *arguments)
                by_chain[each.chain_id].append((each, (each.consumer, data)))
        for chain_id, asked in by_chain.items():
            try:
                for batch in _split(asked):
                    words = await (await self.window_of(chain_id)).chain.call_views(
                        [call for _, call in batch]
                    )
                    pairs = zip(batch, words, strict=True)
                    answers |= {each.key: any(word) for (each, _), word in pairs if word is not None}
            except ChainError as error:
                self._note_failure(chain_id, [each for each, _ in asked], error)
        return answers

    async def _read_start(self, delivery: Delivery) -> int:
        """Return the time at which the phase's last attempt started."""
        if not delivery.execution.version.definition.execution_timeout_s:
            return delivery.execution.earliest_start(delivery.phase)
        return await self.window.time_of(_block_of(delivery, PhaseStarted))

    async def _find_expiry(self, delivery: Delivery) -> Obstacle | None:
        """Return an obstacle if the result is calls whose own lifetime has ended."""
        if (terms := split_terms(delivery.result)[0]) is None or terms.is_owed:
            return None
        expires_at = (terms.read_at or await self._read_start(delivery)) + terms.lifetime_s
        if (await self.window_of(delivery.chain_id)).head.timestamp <= expires_at:
            return None
        return Obstacle(Reason.CALL_EXPIRED, f"Its calls expired at {format_time(expires_at)}.")

    async def _examine(self, delivery: Delivery) -> tuple[DeliveryState, Obstacle | None]:
        if delivery.consumer is None:
            if expiry := await self._find_expiry(delivery):
                return DeliveryState.LOST, expiry
            detail = f"Version {delivery.execution.version.version} has no consumer for that phase. {PUBLISH_ADVICE}"
            return DeliveryState.PENDING, Obstacle(Reason.SERVICE_STOPPED, detail)
        if delivery.is_on_source:
            outcome = await self._simulate(delivery)
        else:
            outcome = await self._check_age(delivery, delivery.consumer)
        return outcome or (DeliveryState.PENDING, await self._find_delay(delivery))

    async def _simulate(self, delivery: Delivery) -> tuple[DeliveryState, Obstacle | None] | None:
        assert self.sources.deliveries is not None
        execution, version = delivery.execution.start.execution, delivery.execution.version
        if (number := self.memory.get("number", execution)) is None:
            number = self.memory.put(
                await self.sources.deliveries.get_execution_number(execution), "number", execution
            )
        arguments = DeliveryArguments(execution, delivery.phase, number, delivery.result, version.workflow_id)
        if (refusal := await simulate_delivery(self.sources, arguments, version.creator)) is None:
            return None
        if refusal.outcome is RefusalOutcome.DELIVERED:
            return DeliveryState.DELIVERED, None
        if is_superseded(refusal, delivery.result):
            if _block_of(delivery, PhaseCompleted) < self.window.head.number - REORG_DEPTH:
                self.memory.remember(self.window, delivery.key, True)
            return DeliveryState.VOID, None
        obstacle = describe_refusal(refusal, delivery.result)
        is_final = refusal.outcome in (RefusalOutcome.HOPELESS, RefusalOutcome.DECLINED)
        if not is_final or refusal.error.startswith(UNTRUSTED_STARTER_ERRORS):
            return DeliveryState.PENDING, obstacle
        self.memory.remember(self.window, f"lost {delivery.key}", True)
        return DeliveryState.LOST, obstacle

    async def _check_age(
        self, delivery: Delivery, consumer: Address
    ) -> tuple[DeliveryState, Obstacle] | None:
        """Apply the limits of age on a destination chain, where a delivery cannot be simulated without signatures."""
        if expiry := await self._find_expiry(delivery):
            return DeliveryState.LOST, expiry
        window = await self.window_of(delivery.chain_id)
        max_age_s = await window.view(RESULT_FORWARDER, consumer, "maxResultAge")
        if not max_age_s or window.head.timestamp <= await self._read_start(delivery) + max_age_s:
            return None
        reason = Reason.CALL_EXPIRED if holds_calls(delivery.result) else Reason.CONSUMER_FAILED
        return DeliveryState.LOST, Obstacle(
            reason, f"It is older than the {max_age_s:,} s that the consumer accepts."
        )

    async def _find_delay(self, delivery: Delivery) -> Obstacle | None:
        block, head = _block_of(delivery, PhaseCompleted), self.window.head
        consumers = await self.consumers_of(delivery.execution.version, delivery.phase)
        confirmations = 0 if delivery.is_on_source else consumers[delivery.chain_id].confirmations
        completed_at = await self.window.time_of(block)
        if head.timestamp <= completed_at + GRACE_S + FINALITY_S * bool(confirmations):
            return None
        if confirmations and block > await last_final_block(self.window.chain, confirmations, head.number):
            return None
        return Obstacle(Reason.DELIVERY_OVERDUE, f"It has been due since {format_time(completed_at)}.")


def _block_of(delivery: Delivery, kind: type[PhaseStarted | PhaseCompleted]) -> BlockNumber:
    return max(
        logged.block
        for logged in delivery.execution.events
        if isinstance(logged.event, kind) and logged.event.phase_index == delivery.phase
    )


def _decode_receipt(log: ChainLog) -> _Receipt:
    return _Receipt(
        log.block, PhaseIndex(int.from_bytes(log.topics[2])), Address(log.topics[3][-ADDRESS_BYTES:])
    )


def _split(asked: Sequence[tuple[Delivery, ViewCall]]) -> Iterator[list[tuple[Delivery, ViewCall]]]:
    batch, size = list[tuple[Delivery, ViewCall]](), 0
    for delivery, call in asked:
        if batch and (len(batch) == MAX_VIEWS or size + len(call[1]) > MAX_BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append((delivery, call))
        size += len(call[1])
    yield batch
