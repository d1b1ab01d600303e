"""An aggregator finds the events of its schedules in the query that its watcher makes for each block anyway."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.chain.log_node import HEAD, MACHINE, LogNode

from aggregator.extensions.schedules.jobs.event_reader import REORG_WINDOW
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.followed_logs import IDLE_BLOCKS, KEPT_BLOCKS, MAX_LOGS_PER_BLOCK
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.events.watcher import HeadAdvanced, watch
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.events import REUSE_S
from hourglass.extensions.schedules.contracts.port import EventSchedule
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

BLOCK_S, HOUR_BLOCKS = 12, 300
TRIGGER, OTHER = b"\x01" * 32, b"\x02" * 32


def schedule_of(number):
    address, emitter = (Address(bytes([kind, number]) * 10) for kind in (1, 2))
    return EventSchedule(address, "guard", emitter, (TRIGGER,), HEAD - 1_000)


class Node(LogNode):
    """Also serves queries by block hash, and receipts."""

    def __init__(self):
        super().__init__(limit=10_000, methods={"eth_getTransactionReceipt": self._receipt})
        self.most_addresses, self.own_queries, self.returned = 1_000, 0, 0

    def _receipt(self, tx_hash):
        return {"logs": [log for log in self.logs if log["transactionHash"] == tx_hash]}

    def _logs(self, query):
        self.own_queries += "topics" in query
        if isinstance(query["address"], list) and len(query["address"]) > self.most_addresses:
            raise RpcRefusedError({"code": -32600, "message": "The query is too large."})
        if "blockHash" in query:
            query = query | dict.fromkeys(("fromBlock", "toBlock"), "0x" + query["blockHash"][4:])
        found = super()._logs(query)
        self.returned += len(found)
        return found


class Aggregator:
    """Scans for each schedule at each new head, as the start job does."""

    def __init__(self, node, schedules):
        self.node, self.schedules = node, schedules
        self.chain = EvmChain(node, 1, MACHINE, load_contract("WorkflowStateMachine"))
        self.chain.head_notifier.followed = self.chain.followed
        self.found = {}
        """For each schedule, the blocks of the events in its latest scan."""

    @asynccontextmanager
    async def running(self, confirmations=0):
        task = asyncio.create_task(self._scan(confirmations))
        await self.mine(10)
        self.node.own_queries = self.node.returned = 0
        self.node.requests.clear()
        yield self
        assert not task.done(), task.exception()
        task.cancel()

    async def _scan(self, confirmations):
        client = EvmSchedules(self.chain, Address(b"\xcc" * 20))
        async for seen in watch(self.chain, HEAD, 1.0, confirmations, self.chain.head_notifier):
            if isinstance(seen, HeadAdvanced):
                for schedule in self.schedules:
                    scan = await client.scan_events(
                        [schedule], seen.block.number - REORG_WINDOW.to_blocks(BLOCK_S)
                    )
                    self.found[schedule] = [occurrence.at for occurrence in scan.occurrences]

    async def mine(self, blocks=1):
        for _ in range(blocks):
            self.node.head += 1
            await asyncio.sleep(BLOCK_S)

    def emit(self, schedule, topic=TRIGGER, count=1):
        """Put events into the next block, and return its number."""
        for _ in range(count):
            self.node.emit(self.node.head + 1, topic, emitter=schedule.emitter)
        return self.node.head + 1


def simulate(test, schedules=1, confirmations=0):
    async def run():
        watched = [schedule_of(number) for number in range(schedules)]
        async with Aggregator(Node(), watched).running(confirmations) as aggregator:
            return await test(aggregator, *watched[:2])

    return run_simulated(run, 0)


def test_a_schedule_adds_one_query_every_five_minutes():
    async def count(aggregator, *_):
        await aggregator.mine(HOUR_BLOCKS)
        return aggregator.node.requests.total()

    added = (simulate(count, schedules=10) - simulate(count, schedules=0)) / 10
    assert HOUR_BLOCKS * BLOCK_S // REUSE_S <= added <= 16


@pytest.mark.parametrize("confirmations", [0, 2])
def test_every_event_is_found_in_its_own_block(confirmations):
    async def test(aggregator, first, second):
        blocks = []
        for gap in range(12):
            aggregator.emit(first, OTHER)
            blocks.append(aggregator.emit(first))
            await aggregator.mine()
            assert aggregator.found == {first: blocks, second: []}
            await aggregator.mine(gap)

    simulate(test, 2, confirmations)


def test_a_reorg_removes_an_event_and_adds_another():
    async def test(aggregator, schedule):
        node, removed = aggregator.node, aggregator.emit(schedule)
        await aggregator.mine(3)
        assert aggregator.found[schedule] == [removed]
        node.fork_from, node.logs = removed, []
        node.emit(removed + 1, TRIGGER, emitter=schedule.emitter)
        for _ in range(8):
            await aggregator.mine()
            assert aggregator.found[schedule] == [removed + 1]

    simulate(test)


def test_an_event_that_the_endpoint_first_omitted_is_found_within_five_minutes():
    async def test(aggregator, schedule):
        aggregator.node.lag = 1
        block = aggregator.emit(schedule)
        await aggregator.mine()
        assert aggregator.found[schedule] == []
        aggregator.node.lag = 0
        await aggregator.mine(REUSE_S // BLOCK_S)
        assert aggregator.found[schedule] == [block]

    simulate(test)


def test_a_busy_contract_slows_only_its_own_schedule_and_loses_no_event():
    async def test(aggregator, busy, quiet):
        blocks = []
        for _ in range(3):
            aggregator.emit(busy, OTHER, MAX_LOGS_PER_BLOCK)
            blocks.append(aggregator.emit(busy))
            aggregator.emit(quiet)
            await aggregator.mine()
            assert aggregator.found == {busy: blocks, quiet: blocks}
        assert aggregator.node.returned < 1.1 * MAX_LOGS_PER_BLOCK
        assert aggregator.node.own_queries == len(blocks)

        aggregator.node.logs = []
        await aggregator.mine(HOUR_BLOCKS + 10)
        aggregator.node.own_queries = 0
        await aggregator.mine(20)
        assert aggregator.node.own_queries <= 4

    simulate(test, 2)


def test_only_the_latest_blocks_of_a_contracts_logs_stay_in_memory():
    async def test(aggregator, schedule):
        for _ in range(3 * KEPT_BLOCKS):
            aggregator.emit(schedule, OTHER, 10)
            await aggregator.mine()
        kept = aggregator.chain.followed.logs._emitters[schedule.emitter].logs
        assert sum(map(len, kept.values())) == 10 * KEPT_BLOCKS

    simulate(test)


def test_an_endpoint_that_refuses_more_contracts_is_asked_for_each_schedule():
    async def test(aggregator, schedule):
        aggregator.node.most_addresses = 1
        blocks = []
        for _ in range(10):
            blocks.append(aggregator.emit(schedule))
            await aggregator.mine()
            assert aggregator.found[schedule] == blocks
        # One query of the watcher for each block, and the one that was refused.
        assert aggregator.node.requests["eth_getLogs"] - aggregator.node.own_queries == len(blocks) + 1

    simulate(test)


def test_the_contract_of_a_closed_schedule_leaves_the_query():
    async def test(aggregator, schedule):
        aggregator.schedules = []
        await aggregator.mine(IDLE_BLOCKS + 1)
        aggregator.emit(schedule)
        await aggregator.mine()
        assert aggregator.node.returned == 0

    simulate(test)
