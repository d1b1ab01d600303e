"""The rule for calls on the real `ResultForwarder`, as the commands deploy it."""

from contextlib import suppress

import pytest
from integration.published_services import edit, service
from integration.test_shipped_settings import upkeep_action
from support.chain.shared_chain import evm

from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.execution_numbers import read_execution_count
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.workflow.streams.actions import encode_calls

__all__ = ["service"]


@pytest.mark.parametrize("order", [(1, 0), (0, 1)], ids=["control: newest first", "oldest first"])
async def test_the_real_forwarder_makes_one_of_two_calls_that_read_the_same_need(service, order):
    write_project(service.folder, "keeper")
    edit(
        service,
        "workflow.py",
        '@keeper.watch(every="1m",',
        'keeper.every("1m")\n@keeper.immediate(timeout="5m",',
    )
    await service.command("deploy contracts")
    await service.command("workflow register workflow.py")
    service.named, world = read_addresses(service.folder, service.anvil.chain_id), service.world
    calls, results, made = encode_calls(list((await upkeep_action(service)).calls)), [], 0
    for _ in order:
        await world.advance(60)
        execution = await service.execute()
        await world.send(await world.build_result_submission(execution, 0, calls))
        results.append((execution, 0, await read_execution_count(evm(world), None), calls))
    for index in order:
        await world.advance(12)
        with suppress(RevertedError):
            await service.send(service.deployed.deliveries, "GuardedDeliveries", "deliver", *results[index])
            made += 1
    assert made == 1
