"""`release publish` exits with 5, and names the remedy, while a registered service cannot act."""

import json
from typing import Any
from unittest.mock import AsyncMock

import pytest
from integration.published_services import edit, install_vault, publish, run, service
from integration.test_shipped_settings import Service
from support.chain.shared_chain import evm

from hourglass.chain.calls import CallContract
from hourglass.cli.common.exit_codes import Exit
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.localnet.deployment import DeploymentScript
from hourglass.operations.project.templates import write_project
from hourglass.operations.releases import publishing
from hourglass.project.contract_addresses import read_addresses
from hourglass.testing.story import calldata
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

__all__ = ["service"]
pytestmark = pytest.mark.usefixtures("cached_reads")
DELAY_S = 60
WORKFLOW = """
from hourglass import Call, Context, Workflow, contract, contract_address

vault = contract("Vault", abi="function pause();")
guard = Workflow("service", operator_set=1, threshold="66.67%")
guard.on_event(vault, "Withdrawn(uint256)")
guard.on_event(vault, "Borrowed(uint256)")

@guard.immediate(timeout="5m", deliver_to=contract_address("Forwarder"))
async def pause(ctx: Context) -> Call:
    return vault.pause()
"""
FUNDING = "funding: {deposit: 1 ether, per_day: 1 ether}\n"
PROJECT = """
policies:
  Policy: {delay: 1m, min_stake: 0}
contracts:
  Vault: {contract: Vault, owner: $creator}
  Forwarder: {calls: [$Vault.pause()]}
"""


async def deploy(service: Service, monkeypatch: pytest.MonkeyPatch, owner: Address, funding: str) -> None:
    """Deploy a guard with two triggers as on a real network, and let its policy admit the release."""
    monkeypatch.setattr("hourglass.chain.local_networks.LOCAL_AVS", None)
    monkeypatch.setattr("hourglass.operations.releases.rehearsal.load_bundle", AsyncMock(return_value=None))
    await install_vault(service)
    write_project(service.folder, "security-monitor")
    (service.folder / "workflow.py").write_text(WORKFLOW)
    (service.folder / "hourglass.yaml").write_text(f'owners: {{31337: "{owner}"}}{PROJECT}{funding}')
    await service.command("deploy contracts")
    service.named = read_addresses(service.folder, service.anvil.chain_id)
    await propose(service)


async def propose(service: Service) -> None:
    await publish(service)
    await service.world.advance(DELAY_S + 1)


async def published(service: Service, code: Exit, options: str = "") -> Any:
    ran = await publish(service, f"--yes -o json {options}")
    assert ran.exit_code == code, ran.output
    return json.loads(ran.stdout)


async def authorize_forwarder(service: Service) -> None:
    data = calldata("setGuardian(address)", service.named["Forwarder"])
    await service.world.send(CallContract(service.named["Vault"], data))


async def test_publishing_is_pending_until_the_printed_commands_are_run_and_the_target_admits_the_forwarder(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    (key := service.folder.with_name("owner.key")).touch(0o600)
    key.write_text(service.anvil.accounts[7].secret.hex())
    await deploy(service, monkeypatch, service.third_party, FUNDING)
    plan = (await published(service, Exit.FINE, "--dry-run"))["plan"]
    assert [step["step"].count("the new schedule") for step in plan if "allow-starter" in step["step"]] == [2]

    starters, target = (await published(service, Exit.PENDING))["blockers"]
    assert str(service.named["Forwarder"]) in target["detail"]
    await authorize_forwarder(service)
    first, second = (
        each.removeprefix("hourglass ").replace("OWNER_KEY", str(key)) for each in starters["commands"]
    )
    await service.command(first)
    digest = (await published(service, Exit.PENDING))["digest"]
    rollback = await run(service, f"release rollback {digest} --force --no-wait -o json")
    assert rollback.exit_code == Exit.PENDING
    assert [each["commands"] for each in json.loads(rollback.stdout)["blockers"]] == [
        starters["commands"][1:]
    ]
    await service.command(second)
    assert (await published(service, Exit.FINE))["plan"] == []


async def test_a_timelocks_proposer_lists_new_schedules_and_swaps_a_replaced_one_once_that_is_due(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    script, creator = (
        await DeploymentScript.for_account(service.anvil, service.anvil.accounts[7]),
        [str(service.world.admin.address)],
    )
    timelock = script.deploy("TimelockController", DELAY_S, creator, creator, str(ZERO_ADDRESS))
    await script.run()
    await deploy(service, monkeypatch, timelock, FUNDING)
    await authorize_forwarder(service)
    policy = TrustPolicy(evm(service.world), service.named["Policy"])

    async def publish_twice() -> list[str]:
        (blocker,) = (await published(service, Exit.PENDING))["blockers"]
        assert blocker["commands"] == []
        await service.world.advance(DELAY_S + 1)
        return [row["schedule"] for row in (await published(service, Exit.FINE))["schedules"]]

    kept, old = await publish_twice()
    edit(service, "workflow.py", "Borrowed", "Liquidated")
    await propose(service)
    _, new = await publish_twice()
    assert [await policy.read_one("isStarter", each) for each in (kept, old, new)] == [True, False, True]
    rows = await service.command("schedule list")
    assert {row["schedule"] for row in rows if row["state"] != "ended"} == {kept, new}


async def test_publishing_is_pending_while_nothing_pays_for_a_start(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    await deploy(service, monkeypatch, service.third_party, "")
    await authorize_forwarder(service)
    (blocker,) = (await published(service, Exit.PENDING))["blockers"]
    assert "--deposit" in blocker["detail"]
    edit(
        service,
        "hourglass.yaml",
        "policies:",
        FUNDING.replace("deposit: 1 ether", "deposit: 1 gwei") + "policies:",
    )
    await propose(service)
    blockers = (await published(service, Exit.PENDING))["blockers"]
    assert sum("hourglass fees deposit" in each["detail"] for each in blockers) == 2


async def test_a_starter_that_its_owner_removes_during_the_wait_stays_removed(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The creator owns the policy, as after a transfer.
    monkeypatch.setattr("hourglass.operations.project.contracts.require_separate_owner", AsyncMock())
    await deploy(service, monkeypatch, service.world.admin.address, FUNDING)
    await authorize_forwarder(service)
    first = (await published(service, Exit.FINE))["schedules"][0]["schedule"]
    policy, switch_to = TrustPolicy(evm(service.world), service.named["Policy"]), publishing.switch_to
    assert await policy.read_one("isStarter", first)

    async def remove_and_switch(payer: Any, *rest: Any) -> None:
        await payer.send(policy.build_call("allowStarter", first, False))
        await switch_to(payer, *rest)

    monkeypatch.setattr(publishing, "switch_to", remove_and_switch)
    await published(service, Exit.PENDING)
    assert not await policy.read_one("isStarter", first)


async def test_a_schedule_that_no_policy_may_list_is_a_blocker(
    service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    event = "PhaseCompleted(bytes32 indexed,uint32 indexed,uint32,uint32,bytes,uint256,uint256,address)"
    monkeypatch.setitem(globals(), "WORKFLOW", WORKFLOW.replace("Borrowed(uint256)", event))
    await deploy(service, monkeypatch, service.third_party, FUNDING)
    await authorize_forwarder(service)
    bypassing, listable = (await published(service, Exit.PENDING))["blockers"]
    assert (len(bypassing["commands"]), len(listable["commands"])) == (0, 1)
