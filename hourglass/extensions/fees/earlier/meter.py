"""Client for the `StreamMeter` contract, which charges streams and pays operators by the tick."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import astuple, dataclass, field, replace
from functools import partial
from typing import Any, Protocol

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, WIDEST_RANGE, RangeSize, read_in_ranges
from hourglass.chain.fees.recounts import StreamId
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.port import Chain
from hourglass.errors import RevertedError
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    ReferenceTimestamp,
)
from hourglass.workflow.streams.series import interval_of

DEFAULT_PERIOD_S = 6 * 3_600
DEFAULT_WINDOW_S = 3_600
CALLS_PER_PERIOD = 2
"""The number of calls per period for which a deposit includes the gas allowance: a settlement and a correction."""


@dataclass(frozen=True, slots=True)
class StreamRate:
    """The price of streams. Amounts are in the fee token's smallest unit."""

    per_second: int
    """The price of one second of one stream, whatever its interval."""
    gas_allowance: int
    """The maximum gas reimbursement for one settlement, correction or refund."""
    period_s: int = DEFAULT_PERIOD_S
    """The seconds that one settlement covers at least, for a stream that ticks each second. See `period_ticks`."""
    window_s: int = DEFAULT_WINDOW_S
    """The seconds between an execution's end and its refund, in which aggregators settle the last ticks."""
    per_tick: int = 0
    """The price of one certified tick, on top of its seconds. The meter of release 0.6.0 has none."""

    def tick_price(self, interval_s: int) -> int:
        """Return the price of one certified tick of a stream with this interval."""
        return self.per_tick + self.per_second * interval_s

    def period_ticks(self, interval_s: int) -> int:
        """Return the fewest ticks in a full period. They cost as much as `period_s` ticks at one per second.

        The pay that is unsettled at any time therefore has the same bound for every interval.
        """
        return -(-self.tick_price(1) * self.period_s // max(self.tick_price(interval_s), 1))

    def deposit_for(self, definition: WorkflowDefinition) -> int:
        """Return the deposit for one execution of a workflow, as the contract computes it after registration."""
        price = attempts = 0
        for phase in definition.phases:
            if phase.is_stream:
                interval_s = interval_of(phase)
                attempts += (count := max(phase.options.max_attempts, 1))
                price += -(-phase.timeout_s // interval_s) * count * self.tick_price(interval_s)
        if not price:
            return 0
        calls = CALLS_PER_PERIOD * (price // (self.tick_price(1) * self.period_s) + attempts) + 1
        return price + calls * self.gas_allowance

    def as_call(self, token: Address | None) -> tuple[str, *tuple[object, ...]]:
        """Return the name and arguments of the meter's function that sets this rate in a token, or in ether for None.

        A rate without a tick fee uses the function that the meters of all releases have.
        """
        arguments = token or ZERO_ADDRESS, (self.per_second, self.gas_allowance, self.period_s, self.window_s)
        return ("setRateWithTickFee", *arguments, self.per_tick) if self.per_tick else ("setRate", *arguments)


@dataclass(frozen=True, slots=True)
class Bill:
    """The account of all streams of one execution."""

    vault: Address
    schedule_id: int
    is_closed: bool
    """True once the unused part of the deposit has been refunded."""
    reserved: int
    """The amount that is settled but not yet claimed."""
    rate: StreamRate
    gas_left: int
    """The part of the deposit that is set aside for gas."""


@dataclass(frozen=True, slots=True)
class Deposit:
    """The part of an execution's stream deposit that has not been credited to anyone."""

    amount: int
    ended_at: int
    """The time at which the execution ended, or 0 while it runs."""


@dataclass(frozen=True, slots=True)
class SettledPart:
    """The settled part of a stream. All fields are 0 before the first settlement."""

    reference_timestamp: ReferenceTimestamp
    operators: int
    interval_s: int
    last_tick: int
    """The tick with which the latest period ended."""
    count: int
    """The signed count of certified values at `last_tick`."""
    ticks: int
    per_tick: int
    """The amount per tick that the operators share."""


@dataclass(frozen=True, slots=True)
class Period:
    """One settled period of a stream."""

    first_tick: int
    last_tick: int
    ticks: int
    """The number of ticks charged."""
    settler: Address
    absences: tuple[tuple[int, int], ...]
    """Pairs of an operator's table index and the number of ticks that it missed."""


def _meter_contract() -> Contract:
    return load_contract("StreamMeter")


class Meter(ABC):
    """The part of a meter's client that aggregators use. Every read may raise ChainError.

    Subclasses read the contract's state. They share the code that reads its events and builds its calls.
    """

    chain: Chain
    address: Address

    @abstractmethod
    async def bill(self, execution: ExecutionId) -> Bill | None:
        """Return an execution's bill, or None if it paid for no stream here."""

    @abstractmethod
    async def deposit(self, execution: ExecutionId, bill: Bill) -> Deposit:
        """Return the remaining deposit of an execution."""

    @abstractmethod
    async def progress(self, stream: StreamId) -> SettledPart:
        """Return the settled part of a stream."""

    async def periods(self, stream: StreamId, first: BlockNumber, last: BlockNumber) -> tuple[Period, ...]:
        """Return the periods that were settled or corrected in these blocks, each in its latest form."""
        periods: dict[int, Period] = {}
        topics = stream.execution, stream.phase.to_bytes(WORD_BYTES, "big")
        async for event in self._events("PeriodReported", topics, first, last):
            if event["attempt"] == stream.attempt:
                period = Period(*event["period"])
                periods[period.last_tick] = period
        return tuple(periods.values())

    async def open_bills(
        self, first: BlockNumber, last: BlockNumber, closed_by: BlockNumber
    ) -> set[ExecutionId]:
        """Return the executions whose bills were opened in these blocks and not closed by block `closed_by`."""
        opened = {event["executionId"] async for event in self._events("BillOpened", (), first, last)}
        return opened - {
            event["executionId"] async for event in self._events("BillClosed", (), first, closed_by)
        }

    async def unclaimed_streams(
        self, operator: Address, first: BlockNumber, last: BlockNumber
    ) -> set[tuple[ExecutionId, PhaseIndex]]:
        """Return the stream phases with a period in these blocks that is not older than the operator's last claim.

        A claim's event does not name its attempt, so a stream that was retried is always included.
        """
        reported = {}
        claimed = {}
        retried = set()
        async for event in self._events("PeriodReported", (), first, last):
            reported[key := (event["executionId"], event["phaseIndex"])] = event["block"]
            if event["attempt"] > 1:
                retried.add(key)
        async for event in self._events("StreamShareClaimed", (), first, last):
            if event["operator"] == operator:
                claimed[event["executionId"], event["phaseIndex"]] = event["block"]
        return retried | {key for key, block in reported.items() if block >= claimed.get(key, 0)}

    async def _events(
        self, name: str, topics: Sequence[bytes], first: BlockNumber, last: BlockNumber
    ) -> AsyncIterator[dict[str, Any]]:
        read = partial(self.chain.logs_matching, self.address, (_meter_contract().event_topic(name), *topics))
        async for _, logs in read_in_ranges(read, first, last, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)):
            for log in logs:
                if known := _meter_contract().event(list(log.topics), log.data):
                    yield known[1] | {"block": log.block}

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    def build_settle_call(
        self,
        stream: StreamId,
        first_tick: int,
        signed: tuple[int, int, bytes, bytes],
        missed: Mapping[int, int],
    ) -> CallContract:
        """Build a call that settles the period from `first_tick` on. Only listed aggregators may send it.

        `signed` holds a tick, its round, its signed value and its certificate. `missed` maps operators' table indices
        to the number of ticks that they missed.
        """
        return self._build_call("settle", astuple(stream), first_tick, signed, sorted(missed.items()))

    def build_correct_call(self, stream: StreamId, period: Period, missed: Mapping[int, int]) -> CallContract:
        """Build a call that lowers a period's missed ticks to `missed`. Only listed aggregators may send it."""
        counts = [missed.get(index, 0) for index, _ in period.absences]
        return self._build_call("correct", astuple(stream), astuple(period), counts)

    def build_close_call(self, execution: ExecutionId) -> CallContract:
        """Build a call that credits the payer with the unused part of an execution's deposit."""
        return self._build_call("close", execution)

    def build_claim_call(self, stream: StreamId, table: AnyTable, operator_index: int) -> CallContract:
        """Build a call that credits an operator's signed ticks to it, and its missed ticks to the payer."""
        if not isinstance(table, OperatorTable):
            return self._build_call("claim", astuple(stream), operator_index, ((0, 0), ()), b"")
        info = table.operators[operator_index].info
        row = ((info.pubkey.x, info.pubkey.y), info.weights)
        return self._build_call("claim", astuple(stream), operator_index, row, table.proof(operator_index))

    def _build_call(self, function: str, *arguments: object) -> CallContract:
        return CallContract(self.address, _meter_contract().encode_call(function, *arguments))


@dataclass(slots=True)
class StreamMeter(DeployedContract, Meter):
    """A client for one deployed `StreamMeter` contract."""

    chain: EvmChain
    contract: Contract = field(default_factory=_meter_contract, init=False)

    @classmethod
    async def of_vault(cls, vault: FeeVault | None) -> StreamMeter | None:
        """Return a vault's meter, or None if there is no vault or it does not charge streams by time."""
        if vault is None:
            return None
        vault.chain.followed.follow("StreamFeeVault", vault.address, "meter")
        try:
            (address,) = await vault.chain.view(load_contract("StreamFeeVault"), vault.address, "meter")
        except RevertedError:
            return None
        return cls(vault.chain, address)

    async def rate(self, token: Address | None) -> StreamRate:
        """Return the current rate in a token, or in ether for None."""
        rate = StreamRate(*await self.read_one("rateOf", token or ZERO_ADDRESS))
        return replace(rate, per_tick=await self._read_tick_fee("tickFeeOf", token or ZERO_ADDRESS))

    async def bill(self, execution: ExecutionId) -> Bill | None:
        """Return an execution's bill, or None if it paid for no stream here."""
        vault, schedule_id, is_closed, gas_left, reserved, rate = await self.read_one("billOf", execution)
        if vault == ZERO_ADDRESS:
            return None
        rate = replace(StreamRate(*rate), per_tick=await self._read_tick_fee("billedTickFee", execution))
        return Bill(vault, schedule_id, is_closed, reserved, rate, gas_left)

    async def supports_tick_fee(self) -> bool:
        """Return False for the meter of release 0.6.0, which charges only by time."""
        return (
            await self.chain.view_or_none(self.contract, self.address, "tickFeeOf", ZERO_ADDRESS) is not None
        )

    async def _read_tick_fee(self, function: str, argument: bytes) -> int:
        return int(await self.chain.view_or_none(self.contract, self.address, function, argument) or 0)

    async def deposit(self, execution: ExecutionId, bill: Bill) -> Deposit:
        """Return the remaining deposit of an execution."""
        vault = load_contract("StreamFeeVault")
        return Deposit(*await self.chain.view(vault, bill.vault, "depositOf", execution))

    async def token(self, bill: Bill) -> Address | None:
        """Return the token in which a bill is paid, or None for ether."""
        token, *_ = await FeeVault(self.chain, bill.vault).read_one("scheduleAt", bill.schedule_id)
        return None if token == ZERO_ADDRESS else Address(token)

    async def progress(self, stream: StreamId) -> SettledPart:
        """Return the settled part of a stream."""
        return SettledPart(*await self.read_one("progressOf", astuple(stream)))

    async def operator_ticks(self, stream: StreamId, operator_index: int) -> tuple[int, int]:
        """Return how many of the charged ticks an operator missed, and how many have been claimed."""
        missed, claimed = await self.read("ticksOf", astuple(stream), operator_index)
        return missed, claimed


class Meters(Protocol):
    """Finds the meters of a state machine's fee vaults. Every method may raise ChainError."""

    async def find_current(self) -> Meter | None:
        """Return the meter of the current vault, or None if no vault charges streams by time."""
        ...

    async def find_installed(self, first: BlockNumber, last: BlockNumber) -> Sequence[Meter]:
        """Return the meters of the vaults that the state machine switched to in these blocks."""
        ...


@dataclass(frozen=True, slots=True)
class EvmMeters:
    """Implements `Meters` with the deployed contracts."""

    chain: EvmChain

    async def find_current(self) -> Meter | None:
        """Return the meter of the current vault, or None if no vault charges streams by time."""
        return await StreamMeter.of_vault(await FeeVault.find(self.chain))

    async def find_installed(self, first: BlockNumber, last: BlockNumber) -> Sequence[Meter]:
        """Return the meters of the vaults that the state machine switched to in these blocks."""
        vaults = await FeeVault.find_installed(self.chain, first, last)
        return [meter for vault in vaults if (meter := await StreamMeter.of_vault(vault)) is not None]
