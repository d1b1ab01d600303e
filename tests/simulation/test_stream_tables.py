"""Of two overlapping executions of a stream, an aggregator serves the one whose table the reader's chain accepts."""

import asyncio
from collections import defaultdict

from aggregator.streams.tables import CHECK_INTERVAL_S
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.calls import CancelExecution, ExecuteWorkflow
from hourglass.chain.tables.acceptance import TableId
from hourglass.devtools.bench.distant_network import BLOCK_S, WARM_UP_S, Distances, run_distant_network
from hourglass.testing.fakes.chain.chain import describe_table
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import ChainId

SOURCE, DESTINATION = ChainId(31_337), ChainId(8_453)


def test_each_chain_gets_the_values_whose_table_it_accepts() -> None:
    rejected: set[tuple[ChainId, int]] = set()

    def check_on(chain_id: ChainId):
        async def check(table: TableId) -> TableFacts:
            return describe_table(table, is_stored=(chain_id, table.timestamp) not in rejected)

        return check

    async def main() -> None:
        checks = {chain_id: check_on(chain_id) for chain_id in (SOURCE, DESTINATION)}
        async with run_distant_network(Distances(), 3, table_checks=checks) as network:
            ledger, streams, served = network.ledger, network.streams, defaultdict(list)
            streams.certified.connect(lambda _, value: served[None].append(value.execution_id))
            for chain_id in checks:
                streams.certified_for(chain_id).connect(
                    lambda _, value, on=chain_id: served[on].append(value.execution_id)
                )

            async def served_after(wait_s: float) -> list[set[bytes]]:
                await asyncio.sleep(wait_s)
                served.clear()
                await asyncio.sleep(4)
                assert all(len(values) == 4 for values in served.values())
                return [set(served[reader]) for reader in (None, SOURCE, DESTINATION)]

            (old,), (workflow,) = ledger.latest_block.state.executions, ledger.latest_block.state.workflows
            first = await network.aggregator.chain.phase(old, 0)
            table = await network.aggregator.chain.operator_table(
                first.operator_set, first.reference_timestamp
            )
            second = ledger.publish_table(first.operator_set, table.operators)
            rejected.update({(SOURCE, first.reference_timestamp), (DESTINATION, second)})
            ledger.send(ExecuteWorkflow(workflow, b""), network.admin)
            await asyncio.sleep(WARM_UP_S)
            (new,) = ledger.latest_block.state.executions.keys() - {old}
            assert await served_after(0) == [{new}, {new}, {old}]

            rejected.clear()
            rejected.add((SOURCE, second))
            assert (await served_after(CHECK_INTERVAL_S))[:2] == [{old}, {old}]

            ledger.send(CancelExecution(old), network.admin)
            assert await served_after(BLOCK_S + 5) == [{new}] * 3, "no better execution is left"

    run_simulated(main, 0)
