"""Holds back results and timeouts whose gas an at-cost fee vault would not reimburse.

Such a vault pays no bounty, so a sender bears whatever the payer does not cover. A start locks gas at twice its base
fee. While gas stays within that lock, no transaction needs a read of its own.
"""

from collections import Counter, deque
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from aggregator.sending.sending_order import SendFor
from hourglass.chain.calls import Call, CheckPhaseTimeout, FeeQuote, Receipt, SubmitPhaseResult
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.events.past_events import BackfillBatch
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.at_cost import PayableGas
from hourglass.chain.fees.covers import Covers, describe_shortfall, least_lock_wei
from hourglass.chain.fees.measured_gas import AT_COST_RESULT, AT_COST_STREAM
from hourglass.chain.fees.terms import Terms
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.batches import FLOOR_GAS_PER_BYTE
from hourglass.chain.transactions.measured_gas import max_certificate_gas, submission_gas
from hourglass.chain.transactions.pricing import TransactionCause, cap_tip_to_refund
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.storage_costs import StoragePrices
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ExecutionId

TERMS_TTL_S = 60.0
SLOT_GAS_TTL_S = 600.0
COVER_TTL_S = 0.5
"""Seconds for which the results of one execution share a read, so that they stay in one batch."""
NEARBY_BLOCKS = 4
"""The distance at which a base fee still stands for that of a start. It changes by up to 12.5 % per block."""
MAX_BASE_FEES = 256
MAX_EXECUTIONS = 10_000
ASSUMED_MEMBERS = 100
"""The size of an ECDSA operator set, for the upper bound of a result's gas."""
HELD_TTL_S = 30.0
"""Seconds after its last try at which a transaction no longer counts as held."""
MAX_TIMEOUT_DELAY_S = 3_600.0
"""Seconds after which an uncovered timeout is sent anyway, so that its execution ends and releases its lock."""

CoveredCall = SubmitPhaseResult | CheckPhaseTimeout


class _Held(NamedTuple):
    since: float
    tried_at: float
    gas: int


