"""The sender's timers and fees with a private mempool, which hides transactions and never mines some of them."""

import asyncio
from dataclasses import dataclass, field
from math import inf

import pytest
from pydantic import ValidationError
from support.chain.account_model import GAS, GWEI, AccountModel, Sent

from hourglass.chain.calls import Call, CallContract, CheckPhaseTimeout, Receipt
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.rpc import NotSentError
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId, PhaseIndex, TxHash

ONCE = CheckPhaseTimeout(ExecutionId(b"\x01" * 32), PhaseIndex(0))
LATER = CallContract(Address(b"\x07" * 20), b"later")
CANCELLATION = CallContract(ZERO_ADDRESS, b"")


@dataclass(slots=True)
class PrivateModel(AccountModel):
    """Builders never include `ONCE`, and a transaction replaces another at any fee."""

    error: ChainError | None = None
    plans: list[TransactionPlan] = field(default_factory=list)

    async def next_nonce(self, address: Address) -> int:
        return await self.mined_nonce(address)

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        if self.error is not None:
            raise self.error
        self.plans.append(plan)
        self.mempool.pop(plan.nonce, None)
        self.drops_transactions = call == ONCE
        return await AccountModel.send(self, call, plan, account)

    def mined_calls(self) -> list[Call | None]:
        return [sent.call for block in self.blocks for sent, _ in block]


def new_sender(model: PrivateModel, max_fee_gwei: float = 100) -> TransactionSender:
    return TransactionSender(
        model,  # type: ignore[arg-type]
        THIRD_PARTY,
        timeout_s=3_600,
        nonces=NonceTracker(is_private=True, poll_interval_s=4),
        spending=SpendingLimits(max_fee_gwei=max_fee_gwei),
    )


async def mine_until_done(model: PrivateModel, task: asyncio.Task[Receipt]) -> Receipt:
    while not task.done():
        await asyncio.sleep(12)
        model.mine()
    return await task


@pytest.mark.parametrize("max_fee_gwei", [100, 2], ids=["below the fee cap", "at the fee cap"])
def test_call_that_is_never_included_gives_way_to_a_later_call_after_a_minute(max_fee_gwei: float) -> None:
    async def scenario() -> None:
        model, clock = PrivateModel(100 * GWEI), asyncio.get_running_loop().time
        sender, began = new_sender(model, max_fee_gwei), clock()
        stuck = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(1)
        await mine_until_done(model, asyncio.create_task(sender.send(LATER)))
        assert 60 < clock() - began < 100
        assert model.mined_calls() == [CANCELLATION, LATER]
        with pytest.raises(ChainError, match="send_rpc_url") as raised:
            await stuck
        assert raised.value.reason is Reason.TRANSACTION_FAILED

    run_simulated(scenario, seed=0)


