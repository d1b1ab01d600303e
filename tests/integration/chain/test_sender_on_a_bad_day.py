"""The sender on a real chain whose pool forgets, whose fees explode, and whose account somebody else uses."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
from support.chain.backends import build_submission
from support.chain.shared_chain import SharedChain
from support.chain.transactions import enqueue
from support.pacing import mine_until_done, record_calls
from support.servers.faulty_endpoint import faulty_endpoint
from support.waiting import TIMEOUT_S, eventually

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import CallContract, ExecuteWorkflow, Receipt, RegisterWorkflow, SubmitPhaseResult
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError, RevertedError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

FEE_BUMP_S, LOOK_S, SETTLE_S = 0.1, 0.02, 0.1
GWEI = 10**9


@dataclass(frozen=True, slots=True)
class Day:
    """A chain whose blocks come only when told, and a sender of its admin's."""

    anvil: DevelopmentChain
    chain: EvmChain
    sender: TransactionSender
    workflow: WorkflowId

    def run(self, payload: bytes) -> ExecuteWorkflow:
        """A call that may be made any number of times."""
        return ExecuteWorkflow(self.workflow, payload)

    async def pool(self) -> dict[int, str]:
        """The hash of what waits, by nonce."""
        content = await self.anvil.request("txpool_content")
        mine = self.sender.account.address
        waiting: dict[str, dict[str, str]] = {}
        for kind in ("pending", "queued"):
            for sender, found in content[kind].items():
                if sender.lower() == "0x" + mine.hex():
                    waiting |= found
        return {int(nonce): transaction["hash"] for nonce, transaction in waiting.items()}

    async def submission(self) -> SubmitPhaseResult:
        """A certificate for a phase that was just started."""
        receipt = await mined(self, self.sender.send(self.run(b"to be decided")))
        event = receipt.events[0].event
        assert isinstance(event, WorkflowExecutionStarted)
        execution: ExecutionId = event.execution_id
        view = await self.chain.phase(execution, FIRST)
        assert view is not None
        table = await self.chain.operator_table(view.operator_set, view.reference_timestamp)
        return build_submission(self.chain, execution, FIRST, b"r", view, table)


@asynccontextmanager
async def bad_day(shared_chain: SharedChain) -> AsyncIterator[Day]:
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            sender = TransactionSender(
                chain,
                deployed.admin,
                timeout_s=TIMEOUT_S,
                nonces=NonceTracker(fee_bump_after_s=FEE_BUMP_S, poll_interval_s=LOOK_S, settle_s=SETTLE_S),
            )
            event = (await sender.send(RegisterWorkflow(ONE_PHASE))).events[0].event
            assert isinstance(event, WorkflowRegistered)
            await anvil.set_automine(False)
            yield Day(anvil, chain, sender, event.workflow_id)


async def mined[T](day: Day, sending: Awaitable[T]) -> T:
    """Mine until it is done."""
    return await mine_until_done(day.anvil, sending)


def started(receipt: Receipt) -> bytes:
    event = receipt.events[0].event
    assert isinstance(event, WorkflowExecutionStarted)
    return event.payload


async def payloads(day: Day) -> list[bytes]:
    """Of every execution there is."""
    head = await day.chain.head()
    events = await day.chain.events(await day.chain.start_block(), head.number)
    return [logged.event.payload for logged in events if isinstance(logged.event, WorkflowExecutionStarted)]


async def test_a_transaction_that_is_dropped_is_handed_over_again(shared_chain) -> None:
    async with bad_day(shared_chain) as day:
        sending = asyncio.create_task(day.sender.send(day.run(b"dropped")))
        await eventually(lambda: _waits(day, 1))
        (dropped,) = (await day.pool()).values()
        await day.anvil.request("anvil_dropTransaction", dropped)
        assert (await mined(day, sending)).succeeded
        assert await payloads(day) == [b"dropped"]


async def test_a_base_fee_ten_times_higher_in_the_middle_is_met_by_replacing(
    shared_chain: SharedChain,
) -> None:
    async with bad_day(shared_chain) as day:
        sending = asyncio.create_task(day.sender.send(day.run(b"stuck")))
        await eventually(lambda: _waits(day, 1))
        quote = await day.chain.fees()
        await day.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(10 * quote.base_fee_wei + 3 * GWEI))
        await day.anvil.mine()
        assert await payloads(day) == [], "it pays too little to be mined"
        receipt = await mined(day, sending)
        assert receipt.effective_gas_price_wei > 5 * quote.base_fee_wei
        assert await payloads(day) == [b"stuck"]


async def test_obsolete_transaction_is_cancelled_for_the_calls_behind_it(
    shared_chain: SharedChain,
) -> None:
    async with bad_day(shared_chain) as day:
        submission = await day.submission()
        sender = TransactionSender(
            day.chain,
            day.sender.account,
            timeout_s=TIMEOUT_S,
            nonces=NonceTracker(poll_interval_s=0.3, settle_s=SETTLE_S),
        )
        nonce = await day.chain.mined_nonce(sender.account.address)
        pointless = asyncio.create_task(sender.send(submission))
        await eventually(lambda: _waits(day, 1))
        behind = asyncio.create_task(sender.send(day.run(b"behind")))
        await eventually(lambda: _waits(day, 2))
        for waiting in (await day.pool()).values():
            await day.anvil.request("anvil_dropTransaction", waiting)
        other = TransactionSender(
            day.chain, day.anvil.accounts[5], timeout_s=TIMEOUT_S, nonces=NonceTracker(poll_interval_s=LOOK_S)
        )
        outcomes = await mined(
            day, asyncio.gather(other.send(submission), pointless, behind, return_exceptions=True)
        )
        (refusal,) = [outcome for outcome in outcomes if isinstance(outcome, RevertedError)]
        assert refusal.reason is Reason.ALREADY_DECIDED
        assert len([outcome for outcome in outcomes if isinstance(outcome, Receipt)]) == 2
        assert await payloads(day) == [b"to be decided", b"behind"]
        assert await day.chain.mined_nonce(sender.account.address) == nonce + 2


