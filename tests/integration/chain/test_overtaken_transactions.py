"""A command's transaction can be mined in another state than the one for which its gas was estimated."""

import asyncio

import pytest
from waiting import TIMEOUT_S, eventually

from hourglass import Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.registration import register
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.client import SpendingLimits, open_schedules
from hourglass.operations.payer import MAX_SENDS, ReportingSender
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules import build_schedule

ETHER = 10**18
TARGET = Address(b"\x77" * 20)
CALL = CallContract(TARGET, b"\x01")
STOP, REVERT, WRITE_A_SLOT = "0x00", "0x5f5ffd", "0x60015f55"
REVERT_IF_GAS_HAS_A_PRICE = "0x3a600557005b5f5ffd"


class Notes(Progress):
    def __init__(self):
        self.lines = []

    def note(self, text):
        self.lines.append(text)


@pytest.fixture
async def world(shared_chain):
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url,
            chain_id=anvil.chain_id,
            state_machine=str(deployed.state_machine),
            schedules=str(deployed.schedules),
        )
        async with EvmChain.connect(config) as chain:
            sender = ReportingSender(chain, deployed.admin, timeout_s=TIMEOUT_S, progress=Notes())
            try:
                yield anvil, await open_schedules(chain, config), sender
            finally:
                await anvil.set_automine(True)


async def until_pending(anvil, count):
    async def is_there():
        return int((await anvil.request("txpool_status"))["pending"], 16) == count

    await eventually(is_there, f"{count} pending transactions")


async def send_while_the_target_changes(anvil, sender, code):
    await anvil.request("anvil_setCode", str(TARGET), STOP)
    await anvil.set_automine(False)
    sending = asyncio.create_task(sender.send(CALL))
    await until_pending(anvil, 1)
    await anvil.request("anvil_setCode", str(TARGET), code)
    await anvil.mine()
    await anvil.set_automine(True)
    return await sending


async def test_start_now_succeeds_although_it_overtakes_the_schedules_first_start(world):
    """The estimate assumes that the pending start has paid for the storage that both starts write."""
    anvil, schedules, sender = world
    me, workflow = sender.account.address, Workflow("service", operator_set=1, threshold="66.67%")

    @workflow.immediate(timeout=60)
    async def work(ctx: Context) -> int:
        return 5

    await register(sender, workflow.compile())
    now, limits = (await schedules.chain.head()).timestamp, SpendingLimits(ETHER, 100 * 10**9)
    await sender.send(
        schedules.build_create_timed_schedule_call(me, "service", build_schedule("1s"), limits, now, ETHER)
    )
    schedule = await schedules.latest_schedule_of_owner(me)
    await anvil.fund(THIRD_PARTY.address, ETHER)
    await anvil.increase_time(5)
    await anvil.set_automine(False)
    await anvil.request("anvil_impersonateAccount", str(THIRD_PARTY.address))
    start = {
        "from": str(THIRD_PARTY.address),
        "to": str(schedule),
        "data": "0x" + schedules.build_owner_call(schedule, "start").data.hex(),
        "gas": hex(2_000_000),
        "maxPriorityFeePerGas": "0x0",
    }
    await anvil.request("eth_sendTransaction", start)
    sending = asyncio.create_task(sender.send(schedules.build_owner_call(schedule, "startNow")))
    await until_pending(anvil, 2)
    await anvil.mine()
    await anvil.set_automine(True)

    assert (await sending).succeeded
    (note,) = sender.progress.lines
    assert "sent again" in note


async def test_a_call_that_became_dearer_is_sent_again_and_acts_once(world):
    anvil, _, sender = world
    before = await sender.chain.mined_nonce(sender.account.address)
    assert (await send_while_the_target_changes(anvil, sender, WRITE_A_SLOT)).succeeded
    assert int(await anvil.request("eth_getStorageAt", str(TARGET), "0x0", "latest"), 16) == 1
    assert await sender.chain.mined_nonce(sender.account.address) == before + 2


async def test_a_call_that_now_reverts_is_not_sent_again(world):
    anvil, _, sender = world
    before = await sender.chain.mined_nonce(sender.account.address)
    with pytest.raises(RevertedError) as refused:
        await send_while_the_target_changes(anvil, sender, REVERT)
    assert refused.value.was_mined
    assert await sender.chain.mined_nonce(sender.account.address) == before + 1
    assert sender.progress.lines == []


async def test_a_call_that_succeeds_only_in_simulation_costs_a_bounded_number_of_transactions(world):
    anvil, _, sender = world
    await anvil.request("anvil_setCode", str(TARGET), REVERT_IF_GAS_HAS_A_PRICE)
    before = await sender.chain.mined_nonce(sender.account.address)
    with pytest.raises(RevertedError) as refused:
        await sender.send(CALL)
    assert (refused.value.reason, refused.value.was_mined) == (Reason.TRANSACTION_REVERTED, True)
    assert await sender.chain.mined_nonce(sender.account.address) == before + MAX_SENDS
