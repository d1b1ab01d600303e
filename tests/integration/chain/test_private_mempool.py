"""`send_rpc_url` on a real chain: transactions reach only the private mempool, whatever happens to them there."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from aiohttp import web
from support.chain.shared_chain import SharedChain
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.servers.private_mempool import KEY, PrivateMempool, private_mempool
from support.waiting import TIMEOUT_S, eventually

from aggregator.config import AggregatorConfig
from aggregator.extensions.opening import open_contracts
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import ReportingSender
from hourglass.operations.safe.sender import SafeSender
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

TARGET = Address(b"\x77" * 20)
FIRST, SECOND = (CallContract(TARGET, data) for data in (b"first", b"second"))
SEND = "eth_sendRawTransaction"


@dataclass(frozen=True, slots=True)
class Setup:
    mempool: PrivateMempool
    reads: FaultyEndpoint
    config: ChainConfig
    chain: EvmChain
    account: SigningAccount

    def new_sender(self, chain: EvmChain | None = None) -> TransactionSender:
        sender = TransactionSender.from_config(chain or self.chain, self.account, self.config)
        sender.nonces.poll_interval_s, sender.nonces.settle_s = 0.02, 0.1
        return sender

    async def mined[T](self, sending: Awaitable[T]) -> T:
        task = asyncio.ensure_future(sending)

        async def build_unless_done() -> bool:
            await self.mempool.build()
            return task.done()

        await eventually(build_unless_done, "the transaction to be mined")
        return await task

    async def leave_pending(self, sender: TransactionSender, call: CallContract) -> None:
        task = asyncio.create_task(sender.send(call))
        await eventually(lambda: any(held["data"] == call.data for held in self.mempool.held.values()))
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@asynccontextmanager
async def private(shared_chain: SharedChain, **settings: Any) -> AsyncIterator[Setup]:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        faulty_endpoint(anvil.rpc_url) as reads,
        private_mempool(anvil, anvil.chain_id) as mempool,
    ):
        await anvil.set_automine(False)
        config = ChainConfig(
            rpc_url=reads.url,
            send_rpc_url=mempool.url,
            chain_id=anvil.chain_id,
            state_machine=str(deployed.state_machine),
            transaction_timeout_s=TIMEOUT_S,
            **settings,
        )
        async with EvmChain.connect(config) as chain:
            yield Setup(mempool, reads, config, chain, deployed.admin)
        assert SEND not in reads.request_counts
        assert mempool.methods <= {SEND, "eth_chainId"}


async def test_dropped_transaction_is_resent_and_replaced_privately(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    (headers := tmp_path / "headers").write_text("Authorization: Bearer s3cr3t-t0ken")
    headers.chmod(0o600)
    async with private(shared_chain, send_rpc_headers={"file": headers}) as setup:
        sender, mempool = setup.new_sender(), setup.mempool
        sending = asyncio.create_task(sender.send(FIRST))
        await eventually(lambda: mempool.held)
        mempool.held.clear()
        await eventually(lambda: mempool.held)
        sender.nonces.open[min(mempool.held)].since -= sender.nonces.fee_bump_after_s
        await eventually(lambda: len({sent["maxFeePerGas"] for sent in mempool.received}) > 1)
        receipt = await setup.mined(sending)
        assert receipt.succeeded
        assert sender.spending.spent_wei == receipt.cost_wei
        assert len({sent["nonce"] for sent in mempool.received}) == 1
        assert mempool.authorizations == {"Bearer s3cr3t-t0ken"}


async def test_dropped_calls_that_now_revert_do_not_block_later_nonces(shared_chain: SharedChain) -> None:
    async with private(shared_chain) as setup:
        sender, later = setup.new_sender(), CallContract(Address(b"\x78" * 20), b"later")
        for call in (FIRST, SECOND):
            await setup.leave_pending(sender, call)
        await setup.mempool.node.request("anvil_setCode", str(TARGET), "0x5f5ffd")  # revert
        setup.mempool.held.clear()

        async def retry() -> bool:
            try:
                return (await sender.send(later)).succeeded
            except ChainError:  # The mempool rejects the nonce until the gap is filled.
                return False

        await setup.mined(eventually(retry))
        mined = [(Address(held["to"]), held["data"]) for _, held in sorted(setup.mempool.held.items())]
        assert mined == [(ZERO_ADDRESS, b""), (ZERO_ADDRESS, b""), (later.to, later.data)]


async def test_after_a_restart_an_invisible_transaction_only_delays_the_next_call(
    shared_chain: SharedChain,
) -> None:
    async with private(shared_chain) as setup:
        await setup.leave_pending(setup.new_sender(), FIRST)
        earlier = dict(setup.mempool.held)
        sending = asyncio.create_task(setup.new_sender().send(SECOND))
        await eventually(lambda: setup.mempool.held != earlier)
        await setup.mempool.node.request(SEND, earlier[min(earlier)]["raw"])
        await setup.mempool.node.mine()
        receipt = await setup.mined(sending)
        assert await setup.chain.calldata_of(receipt.tx_hash) == SECOND.data


async def test_receipt_is_found_although_the_endpoint_went_down(shared_chain: SharedChain) -> None:
    async with private(shared_chain) as setup:
        sending = asyncio.create_task(setup.new_sender().send(FIRST))
        await eventually(lambda: setup.mempool.held)
        setup.mempool.failing_methods = (SEND, "eth_chainId")
        assert (await setup.mined(sending)).succeeded


async def test_endpoint_with_one_method_gets_a_tip_although_none_is_suggested(
    shared_chain: SharedChain,
) -> None:
    async with private(shared_chain) as setup:
        setup.mempool.chain_id = None
        suggested = await setup.chain.rpc.request("eth_maxPriorityFeePerGas")
        setup.reads.replacements[f'"result": "{suggested}"'] = '"result": "0x0"'
        await setup.chain.check_sending()
        assert (await setup.mined(setup.new_sender().send(FIRST))).succeeded
        assert {sent["maxPriorityFeePerGas"] for sent in setup.mempool.received} == {10**6}


async def test_each_fault_fails_readiness_and_names_the_endpoint(shared_chain: SharedChain) -> None:
    async with private(shared_chain) as setup:
        mempool, sender = setup.mempool, setup.new_sender()
        config = AggregatorConfig.model_validate(
            {"chain": setup.config, "bus": {}, "key": {"file": "unused"}}
        )
        (check,) = (await open_contracts(config, setup.chain))[0].readiness_checks

        async def expect(reason: Reason) -> None:
            error = await eventually(check.run_check)
            assert error is not None
            assert (check.name, error.reason) == ("sending", reason)
            assert mempool.url.removesuffix(f"/{KEY}") in error.detail
            assert KEY not in str(error)

        for fault, value, reason in (
            ("chain_id", 5, Reason.WRONG_CHAIN),
            ("failing_methods", (SEND, "eth_chainId"), Reason.CHAIN_UNREACHABLE),
            ("rejection", "internal error", Reason.TRANSACTION_FAILED),
        ):
            healthy = getattr(mempool, fault)
            setattr(mempool, fault, value)
            with pytest.raises(ChainError) as raised:
                await sender.send(FIRST)
            assert raised.value.reason is reason
            await expect(reason)
            setattr(mempool, fault, healthy)
        assert (mempool.received, sender.nonces.open) == ([], {})

        mempool.failing_methods = (SEND,)
        sending = asyncio.create_task(sender.send(FIRST))
        await eventually(lambda: sender.nonces.open and sender._monitor.last_error)
        await expect(Reason.CHAIN_UNREACHABLE)
        mempool.failing_methods = ()
        assert (await setup.mined(sending)).succeeded
        assert await check.run_check() is None

        mempool.chain_id = 5
        with pytest.raises(ChainError, match=r"`chain\.send_rpc_url`"):
            await open_contracts(config, setup.chain)


async def test_destination_chain_sends_privately_and_names_its_own_setting(shared_chain: SharedChain) -> None:
    async with private(shared_chain) as setup:
        settings = setup.config.model_dump(include={"rpc_url", "send_rpc_url", "chain_id"})
        config = OtherChainConfig(**settings, deliveries=str(TARGET)).to_chain_config()
        async with open_remote_deliveries(config) as remote:
            assert (await setup.mined(setup.new_sender(remote.chain).send(FIRST))).succeeded
            setup.mempool.chain_id = 5
            with pytest.raises(ChainError, match=f"`send_rpc_url` of chain {config.chain_id} in `chains`"):
                await remote.chain.check_sending()


@pytest.mark.parametrize("sender_type", [ReportingSender, SafeSender])
def test_commands_refuse_to_send_privately(sender_type: type[ReportingSender]) -> None:
    """A repeated command cannot see its earlier transaction, so it would pay again."""
    urls = {"rpc_url": "https://rpc.example.org", "send_rpc_url": "https://private.example.net"}
    network = NetworkConfig(chain=ChainConfig(**urls, chain_id=1, state_machine=str(TARGET)))
    with pytest.raises(ConfigError, match="send_rpc_url` is only for aggregators"):
        sender_type.for_network(Mock(), network, Mock(), Mock())


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (200, {"code": -32601, "message": "not supported"}),
        (429, {"code": 429, "message": "too many requests"}),
    ],
)
async def test_one_refused_chain_id_does_not_stop_a_transaction(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch, status: int, error: dict[str, Any]
) -> None:
    handle, refusals = PrivateMempool.handle, [error]

    async def refuse_once(mempool: PrivateMempool, request: web.Request) -> web.StreamResponse:
        if refusals and (await request.json())["method"] == "eth_chainId":
            return web.json_response({"jsonrpc": "2.0", "id": 1, "error": refusals.pop()}, status=status)
        return await handle(mempool, request)

    monkeypatch.setattr(PrivateMempool, "handle", refuse_once)
    async with private(shared_chain) as setup:
        assert (await setup.mined(setup.new_sender().send(FIRST))).succeeded
