"""Keeps the delivery job from sending two decisions about one need. `docs/concepts/calls.md` has the rule."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

from aggregator.extensions.delivery.jobs.pending_results import PendingDelivery
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Chain
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.void_results import (
    MAX_COMPARED,
    PastDelivery,
    Response,
    has_one_need,
    is_response,
)
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, WorkflowId
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import holds_calls, is_owed, split_terms

MAX_CONSUMERS = 4_096
OWED_CALLS = b"owed"


@dataclass(slots=True)
class Decisions:
    """The latest deliveries to each consumer, and the needs with one in flight. Coroutines may raise ChainError."""

    chain: Chain
    consumers_chain: Chain
    read_workflow: Callable[[WorkflowId], Awaitable[RegisteredWorkflow]]
    _latest: BoundedCache[Address, list[PastDelivery]] = field(
        default_factory=lambda: BoundedCache(MAX_CONSUMERS)
    )
    _in_flight: WeakValueDictionary[tuple[WorkflowId, Address | None, bytes], asyncio.Lock] = field(
        default_factory=WeakValueDictionary
    )

    def record(self, consumer: Address, delivery: PastDelivery) -> None:
        """Record a delivery on the source chain, in any order."""
        others = (other for other in self._latest.get(consumer, ()) if other[1:] != delivery[1:])
        self._latest.put_most_recent(consumer, sorted((*others, delivery))[-MAX_COMPARED:])

    def rewind(self, first_removed: BlockNumber) -> None:
        """Forget the deliveries from this block on."""
        for deliveries in self._latest.values():
            deliveries[:] = [delivery for delivery in deliveries if delivery.block < first_removed]

    def delivered_after(self, consumer: Address, block: int) -> list[PastDelivery]:
        """Return the consumer's latest deliveries after this block, in order."""
        return [delivery for delivery in self._latest.get(consumer, ()) if delivery.block > block]

    async def may_be_void(self, workflow_id: WorkflowId, result: bytes) -> bool:
        """Return True if another delivery could make this result void."""
        definition = (await self.read_workflow(workflow_id)).definition
        return is_response(definition, result) or (holds_calls(result) and not is_owed(result))

    @asynccontextmanager
    async def exclusive(
        self, delivery: PendingDelivery, consumer: Address | None = None
    ) -> AsyncIterator[None]:
        """Wait until no other decision about the same need is in flight, because a simulation would not see it."""
        if (need := await self._find_need(delivery)) is None:
            yield
            return
        async with self._in_flight.setdefault((delivery.workflow_id, consumer, need), asyncio.Lock()):
            yield

    async def find_refusal(self, delivery: PendingDelivery, consumer: Address) -> DeliveryRefusal | None:
        """Return a refusal if the result is void, although its consumer may accept it."""
        if not (others := self.delivered_after(consumer, delivery.started - 1)):
            return None
        workflow = await self.read_workflow(delivery.workflow_id)
        response = Response(self.chain, workflow, delivery.arguments, delivery.completed)
        if (voiding := await response.find_voiding(others)) is None:
            return None
        error = f"the result is void, because execution 0x{voiding.execution.hex()} has served its need since"
        return DeliveryRefusal(RefusalOutcome.DECLINED, error, is_checked_on_chain=False)

    async def find_newer(
        self, delivery: PendingDelivery, later: Sequence[PendingDelivery], consumer: Address
    ) -> PendingDelivery | None:
        """Return the newest of these later results that differs from this one, and that its action would make void."""
        result = delivery.arguments.result
        different = [candidate for candidate in later if candidate.arguments.result not in (b"", result)][
            -MAX_COMPARED:
        ]
        if not different or delivery.is_owed or (need := await self._find_need(delivery)) is None:
            return None
        if not (holds_calls(result) and await self.forwarder_voids(consumer, result)):
            # Any other result must keep its place, because most consumers reject one that a later result has overtaken.
            workflow = await self.read_workflow(delivery.workflow_id)
            is_by_hand = delivery.start == (workflow.workflow_id, workflow.creator)
            is_repeated = (
                has_one_need(workflow.definition) and self.consumers_chain is self.chain and not is_by_hand
            )
            different = [
                candidate
                for candidate in different
                if is_repeated and candidate.started >= delivery.completed
            ]
        for candidate in reversed(different):
            if await self._find_need(candidate) == need:
                return candidate
        return None

    async def forwarder_voids(self, consumer: Address, result: bytes) -> bool:
        """Return True if these calls would void different ones, which takes a pinned payload."""
        encode = load_contract(RESULT_FORWARDER).encode_call
        call = partial(self.consumers_chain.call_latest, consumer)
        try:
            is_decision = await call(encode("isDecision", result)) == (1).to_bytes(WORD_BYTES)
            return is_decision and any(await call(encode("payloadHash")))
        except RevertedError:
            return False

    async def _find_need(self, delivery: PendingDelivery) -> bytes | None:
        result = delivery.arguments.result
        if delivery.is_owed and delivery.progress.paid_failures:
            # They may draw on the same funds, and each has only a few attempts that cost gas.
            return OWED_CALLS
        if not await self.may_be_void(delivery.workflow_id, result):
            return None
        execution = await self.chain.execution(delivery.arguments.execution_id)
        if execution is None or decode_event_payload(execution.payload) is None:
            return None if execution is None else execution.payload
        terms, calls = split_terms(result)
        return None if terms is None else calls
