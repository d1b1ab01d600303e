"""The local chain itself: it starts and ends cleanly, moves when told to, and is deployed to at once."""

import asyncio
import os
import signal
import sys
from pathlib import Path
from typing import Any

import pytest
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.backends import operator_registrations
from support.chain.transactions import enqueue
from support.pacing import mine_until_done
from support.waiting import TIMEOUT_S, eventually

from hourglass.bls.signatures import SecretKey
from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.encoding import compute_create_address
from hourglass.chain.transactions.storage_costs import StoragePrices
from hourglass.errors import ChainError, ConfigError
from hourglass.localnet import deployment
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript, OperatorRegistration, deploy_local
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

pytestmark = pytest.mark.processes


OPERATOR = Address(b"\x01" * 20)
AGGREGATOR = Address(b"\x0a" * 20)
NPM = """
import json, pathlib
(name, package), = [item for item in json.load(open("package-lock.json"))["packages"].items() if item[0]]
binary = pathlib.Path(name, "bin", "anvil")
binary.parent.mkdir(parents=True)
binary.write_text(package["integrity"])
"""
"""Installs the hash that it was told, in place of the binary."""


async def test_a_chain_ends_when_it_is_left_and_leaves_nothing_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOURGLASS_ANVIL", find_anvil())
    monkeypatch.chdir(tmp_path)
    async with Anvil.start(chain_id=4_242) as anvil:
        assert int(await anvil.request("eth_chainId"), 16) == 4_242
        url = anvil.rpc_url
        assert anvil.state_folder.is_dir()
    assert not anvil.state_folder.exists()
    with pytest.raises(ChainError) as gone:
        async with EvmChain.connect(ChainConfig(rpc_url=url, chain_id=1, state_machine=str(OPERATOR))):
            pass
    assert gone.value.reason is Reason.CHAIN_UNREACHABLE
    assert os.listdir(tmp_path) == []


async def test_an_anvil_that_does_not_come_up_says_why() -> None:
    async with Anvil.start() as anvil:
        port = int(anvil.rpc_url.rsplit(":", 1)[1])
        with pytest.raises(ConfigError) as failed:
            async with Anvil.start(port=port):
                pass
    assert "anvil did not start" in failed.value.detail
    assert "in use" in failed.value.detail