@dataclass(slots=True)
class GasCover:
    """Sends an aggregator's calls, and follows the chain's events to learn when executions started."""

    covers: Covers
    sender: TransactionSender
    send_now: SendFor
    _terms: CachedRead[Terms | None] = field(init=False)
    _slot_gas: CachedRead[int] = field(init=False)
    _has_seen_terms: bool = False
    _head: BlockNumber = BlockNumber(0)
    _started_in: BoundedCache[ExecutionId, BlockNumber] = field(
        default_factory=partial(BoundedCache, MAX_EXECUTIONS)
    )
    """The first block of the executions whose locks are assumed to be intact."""
    _base_fees: deque[tuple[BlockNumber, int]] = field(default_factory=partial(deque, maxlen=MAX_BASE_FEES))
    _reads: BoundedCache[ExecutionId, CachedRead[tuple[Address, PayableGas] | None]] = field(
        default_factory=partial(BoundedCache, MAX_EXECUTIONS)
    )
    _in_flight_wei: Counter[ExecutionId] = field(default_factory=Counter)
    _held: dict[tuple[type, ExecutionId, int], _Held] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._terms = CachedRead(self.covers.terms, TERMS_TTL_S)
        self._slot_gas = CachedRead(self.sender.chain.new_storage_slot_gas, SLOT_GAS_TTL_S)

    def count_held(self) -> int:
        """Count the results and timeouts that wait for cover."""
        return sum(loop_time() < held.tried_at + HELD_TTL_S for held in self._held.values())

    async def send(self, call: Call, cause: TransactionCause) -> Receipt:
        """Send a call. Raises ChainError, with the reason BALANCE_SPENT if its gas is not covered."""
        if not isinstance(call, CoveredCall):
            return await self.send_now(call, cause)
        terms = await self._terms.read()
        self._has_seen_terms |= terms is not None
        if not self._has_seen_terms:
            return await self.send_now(call, cause)
        call, cost_wei = await self._check(call, terms)
        self._in_flight_wei[call.execution_id] += cost_wei
        try:
            receipt = await self._send_with_fallback(call, cause)
        finally:
            self._in_flight_wei -= Counter({call.execution_id: cost_wei})
            self._reads.discard(call.execution_id)
        if not receipt.is_reimbursed_at_cost:
            self._started_in.discard(call.execution_id)
        return receipt

    async def _send_with_fallback(self, call: CoveredCall, cause: TransactionCause) -> Receipt:
        try:
            return await self.send_now(call, cause)
        except RevertedError as error:
            is_vault_error = error.reason is Reason.CALL_REFUSED and not error.was_mined
            if not isinstance(call, CheckPhaseTimeout) or call.vault is None or not is_vault_error:
                raise
            return await self.send_now(replace(call, vault=None), cause)

    async def _check(self, call: CoveredCall, terms: Terms | None) -> tuple[CoveredCall, int]:
        """Return the call to send and the wei that it takes from its execution's cover."""
        quote = cap_tip_to_refund(await self.sender.quote_fees())
        price = quote.base_fee_wei + quote.priority_fee_wei
        most_gas = _most_gas(call, await self._slot_gas.read())
        lock_wei = self._assumed_lock_wei(call.execution_id, terms, quote)
        if isinstance(call, SubmitPhaseResult) and 0 < most_gas * price <= lock_wei:
            self._held.pop(_key_of(call), None)
            return replace(call, is_paid_at_cost=True), most_gas * price
        self._started_in.discard(call.execution_id)
        read = CachedRead(partial(self.covers.cover, call.execution_id), COVER_TTL_S)
        if (funding := await self._reads.setdefault(call.execution_id, read).read()) is None:
            return call, 0
        vault, cover = funding
        call = (
            replace(call, vault=vault)
            if isinstance(call, CheckPhaseTimeout)
            else replace(call, is_paid_at_cost=True)
        )
        gas = most_gas
        if describe_shortfall(self._left_of(cover, call), gas, price):
            gas = await self._require_cover(call, cover, most_gas, price)
        self._held.pop(_key_of(call), None)
        return call, gas * price

    def _assumed_lock_wei(self, execution: ExecutionId, terms: Terms | None, quote: FeeQuote) -> int:
        """Record the base fee, and return what the execution has locked per phase, or 0 if only a read can tell."""
        if not self._base_fees or self._base_fees[-1] != (self._head, quote.base_fee_wei):
            self._base_fees.append((self._head, quote.base_fee_wei))
        started_in = self._started_in.get(execution)
        if (
            terms is None
            or started_in is None
            or quote.base_fee_wei + quote.priority_fee_wei > terms.max_gas_price_wei
        ):
            return 0
        nearby = [fee for block, fee in self._base_fees if abs(block - started_in) <= NEARBY_BLOCKS]
        return least_lock_wei(terms, min(nearby)) if nearby else 0

    def _left_of(self, cover: PayableGas, call: CoveredCall) -> PayableGas:
        return replace(cover, amount=max(0, cover.amount - self._in_flight_wei[call.execution_id]))

    async def _require_cover(self, call: CoveredCall, cover: PayableGas, most_gas: int, price: int) -> int:
        """Return the call's simulated gas. Raises ChainError(BALANCE_SPENT) if the cover is too small for it."""
        now = loop_time()
        held = self._held.get(_key_of(call))
        try:
            gas = (
                held.gas if held else await self.sender.chain.estimate_gas(call, self.sender.account.address)
            )
        except RevertedError:
            if not self._in_flight_wei[call.execution_id]:
                return 0  # The sender reports the revert.
            gas = most_gas  # The call may depend on a result that is in flight.
        is_overdue = isinstance(call, CheckPhaseTimeout) and held and now >= held.since + MAX_TIMEOUT_DELAY_S
        if is_overdue or not (detail := describe_shortfall(self._left_of(cover, call), gas, price)):
            return gas
        self._held[_key_of(call)] = _Held(held.since if held else now, now, gas)
        raise ChainError(Reason.BALANCE_SPENT, detail)

    # ── Chain events ──────────────────────────────────────────────────────────────────────────────────

    async def reset_from_block(self, first: BlockNumber) -> None:
        """Forget when executions started."""
        self._started_in.clear()

    def add(self, logged: Any) -> None:
        """Record the block in which an execution started."""
        if isinstance(logged, LoggedEvent) and isinstance(logged.event, WorkflowExecutionStarted):
            self._started_in[logged.event.execution_id] = logged.block

    def add_backfilled(self, earlier: BackfillBatch[Any]) -> None:
        """Ignore old starts, because their base fees are unknown."""

    def rewind(self, first_removed: BlockNumber) -> None:
        """Keep the records, because a start that is mined again replaces its own."""

    def on_block(self, head: HeadAdvanced) -> None:
        """Record the head, and forget the held transactions that are no longer tried."""
        self._head = head.block.number
        now = loop_time()
        self._held = {key: held for key, held in self._held.items() if now < held.tried_at + HELD_TTL_S}


def _key_of(call: CoveredCall) -> tuple[type, ExecutionId, int]:
    return type(call), call.execution_id, call.phase_index


def _most_gas(call: CoveredCall, slot_gas: int) -> int:
    """Return a generous estimate of a call's gas without simulating it. A timeout counts like a short result."""
    prices = StoragePrices(slot_gas, code_byte=0)
    gas = submission_gas(prices, starts=1, settles=True) + AT_COST_RESULT.gas + AT_COST_STREAM.gas
    if isinstance(call, CheckPhaseTimeout):
        return gas
    words = len(call.result) // WORD_BYTES if len(call.result) > WORD_BYTES else 0
    gas += words * slot_gas + FLOOR_GAS_PER_BYTE * len(call.calldata)
    return gas + max_certificate_gas(call.certificate, ASSUMED_MEMBERS)
