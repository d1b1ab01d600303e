"""Finds the old events that may still need an execution, in a number of requests that does not grow with the others."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import Chain, ChainLog
from hourglass.extensions.schedules.contracts.event_runs import is_start_reimbursed
from hourglass.workflow.call_marks import is_marked, owes_calls
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber
from hourglass.workflow.starting_event import max_retry_delay_s, max_start_delay_s


def catch_up_ages_s(definition: WorkflowDefinition, topics: tuple[bytes | None, ...]) -> tuple[int, int]:
    """Return the greatest age of an event that can still be started, and that of one that can still be resumed."""
    life_s = max_start_delay_s(topics, owes_calls(definition))
    return life_s, max_retry_delay_s(topics, life_s) if is_marked(definition) else life_s


@dataclass(frozen=True, slots=True)
class PastStarts:
    """A summary of a schedule's past executions, by the hash of each event's transaction."""

    paid: Counter[bytes]
    troubled: frozenset[bytes]
    """The transactions with an execution that has missed a phase, was retried, or was started by a third party."""

    def has_any(self, transaction: bytes) -> bool:
        """Return True if some event of the transaction has an execution."""
        return transaction in self.paid or transaction in self.troubled

    def has_served(self, transaction: bytes, events: int) -> bool:
        """Return True if each of the transaction's events has one execution, which is running or has missed nothing."""
        return self.paid[transaction] >= events and transaction not in self.troubled


async def read_past_starts(
    chain: Chain, schedule: Address, definition: WorkflowDefinition, first: BlockNumber
) -> PastStarts:
    """Summarize a schedule's starts from a block on. Raises ChainError."""
    last = (await chain.head()).number
    machine = load_contract("WorkflowStateMachine")
    paid = Counter[bytes]()
    troubled = set[bytes]()
    transaction_of = dict[bytes, bytes]()
    read = partial(chain.logs_matching, schedule, (load_contract("EventSchedule").event_topic("Started"),))
    async for _, starts in search_in_ranges(read, first, last):
        for started in starts:
            _, transaction, execution = started.topics[:3]
            # A retry names the execution that it follows in place of a transaction.
            if transaction in transaction_of or not is_start_reimbursed(started):
                troubled.add(transaction_of.get(transaction, transaction))
            else:
                paid[transaction] += 1
                transaction_of[execution] = transaction
    filters: list[tuple[bytes | None, ...]] = [
        (machine.event_topic(name),) for name in ("WorkflowFailed", "PhaseGivenUp")
    ]
    filters += [(machine.event_topic("PhaseSkipped"), None, index) for index in _deadline_skips(definition)]
    for topics in filters if paid else ():
        async for _, misses in search_in_ranges(
            partial(chain.logs_matching, chain.state_machine, topics), first, last
        ):
            troubled.update(_transactions_of(misses, transaction_of))
    return PastStarts(paid, frozenset(troubled))


def _transactions_of(misses: Iterable[ChainLog], transaction_of: dict[bytes, bytes]) -> Iterable[bytes]:
    return (transaction_of[log.topics[1]] for log in misses if log.topics[1] in transaction_of)


def _deadline_skips(definition: WorkflowDefinition) -> list[bytes]:
    """Return, as log topics, the indices of the phases that a missed deadline skips."""
    return [
        index.to_bytes(WORD_BYTES)
        for index, phase in enumerate(definition.phases)
        if phase.options.skip_if_unmet and awaited_conditions(phase.trigger_condition)
    ]
