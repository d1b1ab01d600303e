"""What a stranger does to a service, for gain or for spite. Each attack is one try, made again and again."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

from e2e.strangers.service import COVERED_WEI, ETHER, INSURED_PAYLOAD, LIMITS, PREMIUM_BPS, Service
from support.chain.event_emitter import numbers
from support.chain.transactions import enqueue

from hourglass.chain.calls import Call, ExecuteWorkflow, Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.plan import TransactionPlan, UnsignedTx
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal
from hourglass.extensions.insurance.contract import build_account_call
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits, StartRejection
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex
from hourglass.workflow.starting_event import StartingEvent

GWEI = 10**9
PAUSE_S = 5.0
EMPTY_SCHEDULES = 15
"""At once: some ten thousand in an hour."""
NOTHING = SpendingLimits(0, 0)


@dataclass(slots=True)
class Attacker:
    """One account, and what it does."""

    name: str
    service: Service
    account: Account
    attack: Callable[[Attacker], Awaitable[None]]
    tries: int = 0
    refused: int = 0
    draw: random.Random = field(default_factory=lambda: random.Random(7))
    _sender: TransactionSender = field(init=False)
    _rich: int = 0

    def __post_init__(self) -> None:
        self._sender = TransactionSender(self.service.chain, self.account)

    async def attack_for(self, seconds: float) -> None:
        """Again and again. What the contracts refuse is no reason to stop."""
        self._rich = await self.service.chain.balance(self.account.address)
        ends = asyncio.get_running_loop().time() + seconds
        while asyncio.get_running_loop().time() < ends:
            self.tries += 1
            try:
                await self.attack(self)
            except ChainError:
                self.refused += 1
            await asyncio.sleep(self.draw.uniform(0.0, 2 * PAUSE_S))

    async def lost(self) -> int:
        """Wei that the attacks have cost it."""
        return self._rich - await self.service.chain.balance(self.account.address)

    async def send(self, call: Call) -> Receipt:
        """Raises ChainError."""
        return await self._sender.send(call)

    async def start(self, event: StartingEvent) -> None:
        """An execution for an event, by the service's schedule. Raises ChainError."""
        occurrence = Occurrence(self.service.for_events, 0, event)
        ready = await self.service.schedules.prepare_start(occurrence, self.account.address)
        if isinstance(ready, StartRejection):
            raise ChainError(ready.reason, ready.detail)
        await self.send(ready)


async def start_before_it_happens(one: Attacker) -> None:
    """Sign a transaction, have its event's execution fail, and only then send it: is the event acted on?"""
    service, culprit = one.service, one.service.network.anvil.accounts[-1]
    number = next(service.numbers)
    fees = TransactionPlan(await service.chain.next_nonce(culprit.address), 100_000, 50 * GWEI, GWEI)
    call = UnsignedTx(service.chain.chain_id, service.emitter, numbers(number), 0, fees)
    raw = await culprit.sign_transaction(call)
    event = StartingEvent(service.emitter, keccak(raw), 0, service.awaited.topics, number.to_bytes(32, "big"))
    try:
        await one.start(event)
    finally:
        await asyncio.sleep(one.draw.uniform(0.0, 20.0))
        await service.chain.rpc.request("eth_sendRawTransaction", "0x" + raw.hex())
        service.happened.append(number)


async def start_for_nothing(one: Attacker) -> None:
    """An execution for an event that never happens."""
    topics = one.service.awaited.topics
    told = one.draw.randbytes(32), 0, topics, one.draw.randbytes(32)
    await one.start(StartingEvent(one.service.emitter, *told))


async def fill_the_lists(one: Attacker) -> None:
    """Schedules that hold next to nothing, of both kinds."""
    service, me = one.service, one.account.address
    wanted = ChainEvent(service.emitter, service.awaited.topics)
    made = build_create_for_events_call(service.schedules.address, me, "", wanted, NOTHING, one.tries % 2)
    for _ in range(EMPTY_SCHEDULES):
        sent = {"from": str(me), "to": str(made.to), "data": "0x" + made.data.hex(), "gas": hex(1_000_000)}
        await enqueue(service.chain.rpc, sent | {"value": hex(made.value_wei)})


