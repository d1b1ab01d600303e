"""`Client.register`, `publish` and `rollback` on a chain without nodes, with a key and as a Safe."""

import json
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from support.chain.fee_vaults import open_vault
from support.chain.real_safe import RealSafe
from support.chain.safe_commands import SafeUser
from support.chain.shared_chain import SharedChain

from hourglass import Consumer, Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.client import Client
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.reports import EvmReports
from hourglass.extensions.delivery.contracts.trust_policy import policy_at
from hourglass.localnet.deployment import Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex
from hourglass.workflow.release import release_of

THERE = ChainId(31338)
CONSUMER = Address(b"\x33" * 20)
SOURCE = """
from shop_terms import TIMEOUT_S

from hourglass import Context, Workflow

shop = Workflow("shop")


@shop.immediate(operator_set=1, threshold="66.67%", timeout=TIMEOUT_S)
async def quote(ctx: Context) -> int:
    return 1
"""
# No agent runs, so there is no quorum to wait for, and nothing requests the mirror.
WITHOUT_NODES: dict[str, Any] = {"force": True, "mirrors": ["https://127.0.0.1/release.tar"]}


def shop(timeout: int = 60, consumer: Consumer | None = None) -> Workflow:
    workflow = Workflow("shop")

    @workflow.immediate(operator_set=1, threshold="100%", timeout=timeout, deliver_to=consumer)
    async def quote(ctx: Context) -> int:
        return 1

    return workflow


@dataclass
class Setting:
    anvil: DevelopmentChain
    deployed: Deployment
    chain: EvmChain
    settings: dict[str, Any]
    folder: Path

    def client(self, **others: Any) -> Client:
        file = self.folder / "client-network.yaml"
        file.write_text(json.dumps({"chain": self.settings, **others}))
        return Client.from_network(file, self.deployed.admin)

    def project(self, timeout_s: int, name: str = "shop") -> Path:
        """Write a project whose definition depends on a second module."""
        (folder := self.folder / name).mkdir(exist_ok=True)
        (folder / "hourglass.yaml").write_text("workflows: [shop_flow.py]\n")
        (folder / "shop_flow.py").write_text(SOURCE)
        (folder / "shop_terms.py").write_text(f"TIMEOUT_S = {timeout_s}\n")
        return folder

    async def latest(self, creator: Address | None = None) -> tuple[int, int, str]:
        """Return the latest version's number, timeout and release."""
        found = await self.chain.latest_workflow(creator or self.deployed.admin.address, "shop")
        assert found is not None
        digest = release_of(found.definition) or b""
        return found.version, found.definition.phases[0].timeout_s, f"0x{digest.hex()}"


@pytest.fixture
async def setting(
    shared_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Setting]:
    monkeypatch.chdir(tmp_path)
    async with shared_chain.as_deployed() as (anvil, deployed):
        settings = deployed.settings(anvil.rpc_url, anvil.chain_id)
        async with EvmChain.connect(ChainConfig.model_validate(settings)) as chain:
            yield Setting(anvil, deployed, chain, settings, tmp_path)


@pytest.mark.parametrize("has_network_file", [False, True])
async def test_register_removes_a_deleted_consumer_on_a_destination_chain(
    setting: Setting, has_network_file: bool
) -> None:
    chain, deployed = setting.chain, setting.deployed
    code = load_contract("Reports").encode_creation_code(
        str(deployed.state_machine), str(deployed.deliveries)
    )
    await deploy_if_missing(chain, TransactionSender(chain, deployed.admin), code)
    reports = EvmReports(chain, compute_create2_address(code))
    setting.settings["reports"] = str(reports.address)
    # Without `propose`, a registration does not connect to the destination chain.
    other = {"rpc_url": setting.anvil.rpc_url, "chain_id": THERE, "deliveries": str(deployed.deliveries)}
    plain = Client(
        setting.anvil.rpc_url, str(deployed.state_machine), deployed.admin, reports=str(reports.address)
    )
    async with setting.client(chains=[other]) if has_network_file else plain as client:
        first = await client.register(shop(consumer=Consumer(CONSUMER, chain_id=THERE)))
        assert await reports.get_consumer(first.workflow_id, PhaseIndex(0), THERE) is not None

        second = await client.register(shop())
        assert (second.workflow_id, second.is_new) == (first.workflow_id, False)
        assert await reports.get_consumer(first.workflow_id, PhaseIndex(0), THERE) is None
        assert (await client.register(shop())).gas_used == 0


async def test_register_proposes_to_a_trust_policy_only_when_asked(
    setting: Setting, monkeypatch: pytest.MonkeyPatch
) -> None:
    safe, admin = await RealSafe.deploy(setting.anvil), setting.deployed.admin
    user = SafeUser(safe, setting.folder, {"chain": setting.settings})
    async with setting.client() as client:
        await client.register(shop(60))
        rules = "--owner", str(safe.address), "--delay", "3600", "--key", user.key_file(admin)
        address = Address.parse((await user.run_json("deploy", "policy", "shop", *rules))["policy"])
        monkeypatch.setattr(
            "hourglass.operations.policies.finding.project_policies", lambda *_: {"Policy": address}
        )
        policy = await policy_at(setting.chain, address)
        assert policy is not None

        assert (await client.register(shop(61))).version == 2
        assert (await policy.state()).pending is None

        with pytest.raises(ConfigError) as caught:
            await client.register(shop(62), propose=True)
        assert caught.value.reason is Reason.VERSION_NOT_TRUSTED
        assert (await setting.latest())[0] == 2
        proposed = (await policy.state()).pending

        await setting.anvil.increase_time(3_601)
        third = await client.register(shop(62), propose=True)
        assert (third.version, third.definition_hash) == (3, proposed)


