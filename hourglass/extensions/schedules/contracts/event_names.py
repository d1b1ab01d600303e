"""Human-readable descriptions of the events that schedules wait for."""

from functools import partial

from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import in_ranges, wide_ranges
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address
from hourglass.workflow.starting_event import LOGGED_TOPICS, is_result, origin_topics

MOST_PAGES = 100
"""Maximum number of block ranges searched for a workflow name. They span at least the last million blocks."""


def in_words(emitter: Address, topics: tuple[bytes | None, ...], name: str = "") -> str:
    """Describe the event that triggers a schedule. `name` is the upstream workflow and phase, if known."""
    if not is_result(topics):
        return f"event of {emitter}"
    return f"result of {name or f'a workflow of {_creator(topics)}'}"


async def described(chain: Chain, emitter: Address, topics: tuple[bytes | None, ...]) -> str:
    """Describe the event that triggers a schedule, looking up the upstream workflow and phase names on chain.

    Searches the creator's workflow registrations, latest first. Raises `ChainError`.
    """
    if not is_result(topics):
        return in_words(emitter, topics)
    creator = _creator(topics)
    machine, contract = chain.beside(emitter), load_contract("WorkflowStateMachine")
    registered = contract.topic("WorkflowRegistered"), None, topics[LOGGED_TOPICS]
    read = partial(machine.logs_matching, emitter, registered)
    first, last = await machine.start_block(), (await machine.head()).number
    pages = 0
    async for _, logs in in_ranges(read, first, last, newest_first=True, size=wide_ranges()):
        events = [contract.event(list(log.topics), log.data) for log in logs]
        for name in {event[1]["name"] for event in events if event is not None}:
            if keccak(name.encode()) != topics[LOGGED_TOPICS + 1]:
                continue
            workflow = await machine.latest_workflow(creator, name)
            for phase in () if workflow is None else workflow.definition.phases:
                if origin_topics(creator, name, phase.name) == topics[LOGGED_TOPICS:]:
                    return in_words(emitter, topics, f"{name}: {phase.name}")
            return in_words(emitter, topics)
        pages += 1
        if pages == MOST_PAGES:
            break
    return in_words(emitter, topics)


def _creator(topics: tuple[bytes | None, ...]) -> Address:
    return Address((topics[LOGGED_TOPICS] or b"")[-ADDRESS_BYTES:])
