"""Human-readable descriptions of the events that schedules wait for."""

from functools import partial

from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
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

MAX_NUMBER_BYTES = 12
MAX_PAGES = 100
"""Maximum number of block ranges to search for a workflow's name. Together, the ranges cover at least a million blocks.
"""


def describe_trigger(emitter: Address, topics: tuple[bytes | None, ...], name: str = "") -> str:
    """Describe the event that triggers a schedule.

    If the event is another workflow's result, `name` can give the names of that workflow and its phase.
    """
    if not is_phase_result_log(topics):
        return f"event of {emitter}"
    text = f"result of {name or f'a workflow of {_creator_from_topics(topics)}'}"
    trust = upstream_trust_of(topics)
    return text if trust is None else f"{text}, under policy {trust.policy}"


def describe_filter(topics: tuple[bytes | None, ...], at_least: int | None) -> str:
    """Describe the conditions that `describe_trigger` omits, so that two schedules of one emitter can be told apart."""
    if is_phase_result_log(topics):
        trust = upstream_trust_of(topics)
        return f"payload hash 0x{trust.payload_hash.hex()}" if trust and trust.payload_hash else ""
    parts = [
        f"indexed argument {index} is {_format_topic(topic)}"
        if index
        else f"signature 0x{topic[:SELECTOR_BYTES].hex()}"
        for index, topic in enumerate(topics)
        if topic is not None
    ]
    return ", ".join([*parts, *([f"at least {at_least}"] if at_least else [])])


def _format_topic(topic: bytes) -> str:
    """Return a topic as the type that its size suggests, because a schedule does not store the event's types."""
    size = len(topic.lstrip(b"\0"))
    if size <= MAX_NUMBER_BYTES:
        return str(int.from_bytes(topic, "big"))
    return str(Address(topic[-ADDRESS_BYTES:])) if size <= ADDRESS_BYTES else f"0x{topic.hex()}"


async def describe_trigger_with_names(
    chain: Chain, emitter: Address, topics: tuple[bytes | None, ...]
) -> str:
    """Describe the event that triggers a schedule, looking up the upstream workflow and phase names on chain.

    Searches the creator's workflow registrations, latest first. Raises `ChainError`.
    """
    if not is_phase_result_log(topics):
        return describe_trigger(emitter, topics)
    creator = _creator_from_topics(topics)
    machine = chain.for_state_machine(emitter)
    contract = load_contract("WorkflowStateMachine")
    registered = contract.event_topic("WorkflowRegistered"), None, topics[LOGGED_TOPIC_COUNT]
    read = partial(machine.logs_matching, emitter, registered)
    first = await machine.start_block()
    last = (await machine.head()).number
    pages = 0
    async for _, logs in search_in_ranges(read, first, last, newest_first=True):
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
