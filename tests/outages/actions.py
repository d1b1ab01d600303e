"""What the operators, the aggregators' owners and the author do."""

from contextlib import asynccontextmanager

from life.chain import now
from life.launch import BLOCK_S, MINUTE

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.retries import as_retry_of
from hourglass.chain.transactions.account import Account
from hourglass.extensions.schedules.contracts.calls import encode_restart, encode_start
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.starting_event import decode_event_payload

STRANGER = Account(address_of(b"\x23" * 32), b"\x23" * 32)
LONG_REBOOT_S = 90
"""A reboot after which an operator's journal counts as having a gap."""


@asynccontextmanager
async def stopped(machines):
    for machine in machines:
        await machine.stop()
    yield
    for machine in machines:
        machine.start()
        machine.world.wake_at(machine.world.chain.next_slot)


async def reboot_together(world, machines, down_s=20):
    async with stopped(machines):
        await world.sleep(down_s)
    await world.stay_awake(MINUTE)


async def reboot_in_turn(world, machines, down_s=20):
    for machine in machines:
        await reboot_together(world, [machine], down_s)


@asynccontextmanager
async def without_money(world):
    wei = world.author.account.balance
    world.author.withdraw()
    yield
    world.author.top_up(wei)


def retry(world, execution):
    """Send the transaction of `hourglass workflow retry`."""
    if any(phase.completed for phase in execution.phases.values()):
        event = as_retry_of(execution.execution_id, decode_event_payload(execution.payload))
        data = encode_start(Occurrence(execution.initiator, 0, event))
    else:
        data = encode_restart(execution.execution_id)
    world.author._send(CallContract(execution.initiator, data))


async def time_out_as_a_stranger(world, cause):
    """Send each timeout as soon as it is due, until no execution runs."""
    while running := [each for each in world.executions if each.status is ExecutionStatus.RUNNING]:
        deadline, execution_id, index = min(
            (execution.phase(index).started.deadline, execution.execution_id, index)
            for execution in running
            for index in execution.open_phases
        )
        await world.until(max(now(), deadline - world.chain.epoch) + 1)
        world.chain.ledger.send(CheckPhaseTimeout(execution_id, index, cause=cause), STRANGER)
        await world.stay_awake(2 * BLOCK_S)


def dismiss(world, event):
    """Send the transaction that dismisses an entry of the account."""
    starter = dismissal_address(world.author.workflow.name, event.transaction_hash, event.index or 0)
    world.author._call("Deliveries", DELIVERIES, "setStarter", starter, True)