@pytest.mark.parametrize("is_release", [False, True])
async def test_a_fee_above_the_limit_stops_the_proposal_that_would_retire_the_current_version(
    setting: Setting, monkeypatch: pytest.MonkeyPatch, is_release: bool
) -> None:
    async with setting.client() as client:
        await client.register(shop(60))
        deployed = await client.deploy_policy(shop(60), owner=CONSUMER, delay="1h", threshold="60%")
        monkeypatch.setattr(
            "hourglass.operations.policies.finding.project_policies", lambda *_: {"Policy": deployed.address}
        )
        await open_vault(setting.chain, setting.deployed.admin)  # 0.003 ether to register
        assert not (await client.register(shop(60), max_fee="0.002", propose=True)).is_new

        upgrading = (
            client.publish(setting.project(61), max_fee="0.002", **WITHOUT_NODES)
            if is_release
            else client.register(shop(61), max_fee="0.002", propose=True)
        )
        with pytest.raises(ConfigError) as caught:
            await upgrading
    policy = await policy_at(setting.chain, deployed.address)
    assert policy is not None
    assert (await policy.state()).pending is None
    assert caught.value.reason is Reason.FEE_NOT_MET


@pytest.mark.parametrize("obstacle", ["revoked role", "pause"])
async def test_a_definition_is_proposed_only_if_it_can_be_registered_once_a_pause_ends(
    setting: Setting, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    chain, admin = setting.chain, setting.deployed.admin
    async with setting.client() as client:
        await client.register(shop(60))
        deployed = await client.deploy_policy(shop(60), owner=CONSUMER, delay="1h", threshold="60%")
    monkeypatch.setattr(
        "hourglass.operations.policies.finding.project_policies", lambda *_: {"Policy": deployed.address}
    )
    (role,) = await chain.view(chain.machine, chain.state_machine, "WORKFLOW_CREATOR_ROLE")
    call = ("pause",) if obstacle == "pause" else ("revokeRole", role, str(admin.address))
    await TransactionSender(chain, admin).send(
        CallContract(chain.state_machine, chain.machine.encode_call(*call))
    )
    async with setting.client() as client:
        with pytest.raises(ConfigError) as caught:
            await client.register(shop(61), propose=True, timeout_s=0)
    policy = await policy_at(chain, deployed.address)
    assert policy is not None
    is_proposed = (await policy.state()).pending is not None
    expected = (True, Reason.VERSION_NOT_TRUSTED) if obstacle == "pause" else (False, Reason.CALL_REFUSED)
    assert (is_proposed, caught.value.reason) == expected


async def test_publish_registers_the_files_on_disk_and_not_the_modules_imported_earlier(
    setting: Setting, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = setting.project(60)
    monkeypatch.syspath_prepend(folder)
    load_workflow(str(folder / "shop_flow.py"))
    imported, path = sys.modules["shop_terms"], sys.path.copy()
    try:
        async with setting.client() as client:
            edited = await client.publish(setting.project(600), **WITHOUT_NODES)
            assert await setting.latest() == (1, 600, edited.digest)
            other = await client.publish(setting.project(6_000, "other"), **WITHOUT_NODES)
            assert await setting.latest() == (2, 6_000, other.digest)
        assert (sys.modules["shop_terms"], sys.path) == (imported, path)
    finally:
        del sys.modules["shop_terms"]


async def test_a_safe_publishes_and_rolls_back_in_batches(setting: Setting) -> None:
    safe, deployed = await RealSafe.deploy(setting.anvil), setting.deployed
    script = await DeploymentScript.for_account(setting.anvil, deployed.admin)
    script.call(
        "WorkflowStateMachine",
        deployed.state_machine,
        200_000,
        "authorizeWorkflowCreator",
        str(safe.address),
        True,
    )
    await script.run()
    async with setting.client() as client:
        async with client.as_safe(safe.address) as batches:
            first = await client.publish(setting.project(60), **WITHOUT_NODES)
            second = await client.publish(setting.project(600), **WITHOUT_NODES)
        assert await setting.chain.latest_workflow(safe.address, "shop") is None
        await safe.execute_file(batches[0].file)
        assert await setting.latest(safe.address) == (2, 600, second.digest)

        async with client.as_safe(safe.address) as batches:
            restored = await client.rollback(force=True)
        assert (restored.digest, restored.registrations["shop"].version) == (first.digest, 3)
        assert (await setting.latest(safe.address))[0] == 2
        await safe.execute_file(batches[0].file)
        assert await setting.latest(safe.address) == (3, 60, first.digest)


async def test_publish_raises_after_a_timeout_unless_it_was_told_not_to_wait(
    setting: Setting, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def no_quorum(*_: object) -> None:
        """Leave the switch without registrations."""

    monkeypatch.setattr("hourglass.operations.releases.publishing.switch_to", no_quorum)
    async with setting.client() as client:
        with pytest.raises(TimeoutError):
            await client.publish(setting.project(60), **WITHOUT_NODES)
        rollout = await client.publish(setting.project(60), wait=False, **WITHOUT_NODES)
    assert (rollout.registrations, len(rollout.remaining)) == ({}, 1)


async def test_releases_need_a_network_file(setting: Setting) -> None:
    async with Client(
        setting.anvil.rpc_url, str(setting.deployed.state_machine), setting.deployed.admin
    ) as client:
        with pytest.raises(ConfigError, match="from_network"):
            await client.rollback()
