"""Looks up the on-chain event that started an execution."""

from dataclasses import replace

from hourglass.chain.port import Chain
from hourglass.chain.results import add_origin_topics
from hourglass.workflow.identifiers import BlockNumber, TxHash
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    StartingEvent,
    hash_if_oversized,
    is_phase_result_log,
)


async def find_starting_event(chain: Chain, event: StartingEvent) -> tuple[StartingEvent, BlockNumber] | None:
    """Look up the event that an execution's payload references, and return the full event and its block.

    Returns None if the chain has no such event. Raises ChainError if the lookup fails.
    """
    logs = await chain.transaction_logs(TxHash(event.transaction_hash))
    if event.index >= len(logs):
        return None
    log = logs[event.index]
    if is_phase_result_log(event.topics):
        log = await add_origin_topics(chain, log)
        # The topics of an upstream policy come from the schedule, not from the log. `Authorization` applies them.
        log = replace(log, topics=log.topics + event.topics[EXTENDED_TOPIC_COUNT:])
    whole = replace(event, emitter=log.emitter, topics=log.topics, data=log.data)
    return (whole, log.block) if hash_if_oversized(whole) == event else None
