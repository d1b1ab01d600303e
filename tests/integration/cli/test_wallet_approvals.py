"""Approvals from hardware wallets and contract accounts through the commands, with current and released contracts."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from eth_account import Account
from eth_account.messages import encode_defunct
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.released_machines import put_behind_proxy
from support.chain.shared_chain import SharedChain, evm
from typer.testing import CliRunner

from hourglass import approved_by, contract_approval
from hourglass.certificate.ecdsa import address_of
from hourglass.cli.app import app
from hourglass.errors import ConfigError, RevertedError
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.operations.review.approver_checks import check_approvers
from hourglass.testing.chain_under_test import FIRST, build_phase_definition
from hourglass.workflow.conditions.trigger_conditions import AllOf, Not
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import TriggerMode, WorkflowDefinition
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, Digest, ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.review.definition_warnings import Severity

pytestmark = pytest.mark.usefixtures("cached_reads")

SECRETS = b"\x31" * 32, b"\x32" * 32
KEYS = tuple(map(address_of, SECRETS))
TEAM, BOARD, BURNER, REVERTER, CARELESS = (Address(bytes([number]) * 20) for number in range(0x71, 0x76))
ACCEPTED = "1626ba7e" + "00" * 28
RETURN_WORD = "5f5260205ff3"
CODE = {
    # Approves on-chain: returns the storage slot whose key is the digest.
    TEAM: "60043554" + RETURN_WORD,
    # Returns the signature's first word.
    BOARD: "606435" + RETURN_WORD,
    BURNER: "fe",
    REVERTER: "5f5ffd",
    CARELESS: "7f" + ACCEPTED + RETURN_WORD,
    # An EIP-7702 delegation.
    KEYS[1]: "ef0100" + REVERTER.hex(),
}


def gate(*approvers: Address, required: int | None = None) -> WorkflowDefinition:
    condition = encode(approved_by(*approvers, required=required))
    gated = build_phase_definition(
        "release", kind=PhaseType.CONDITIONAL, condition=condition, trigger_mode=TriggerMode.SOURCE
    )
    return WorkflowDefinition("gate", (gated,))


@dataclass(frozen=True)
class Network:
    anvil: DevelopmentChain
    world: ChainUnderTest
    folder: Path

    async def run(self, command: str, execution: ExecutionId, *options: str) -> Any:
        words = ["workflow", command, "0x" + execution.hex(), "release", *options, "-o", "json"]
        words += ["--network", str(self.folder / "network.yaml")]
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        return json.loads(ran.stdout)

    async def trigger(self, execution: ExecutionId, *approvals: str) -> None:
        (self.folder / "approvals").write_text("\n".join(approvals))
        options = "--approvals", str(self.folder / "approvals"), "--key", str(self.folder / "key")
        await self.run("trigger", execution, *options)
        assert (await self.world.view(execution, FIRST)).status is PhaseStatus.ACTIVE

    async def wallet_signature(self, execution: ExecutionId, secret: bytes) -> str:
        """Sign the typed data with eth-account, and write v as 0 or 1."""
        typed_data = await self.run("approve", execution, "--typed-data")
        signature = bytes(Account.sign_typed_data(secret, full_message=typed_data).signature)
        return f"0x{signature[:-1].hex()}{signature[-1] - 27:02x}"

    async def approve_on_chain(self, execution: ExecutionId) -> Digest:
        chain = evm(self.world)
        (digest,) = await chain.view(
            chain.machine, chain.state_machine, "getApprovalDigest", execution, FIRST
        )
        await self.anvil.mine()
        await self.anvil.rpc.request("anvil_setStorageAt", str(TEAM), "0x" + digest.hex(), "0x" + ACCEPTED)
        await self.anvil.mine()
        return Digest(digest)


@asynccontextmanager
async def opened(shared: SharedChain, folder: Path, release: str | None = None) -> AsyncIterator[Network]:
    async with shared.as_deployed() as (anvil, deployed):
        if release is not None:
            await put_behind_proxy(anvil, deployed, release)
        for account, code in CODE.items():
            await anvil.rpc.request("anvil_setCode", str(account), "0x" + code)
        await anvil.mine()
        chain = {
            "rpc_url": anvil.rpc_url,
            "chain_id": anvil.chain_id,
            "state_machine": str(deployed.state_machine),
        }
        # No key in the file: a wallet's owner has none to give.
        (folder / "network.yaml").write_text(yaml.safe_dump({"chain": chain}))
        (folder / "key").write_text(deployed.admin.secret.hex())
        (folder / "key").chmod(0o600)
        async with open_anvil_chain(anvil, deployed) as world:
            yield Network(anvil, world, folder)


@pytest.mark.parametrize("release", [None, "0.5.0"])
async def test_hardware_wallets_approve_typed_data(
    shared_chain: SharedChain, tmp_path: Path, release: str | None
) -> None:
    async with opened(shared_chain, tmp_path, release) as network:
        execution = await network.world.register_and_execute(gate(*KEYS))
        first, second = [await network.wallet_signature(execution, secret) for secret in SECRETS]
        approved = await network.run("approve", execution, "--signature", first)
        assert approved["signer"] == str(KEYS[0])
        with pytest.raises(ConfigError, match=f"not made by {KEYS[0]}"):
            await network.run("approve", execution, "--signature", second, "--signer", str(KEYS[0]))
        await network.trigger(execution, second, json.dumps(approved))


async def test_contract_accounts_approve_despite_one_that_burns_its_gas(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with opened(shared_chain, tmp_path) as network:
        execution = await network.world.register_and_execute(gate(TEAM, BOARD, BURNER, KEYS[0], required=3))
        for account in (TEAM, BOARD, BURNER):
            with pytest.raises(ConfigError, match=f"Contract {account} did not accept"):
                await network.run("approve", execution, "--signer", str(account))
        board = await network.run("approve", execution, "--signer", str(BOARD), "--signature", ACCEPTED)
        others = (
            board["approval"],
            "0x" + contract_approval(BURNER).hex(),
            await network.wallet_signature(execution, SECRETS[0]),
        )
        with pytest.raises(RevertedError, match="TriggerNotMet"):
            await network.trigger(execution, "0x" + contract_approval(TEAM).hex(), *others)

        chain = network.world.chain
        before = await chain.head()
        digest = await network.approve_on_chain(execution)
        assert not await chain.is_contract_approval_valid(digest, TEAM, b"", before)
        assert await chain.is_contract_approval_valid(digest, TEAM, b"", await chain.head())
        team = await network.run("approve", execution, "--signer", str(TEAM))
        await network.trigger(execution, team["approval"], *others)


async def test_validate_warns_of_contracts_that_cannot_approve(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with opened(shared_chain, tmp_path) as network:
        findings = await check_approvers(evm(network.world), gate(*KEYS, TEAM, BURNER, REVERTER, CARELESS))
    assert [(found.text.split()[1], found.severity) for found in findings] == [
        (str(TEAM), Severity.FINE),
        *((str(account), Severity.WARNING) for account in (BURNER, REVERTER, CARELESS)),
    ]
    assert "anybody can approve" in findings[-1].text


async def test_released_contracts_are_reported_as_keys_only(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with opened(shared_chain, tmp_path, "0.5.0") as network:
        definition = gate(BOARD, KEYS[0], required=1)
        (finding,) = await check_approvers(evm(network.world), definition)
        assert (finding.severity, "keys only" in finding.text) == (Severity.WARNING, True)
        execution = await network.world.register_and_execute(definition)
        with pytest.raises(ConfigError, match="keys only"):
            await network.run("approve", execution, "--signer", str(BOARD), "--signature", ACCEPTED)
        unusable = "0x" + contract_approval(BOARD, bytes.fromhex(ACCEPTED)).hex()
        await network.trigger(execution, unusable, await network.wallet_signature(execution, SECRETS[0]))


async def test_a_contract_that_rejects_only_in_transactions_does_not_veto_the_others(shared_chain, tmp_path):
    veto = Address(b"\x60" * 20)
    async with opened(shared_chain, tmp_path) as network:
        # Accepts only while tx.origin is zero.
        await network.anvil.rpc.request(
            "anvil_setCode", str(veto), "0x32157f" + ACCEPTED + "02" + RETURN_WORD
        )
        await network.anvil.mine()
        execution = await network.world.register_and_execute(gate(veto, BOARD, required=1))
        honest = await network.run("approve", execution, "--signer", str(BOARD), "--signature", ACCEPTED)
        await network.trigger(execution, honest["approval"], "0x" + contract_approval(veto).hex())


async def test_the_delegate_of_a_key_cannot_approve_for_it(shared_chain, tmp_path):
    async with opened(shared_chain, tmp_path) as network:
        await network.anvil.rpc.request("anvil_setCode", str(KEYS[1]), "0xef0100" + CARELESS.hex())
        await network.anvil.mine()
        chain = evm(network.world)
        assert await chain.is_contract_approval_valid(bytes(32), CARELESS, b"")
        assert not await chain.is_contract_approval_valid(bytes(32), KEYS[1], b"")


async def test_an_approval_that_forbids_the_trigger_is_never_left_out(shared_chain, tmp_path):
    async with opened(shared_chain, tmp_path) as network:
        condition = encode(AllOf((approved_by(KEYS[0]), Not(approved_by(BOARD)))))
        gated = build_phase_definition(
            "release", kind=PhaseType.CONDITIONAL, condition=condition, trigger_mode=TriggerMode.SOURCE
        )
        execution = await network.world.register_and_execute(WorkflowDefinition("gate", (gated,)))
        veto = await network.run("approve", execution, "--signer", str(BOARD), "--signature", ACCEPTED)
        approval = await network.wallet_signature(execution, SECRETS[0])
        with pytest.raises(RevertedError, match="TriggerNotMet"):
            await network.trigger(execution, veto["approval"], approval)
        await network.trigger(execution, approval)


async def test_an_approval_with_the_message_prefix_is_rejected_with_its_cause(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    async with opened(shared_chain, tmp_path) as network:
        execution = await network.world.register_and_execute(gate(KEYS[0]))
        message = encode_defunct(primitive=bytes(await network.approve_on_chain(execution)))
        signature = "0x" + bytes(Account.sign_message(message, SECRETS[0]).signature).hex()
        with pytest.raises(ConfigError, match="EIP-191"):
            await network.run("approve", execution, "--signature", signature)
        with pytest.raises(ConfigError, match="EIP-191") as rejected:
            await network.trigger(execution, signature)
        assert "--typed-data" in rejected.value.advice
