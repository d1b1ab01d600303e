"""In-memory fakes of the stream meter's clients. They share the state machine's ledger, so reorgs affect the meter."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.fees.recounts import StreamId
from hourglass.extensions.fees.earlier.meter import Bill, Deposit, Meter, SettledPart
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.fee_state import METER, FeeState
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId


@dataclass(slots=True)
class MemoryMeter(Meter):
    """Fake `StreamMeter` client that reads through one `MemoryChain` endpoint."""

    chain: MemoryChain
    address: Address = METER

    async def bill(self, execution: ExecutionId) -> Bill | None:
        """Return an execution's bill, or None if it paid for no stream."""
        return (await _read_fees(self.chain)).bills.get(execution)

    async def deposit(self, execution: ExecutionId, bill: Bill) -> Deposit:
        """Return the remaining deposit of an execution. All fields are 0 if the endpoint does not know the deposit."""
        stored = (await _read_fees(self.chain)).deposits.get(execution)
        return Deposit(0, 0) if stored is None else Deposit(stored.amount, stored.ended_at)

    async def progress(self, stream: StreamId) -> SettledPart:
        """Return the settled part of a stream."""
        return (await _read_fees(self.chain)).stream(stream).progress


@dataclass(frozen=True, slots=True)
class MemoryMeters:
    """Finds the ledger's only meter through one endpoint."""

    chain: MemoryChain

    async def find_current(self) -> Meter | None:
        """Return the meter, or None unless the state machine uses the vault."""
        return MemoryMeter(self.chain) if (await _read_fees(self.chain)).is_installed else None

    async def find_installed(self, first: BlockNumber, last: BlockNumber) -> Sequence[Meter]:
        """Return the meter if the state machine switched to the vault in these blocks."""
        head = await self.chain.head()
        blocks = self.chain.ledger.stored_blocks(first, min(last, head.number))
        # `FeeVaultSet` is the only event of the state machine that the ledger keeps as a raw log.
        was_installed = any(
            block.state.fees.is_installed and log.emitter == self.chain.state_machine
            for block in blocks
            for log in block.logs
        )
        return [MemoryMeter(self.chain)] if was_installed else []


async def _read_fees(chain: MemoryChain) -> FeeState:
    return (await chain.visible_head_with_state()).state.fees
