"""Decides what an upstream result needs if it has started nothing.

Aggregators start a result only if it is trusted now. That it must start nothing takes more: a fact about the result
itself, or a third party as its starter, whom nobody trusted in its time either. Any other rejection loses the event.
"""

from dataclasses import dataclass, field

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.authorization import (
    MALFORMED_RESULT,
    PLACEHOLDER_RESULT,
    Authorization,
    UnauthorizedUpstream,
)
from hourglass.chain.executions.dismissals import is_dismissal
from hourglass.chain.executions.past_consumers import to_address
from hourglass.chain.executions.retries import Repetition, find_repetition
from hourglass.chain.port import ChainLog, ExecutionView
from hourglass.common.keccak import keccak
from hourglass.extensions.services.events.executions import read_event
from hourglass.extensions.services.events.facts import EventHistory
from hourglass.extensions.services.events.memory import AccountMemory, LookupsSpentError
from hourglass.extensions.services.events.searches import LogSearch
from hourglass.extensions.services.sources import ServiceSources, Window
from hourglass.reasons import Reason
from hourglass.workflow.encoding.log_filters import TopicFilter
from hourglass.workflow.execution.recovery import Need, Step
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, PhaseIndex
from hourglass.workflow.starting_event import LOGGED_TOPIC_COUNT, StartingEvent, upstream_trust_of

Change = tuple[BlockNumber, Address]
"""A block in which an account was trusted as a starter, or no longer."""


@dataclass(slots=True)
class UpstreamReader:
    """One reading's upstream results. Every coroutine may raise ChainError or LookupsSpentError."""

    sources: ServiceSources
    window: Window
    memory: AccountMemory
    creator: Address
    first: BlockNumber
    """The block at which the account begins."""
    _searches: dict[tuple[Address, TopicFilter], LogSearch[Change]] = field(default_factory=dict)

    async def find_need(self, history: EventHistory) -> Need | None:
        """Return the need of a result that aggregators do not start, or None if its starter and policy allow it."""
        log = history.log
        topics = history.schedule.topics
        creators = self.creator, to_address(topics[LOGGED_TOPIC_COUNT] or bytes(WORD_BYTES))
        changed = set[Address]()
        relisted = set[Address]()
        if (deliveries := self.sources.deliveries) is not None:
            owners = tuple(sorted({bytes(creator).rjust(WORD_BYTES, b"\0") for creator in creators}))
            wanted = load_contract("Deliveries").event_topic("StarterSet"), owners
            changed = await self._list_changed(deliveries.address, wanted, log.block)
        if (trust := upstream_trust_of(topics)) is not None:
            kind = load_contract("TrustPolicy").event_topic("StarterAllowed")
            relisted = await self._list_changed(trust.policy, (kind,), log.block)
        # The views can be ahead of the logs, so a verdict is kept only until the logs show another change.
        state = keccak(b"".join((log.digest, *sorted(changed), b"/", *sorted(relisted))))
        subject = f"upstream {history.schedule.address} {log.transaction.hex()} {state.hex()}"
        if (verdict := self.memory.recall(self.window, subject)) is None:
            self.memory.spend()
            event = await read_event(self.window, history)
            step, detail = await self._judge(event, creators, changed | relisted)
            if step is Step.WAIT:
                return Need(step)
            verdict = self.memory.remember(self.window, subject, (step.name, detail))
        if (step := Step[verdict[0]]) is Step.START:
            return None
        return Need(step, Reason.START_UNAUTHORIZED if step is Step.LOST else None, verdict[1])

    async def _list_changed(self, emitter: Address, topics: TopicFilter, since: BlockNumber) -> set[Address]:
        """Return the accounts whose trust has been granted or revoked from a block on."""
        head = self.window.head.number
        if (search := self._searches.get((emitter, topics))) is None:
            search = self._searches[emitter, topics] = self.memory.search(emitter, topics)
            await search.extend(self.window, self.first, head, _decode_change)
        if not search.covers(since, head):
            raise LookupsSpentError
        return {account for block, account in search.items if block >= since}

    async def _judge(
        self, event: StartingEvent, creators: tuple[Address, ...], changed: set[Address]
    ) -> tuple[Step, str]:
        authorization = Authorization(self.window.chain, self.sources.initiators)
        rejected = await authorization.find_unauthorized_upstream(self.creator, event)
        if rejected is None:
            return Step.START, ""
        if rejected.repetition is Repetition.UNDECIDED:
            return Step.WAIT, ""
        if rejected.repetition is Repetition.SAME or rejected.policy_objection in (
            MALFORMED_RESULT,
            PLACEHOLDER_RESULT,
        ):
            return Step.NOTHING, str(rejected)
        execution = rejected.execution
        if execution.execution_id != event.topics[1]:
            # Operators accepted the earlier links when they signed this result.
            return Step.LOST, str(rejected)
        # A rejection names only its first cause, which may be recent and hide a permanent one.
        trust = upstream_trust_of(event.topics)
        machine = self.window.chain.for_state_machine(event.emitter)
        if trust is not None and trust.payload_hash not in (None, keccak(execution.payload)):
            objection = "has another payload than the one that the schedule pins"
            return Step.NOTHING, str(UnauthorizedUpstream(execution, objection))
        accounts = execution.initiator, await authorization.owner_of(execution.initiator)
        if changed.isdisjoint(accounts) and not await self._is_starter(
            authorization, execution, creators, trust.policy if trust else None
        ):
            return Step.NOTHING, str(UnauthorizedUpstream(execution))
        index = PhaseIndex(int.from_bytes(event.topics[2]))
        if await find_repetition(machine, execution, index) is Repetition.SAME:
            return Step.NOTHING, str(UnauthorizedUpstream(execution, Repetition.SAME.value))
        return Step.LOST, str(rejected)

    async def _is_starter(
        self,
        authorization: Authorization,
        execution: ExecutionView,
        creators: tuple[Address, ...],
        policy: Address | None,
    ) -> bool:
        """Return True if the policy lists an execution's initiator, or if that acts for one of the creators."""
        if policy and await self.window.view("TrustPolicy", policy, "isStarter", str(execution.initiator)):
            return True
        # A policy that omits a creator's own starter has most likely missed the replacement of a schedule.
        return any(
            [await authorization.acts_for_creator(creator, execution.initiator) for creator in creators]
        )


def _decode_change(log: ChainLog) -> Change | None:
    starter = to_address(log.topics[-1])
    return None if is_dismissal(starter) else (log.block, starter)
