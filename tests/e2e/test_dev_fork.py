"""`hourglass dev` on a fork: the project acts on the real contract, and the real chain does not notice."""

import asyncio
import json
from pathlib import Path

import pytest
from commands import local_network
from faulty_endpoint import faulty_endpoint
from waiting import eventually_blocking

from hourglass.common.keccak import keccak
from hourglass.project.contract_addresses import FORK_CHAIN, read_addresses
from hourglass.testing.anvil import Anvil
from hourglass.testing.deployment import emit_log
from hourglass.testing.story import calldata
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.network

TARGET, OWNER = Address(b"\x7a" * 20), Address(b"\x7b" * 20)
TARGET_CODE = "0x36600414601a57335f54146011575f5ffd5b60243560043555005b6001545f5260205ff3"
"""Returns slot 1 for a call without arguments. Otherwise the account in slot 0 may call `set(slot, value)`."""
API_KEY = "k3yOfTheProvider0123456789abcdef"
SETTINGS = f"""
policies:
  Policy: {{delay: 2d}}
contracts:
  Forwarder:
    contract: GuardedFixedCall
    target: $Target
    data: 0x{calldata("set(uint256,uint256)", 1, 7).hex()}
stand_ins:
  Target: [NeverCompiled]
"""
WORKFLOW = """
from hourglass import Context, Workflow, contract_address

EMITTER = contract_address("Emitter")
keeper = Workflow("keeper", operator_set=1, threshold="66.67%")

@keeper.immediate(timeout=60, deliver_to=contract_address("Forwarder"))
async def act(ctx: Context) -> int:
    (event,) = await ctx.chain.events(EMITTER, "Opened(uint256)", since=1000)
    return event.args()[0]
"""
STORY = f"""
from pathlib import Path
from hourglass import contract_address

TARGET = contract_address("Target")

async def prepare(chain):
    raise AssertionError("written for mocks")

async def prepare_fork(chain):
    forwarder = int.from_bytes(contract_address("Forwarder"))
    await chain.send(TARGET, "set(uint256,uint256)", 0, forwarder, sender="{OWNER}")

async def play_fork(chain):
    Path("effect").write_text(str(await chain.until(TARGET, "value()(uint256)")))
"""


def run_on_fork(folder: Path) -> None:
    with local_network(folder, operators=1) as shell:
        addresses = read_addresses(folder, FORK_CHAIN)
        assert addresses["Target"] == TARGET
        assert addresses["Forwarder"] != OWNER
        shell.ask("workflow", "register", "workflow.py")
        assert int(shell.ask("workflow", "execute", "keeper")["result"], 16) == 42
        effect = folder / "effect"
        assert eventually_blocking(lambda: effect.exists() and effect.read_text(), "the delivery") == "7"
        files = [path for root in (folder, shell.network_file.parent) for path in root.rglob("*")]
        assert not [path for path in files if path.is_file() and API_KEY.encode() in path.read_bytes()]


async def test_a_project_reads_old_events_and_calls_the_real_contract_on_a_fork(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Anvil.start() as real, faulty_endpoint(real.rpc_url) as endpoint:
        await real.request("anvil_setCode", str(TARGET), TARGET_CODE)
        await real.request("anvil_setStorageAt", str(TARGET), "0x0", "0x" + OWNER.rjust(32, b"\0").hex())
        emitter = await emit_log(real, [keccak(b"Opened(uint256)")], (42).to_bytes(32))
        await real.mine(100)
        endpoint.most_blocks = 25
        listed = {"Target": str(TARGET), "Emitter": str(emitter), "Forwarder": str(OWNER)}
        addresses = json.dumps({real.chain_id: listed})
        files = {"hourglass.yaml": SETTINGS, "workflow.py": WORKFLOW, "story.py": STORY}
        for name, text in (files | {"addresses.json": addresses}).items():
            (tmp_path / name).write_text(text)
        before = await real.request("anvil_dumpState")
        monkeypatch.setenv("HOURGLASS_FORK_URL", f"{endpoint.url}/v2/{API_KEY}")
        await asyncio.to_thread(run_on_fork, tmp_path)
        assert await real.request("anvil_dumpState") == before
    assert endpoint.too_wide, "the search adapts to the provider's range limit"
    assert not [method for method in endpoint.asked if "send" in method or not method.startswith("eth_")]
    assert (tmp_path / "addresses.json").read_text() == addresses
