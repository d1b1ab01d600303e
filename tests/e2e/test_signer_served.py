"""An agent whose signer is another process: it has no key, and the signer may be killed at any moment."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from support.nodes.local_network_driver import ONE_OPERATOR, LocalNetworkDriver, Start, Witnessing
from support.servers.served_signer import move_keys_out

from hourglass.localnet.node_processes import NodeProcess
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


def readable_of(process: NodeProcess) -> str:
    """What others may see of a process: its log, its arguments, its environment."""
    proc = Path(f"/proc/{process.pid}")
    return process.log.read_text() + "".join(
        (proc / name).read_bytes().decode("utf-8", "replace") for name in ("cmdline", "environ")
    )


@asynccontextmanager
async def signer_of(play: LocalNetworkDriver, number: int) -> AsyncIterator[NodeProcess]:
    """The signer's process of an agent that has been restarted to ask it."""
    node = play.network.agents[number]
    await node.process.stop()
    signer = move_keys_out(node.process, str(node.account.address))
    try:
        await signer.start()
        await node.process.start()
        yield signer
    finally:
        await signer.kill()


async def test_signer_killed_mid_phase_signs_once_and_the_phase_completes(
    start: Start, witness: Witnessing, workflows: Path
) -> None:
    spec = f"{workflows / 'single.py'}:single"
    play = await start(spec, weights=ONE_OPERATOR)
    agent = play.network.agents[0]
    async with signer_of(play, 0) as signer, witness(play.network) as seen:
        # Without this operator there is no quorum.
        first = await play.execute(spec, b"carry on")
        assert await play.until_ended(first) is ExecutionStatus.COMPLETED
        await seen.until_received(agent.account.address)

        await signer.kill()
        second = await play.execute(spec, b"carry on")

        async def told() -> bool:
            return (await play.reasons(second, 0)).get(agent.name) == "signer_unreachable"

        await play.until("the agent to say that it can't sign", told)
        await signer.start()
        assert await play.until_ended(second) is ExecutionStatus.COMPLETED
        assert seen.slots_signed_twice() == []

        folder = signer.log.parent
        passwords = [file.read_text().strip() for file in folder.glob("*password*")]
        assert passwords
        for process in (signer, agent.process):
            shown = await asyncio.to_thread(readable_of, process)
            for secret in (agent.account.secret.hex(), *passwords):
                assert secret not in shown
