"""The fraud desk's verdict does not depend on when its investigation starts."""

import runpy

import pytest

from hourglass.operations.project.templates import TEMPLATES
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

SUSPECT = "0x" + "7e" * 20


@pytest.mark.parametrize("delay_s", [1, 310, 5 * 86_400])
@pytest.mark.parametrize(("held_s", "freezes"), [(59 * 60, 1), (66 * 60, 0)])
def test_only_funds_from_the_hour_before_the_transfer_count(delay_s, held_s, freezes):
    module, calls = runpy.run_path(str(TEMPLATES / "fraud-desk/workflow.py")), []
    token, transfer = module["TOKEN"], module["TRANSFER"]
    chain = {token: {"balanceOf(address)(uint256)": 100, "isFrozen(address)(bool)": True}}

    def receive_funds(network):
        for source in ("a1", "a2", "a3"):
            network.log(token, transfer, "0x" + source * 20, SUSPECT, 100)

    async def main():
        consumers = {module["FREEZER"]: calls.append}
        async with memory_network(module["desk"], consumers=consumers, chain=chain) as network:
            receive_funds(network)
            network.ledger.advance(held_s)
            network.log(token, transfer, SUSPECT, module["MIXER"], 100)
            (log,) = network.ledger.latest_block.logs
            receive_funds(network)
            network.ledger.advance(delay_s)
            event = StartingEvent(log.emitter, log.tx_hash, 0, log.topics, log.data)
            return await network.ended(await network.execute(encode_event_payload(event)))

    assert run_simulated(main, 0).status is ExecutionStatus.COMPLETED
    assert len(calls) == freezes
