"""Finds what executions still hold in fee vaults of any kind, and sends the refunds that are due."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.recounts import Recounts
from hourglass.chain.fees.tokens import ETHER, Currency, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import RevertedError
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.extensions.fees.earlier.stream_bills import StreamBill
from hourglass.operations.pay.claims import refund_stream
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.payer import Payer
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ExecutionId


@dataclass(frozen=True, slots=True)
class VaultLock:
    """The unused part of what an execution has paid into a vault."""

    vault: FeeVault
    execution: ExecutionId
    creator: Address
    workflow: str
    initiator: Address
    payer: Address
    """The account that gets the refund: the initiator, or the owner whose balance paid for it."""
    currency: Currency
    amount: int
    """The most that returns. A stream's last ticks and the refund's gas may still be charged."""
    due_at: int | None
    """The time from which anyone can send the refund, or None while the execution runs."""
    hold_s: int
    """The seconds between a cancellation and the refund, in which a stream's ticks are counted."""

    def is_due(self, now: int) -> bool:
        """Return True if the refund can be sent."""
        return self.due_at is not None and self.due_at <= now

    def describe(self) -> str:
        """Return a sentence that says how much returns, and when."""
        held = f"Execution 0x{self.execution.hex()} still holds {self.currency.format_amount(self.amount)}"
        if self.due_at is None:
            return f"{held}, whose unused part is refunded after it ends."
        return f"{held}, whose unused part is refunded from {format_timestamp(self.due_at)}."


async def find_locks(vaults: Iterable[FeeVault], payers: Collection[Address]) -> list[VaultLock]:
    """Return the locks whose refunds go to these accounts. Raises ChainError."""
    locks: list[VaultLock] = []
    for vault in vaults if payers else ():
        find = _find_at_cost_candidates if isinstance(vault, AtCostVault) else _find_earlier_candidates
        locks += filter(None, [await read_lock(vault, execution) for execution in await find(vault, payers)])
    return locks


async def _find_at_cost_candidates(vault: FeeVault, payers: Collection[Address]) -> list[ExecutionId]:
    if not (locked := await search_events(vault, "Locked", None, payers)):
        return []
    returned = {event["executionId"] for event in await search_events(vault, "EscrowReturned", None, payers)}
    # A recount that lowers a stream's charge fills its lock again.
    returned -= {
        event["executionId"] for event in await search_events(vault, "Recounted") if event["change"] < 0
    }
    return [event["executionId"] for event in locked if event["executionId"] not in returned]


async def _find_earlier_candidates(vault: FeeVault, payers: Collection[Address]) -> list[ExecutionId]:
    if not (opened := await search_events(vault, "EscrowOpened", None, payers)):
        return []
    unsettled = {event["executionId"]: event["phaseCount"] for event in opened}
    for event in await search_events(vault, "PhaseSettled", list(unsettled)):
        unsettled[event["executionId"]] -= 1
    for event in await search_events(vault, "EscrowReturned", None, payers):
        unsettled[event["executionId"]] = 0
    streams: set[ExecutionId] = set()
    if (meter := await StreamMeter.of_vault(vault)) is not None:
        first = await vault.chain.start_block()
        last = (await vault.chain.head()).number
        # A closed bill with settled periods can still hold the ticks that operators missed.
        streams = {execution for execution, _ in await meter.unclaimed_streams(ZERO_ADDRESS, first, last)}
        streams |= await meter.open_bills(first, last, last)
    return [execution for execution, phases in unsettled.items() if phases > 0 or execution in streams]


async def read_lock(vault: FeeVault, execution: ExecutionId) -> VaultLock | None:
    """Return an execution's lock, or None if the vault holds nothing for its payer. Raises ChainError."""
    chain = vault.chain
    escrow = await vault.escrow(execution)
    view = await chain.execution(execution)
    if escrow is None or view is None or (version := await chain.workflow(view.workflow_id)) is None:
        return None
    amount = escrow.amount
    due_at = None
    hold_s = 0
    if isinstance(vault, AtCostVault):
        due_at = await Recounts(vault).refund_due_at(execution)
        if any(phase.is_stream for phase in version.definition.phases):
            hold_s = (await vault.terms_of(execution)).window_s
    elif (bill := await StreamBill.find(vault, execution)) is not None:
        deposit = await bill.meter.deposit(execution, bill.bill)
        hold_s = bill.bill.rate.window_s
        unused = 0 if bill.bill.is_closed else deposit.amount - bill.bill.reserved
        amount += unused + sum([pay async for *_, pay in bill.find_missed_pay()])
        due_at = deposit.ended_at + hold_s if deposit.ended_at else None
    if not amount or (due_at is None and view.status is not ExecutionStatus.RUNNING):
        return None
    currency = ETHER if escrow.token is None else await read_currency(chain, escrow.token)
    workflow = version.creator, version.definition.name
    return VaultLock(
        vault, execution, *workflow, view.initiator, escrow.payer, currency, amount, due_at, hold_s
    )


async def send_refund(payer: Payer, lock: VaultLock) -> None:
    """Send a refund that is due, unless an aggregator has sent it first. Raises ChainError."""
    vault = lock.vault
    try:
        if isinstance(vault, AtCostVault):
            await payer.send(Recounts(vault).build_refund_call(lock.execution), "Refunding the deposit")
        else:
            await refund_stream(payer, await StreamBill.find_or_raise(vault, lock.execution))
    except RevertedError:
        if await read_lock(vault, lock.execution) is not None:
            raise


async def send_due_refunds(payer: Payer, locks: Collection[VaultLock]) -> list[VaultLock]:
    """Send the refunds that are due, and return the other locks. Raises ChainError."""
    now = (await payer.chain.head()).timestamp
    with payer.progress.resumable():
        for lock in locks:
            if lock.is_due(now):
                await send_refund(payer, lock)
    return [lock for lock in locks if not lock.is_due(now)]
