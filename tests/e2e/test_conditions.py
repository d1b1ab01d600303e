"""Conditions that the workflow's code gives, over real processes and the contracts."""

import pytest
from support.chain.event_emitter import deploy_emitter, numbers
from support.nodes.local_network_driver import ONE_OPERATOR, WORKFLOWS, Start

from hourglass.chain.calls import CallContract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


PAYMENTS = f"{WORKFLOWS / 'payments.py'}:payments"


async def test_an_execution_waits_for_its_own_contract_amount_and_time(start: Start) -> None:
    play = await start(PAYMENTS, weights=ONE_OPERATOR)
    sender, emitter = TransactionSender(play.chain, play.admin), await deploy_emitter(play, "Paid(uint256)")
    execution = await play.execute(PAYMENTS, emitter + (100).to_bytes(32, "big"))
    await play.until_active(execution, 1)
    for first, count in ((1, 60), (90, 40), (50, 1), (400, 1)):
        await sender.send(CallContract(emitter, numbers(first, count)))
    await play.until_active(execution, 2)
    assert int.from_bytes(await play.result(execution, 1), "big") == 101
    await play.network.anvil.increase_time(101)
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
