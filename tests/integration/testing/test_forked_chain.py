"""Nothing that is signed on a fork is valid on the chain that it forks, and that chain does not change."""

from pathlib import Path

import pytest
from faulty_endpoint import faulty_endpoint
from shared_chain import SharedChain, evm

from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.cli.local.fork import ForkOptions, open_fork
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.project.contract_addresses import FORK_CHAIN, LOCAL_CHAIN, read_addresses, write_addresses
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, open_anvil_chain
from hourglass.testing.deployment import DeploymentScript
from hourglass.testing.forked_chain import open_upstream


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
        assert not [method for method in endpoint.asked if "send" in method or not method.startswith("eth_")]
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