@pytest.fixture
def without_anvil(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine without one: its folder for programs, alone on PATH. The cache folder is `tmp_path`."""
    programs = tmp_path / "bin"
    programs.mkdir()
    monkeypatch.delenv("HOURGLASS_ANVIL", raising=False)
    monkeypatch.setenv("PATH", os.fspath(programs))
    monkeypatch.setenv("XDG_CACHE_HOME", os.fspath(tmp_path))
    monkeypatch.setattr("hourglass.chain.anvil.installation._find_in_node_modules", lambda: iter(()))
    return programs


def program(folder: Path, name: str, code: str) -> Path:
    path = folder / name
    path.write_text(f"#!{sys.executable}\n{code}", "utf-8")
    path.chmod(0o755)
    return path


def test_without_anvil_and_npm_the_error_says_what_to_install(without_anvil: Path) -> None:
    with pytest.raises(ConfigError, match="install Node"):
        find_anvil()


def test_a_missing_anvil_is_installed_once(
    without_anvil: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    program(without_anvil, "npm", NPM)
    installed = find_anvil()
    assert installed == find_anvil()
    assert Path(installed).read_text("utf-8").startswith("sha512-")
    assert [path.name for path in (tmp_path / "hourglass").iterdir()] == [Path(installed).name]
    assert capsys.readouterr().err.count("Installing anvil") == 1


def test_an_anvil_that_npm_rejects_is_an_error_with_npms_words(without_anvil: Path) -> None:
    program(without_anvil, "npm", "import sys; sys.exit('npm error code EINTEGRITY')")
    with pytest.raises(ConfigError, match="EINTEGRITY"):
        find_anvil()


async def test_chain_time_advances_on_request() -> None:
    async with Anvil.start(genesis_timestamp=1_900_000_000) as anvil:
        before = await anvil.request("eth_getBlockByNumber", "latest", False)
        assert int(before["timestamp"], 16) == 1_900_000_000
        await anvil.increase_time(5_000)
        after = await anvil.request("eth_getBlockByNumber", "latest", False)
    assert int(after["timestamp"], 16) == 1_900_005_000
    assert int(after["number"], 16) == int(before["number"], 16) + 1


async def test_contracts_stand_where_they_were_computed_to_be_with_a_table_for_each_set() -> None:
    registrations = [
        OperatorRegistration(OPERATOR, SecretKey(3), {1: (5, 6)}),
        OperatorRegistration(OPERATOR, SecretKey(4), {2: (7,)}),
        OperatorRegistration(AGGREGATOR, SecretKey(5), {1: (0, 0)}),
    ]
    async with Anvil.start(extra_arguments=("--prune-history", "20")) as anvil:
        deployed = await deploy_local(anvil, registrations, [AGGREGATOR], max_staleness_s=900)
        assert deployed.admin == anvil.accounts[0]
        assert deployed.operator_table == compute_create_address(deployed.admin.address, 0)
        balance = await anvil.request("eth_getBalance", str(AGGREGATOR), "latest")
        assert int(balance, 16) > 0
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            assert await chain.aggregators() == (AGGREGATOR,)
            head = await chain.head()
            tables = {}
            for number in (1, 2):
                for time in range(head.timestamp - 30, head.timestamp + 1):
                    try:
                        tables[number] = await chain.operator_table(
                            OperatorSetId(deployed.avs, number), ReferenceTimestamp(time)
                        )
                    except ChainError as error:
                        assert error.reason is Reason.TABLE_UNAVAILABLE
        # `hourglass dev` runs for longer than anvil keeps a block's state, so its tables must not need that state.
        await anvil.mine(40)
        async with EvmChain.connect(config) as chain:
            assert (
                await chain.operator_table(tables[1].operator_set, tables[1].reference_timestamp) == tables[1]
            )
    # Whoever has no weight is in no table.
    assert [(operator.address, operator.weights) for operator in tables[1].operators] == [(OPERATOR, (5, 6))]
    assert [(operator.address, operator.weights) for operator in tables[2].operators] == [(OPERATOR, (7,))]
    assert tables[1].max_staleness_s == 900


async def test_a_deployment_that_the_contracts_reject_names_the_step() -> None:
    twice = [OperatorRegistration(OPERATOR, SecretKey(3), {1: (5,), 2: (5,)})]
    async with Anvil.start() as anvil:
        with pytest.raises(ChainError) as refused:
            await deploy_local(anvil, twice, [AGGREGATOR])
    assert refused.value.reason is Reason.TRANSACTION_REVERTED
    assert "registerOperator" in refused.value.detail


@pytest.mark.parametrize(
    ("nonce", "address"),
    [
        (0, "0xcd234a471b72ba2f1ccf0a70fcaba648a5eecd8d"),
        (1, "0x343c43a37d37dff08ae8c4a11544c718abb4fcf8"),
    ],
)
def test_a_created_contracts_address_follows_from_creator_and_nonce(nonce: int, address: str) -> None:
    creator = Address.parse("0x6ac7ea33f8831ea9dcc53393aaa88b25a785dbf0")
    assert compute_create_address(creator, nonce) == Address.parse(address)


async def test_blocks_that_are_replaced_while_transactions_rush_in_leave_a_whole_chain() -> None:
    async with Anvil.start(block_time=1) as anvil:
        sender, *_ = accounts = await anvil.request("eth_accounts")

        async def pay(account: str) -> None:
            try:
                await enqueue(anvil, {"from": account, "to": sender, "value": "0x1"})
            except ChainError as error:
                # A reorg can change the account's nonce after anvil has chosen one.
                if "nonce too" not in str(error):
                    raise

        await anvil.mine(4)
        for _ in range(8):
            # Whatever has been asked of a chain that stands still happens at once when it goes on.
            os.kill(anvil.pid, signal.SIGSTOP)
            async with asyncio.TaskGroup() as payments:
                for account in accounts:
                    payments.create_task(pay(account))
                # Real time: the pause must outlast anvil's block time.
                await asyncio.sleep(1.1)
                os.kill(anvil.pid, signal.SIGCONT)
                await reorg_anvil(anvil, 1)
        head = int(await anvil.request("eth_blockNumber"), 16)
        blocks = [await anvil.request("eth_getBlockByNumber", hex(index), False) for index in range(head + 1)]
    assert [block["parentHash"] for block in blocks[1:]] == [block["hash"] for block in blocks[:-1]]


async def test_lost_transaction_is_resent() -> None:
    async with Anvil.start() as anvil:
        await anvil.set_automine(False)
        script = await DeploymentScript.for_account(anvil, anvil.accounts[0])
        first, second = script.deploy("TriggerConditions"), script.deploy("WorkflowRegistry")
        async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as group:
            running = group.create_task(script.run())

            async def pending() -> dict[str, Any]:
                return (await anvil.request("txpool_content"))["pending"]

            for by_nonce in (await eventually(pending)).values():
                await anvil.request("anvil_dropTransaction", by_nonce["0"]["hash"])
            await mine_until_done(anvil, running)
        for address in (first, second):
            assert await anvil.request("eth_getCode", str(address), "latest") != "0x"


async def test_contracts_deploy_with_expensive_storage(monkeypatch: pytest.MonkeyPatch) -> None:
    """From the Amsterdam fork on a large contract takes more gas than anvil's blocks have."""

    async def dear(_: object) -> StoragePrices:
        return StoragePrices(slot=110_020, code_byte=1_530)

    monkeypatch.setattr(deployment, "read_storage_prices", dear)
    async with Anvil.start() as anvil:
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address], with_fees=True)
        assert await anvil.request("eth_getCode", str(deployed.implementation), "latest") != "0x"
        newest = await anvil.request("eth_getBlockByNumber", "latest", False)
    assert int(newest["gasLimit"], 16) > 40_000_000
