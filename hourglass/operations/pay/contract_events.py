"""Searches a contract's whole history for the events of several accounts at once."""

from collections.abc import Collection
from functools import partial
from itertools import product
from typing import Any

from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.workflow.identifiers import WORD_BYTES, BlockNumber

MAX_TOPICS = 100
"""The alternatives for one topic in a request. Geth accepts 1,000, and some providers fewer."""


async def search_events(
    emitter: DeployedContract, name: str, *indexed: Collection[bytes] | None
) -> list[dict[str, Any]]:
    """Return the fields of the events since the state machine's deployment. Raises ChainError.

    `indexed` lists the accepted values of each indexed field, and None accepts any.
    """
    chain = emitter.chain
    signature = f"0x{emitter.contract.event_topic(name).hex()}"
    first = await chain.start_block()
    last = (await chain.head()).number

    def decode(logs: list[Any]) -> tuple[dict[str, Any], ...]:
        return tuple(event[1] for log in logs if (event := decoding.decode_log(emitter.contract, log)))

    async def read(topics: list[Any], start: BlockNumber, end: BlockNumber) -> tuple[dict[str, Any], ...]:
        query = {"address": str(emitter.address), "fromBlock": hex(start), "toBlock": hex(end)}
        return await chain.logs(query | {"topics": topics}, decode)

    collected: list[dict[str, Any]] = []
    for topics in product(*map(_split_topics, indexed)):
        ranges = search_in_ranges(partial(read, [signature, *topics]), first, last)
        collected += [event async for _, events in ranges for event in events]
    return collected


def _split_topics(values: Collection[bytes] | None) -> list[list[str] | None]:
    if values is None:
        return [None]
    words = ["0x" + value.rjust(WORD_BYTES, b"\0").hex() for value in values]
    return [words[start : start + MAX_TOPICS] for start in range(0, len(words), MAX_TOPICS)]
