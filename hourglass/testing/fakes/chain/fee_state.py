"""State of the fake `StreamFeeVault` and `StreamMeter`.

The fake has one vault, which takes ether. Registrations are free, and its schedule is fixed once an execution has paid.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.extensions.fees.earlier.meter import Bill, Period, SettledPart, StreamRate
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    ZERO_ADDRESS,
    Address,
    ExecutionId,
    ReferenceTimestamp,
)

VAULT = Address(b"\xf5" * ADDRESS_BYTES)
METER = Address(b"\xf6" * ADDRESS_BYTES)
REIMBURSED_GAS = 250_000
"""The gas that is reimbursed for any call, since the fake does not meter gas."""
ETHER = 10**18
NO_PROGRESS = SettledPart(ReferenceTimestamp(0), 0, 0, 0, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class StoredDeposit:
    """The ether that the vault holds for one execution."""

    amount: int
    """The part of the stream deposit that has not been credited to anyone."""
    escrow_wei: int
    """The fees of the phases that have not completed."""
    ended_at: int = 0


@dataclass(frozen=True, slots=True)
class StoredStream:
    """The meter's record of one attempt of a stream."""

    progress: SettledPart = NO_PROGRESS
    periods: Mapping[int, Period] = field(default_factory=dict)
    """The settled periods, by their last tick."""
    reported: frozenset[tuple[int, Address]] = frozenset()
    """Pairs of a period's last tick and an aggregator that has corrected it. Tick 0 stands for the stream's end."""
    claimed: Mapping[int, int] = field(default_factory=dict)
    """The number of ticks that have been credited, by table index."""

    def missed(self, operator_index: int) -> int:
        """Return how many of the charged ticks an operator missed."""
        return sum(dict(period.absences).get(operator_index, 0) for period in self.periods.values())


@dataclass(frozen=True, slots=True)
class FeeState:
    """The state of the vault and its meter."""

    is_installed: bool = False
    """True while the state machine sends new executions to the vault."""
    schedule: FeeSchedule = FeeSchedule(None, 0, None, 0, None, 0, 0, 0, 0)  # noqa: RUF009
    schedule_id: int = 0
    rate: StreamRate = StreamRate(0, 0, 0, 0)  # noqa: RUF009
    credits: Mapping[Address, int] = field(default_factory=dict)
    """The ether that each account may withdraw."""
    pooled_wei: int = 0
    """The phase fees that belong to the phases' signers. The fake does not pay them out."""
    deposits: Mapping[ExecutionId, StoredDeposit] = field(default_factory=dict)
    bills: Mapping[ExecutionId, Bill] = field(default_factory=dict)
    streams: Mapping[StreamId, StoredStream] = field(default_factory=dict)

    @property
    def protocol_recipient(self) -> Address:
        """The account that receives the protocol's share."""
        return self.schedule.protocol_recipient or ZERO_ADDRESS

    @property
    def phase_fee_wei(self) -> int:
        """The price of each phase of an execution that pays. With a stream, the vault raises a price of zero to 1."""
        return max(self.schedule.phase_fee, 1)

    def protocol_share(self, amount: int) -> int:
        """Return the protocol's share of a fee."""
        return amount * self.schedule.protocol_bps // FULL_BASIS_POINTS

    def gas_cost(self, gas_price_wei: int) -> int:
        """Return the reimbursement for one call at this gas price, before any allowance is applied."""
        price = min(gas_price_wei, self.schedule.max_gas_price_wei)
        return REIMBURSED_GAS * price * self.schedule.gas_rate // ETHER

    def stream(self, stream_id: StreamId) -> StoredStream:
        """Return a stream's record, which is empty before the first settlement."""
        return self.streams.get(stream_id) or StoredStream()

    def with_deposit(self, execution: ExecutionId, **changes: int) -> FeeState:
        """Return a copy in which an execution's deposit has these changes."""
        return replace(
            self, deposits={**self.deposits, execution: replace(self.deposits[execution], **changes)}
        )

    def with_bill(self, execution: ExecutionId, **changes: Any) -> FeeState:
        """Return a copy in which an execution's bill has these changes."""
        return replace(self, bills={**self.bills, execution: replace(self.bills[execution], **changes)})

    def with_stream(self, stream_id: StreamId, **changes: Any) -> FeeState:
        """Return a copy in which a stream's record has these changes."""
        return replace(self, streams={**self.streams, stream_id: replace(self.stream(stream_id), **changes)})
