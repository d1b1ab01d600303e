"""`Client.as_safe`: the client's methods write batches that a real Safe executes."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.chain.real_safe import RealSafe
from support.chain.shared_chain import SharedChain
from support.waiting import TIMEOUT_S

from hourglass import Context, Workflow
from hourglass.client import Client
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import Deployment, DeploymentScript
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus

shop = Workflow("shop")


@shop.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def quote(ctx: Context) -> int:
    return 1


@dataclass
class Setting:
    safe: RealSafe
    deployed: Deployment

    def client(self, *, has_key: bool) -> Client:
        key = self.deployed.admin if has_key else None
        return Client(self.safe.chain.rpc_url, str(self.deployed.state_machine), key, poll_interval_s=0.05)

    async def block_number(self) -> int:
        return int(await self.safe.chain.request("eth_blockNumber"), 16)


@pytest.fixture
async def setting(shared_chain: SharedChain) -> AsyncIterator[Setting]:
    """A Safe that may register workflows."""
    async with shared_chain.as_deployed() as (anvil, deployed):
        safe = await RealSafe.deploy(anvil)
        script = await DeploymentScript.for_account(anvil, deployed.admin)
        machine = "WorkflowStateMachine", deployed.state_machine, 200_000
        script.call(*machine, "authorizeWorkflowCreator", str(safe.address), True)
        await script.run()
        yield Setting(safe, deployed)


async def test_a_client_without_a_key_builds_a_batch_whose_calls_depend_on_each_other(
    setting: Setting, tmp_path: Path
) -> None:
    safe, before = setting.safe, await setting.block_number()
    async with setting.client(has_key=False) as client:
        async with client.as_safe(safe.address, tmp_path) as batches:
            await client.register(shop)
            execution = await client.execute(shop)
            await execution.cancel()
        (batch,) = batches
        assert [call.function for call in batch.calls][-2:] == ["executeWorkflow", "cancelExecution"]
        assert await setting.block_number() == before
        with pytest.raises(ConfigError, match="read-only"):
            await client.register(shop)

        await safe.execute_file(batch.file)
        assert await execution.ended(timeout_s=TIMEOUT_S) is ExecutionStatus.CANCELLED


async def test_only_tasks_outside_the_block_send_and_a_failed_block_writes_nothing(
    setting: Setting, tmp_path: Path
) -> None:
    has_call, has_ended = asyncio.Event(), asyncio.Event()

    async def register_after(event: asyncio.Event) -> bool:
        await event.wait()
        return (await client.register(shop)).is_new

    async with setting.client(has_key=True) as client, setting.client(has_key=True) as other:
        outside = asyncio.create_task(register_after(has_call))
        with pytest.raises(ConfigError, match="inside another batch"):  # noqa: PT012
            async with client.as_safe(setting.safe.address, tmp_path) as batches:
                await client.register(shop)
                late = asyncio.create_task(register_after(has_ended))
                before = await setting.block_number()
                has_call.set()
                assert await outside
                assert (sent := await setting.block_number()) > before
                with pytest.raises(ConfigError) as caught:
                    await other.execute(shop)
                assert caught.value.reason is Reason.KEY_UNUSABLE
                await client.as_safe(setting.safe.address).__aenter__()
        has_ended.set()
        with pytest.raises(ConfigError, match="is closed"):
            await late
        assert await setting.block_number() == sent
    assert (batches, await asyncio.to_thread(lambda: list(tmp_path.iterdir()))) == ([], [])