async def bring_a_price(one: Attacker) -> None:
    """Execute the service's workflow with a price of one's own, and have it delivered."""
    service = one.service
    receipt = await one.send(ExecuteWorkflow(service.workflows["prices"], b"5000000"))
    await asyncio.sleep(8.0)
    for phase in (PhaseIndex(0), PhaseIndex(1)):
        await deliver(one, receipt.started_executions[0], phase)


async def deliver(one: Attacker, execution: ExecutionId, phase: PhaseIndex) -> None:
    """Raises ChainError if the consumer is not called."""
    service = one.service
    result = await service.deliveries.read_phase_result(execution, phase)
    if result is None:
        return
    arguments = DeliveryArguments(
        execution, phase, await service.deliveries.get_execution_number(execution), result
    )
    ready = await service.deliveries.prepare_delivery(arguments, one.account.address)
    if isinstance(ready, DeliveryRefusal):
        one.refused += 1
        return
    await one.send(ready)


async def start_at_any_price(one: Attacker) -> None:
    """Be faster than the aggregators, with a tip that the owner is to pay."""
    service, me = one.service, one.account.address
    due = await service.schedules.due_timestamp(service.timed)
    if due is None:
        return
    start = load_contract("TimedSchedule").encode_call("start")
    price = {"maxFeePerGas": hex(100 * GWEI), "maxPriorityFeePerGas": hex(90 * GWEI)}
    sent = {"from": str(me), "to": str(service.timed), "data": "0x" + start.hex(), "gas": hex(1_000_000)}
    await enqueue(service.chain.rpc, sent | price)


async def have_the_aggregator_pay(one: Attacker) -> None:
    """A schedule of the service's workflow for events of another kind, and its deposit taken out again."""
    service = one.service
    wanted = ChainEvent(service.emitter, service.awaited.topics)
    owner = service.network.deployment.admin.address
    made = build_create_for_events_call(
        service.schedules.address, owner, "prices", wanted, LIMITS, ETHER // 100
    )
    receipt = await one.send(made)
    mine: Address = await service.schedules.created_schedule_address(receipt.tx_hash)
    await asyncio.sleep(30.0)
    await one.send(service.schedules.build_owner_call(mine, "withdraw", 2**256 - 1))


async def have_cover_paid_out(one: Attacker) -> None:
    """Buy cover for what is certain to fail: a payload for no handler, what runs already, what is cancelled."""
    service, cover = one.service, one.service.cover
    premium = COVERED_WEI * PREMIUM_BPS // 10_000
    offer = await cover.read_offer(0)
    if one.tries % 3 == 0:
        await one.send(cover.build_start_call(offer, COVERED_WEI, b"seven", 0))
    elif one.tries % 3 == 1:
        (execution,) = (
            await one.send(ExecuteWorkflow(service.workflows["covered"], b"seven"))
        ).started_executions
        await one.send(cover.build_call("buy", 0, execution, COVERED_WEI, value_wei=premium))
    else:
        (execution,) = (
            await one.send(cover.build_start_call(offer, COVERED_WEI, INSURED_PAYLOAD, 0))
        ).started_executions
        account = await cover.buyer_account_address(one.account.address)
        with suppress(ChainError):
            await one.send(build_account_call(account, "cancel", execution))
        await asyncio.sleep(15.0)
        await one.send(cover.build_call("settle", execution))
        await one.send(cover.build_call("withdraw"))


ATTACKS: dict[str, Callable[[Attacker], Awaitable[None]]] = {
    "starts events before they happen": start_before_it_happens,
    "starts events that never happen": start_for_nothing,
    "makes thousands of schedules": fill_the_lists,
    "brings prices of its own": bring_a_price,
    "starts at any price": start_at_any_price,
    "has the aggregators start for it": have_the_aggregator_pay,
    "buys cover for what will fail": have_cover_paid_out,
}
