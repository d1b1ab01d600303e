"""Which certified results are owed to consumer contracts. Pure.

What is owed follows from events alone: a phase completed while its workflow's creator had a consumer named for it, and
no `Delivered` has followed. So a restart, a missed event and a reorg are no special cases.

Events come from both ends: new ones, and earlier ones, the newest first. What they do not tell yet of a new result, the
contracts' views do (`unknown_places`, `unknown_executions`).
"""

from collections import Counter, OrderedDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from aggregator.leader_rotation import DELIVERY, OVER, Progress, Waits, WorkState
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered, DeliveryArguments
from hourglass.workflow.definition import Consumer
from hourglass.workflow.events import (
    MAX_REWIND_BLOCKS,
    PhaseCompleted,
    WorkflowCancelled,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowExecutionStarted,
    WorkflowFailed,
)
from hourglass.workflow.history import RewindError
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex, WorkflowId

Start = tuple[WorkflowId, Address]
"""A workflow, and who started an execution of it."""
Place = tuple[WorkflowId, PhaseIndex]


@dataclass(slots=True)
class ExecutionOwners:
    """What is known of those who started executions."""

    _own: dict[Start, bool] = field(default_factory=dict)
    _reverted: Counter[Place] = field(default_factory=Counter)
    """Transactions with strangers' results that failed after a simulation had succeeded, by consumer."""

    def knows(self, start: Start) -> bool:
        """Has `learn` been told of it?"""
        return start in self._own

    def learn(self, start: Start, is_own: bool) -> None:
        """Does the workflow's creator answer for these executions?"""
        self._own[start] = is_own

    def is_strangers(self, start: Start | None) -> bool:
        """Is it known to be a stranger's? The creator's results must stay in order, so the unknown count as theirs."""
        return start is not None and not self._own.get(start, True)

    def took(self, start: Start | None, place: Place) -> None:
        """The consumer has acted on a result. If it is a stranger's, the creator may have come to trust them."""
        if start is not None and self.is_strangers(start):
            del self._own[start]
            del self._reverted[place]

    def reverted(self, place: Place) -> None:
        """A stranger's result has cost gas for nothing."""
        self._reverted[place] += 1

    def reverts(self, place: Place) -> int:
        """How often that has happened, since the consumer last took one."""
        return self._reverted[place]


MAX_GIVEN_UP = 1_000
"""Deliveries that are remembered though nobody tries them any more. `hourglass workflow deliver` sends any."""
SINCE_EVER = BlockNumber(-1)
"""In place of the block in which a consumer was named, while no event tells it."""

Key = tuple[ExecutionId, PhaseIndex]
Event = WorkflowEvent | ConsumerSet | Delivered


@dataclass(slots=True, eq=False)
class OwedResult:
    """One result that its consumer is to be called with."""

    arguments: DeliveryArguments
    workflow_id: WorkflowId
    completed: BlockNumber
    progress: Progress
    start: Start | None = None
    """Who started the execution; None if no event tells."""
    delivered: BlockNumber | None = None
    """Where an event tells that the consumer has acted on it."""

    @property
    def place(self) -> Place:
        """What consumers are named for."""
        return self.workflow_id, self.arguments.phase_index

    @property
    def state(self) -> str:
        """What people are told."""
        return self.progress.state.value if self.delivered is None else "delivered"


@dataclass(frozen=True, slots=True)
class _Started:
    workflow_id: WorkflowId
    number: int
    """Counted from the first block that is followed: 1 is the first execution from there on, 0 the last before it."""
    block: BlockNumber
    initiator: Address | None = None


@dataclass(frozen=True, slots=True)
class _Completed:
    """A result of which it is not known yet whether it is owed."""

    block: BlockNumber
    result: bytes
    since: float


