"""Nothing that is signed on a fork is valid on the chain that it forks, and that chain does not change."""

import asyncio
import json
from pathlib import Path

import pytest
from support.chain.backends import open_anvil_chain
from support.chain.shared_chain import SharedChain, evm
from support.servers.faulty_endpoint import faulty_endpoint
from support.waiting import eventually

from hourglass.chain.anvil.relay import BLOCK_HASHES
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.cli.local.fork import ForkOptions, open_fork
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.forked_chain import open_upstream
from hourglass.project.contract_addresses import FORK_CHAIN, LOCAL_CHAIN, read_addresses, write_addresses
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE
from hourglass.workflow.identifiers import Address


async def test_a_transaction_and_a_certificate_of_the_fork_are_rejected_upstream(
    shared_chain: SharedChain,
) -> None:
    """The worst case: the upstream chain has the ID 31337, and the same contracts, operators, keys and execution."""
    async with (
        shared_chain.as_deployed() as (real, deployed),
        open_anvil_chain(real, deployed) as real_world,
        faulty_endpoint(real.rpc_url) as endpoint,
    ):
        execution = await real_world.register_and_execute(ONE_PHASE)
        head = await evm(real_world).head()
        async with (
            open_upstream(endpoint.url, None, print) as upstream,
            upstream.start_fork() as fork,
            open_anvil_chain(fork, deployed) as fork_world,
        ):
            assert (upstream.chain_id, int(await fork.request("eth_chainId"), 16)) == (
                LOCAL_CHAIN,
                FORK_CHAIN,
            )
            assert len(fork.accounts) == len(real.accounts)
            assert set(fork.accounts).isdisjoint(real.accounts)

            script = await DeploymentScript.for_account(fork, deployed.admin)
            script.create("an empty contract", b"\0", 100_000)
            await script.run()
            ((_, raw),) = script.steps
            with pytest.raises(ChainError, match=r"(?i)chain id"):
                await real.request("eth_sendRawTransaction", raw)

            submission = await fork_world.build_result_submission(execution, FIRST, b"result")
            await fork_world.send(submission)
            with pytest.raises(RevertedError):
                await real_world.send(submission)

            async with open_rpc(upstream.relay_url) as relay:
                for method in ("eth_sendRawTransaction", "eth_sendTransaction", "anvil_mine"):
                    with pytest.raises(RpcRefusedError, match="method not found"):
                        await relay.request(method, raw)
            with pytest.raises(ConfigError, match="valid on both chains"):
                async with open_upstream(fork.rpc_url, None, print):
                    pass
        assert await evm(real_world).head() == head
        assert not [
            method for method in endpoint.request_counts if "send" in method or not method.startswith("eth_")
        ]
        # Only the chain ID makes the difference: the same operators' certificate for this chain is accepted.
        await real_world.send(await real_world.build_result_submission(execution, FIRST, b"result"))


async def test_a_declared_chain_with_the_real_id_has_the_real_state_and_no_keys(
    shared_chain: SharedChain,
) -> None:
    async with (
        shared_chain.as_deployed() as (real, deployed),
        open_upstream(real.rpc_url, None, print) as upstream,
        upstream.start_read_chain(real.chain_id) as declared,
    ):
        assert await declared.request("eth_accounts") == []
        assert await declared.request("eth_getCode", str(deployed.state_machine), "latest") != "0x"


async def test_a_block_that_cannot_serve_the_project_is_rejected(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    (tmp_path / "hourglass.yaml").write_text("stand_ins: {Target: [Mock], Other: [Mock]}")
    async with shared_chain.as_deployed() as (real, deployed):
        write_addresses(tmp_path, LOCAL_CHAIN, {"Target": deployed.state_machine})
        for block, cause in ((10**9, "ends at block"), (0, "has no contract there in block 0")):
            with pytest.raises(ConfigError, match=cause):
                async with open_fork(ForkOptions(real.rpc_url, block), tmp_path, print):
                    pass
        warnings = list[str]()
        async with open_fork(ForkOptions(real.rpc_url, None), tmp_path, warnings.append):
            assert read_addresses(tmp_path, FORK_CHAIN) == {"Target": deployed.state_machine}
        assert [warning.partition(",")[0] for warning in warnings] == ["Other is a mock"]


async def test_a_fork_mines_without_its_endpoint_and_a_read_outlasts_an_outage(
    shared_chain: SharedChain,
) -> None:
    async with (
        shared_chain.as_deployed() as (real, deployed),
        faulty_endpoint(real.rpc_url) as endpoint,
        open_upstream(endpoint.url, None, print) as upstream,
        upstream.start_fork() as fork,
    ):
        endpoint.returns_502 = True
        endpoint.request_counts.clear()
        await fork.mine(3)
        assert not endpoint.request_counts
        reading = asyncio.create_task(fork.request("eth_getStorageAt", str(deployed.judge), "0x5", "latest"))
        await eventually(lambda: endpoint.request_counts.total() > 3, "retries")
        endpoint.returns_502 = False
        assert await reading == await real.request("eth_getStorageAt", str(deployed.judge), "0x5", "latest")
        for number in (upstream.block - 1, upstream.block + 1):
            call = {"to": BLOCK_HASHES, "data": f"0x{number:064x}"}
            block = await fork.request("eth_getBlockByNumber", hex(number), False)
            assert await fork.request("eth_call", call, "latest") == block["hash"]


async def test_the_users_entries_for_the_fork_are_used_and_kept(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    (tmp_path / "hourglass.yaml").write_text(
        "stand_ins: {Target: [Mock], Other: [Mock]}\ncontracts: {Own: [Mock]}"
    )
    first, second = Address(b"\x11" * 20), Address(b"\x22" * 20)
    async with shared_chain.as_deployed() as (real, deployed):
        written = {"Mine": first, "Target": first, "Other": deployed.judge, "Own": first}
        entries = {
            LOCAL_CHAIN: {"Target": deployed.guard},
            FORK_CHAIN: written,
            FORK_CHAIN + 1: {"Far": first},
        }
        path, warnings = tmp_path / "addresses.json", list[str]()
        text = json.dumps(
            {key: {name: str(value) for name, value in each.items()} for key, each in entries.items()}
        )
        path.write_text(text)
        async with open_fork(ForkOptions(real.rpc_url, None), tmp_path, warnings.append):
            running = read_addresses(tmp_path, FORK_CHAIN)
            assert running == {"Mine": first, "Target": deployed.guard, "Other": deployed.judge}
            write_addresses(tmp_path, FORK_CHAIN, running | {"Own": second})
        assert path.read_text() == text
        assert [warning.split()[0] for warning in warnings] == ["Mine", "Target"]
        async with open_fork(ForkOptions(real.rpc_url, None), tmp_path, print):
            write_addresses(tmp_path, FORK_CHAIN, running | {"Own": second, "Later": second})
        assert read_addresses(tmp_path, FORK_CHAIN) == written | {"Later": second}
