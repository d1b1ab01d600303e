"""Human-readable descriptions of the events that schedules wait for."""

from functools import partial

from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, sparse_search_range_size
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address
from hourglass.workflow.starting_event import (
    LOGGED_TOPIC_COUNT,
    is_phase_result_log,
    name_topics,
    name_topics_of,
    upstream_trust_of,
)

MAX_PAGES = 100
"""Maximum number of block ranges to search for a workflow's name. Together, the ranges cover at least a million blocks.
"""


def describe_trigger(emitter: Address, topics: tuple[bytes | None, ...], name: str = "") -> str:
    """Describe the event that triggers a schedule.

    If the event is another workflow's result, `name` can give the names of that workflow and its phase.
    """
    if not is_phase_result_log(topics):
        return f"event of {emitter}"
    text, trust = (
        f"result of {name or f'a workflow of {_creator_from_topics(topics)}'}",
        upstream_trust_of(topics),
    )
    return text if trust is None else f"{text}, under policy {trust.policy}"


async def describe_trigger_with_names(
    chain: Chain, emitter: Address, topics: tuple[bytes | None, ...]
) -> str:
    """Describe the event that triggers a schedule, looking up the upstream workflow and phase names on chain.

    Searches the creator's workflow registrations, latest first. Raises `ChainError`.
    """
    if not is_phase_result_log(topics):
        return describe_trigger(emitter, topics)
    creator = _creator_from_topics(topics)
    machine, contract = chain.for_state_machine(emitter), load_contract("WorkflowStateMachine")
    registered = contract.event_topic("WorkflowRegistered"), None, topics[LOGGED_TOPIC_COUNT]
    read = partial(machine.logs_matching, emitter, registered)
    first, last = await machine.start_block(), (await machine.head()).number
    pages = 0
    async for _, logs in read_in_ranges(
        read, first, last, newest_first=True, size=sparse_search_range_size()
    ):
        events = [contract.event(list(log.topics), log.data) for log in logs]
        for name in {event[1]["name"] for event in events if event is not None}:
            if keccak(name.encode()) != topics[LOGGED_TOPIC_COUNT + 1]:
                continue
            workflow = await machine.latest_workflow(creator, name)
            for phase in () if workflow is None else workflow.definition.phases:
                if name_topics(name, phase.name) == name_topics_of(topics):
                    return describe_trigger(emitter, topics, f"{name}: {phase.name}")
            return describe_trigger(emitter, topics)
        pages += 1
        if pages == MAX_PAGES:
            break
    return describe_trigger(emitter, topics)


def _creator_from_topics(topics: tuple[bytes | None, ...]) -> Address:
    return Address((topics[LOGGED_TOPIC_COUNT] or b"")[-ADDRESS_BYTES:])