@pytest.mark.parametrize("is_urgent", [False, True], ids=["alone", "urgent, before another call"])
def test_call_that_need_not_give_way_has_five_minutes(
    is_urgent: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        model, clock = PrivateModel(100 * GWEI), asyncio.get_running_loop().time
        sender, began = new_sender(model), clock()
        stuck = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(1)
        later = [asyncio.create_task(sender.send(LATER))] if is_urgent else []
        with pytest.raises(ChainError, match="send_rpc_url"):
            await mine_until_done(model, stuck)
        assert 300 < clock() - began < 360
        for task in later:
            await mine_until_done(model, task)

    monkeypatch.setattr(CheckPhaseTimeout, "is_urgent", is_urgent)
    run_simulated(scenario, seed=0)


@dataclass(slots=True)
class SlowModel(PrivateModel):
    """Builders need `delay_s` for each new call of a nonce, and never mine a call that reverts."""

    delay_s: float = 30.0
    held: dict[int, tuple[Sent, float]] = field(default_factory=dict)

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        self.plans.append(plan)
        tx_hash, now = await AccountModel.send(self, call, plan, account), asyncio.get_running_loop().time()
        if (sent := self.mempool.pop(plan.nonce, None)) is not None:
            earlier, since = self.held.get(plan.nonce, (sent, now))
            self.held[plan.nonce] = sent, since if earlier.call == call else now
        return tx_hash

    def _reverts(self, call: Call) -> bool:
        return call in self.decided

    async def estimate_gas(self, call: Call, _sender: Address, after_pool: bool = False) -> int:
        if self._reverts(call):
            raise RevertedError(Reason.CALL_REFUSED, "AlreadyStarted")
        return GAS

    def mine(self) -> None:
        now = asyncio.get_running_loop().time()
        self.mempool = {
            nonce: sent
            for nonce, (sent, since) in self.held.items()
            if now >= since + self.delay_s and sent.call not in self.decided
        }
        AccountModel.mine(self)
        self.mempool.clear()


@pytest.mark.parametrize("age_s", [5, 28], ids=["just sent", "between two resends"])
def test_calls_that_became_pointless_together_are_cancelled_together(age_s: int) -> None:
    async def scenario() -> None:
        model, clock = SlowModel(100 * GWEI), asyncio.get_running_loop().time
        sender = new_sender(model)
        burst = [CallContract(LATER.to, bytes([number])) for number in range(15)]
        dead = asyncio.gather(*map(sender.send, burst), return_exceptions=True)
        await asyncio.sleep(age_s)
        model.decided, began = set(burst), clock()
        await mine_until_done(model, asyncio.create_task(sender.send(LATER)))
        assert clock() - began <= 60
        assert model.mined_calls() == [CANCELLATION] * 15 + [LATER]
        assert all(isinstance(error, RevertedError) for error in await dead)

    run_simulated(scenario, seed=0)


def test_mempool_that_mines_nothing_fails_the_check_and_gets_bounded_fees_until_it_recovers() -> None:
    async def scenario() -> None:
        model = SlowModel(100 * GWEI, delay_s=inf)
        sender = new_sender(model)
        sender.timeout_s = 120
        for _ in range(30):
            with pytest.raises(ChainError):
                await sender.send(LATER)
        with pytest.raises(ChainError, match="send_rpc_url"):
            await sender.check_inclusion()
        first, *others = (plan.max_fee_per_gas_wei for plan in model.plans)
        assert max(others) < 4 * first

        model.delay_s, model.held = 0, {}
        await asyncio.sleep(60)
        with pytest.raises(ChainError, match="send_rpc_url"):
            await sender.check_inclusion()
        model.mine()
        await asyncio.sleep(12)
        await sender.check_inclusion()
        await mine_until_done(model, asyncio.create_task(sender.send(LATER)))
        assert model.mined_calls() == [CANCELLATION, LATER]

    run_simulated(scenario, seed=0)


def test_cancellation_follows_a_rising_base_fee_after_its_raises_have_ended() -> None:
    async def scenario() -> None:
        model = SlowModel(100 * GWEI, delay_s=inf)
        sender = new_sender(model)
        with pytest.raises(ChainError):
            await sender.send(LATER)
        again = asyncio.create_task(sender.send(LATER))
        await asyncio.sleep(600)
        model.delay_s, model.base_fee_wei = 0, 20 * GWEI
        assert (await mine_until_done(model, again)).succeeded

    run_simulated(scenario, seed=0)


@pytest.mark.parametrize(
    "error",
    [
        NotSentError(Reason.CHAIN_UNREACHABLE),
        NotSentError(Reason.WRONG_CHAIN),
        ChainError(Reason.CHAIN_UNREACHABLE),
        ChainError(Reason.TRANSACTION_FAILED),
    ],
    ids=["down", "wrong chain", "no response", "rejection"],
)
def test_outage_does_not_drive_up_the_fees(error: ChainError) -> None:
    async def scenario() -> None:
        model = PrivateModel(100 * GWEI)
        sender = new_sender(model)
        stuck = asyncio.create_task(sender.send(ONCE))
        await asyncio.sleep(1)
        later = asyncio.create_task(sender.send(LATER))
        await asyncio.sleep(1)
        model.error = error
        await asyncio.sleep(600)
        model.error = None
        await mine_until_done(model, later)
        await asyncio.gather(stuck, return_exceptions=True)
        assert model.mined_calls() == [CANCELLATION, LATER]
        first, *others = (plan.max_fee_per_gas_wei for plan in model.plans)
        assert max(others) < 1.5 * first

    run_simulated(scenario, seed=0)


@pytest.mark.parametrize(
    "settings",
    [
        {"send_rpc_headers": {"env": "HEADERS"}},
        {"send_rpc_url": "/run/geth.ipc", "send_rpc_headers": {"env": "HEADERS"}},
        {"send_rpc_url": ""},
        {"send_rpc_url": "https://a.example.org/KEY,https://b.example.org/KEY"},
    ],
)
def test_unusable_sending_settings_are_rejected(settings: dict[str, object]) -> None:
    chain = {"rpc_url": "https://rpc.example.org", "chain_id": 1, "state_machine": str(LATER.to)}
    ChainConfig.model_validate(chain)
    with pytest.raises(ValidationError):
        ChainConfig.model_validate(chain | settings)


def test_a_mined_call_is_reported_although_its_replacement_got_no_answer() -> None:
    class FailsOnReplacement(PrivateModel):
        async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
            if self.plans and plan != self.plans[0]:
                self.error = ChainError(Reason.CHAIN_UNREACHABLE)
            return await super().send(call, plan, account)

    async def scenario() -> None:
        model = FailsOnReplacement(100 * GWEI)
        sender = new_sender(model)
        sending = asyncio.create_task(sender.send(LATER))
        await asyncio.sleep(3 * sender.nonces.fee_bump_after_s)
        assert any(sent.tx_hash is None for sent in sender.nonces.open[0].transactions)
        model.mine()
        assert (await asyncio.wait_for(sending, 60)).succeeded

    run_simulated(scenario, seed=0)
