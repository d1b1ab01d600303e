"""Reads which consumers a phase had when it ran, so that no later change of them rewrites an event's past."""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.certificate.digests import workflow_id as derive_workflow_id
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.one_reading import further_budget
from hourglass.chain.executions.past_consumers import to_address
from hourglass.chain.port import ChainLog
from hourglass.extensions.services.events.facts import EventExecution
from hourglass.extensions.services.events.memory import AccountMemory
from hourglass.extensions.services.events.searches import LogSearch
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BlockNumber, ChainId, PhaseIndex, WorkflowId

PUBLICATION_S = 3_600
"""The time after a version's registration in which a phase's first consumer counts as having been there from the start.

A publication connects the consumers with later transactions, and a schedule can start the version before those.
"""


class Connection(NamedTuple):
    """A phase's consumers on one chain."""

    original: Address | None
    """The last consumer between the execution's start and the phase's end, or None if there was none."""
    latest: Address
    """The present consumer, or the last one if it has been removed."""
    present: Consumer | None


class _Change(NamedTuple):
    block: BlockNumber
    log_index: int
    workflow_id: WorkflowId
    phase: PhaseIndex
    chain_id: ChainId | None
    """None for the source chain."""
    account: Address | None


@dataclass(slots=True)
class ConnectionReader:
    """One reading's consumers, past and present. Every coroutine may raise ChainError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    is_complete: bool = True
    """False if the search has not reached the versions' registration."""
    _changes: dict[tuple[WorkflowId, PhaseIndex], list[_Change]] = field(
        default_factory=lambda: defaultdict(list)
    )
    _slots: dict[WorkflowId, set[tuple[PhaseIndex, ChainId | None]]] = field(default_factory=dict)
    """For each version that has been searched, the phases and chains whose consumers have been set."""
    _present: dict[tuple[WorkflowId, PhaseIndex, ChainId], Consumer | None] = field(default_factory=dict)

    async def search(self, versions: Collection[RegisteredWorkflow]) -> None:
        """Find every change of these versions' consumers."""
        window = self.window
        oldest_first = sorted(versions, key=lambda version: version.version)
        emitters = tuple(
            contract.address for contract in (self.sources.deliveries, self.sources.reports) if contract
        )
        kinds = (
            load_contract("Deliveries").event_topic("ConsumerSet"),
            load_contract("Reports").event_topic("RemoteConsumerSet"),
        )
        for start in range(0, len(oldest_first), MAX_ALTERNATIVES) if emitters else ():
            batch = oldest_first[start : start + MAX_ALTERNATIVES]
            first = max(window.floor, await window.cache.first_block_at(batch[0].registered_at, window.head))
            search: LogSearch[_Change] = self.memory.search(
                emitters, (kinds, tuple(version.workflow_id for version in batch))
            )
            with further_budget():
                await search.extend(window, first, window.head.number, _decode_change)
            self.is_complete &= search.covers(first, window.head.number)
            self._slots |= {version.workflow_id: set() for version in batch}
            for change in search.items:
                self._changes[change.workflow_id, change.phase].append(change)
                self._slots[change.workflow_id].add((change.phase, change.chain_id))

    def count_slots(self, version: WorkflowId) -> int:
        """Return a number that rises when a phase gets its first consumer on a chain, which can reopen events."""
        return len(self._slots.get(version, ()))

    async def find(self, execution: EventExecution, index: PhaseIndex) -> dict[ChainId, Connection]:
        """Return a phase's consumers on each chain on which it had one during an execution, or has one now."""
        version = execution.version
        source = self.window.chain.chain_id
        changes = self._changes[version.workflow_id, index]
        has_result = index in execution.run.results
        end = execution.last_log(PhaseCompleted, index) if has_result else execution.events[-1]
        connections = {}
        # The logs also name the chains that the network file lacks.
        for chain_id in dict.fromkeys(
            (source, *self.sources.destinations, *(change.chain_id or source for change in changes))
        ):
            own = [change for change in changes if (change.chain_id or source) == chain_id]
            present = await self._read_present(version, index, chain_id)
            account = present.account if present else None
            original = await self._find_original(execution, own, end) if own else account
            former = (change.account for change in reversed(own) if change.account)
            if original or account:
                connections[chain_id] = Connection(original, account or next(former), present)
        return connections

    async def _find_original(
        self, execution: EventExecution, changes: list[_Change], end: LoggedEvent
    ) -> Address | None:
        version = execution.version
        earlier = [change for change in changes if change[:2] < (end.block, end.log_index)]
        for change in reversed(earlier):
            # A removal counts only for the executions that start after it.
            if change.account or change[:2] < execution.start[:2]:
                return change.account
        is_prompt = await self.window.time_of(changes[0].block) <= version.registered_at + PUBLICATION_S
        is_published = is_prompt or await self._was_connected_before(version, changes[0])
        # While earlier changes may be missing, expecting a delivery is the safe assumption.
        if not self.is_complete:
            return next((change.account for change in changes if change.account), None)
        return changes[0].account if is_published else None

    async def _was_connected_before(self, version: RegisteredWorkflow, first: _Change) -> bool:
        """Return True if the previous version's phase of that name had a consumer on that chain when it was replaced.

        The phase's first consumer then finishes an interrupted publication, however late it comes.
        """
        chain = self.window.chain
        definition = version.definition
        identity = chain.chain_id, chain.state_machine, version.creator, definition.name, version.version - 1
        if version.version == 1 or (previous := await chain.workflow(derive_workflow_id(*identity))) is None:
            return False
        if previous.workflow_id not in self._slots:
            await self.search([previous])
        accounts = [
            change.account
            for index, phase in enumerate(previous.definition.phases)
            if phase.name == definition.phases[first.phase].name
            for change in self._changes[previous.workflow_id, PhaseIndex(index)]
            if change.chain_id == first.chain_id
            and await self.window.time_of(change.block) <= version.registered_at
        ]
        return bool(accounts and accounts[-1])

    async def _read_present(
        self, version: RegisteredWorkflow, index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """Return a phase's present consumer on one chain."""
        deliveries = self.sources.deliveries
        reports = self.sources.reports
        if (slot := (version.workflow_id, index, chain_id)) not in self._present:
            if chain_id == self.window.chain.chain_id:
                self._present[slot] = await deliveries.get_consumer(*slot[:2]) if deliveries else None
            else:
                self._present[slot] = await reports.get_consumer(*slot) if reports else None
        return self._present[slot]


def _decode_change(log: ChainLog) -> _Change:
    _, workflow_id, phase, *remote = log.topics
    account = to_address(log.data)
    return _Change(
        log.block,
        log.log_index,
        WorkflowId(workflow_id),
        PhaseIndex(int.from_bytes(phase)),
        ChainId(int.from_bytes(remote[0])) if remote else None,
        None if account == ZERO_ADDRESS else account,
    )
