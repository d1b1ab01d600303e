"""A block whose header rules out events of ours is not asked for any, unless headers have been wrong."""

from dataclasses import replace
from typing import Any

from support import samples

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.log_bloom import _bloom_mask, read_bloom
from hourglass.chain.port import Block
from hourglass.chain.reading.event_reader import EventReader
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime

EVERYBODY = (1 << 2_048) - 1
"""The filter of a block with any number of events."""
NOT_OURS = 1


class Endpoint:
    """Answers with these logs, and counts how often it is asked."""

    url = "http://localhost"

    def __init__(self) -> None:
        self.asked = 0
        self.logs: list[dict[str, Any]] = []

    async def request(self, _method: str, *_parameters: Any) -> Any:
        self.asked += 1
        return self.logs


def block(number: int, log_bloom: int) -> Block:
    return Block(BlockNumber(number), bytes([number]) * 32, bytes(32), ChainTime(number), log_bloom)


def log_in(number: int) -> dict[str, Any]:
    topics, data = load_contract("WorkflowStateMachine").encode_log(
        "Paused", {"account": str(samples.MACHINE)}
    )
    return {
        "address": str(samples.MACHINE),
        "blockNumber": hex(number),
        "blockHash": "0x" + "00" * 32,
        "transactionHash": "0x" + "00" * 32,
        "logIndex": "0x0",
        "topics": ["0x" + topic.hex() for topic in topics],
        "data": "0x" + data.hex(),
    }


def reader_of(endpoint: Endpoint) -> EventReader:
    machine = load_contract("WorkflowStateMachine")
    return EventReader(ContractCalls(endpoint, samples.CHAIN_ID, samples.MACHINE, machine))


async def test_headers_are_believed_once_they_have_held_an_event_and_until_they_miss_one() -> None:
    endpoint = Endpoint()
    reader = reader_of(endpoint)

    async def asks(number: int, log_bloom: int) -> bool:
        before = endpoint.asked
        await reader.events_in_block(block(number, log_bloom))
        return endpoint.asked > before

    assert await asks(1, NOT_OURS)  # Nothing is known of this chain's headers yet.
    endpoint.logs = [log_in(2)]
    assert await asks(2, EVERYBODY)
    endpoint.logs = []
    assert not await asks(3, NOT_OURS)
    assert await asks(4, 0)  # Some chains leave the filter empty.
    endpoint.logs = [log_in(3)]
    await reader.events(BlockNumber(1), BlockNumber(4))
    assert await asks(5, NOT_OURS)


async def test_chain_without_log_blooms_is_always_queried() -> None:
    endpoint = Endpoint()
    reader = reader_of(endpoint)
    endpoint.logs = [log_in(1)]
    for number in range(1, 4):
        await reader.events_in_block(block(number, NOT_OURS if number == 1 else EVERYBODY))
    await reader.events_in_block(block(4, NOT_OURS))
    assert endpoint.asked == 4


def test_a_header_without_a_readable_filter_rules_out_nothing() -> None:
    assert read_bloom("0x05") == 5
    assert [read_bloom(odd) for odd in (None, "", "0x", "what", 7)] == [0] * 5


async def test_a_block_without_transactions_is_skipped_until_one_has_had_an_event() -> None:
    reader = reader_of(endpoint := Endpoint())
    await reader.events_in_block(replace(block(1, 0), gas_limit=10**7))
    assert endpoint.asked == 0
    endpoint.logs = [log_in(1)]
    await reader.events(BlockNumber(1), BlockNumber(1))
    await reader.events_in_block(replace(block(2, 0), gas_limit=10**7))
    assert endpoint.asked == 2


async def test_another_contracts_log_in_a_skipped_block_does_not_discredit_its_filter() -> None:
    reader = reader_of(endpoint := Endpoint())
    endpoint.logs = [log_in(1)]
    await reader.events_in_block(block(1, EVERYBODY))
    feed = Address(b"\xfe" * 20)
    await reader.events_in_block(block(2, _bloom_mask(feed)))
    endpoint.logs = [log_in(2) | {"address": str(feed)}]
    await reader.logs({"fromBlock": "0x2", "toBlock": "0x2"}, tuple)
    await reader.events_in_block(block(3, NOT_OURS))
    assert endpoint.asked == 2