@dataclass(slots=True)
class OwedResults:
    """Everything that is owed. Times are a clock's that only rises, in seconds."""

    first: BlockNumber = BlockNumber(0)
    """New events begin with this block."""
    waits: Waits = DELIVERY
    started_before: int | None = None
    """Executions that had started before that block; None: nobody has asked the contract yet."""
    is_whole: bool = False
    """Are all earlier events known that matter?"""
    owed: OrderedDict[Key, OwedResult] = field(default_factory=OrderedDict)
    """In the order of completion; what was delivered stays until no reorg can take it back."""
    owners: ExecutionOwners = field(default_factory=ExecutionOwners)
    only_mined: set[Place] = field(default_factory=set)
    """The places whose consumers get no result before the chain has it."""
    rewind_blocks: int = field(default=MAX_REWIND_BLOCKS, kw_only=True)
    """The depth of reorgs that can be undone."""
    _latest_number: int = 0
    _earliest_number: int = 1
    _started: dict[ExecutionId, _Started] = field(default_factory=dict)
    """Executions that run, or have ended lately."""
    _ended: dict[ExecutionId, BlockNumber] = field(default_factory=dict)
    """The latest, and all whose start is not known yet."""
    _consumers: dict[Place, list[tuple[BlockNumber, Consumer | None]]] = field(default_factory=dict)
    """Everyone who was named, as far as it is known, the latest last."""
    _undecided: dict[Key, _Completed] = field(default_factory=dict)
    _delivered: dict[Key, BlockNumber] = field(default_factory=dict)
    """Deliveries of results whose completion is not known yet, or of which it is not known whether they were owed."""
    _acted_on: dict[tuple[Address, WorkflowId], int] = field(default_factory=dict)
    """The number of the latest execution whose result each consumer acted on."""
    _forgotten_through: BlockNumber = BlockNumber(-1)
    _pruned_at: BlockNumber = BlockNumber(0)

    # ── Events ────────────────────────────────────────────────────────────────────────────────────────

    def add(self, block: BlockNumber, event: Event, now: float) -> None:
        """One more event of the chain, in its order."""
        match event:
            case WorkflowExecutionStarted(execution_id, workflow_id, initiator):
                self._latest_number += 1
                self._started[execution_id] = _Started(workflow_id, self._latest_number, block, initiator)
            case ConsumerSet():
                place = event.workflow_id, event.phase_index
                self._consumers.setdefault(place, []).append((block, event.consumer))
                for one in self.open():
                    if one.place == place:
                        one.progress.begin_again(now)
            case _:
                self._add_either(block, event, now)
        if block >= self._pruned_at + self.rewind_blocks:
            self._prune(block)

    def add_earlier(
        self, events: Sequence[tuple[BlockNumber, Event]], now: float, is_last: bool = False
    ) -> None:
        """What happened right before all that is known, in order. `is_last`: nothing before it matters."""
        started = [(block, one) for block, one in events if isinstance(one, WorkflowExecutionStarted)]
        self._earliest_number -= len(started)
        for number, (block, begun) in enumerate(started, self._earliest_number):
            self._started[begun.execution_id] = _Started(begun.workflow_id, number, block, begun.initiator)
        named: dict[Place, list[tuple[BlockNumber, Consumer | None]]] = {}
        for block, event in events:
            if isinstance(event, ConsumerSet):
                named.setdefault((event.workflow_id, event.phase_index), []).append((block, event.consumer))
        for place, earlier in named.items():
            later = [one for one in self._consumers.get(place, []) if one[0] != SINCE_EVER]
            self._consumers[place] = earlier + later
        for block, event in events:
            self._add_either(block, event, now)
        self.is_whole = self.is_whole or is_last
        self._decide()
        # An ended execution is still needed while the consumer of one of its results may have been named earlier, and
        # while a reorg may take its end back.
        waiting = {execution_id for execution_id, _ in self._undecided}
        for _, begun in started:
            if self._is_past(self._ended.get(begun.execution_id)) and begun.execution_id not in waiting:
                del self._ended[begun.execution_id], self._started[begun.execution_id]
        self.owed = OrderedDict(sorted(self.owed.items(), key=lambda one: one[1].completed))

    def _is_past(self, block: BlockNumber | None) -> bool:
        """Is it before the first block that is followed? After a reorg of such a one, all is read again."""
        return block is not None and block < self.first

    def _add_either(self, block: BlockNumber, event: Event, now: float) -> None:
        """What means the same whether it is new or was read late."""
        match event:
            case PhaseCompleted():
                key = event.execution_id, event.phase_index
                if self._is_past(self._delivered.get(key)):
                    del self._delivered[key]
                else:
                    self._undecided[key] = _Completed(block, event.result, now)
                    self._decide_one(key)
            case WorkflowCompleted() | WorkflowFailed() | WorkflowCancelled():
                self._ended[event.execution_id] = block
            case Delivered():
                key = event.execution_id, event.phase_index
                if (started := self._started.get(event.execution_id)) is not None:
                    self._acted(event.consumer, started.workflow_id, started.number)
                if (found := self.owed.get(key)) is not None:
                    found.delivered = block
                elif key in self._undecided and self._is_past(block):
                    del self._undecided[key]
                elif key in self._undecided or not self.is_whole:
                    self._delivered[key] = block
            case _:
                pass

    def _decide(self) -> None:
        for key in tuple(self._undecided):
            self._decide_one(key)
        if len(self._undecided) > MAX_GIVEN_UP:
            latest = sorted(self._undecided.items(), key=lambda one: one[1].block)[-MAX_GIVEN_UP:]
            self._undecided = dict(latest)

    def _decide_one(self, key: Key) -> None:
        """A consumer gets the results from its naming on: one that is named late would be flooded with old ones."""
        one, started, before = self._undecided[key], self._started.get(key[0]), []
        if started is not None:
            named = self._consumers.get((started.workflow_id, key[1]), [])
            before = [consumer for block, consumer in named if block <= one.block]
            if before and before[-1] is not None:
                if self.started_before is None:
                    return
                number, workflow = self.started_before + started.number, started.workflow_id
                arguments = DeliveryArguments(*key, number, one.result, workflow)
                start = None if started.initiator is None else (started.workflow_id, started.initiator)
                progress, delivered = Progress(one.since, self.waits), self._delivered.get(key)
                self.owed[key] = OwedResult(arguments, workflow, one.block, progress, start, delivered)
        if before or self.is_whole:
            del self._undecided[key]
            self._delivered.pop(key, None)

    @property
    def is_idle(self) -> bool:
        """Is there nothing to deliver or to find out until the next event?"""
        return not self.owed and not self._undecided

    # ── What no event has told yet ────────────────────────────────────────────────────────────────────

    @property
    def unknown_executions(self) -> tuple[ExecutionId, ...]:
        """Those with a new result, that started before all that is known."""
        new = (key[0] for key, one in self._undecided.items() if one.block >= self.first)
        return tuple(dict.fromkeys(one for one in new if one not in self._started))

    @property
    def unknown_places(self) -> tuple[Place, ...]:
        """Those with a result, for which no event names a consumer."""
        started = ((self._started.get(execution), phase) for execution, phase in self._undecided)
        places = dict.fromkeys((one.workflow_id, phase) for one, phase in started if one is not None)
        return tuple(one for one in places if one not in self._consumers)

    @property
    def unknown_starts(self) -> tuple[Start, ...]:
        """Those with a result that is owed, of whom it is not known whether the workflow's creator trusts them."""
        starts = dict.fromkeys(one.start for one in self.open() if one.start is not None)
        return tuple(one for one in starts if not self.owners.knows(one))

    def know_count(self, started_before: int) -> None:
        """How many executions had started before the first block that is followed."""
        self.started_before = started_before
        self._decide()

    def know_execution(self, execution_id: ExecutionId, workflow_id: WorkflowId, number: int) -> None:
        """Take what the state machine's views tell, once the count is known."""
        assert self.started_before is not None
        self._started.setdefault(
            execution_id, _Started(workflow_id, number - self.started_before, SINCE_EVER)
        )
        self._decide()

    def know_consumer(self, place: Place, consumer: Consumer | None) -> None:
        """Who is named now, for a place of which no event tells."""
        self._consumers.setdefault(place, [(SINCE_EVER, consumer)])
        self._decide()

    def rewind(self, first_removed: BlockNumber, now: float) -> None:
        """Everything from this block on never happened. Raises RewindError if that is further back than is kept."""
        if first_removed <= self._forgotten_through:
            raise RewindError(f"block {first_removed} is more than {self.rewind_blocks} blocks back")
        kept = {which: one for which, one in self._started.items() if one.block < first_removed}
        self._latest_number -= len(self._started) - len(kept)
        self._started = kept
        self._acted_on = {which: min(number, self._latest_number) for which, number in self._acted_on.items()}
        self._ended = {which: block for which, block in self._ended.items() if block < first_removed}
        self._delivered = {which: block for which, block in self._delivered.items() if block < first_removed}
        self._undecided = {which: one for which, one in self._undecided.items() if one.block < first_removed}
        for named in self._consumers.values():
            named[:] = [one for one in named if one[0] < first_removed]
        for key in [key for key, one in self.owed.items() if one.completed >= first_removed]:
            del self.owed[key]
        for one in self.owed.values():
            is_back = one.delivered is not None and one.delivered >= first_removed
            if is_back or (one.delivered is None and one.progress.state is WorkState.SENT):
                one.delivered = None
                one.progress.begin_again(now)

    def _prune(self, block: BlockNumber) -> None:
        """Forget what no reorg takes back, and the oldest of what was given up."""
        self._pruned_at, settled = block, BlockNumber(block - self.rewind_blocks)
        for which in [which for which, ended in self._ended.items() if ended < settled]:
            if self._started.pop(which, None) is not None or self.is_whole:
                del self._ended[which]
        open_ones = {key: one for key, one in self.owed.items() if one.delivered is None}
        strangers = [
            key
            for key, one in open_ones.items()
            if one.progress.tries and self.owners.is_strangers(one.start)
        ]
        seen = set(strangers)
        over = [key for key, one in open_ones.items() if one.progress.state in OVER and key not in seen]
        done = [key for key, one in self.owed.items() if (one.delivered or settled) < settled]
        for key in {*done, *over[:-MAX_GIVEN_UP], *strangers[:-MAX_GIVEN_UP]}:
            del self.owed[key]
        self._forgotten_through = BlockNumber(settled - 1)

    # ── What to do ────────────────────────────────────────────────────────────────────────────────────

    def expected(self, which: Key, result: bytes) -> DeliveryArguments | None:
        """What a consumer is to be called with once the chain has this result.

        None if it is owed to nobody, comes from a stranger's execution, an earlier result is still owed, or such a
        delivery has cost gas for nothing before.
        """
        started = self._started.get(which[0])
        if started is None or started.initiator is None or self.started_before is None:
            return None
        place = started.workflow_id, which[1]
        is_strangers = self.owners.is_strangers((started.workflow_id, started.initiator))
        if self.consumer_of(*place) is None or is_strangers or place in self.only_mined:
            return None
        if any(one.place == place for one in self.open()):
            return None
        return DeliveryArguments(*which, self.started_before + started.number, result, started.workflow_id)

    def consumer_of(self, workflow_id: WorkflowId, phase_index: PhaseIndex) -> Consumer | None:
        """Who is named now."""
        named = self._consumers.get((workflow_id, phase_index))
        return named[-1][1] if named else None

    def open(self) -> Iterator[OwedResult]:
        """Those that no event has told to be delivered."""
        return (one for one in self.owed.values() if one.delivered is None)

    def acted(self, one: OwedResult) -> None:
        """The consumer has acted on it, by our transaction or another one."""
        self.owners.took(one.start, one.place)
        if (consumer := self.consumer_of(*one.place)) is not None and self.started_before is not None:
            self._acted(consumer.account, one.workflow_id, one.arguments.number - self.started_before)

    def _acted(self, consumer: Address, workflow_id: WorkflowId, number: int) -> None:
        which = consumer, workflow_id
        self._acted_on[which] = max(number, self._acted_on.get(which, number))

    def later_than(self, one: OwedResult) -> int | None:
        """The latest execution of the workflow whose result the consumer acted on, if it is later than this one."""
        consumer = self.consumer_of(*one.place)
        latest = None if consumer is None else self._acted_on.get((consumer.account, one.workflow_id))
        if latest is None or self.started_before is None:
            return None
        number = self.started_before + latest
        return number if number > one.arguments.number else None

    def of_execution(self, execution_id: ExecutionId) -> Iterator[OwedResult]:
        """Those of one execution."""
        return (one for one in self.owed.values() if one.arguments.execution_id == execution_id)
