"""Programs on a real chain with the real contracts; the tests sign in the operators' place."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest
from eth_account import Account as EthAccount
from support.chain.backends import ChainUnderTest, open_anvil_chain, operator_registrations
from support.projects.client_programs import agree, certify, client_of, oracle, update, url_of
from support.servers.faulty_endpoint import faulty_endpoint
from support.waiting import TIMEOUT_S, eventually
from web3 import AsyncHTTPProvider, AsyncWeb3, WebSocketProvider
from web3.middleware import SignAndSendRawMiddlewareBuilder

from hourglass.client import Client
from hourglass.errors import ConfigError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import deploy_local
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import SET, THIRD_PARTY


async def works(client: Client, world: ChainUnderTest) -> None:
    """From the registration to both results."""
    made = await client.register(oracle)
    assert (made.version, made.is_new) == (1, True)
    assert not (await client.register(oracle)).is_new
    execution = await client.execute(oracle, b"ETH/USD")
    async with asyncio.TaskGroup() as tasks:
        price = tasks.create_task(execution.result(agree))
        text = tasks.create_task(execution.result(update))
        await certify(world, execution)
        await world.send(await world.build_result_submission(execution.id, update.index, b"fine"))
    assert (price.result(), text.result()) == (4_998, "fine")
    assert (await execution.ended()).name == "COMPLETED"
    again = client.execution(oracle, str(execution))
    assert await again.result(agree) == 4_998


@pytest.mark.parametrize("scheme", ["http", "ws"])
async def test_a_program_registers_starts_and_reads_by_url(world: ChainUnderTest, scheme: str) -> None:
    async with client_of(world, url_of(world).replace("http", scheme)) as client:
        await works(client, world)


@pytest.mark.processes
async def test_it_works_through_an_ipc_socket(tmp_path: Path) -> None:
    socket = tmp_path / "anvil.ipc"
    async with Anvil.start(ipc=socket) as anvil:
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address])
        async with open_anvil_chain(anvil, deployed) as world, client_of(world, str(socket)) as client:
            await works(client, world)


async def test_a_result_is_told_with_its_block_over_a_websocket(world: ChainUnderTest) -> None:
    url = url_of(world).replace("http", "ws", 1)
    async with client_of(world) as starting, client_of(world, url, poll_interval_s=3_600.0) as client:
        await starting.register(oracle)
        results = client.results(oracle, agree, after=await client.cursor(oracle, agree))
        async with aclosing(results), asyncio.timeout(TIMEOUT_S):
            following = asyncio.ensure_future(anext(results))

            async def is_subscribed() -> bool:
                await world.mine()
                return client._connection.chain.head_notifier.count > 0

            await eventually(is_subscribed)
            await certify(world, await starting.execute(oracle), 7)
            assert (await following).value == 7


async def test_the_callers_own_web3_signs_by_its_middleware(world: ChainUnderTest) -> None:
    own = EthAccount.create()
    w3 = AsyncWeb3(AsyncHTTPProvider(url_of(world)))
    w3.middleware_onion.inject(SignAndSendRawMiddlewareBuilder.build(own), layer=0)
    await w3.provider.make_request("anvil_setBalance", [own.address, hex(10**18)])  # type: ignore[arg-type]
    async with client_of(world) as admin, client_of(world, w3, account=own.address) as client:
        await admin.register(oracle)
        execution = await client.execute(oracle, b"ETH/USD", creator=str(world.admin.address))
        view = await world.chain.execution(execution.id)
        assert view is not None
        assert str(view.initiator) == own.address
    await w3.provider.disconnect()


@pytest.mark.parametrize("is_own", [False, True])
async def test_blocks_with_long_extra_data_are_read_and_the_chains_id_only_before_transactions(
    is_own: bool, world: ChainUnderTest
) -> None:
    """As on chains with proof of authority."""
    async with faulty_endpoint(url_of(world)) as endpoint:
        endpoint.replacements = {'"extraData": "0x"': f'"extraData": "0x{"5e" * 97}"'}
        w3 = AsyncWeb3(AsyncHTTPProvider(endpoint.url))
        async with client_of(world, w3 if is_own else endpoint.url) as client:
            await works(client, world)
            assert await client.w3.eth.get_balance(str(world.admin.address)) > 0
        assert endpoint.request_counts["eth_chainId"] == 3, "at first, to register and to execute"
        await w3.provider.disconnect()


async def test_the_callers_own_connection_stays_open(world: ChainUnderTest) -> None:
    url = url_of(world).replace("http", "ws")
    async with AsyncWeb3(WebSocketProvider(url)) as w3:
        async with client_of(world, w3) as client:
            await works(client, world)
        assert await w3.eth.chain_id == world.chain.chain_id


async def test_another_definition_is_not_started(world: ChainUnderTest) -> None:
    other = oracle.with_operator_sets({SET: 2})
    async with client_of(world) as client:
        with pytest.raises(ConfigError) as unregistered:
            await client.execute(oracle)
        await client.register(other)
        with pytest.raises(ConfigError) as outdated:
            await client.execute(oracle)
    assert (unregistered.value.reason, outdated.value.reason) == (Reason.UNKNOWN_NAME, Reason.UNKNOWN_NAME)
    assert "register the workflow first" in str(outdated.value)