async def test_restarted_sender_never_pays_twice_and_clears_stuck_transactions(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with bad_day(shared_chain) as day:
        submission = await day.submission()
        crashed = asyncio.create_task(day.sender.send(submission))
        await eventually(lambda: _waits(day, 1))
        crashed.cancel()
        nonce = await day.chain.next_nonce(day.sender.account.address)
        restarted = TransactionSender(
            day.chain,
            day.sender.account,
            timeout_s=TIMEOUT_S,
            nonces=NonceTracker(fee_bump_after_s=TIMEOUT_S, poll_interval_s=LOOK_S, settle_s=SETTLE_S),
        )
        again = asyncio.create_task(restarted.send(submission))
        polls = record_calls(monkeypatch, NonceTracker, "record_account_nonces")
        await eventually(lambda: sum(tracker is restarted.nonces for tracker, *_ in polls) >= 5)
        assert len(await day.pool()) == 1, "the same may still be mined"
        with pytest.raises(RevertedError) as decided:
            await mined(day, again)
        assert decided.value.reason is Reason.ALREADY_DECIDED
        assert await day.chain.mined_nonce(day.sender.account.address) == nonce


async def test_stuck_transaction_of_an_earlier_run_is_replaced(
    shared_chain: SharedChain,
) -> None:
    async with bad_day(shared_chain) as day:
        crashed = asyncio.create_task(day.sender.send(day.run(b"stuck")))
        await eventually(lambda: _waits(day, 1))
        crashed.cancel()
        quote = await day.chain.fees()
        await day.anvil.request("anvil_setNextBlockBaseFeePerGas", hex(10 * quote.base_fee_wei + 3 * GWEI))
        await day.anvil.mine()
        restarted = TransactionSender(
            day.chain,
            day.sender.account,
            timeout_s=TIMEOUT_S,
            nonces=NonceTracker(fee_bump_after_s=FEE_BUMP_S, poll_interval_s=LOOK_S, settle_s=SETTLE_S),
        )
        assert started(await mined(day, restarted.send(day.run(b"new")))) == b"new"
        assert await payloads(day) == [b"new"]


async def test_a_nonce_that_another_program_uses_under_it_costs_nothing_but_time(
    shared_chain: SharedChain,
) -> None:
    async with bad_day(shared_chain) as day:
        sending = asyncio.create_task(day.sender.send(day.run(b"mine")))
        await eventually(lambda: _waits(day, 1))
        ((nonce, waiting),) = (await day.pool()).items()
        await day.anvil.request("anvil_dropTransaction", waiting)
        mine = "0x" + day.sender.account.address.hex()
        dear = hex(100 * GWEI)
        await enqueue(
            day.anvil,
            {
                "from": mine,
                "to": mine,
                "nonce": hex(nonce),
                "maxFeePerGas": dear,
                "maxPriorityFeePerGas": dear,
            },
        )
        assert started(await mined(day, sending)) == b"mine"
        assert await payloads(day) == [b"mine"]
        assert await day.chain.mined_nonce(day.sender.account.address) == nonce + 2


async def test_rejections_of_a_real_node_are_told_apart(shared_chain) -> None:
    async with bad_day(shared_chain) as day:
        nobody = Account(address_of(b"\x77" * 32), b"\x77" * 32)
        with pytest.raises(ChainError) as broke:
            await TransactionSender(day.chain, nobody, timeout_s=TIMEOUT_S).send(
                CallContract(THIRD_PARTY.address, b"")
            )
        assert broke.value.reason is Reason.INSUFFICIENT_FUNDS
        assert str(nobody.address) in str(broke.value), "whoever pays has to know which"


async def test_nothing_is_sent_or_offered_more_for_while_the_endpoint_serves_another_chain(
    shared_chain: SharedChain,
) -> None:
    async with (
        bad_day(shared_chain) as day,
        faulty_endpoint(day.anvil.rpc_url) as endpoint,
        Anvil.start(chain_id=1) as other,
    ):
        config = ChainConfig(
            rpc_url=endpoint.url, chain_id=day.chain.chain_id, state_machine=str(day.chain.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            sender = TransactionSender(
                chain,
                day.sender.account,
                timeout_s=TIMEOUT_S,
                nonces=NonceTracker(fee_bump_after_s=FEE_BUMP_S, poll_interval_s=LOOK_S, settle_s=SETTLE_S),
            )
            sending = asyncio.create_task(sender.send(day.run(b"once")))
            await eventually(lambda: _waits(day, 1))
            endpoint.node = other.rpc_url
            await endpoint.until_requested("eth_chainId", 2)
            sent = endpoint.request_counts["eth_sendRawTransaction"]
            await endpoint.until_requested("eth_chainId", round(5 * FEE_BUMP_S / LOOK_S))
            with pytest.raises(ChainError) as refused:
                await sender.send(day.run(b"never"))
            assert refused.value.reason is Reason.WRONG_CHAIN
            assert endpoint.request_counts["eth_sendRawTransaction"] == sent
            endpoint.node = day.anvil.rpc_url
            assert started(await mined(day, sending)) == b"once"
        assert await payloads(day) == [b"once"]


async def _waits(day: Day, count: int) -> bool:
    return len(await day.pool()) == count
