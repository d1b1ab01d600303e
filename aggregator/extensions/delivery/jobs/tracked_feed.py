"""The state of one stream's feed on one chain, and the rules that decide which keys are due. It performs no I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from aggregator.streams.latest import ProvenStreamValue, StreamKey
from aggregator.work.retries import RetryState, WorkState
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.fees.gas_reserves import is_large_move, plausible_cap_wei
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.reimbursement import (
    VALUE_GRACE_S,
    Offer,
)
from hourglass.extensions.delivery.contracts.stream_feed import (
    FeedPrices,
    abridge_keys,
    describe_halt,
    prices_in,
)
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.streams.feed_updates import NO_PRICE, PriceBound, TimedPrice
from hourglass.workflow.streams.latest import StreamFormat

MAX_VALUE_AGE_S = 60.0
"""Maximum age, in seconds, of a certified value that the job still sends. Feed contracts reject old values."""
FEED_REFRESH_INTERVAL_S = 60.0
"""Interval at which a feed is read again, because another account or a reorg may have changed its value."""
STATES = ("up to date", "due", "failing", "declined", "halted")


@dataclass(frozen=True, slots=True)
class WaitingUpdate:
    """The oldest due key at the time when this node first found it due."""

    id: bytes
    stored: TimedPrice
    paid_at: int
    """The start of the gas deposit's interval at that time."""


@dataclass(frozen=True, slots=True)
class Decline:
    """The reason why this node does not update a feed."""

    detail: str
    is_unpaid: bool = False


@dataclass(frozen=True, slots=True)
class Turn:
    """The terms on which the scheduler found that this node's turn had come."""

    leading_execution: ExecutionId
    is_only_read: bool
    """True if no update was due, but only the regular read."""


@dataclass(frozen=True, slots=True)
class AttemptStart:
    """The feed's record before an attempt read the feed. The read, and ticks that arrive during it, change it."""

    stored: Mapping[bytes, TimedPrice] | None
    awaits_leader: bool
    """True if the attempt must only simulate."""


@dataclass(slots=True, eq=False)
class TrackedFeed:
    """A stream and the state of its feed on one chain. Times are on the event loop's clock.

    Only the methods change the fields. `TrackedForwarder` overrides those in which a forwarder differs.
    """

    key: StreamKey
    value: ProvenStreamValue
    """The stream's latest certified value."""
    certified_at: float
    """The time at which this node received `value`."""
    progress: RetryState
    is_due: bool = False
    """True if an update was found to be needed, and the feed has not been read again since.

    The flag stays set even if the price returns to its old level. Otherwise a fluctuating price would keep resetting
    the timer after which a backup aggregator takes over.
    """
    is_due_only_for_read: bool = False
    """True while only the regular read is due. If an update becomes due meanwhile, the turns begin again."""
    turn: Turn | None = None
    """The turn of the latest attempt, or None before the first."""
    consumer: Consumer | None = None
    on_chain: FeedPrices | None = None
    """The feed contract's state when it was last read or updated. None if this node does not update this feed."""
    bound: PriceBound | None = None
    """The bounds of the contract at `bound_of`, or None if no price can halt it."""
    bound_of: Address | None = None
    limits: TableLimits = field(default_factory=TableLimits)
    """The limits that the contract at `bound_of` sets for an operator table."""
    outliers: dict[bytes, int] = field(default_factory=dict)
    """For each key, the time of the latest value that could halt the feed. The key is due until the feed is past that
    value, even if the price has returned, so that a third party cannot submit it later.
    """
    read_at: float = float("-inf")
    """The time of the latest complete read of the feed."""
    offer: Offer = field(default_factory=lambda: Offer("The gas deposit has not been read."))
    """The terms of the creator's gas deposit when the feed was last read."""
    paid_from: float = float("-inf")
    """The earliest time of the next attempt, if this node has to wait for the gas deposit to pay."""
    reserve_from: float = float("-inf")
    """The earliest time at which a large move ends that wait, after the reserve has refused an update."""
    limited_at: float | None = None
    """The time at which this node's own limits ended the last attempt, if they did."""
    can_afford_halt: bool = True
    """False if this node's balance or limits could not advance the gas of a halt during a gas spike."""
    declined: Decline | None = None
    """The outcome of the last complete attempt, if this node declined the update."""
    served_at: float = float("-inf")
    """The time at which this node last saw another relayer send an update that it had declined."""
    is_served_by_others: bool = False
    """True if another relayer sent the update that this node declined in its previous attempt."""
    unpaid_since: float = float("inf")
    """The time from which this node has declined a due update as unpaid, without another relayer sending it."""
    waiting: WaitingUpdate | None = None
    previous: ProvenStreamValue | None = None
    """The tick before `value`, if it has other keys. A Byzantine aggregator can drop a key from its ticks."""
    previous_until: float = float("-inf")
    """The time at which `previous` becomes too old to send."""
    leading: ProvenStreamValue = field(init=False)
    """The latest value of the newest execution that still ticks. The leader of that execution's phase updates the feed,
    because its bounty pays for the gas that a deposit does not reimburse.
    """

    def __post_init__(self) -> None:
        self.leading = self.value

    # ── Ticks and events ──────────────────────────────────────────────────────────────────────────────

    @classmethod
    def can_send(cls, value: ProvenStreamValue) -> bool:
        """Return True if the value has a rule for updates, and all that its proof needs."""
        return value.rule is not None and not lacks_tree(value)

    def record_value(self, value: ProvenStreamValue, now: float) -> None:
        """Record the stream's next value, and become due if the feed needs an update or its regular read."""
        self._advance(value, now)
        self.shorten_backoff(now)
        if self.can_halt_early(now):
            self.paid_from = now
            self._become_due(now)
        elif not self.is_due or self.is_due_only_for_read:
            if self.can_wait_for_deposit(now) and self.needs_update:
                self._become_due(max(now, self.paid_from))
            elif not self.is_due and now >= self.read_at + FEED_REFRESH_INTERVAL_S:
                self._become_due(now, is_only_read=True)

    def _become_due(self, since: float, *, is_only_read: bool = False) -> None:
        self.is_due = True
        self.is_due_only_for_read = is_only_read
        self.progress.restart_turns(since)

    def forget_read(self, now: float) -> None:
        """Read the feed with the next value, and drop any backoff, because the phase may have another contract."""
        self.read_at = float("-inf")
        self.progress.reset(now)

    def follow_execution(self, value: ProvenStreamValue) -> None:
        """Record that the value's execution still ticks, which can change the leader."""
        if value.execution_id == self.leading.execution_id and value.time < self.leading.time:
            return
        # The values of overlapping executions alternate, and the leader must not change with each of them.
        has_stopped = value.time > self.leading.time + max(MAX_VALUE_AGE_S, 2 * value.interval_s)
        if has_stopped or value.proof.execution_number >= self.leading.proof.execution_number:
            if value.execution_id != self.leading.execution_id:
                self.progress.forget_position()
            self.leading = value

    def _advance(self, value: ProvenStreamValue, now: float) -> None:
        self.follow_execution(value)
        old = self.value.proof.tree
        new = value.proof.tree
        has_other_keys = old is not None and new is not None and old.keys.ids != new.keys.ids
        self.previous = self.value if has_other_keys and self.value.table == value.table else None
        self.previous_until = self.certified_at + VALUE_GRACE_S
        self.value = value
        self.certified_at = now
        self._expire_previous(now)
        if self.bound is not None and self.stored is not None:
            for id, latest in self.prices.items():
                known = self.stored.get(id, NO_PRICE)
                if known.time and self.bound.is_outlier(latest.price, known.price):
                    self.outliers[id] = latest.time

    def _expire_previous(self, now: float) -> None:
        """Forget the previous tick if it is too old to send."""
        if now > self.previous_until:
            self.previous = None

    # ── One attempt, in the order of its steps ────────────────────────────────────────────────────────

    def take_turn(self) -> None:
        """Record what the turn that has come is for."""
        self.turn = Turn(self.leading.execution_id, self.is_due_only_for_read)

    def begin_attempt(self, now: float, *, is_backup: bool) -> AttemptStart:
        """Begin an attempt. `is_backup` is True if another aggregator precedes this node in the rotation."""
        # This depends on `limited_at`, which is cleared next.
        awaits_leader = is_backup and self._yields_to_leader()
        self.limited_at = None
        self._expire_previous(now)
        return AttemptStart(self.stored, awaits_leader)

    def _yields_to_leader(self) -> bool:
        """Return False, because a backup sees from the feed's prices whether the leader has acted."""
        return False

    def record_consumer(self, consumer: Consumer | None) -> None:
        """Record the contract that the phase currently names on this chain."""
        self.consumer = consumer

    def record_offer(self, offer: Offer, now: float, *, is_allowlisted: bool) -> None:
        """Record the terms of the creator's gas deposit. An allowlisted creator's updates never wait for it."""
        self.offer = offer
        if not is_allowlisted:
            self.paid_from = now + offer.wait_s

    def record_bound(self, bound: PriceBound | None) -> None:
        """Record the bounds of the contract that is being read."""
        self.bound = bound

    def record_limits(self, limits: TableLimits) -> None:
        """Record the limits for operator tables of the contract that is being read."""
        self.limits = limits

    def mark_terms_known(self, contract: Address) -> None:
        """Record that `bound` and `limits` are those of this contract, so that they are not read again."""
        self.bound_of = contract

    def finish_read(self, prices: FeedPrices | None, now: float, *, is_same_contract: bool) -> None:
        """Record the prices that were read, or None if this node does not update the feed."""
        if prices is not None:
            # Only the offered keys were read. The others would seem due when they return.
            earlier = self.stored if is_same_contract else None
            prices = replace(prices, stored={**(earlier or {}), **prices.stored})
        self.on_chain = prices
        self.read_at = now
        self.is_due_only_for_read = False

    def has_new_turns(self) -> bool:
        """Return True if a new leader, or an update that became due during a regular read, has restarted the turns.

        Otherwise a turn that began for an update holds, because a tick can restart a halt's turns during every read.
        """
        turn = self.turn
        return turn is None or turn.is_only_read or self.leading.execution_id != turn.leading_execution

    def take_second_call(self, due: list[bytes], now: float) -> None:
        """Stop waiting for the deposit's interval if a halt is due, or if another relayer passed over a due key."""
        stored = self.stored or {}
        waiting = self.waiting
        was_updated = waiting is not None and stored.get(waiting.id, NO_PRICE) != waiting.stored
        self.is_served_by_others = was_updated and self.declined is not None
        if not due:
            self.waiting = None
            return
        if waiting is None or waiting.id not in due or was_updated:
            waiting = WaitingUpdate(due[0], stored.get(due[0], NO_PRICE), self.offer.paid_at)
            self.waiting = waiting
        is_passed_over = waiting.paid_at != self.offer.paid_at
        if self.offer.has_second_call and (is_passed_over or self._has_urgent(due)):
            self.offer = replace(self.offer, wait_s=0)
            self.paid_from = now

    def is_left_undone(self, before: Mapping[bytes, TimedPrice] | None) -> bool:
        """Return True if no other aggregator has made the update that was due when the feed held `before`.

        Every aggregator starts with the oldest due key. Changes of other keys may come from readers, so they must not
        keep a backup from taking over. Neither must a key that was not read before, whose price only seems new.
        """
        if before is None or self.stored is None:
            return False
        due = (id for id in self.due_keys(before) if id in before and id not in self.out_of_bounds)
        oldest = next(due, None)
        return oldest is not None and self.stored.get(oldest, NO_PRICE) == before[oldest]

    def stop_waiting_for_deposit(self, now: float) -> None:
        """Allow the next attempt at once, because the reserve pays regardless of the deposit's interval."""
        self.paid_from = now

    def record_reserve_refusal(self, now: float) -> None:
        """Keep large moves from ending the wait for the deposit during one backoff."""
        self.reserve_from = now + self.progress.policy.initial_backoff_s

    def record_deposit_refusal(self, offer: Offer, now: float) -> None:
        """Wait before the deposit, whose terms were `offer`, is tried again."""
        # A failed simulation is retried soon, because the cause may only be that another relayer was faster.
        wait_s = FEED_REFRESH_INTERVAL_S if offer.refusal else self.progress.policy.initial_backoff_s
        self.paid_from = max(self.paid_from, now + wait_s)

    def record_sent(self, proof: StreamProof, block: int) -> None:
        """Record that the feed was updated with this proof, in this block."""
        self.on_chain = self.on_chain and self.on_chain.after(prices_in(proof))

    def record_halt_funds(self, *, are_sufficient: bool) -> None:
        """Record whether this node could advance the gas of a halt."""
        self.can_afford_halt = are_sufficient

    def finish_attempt(self, declined: Decline | None, now: float) -> None:
        """End an attempt that raised no error, and restart the turns. Call `plan_next_attempt` next."""
        self.declined = declined
        self.progress.reset(max(now, self.paid_from))

    def plan_next_attempt(self, turn_starts_at: float, now: float) -> None:
        """Stay due if keys remain that can still be sent when this node's next turn starts."""
        if self.declined is None:
            # The remaining keys follow as soon as the deposit pays, because the next tick may be far off.
            is_in_time = self.can_wait_for_deposit(now) and turn_starts_at < self._last_turn_at
            self.is_due = is_in_time and bool(self.sendable_keys())
        else:
            self.progress.mark_terminal(WorkState.DECLINED, self.declined.detail)
            self._plan_after_decline(now)
        if self.is_served_by_others:
            self.served_at = now
        is_stuck = self.is_unpaid and not self.is_served_by_others
        self.unpaid_since = min(self.unpaid_since, now) if is_stuck else float("inf")

    @property
    def _last_turn_at(self) -> float:
        """The time before which a further turn must start in order to send the latest value."""
        return self.certified_at + MAX_VALUE_AGE_S

    def _plan_after_decline(self, now: float) -> None:
        """Wait for the next value."""
        self.is_due = False

    def record_failure(self, error: ChainError) -> None:
        """Do nothing, because `progress` has all that a feed's status needs."""

    def record_node_limit(self, now: float) -> None:
        """Record that this node's own limits have ended the attempt."""
        self.limited_at = now

    def shorten_backoff(self, now: float) -> None:
        """Retry an urgent update soon after this node's limits ended an attempt.

        Those limits are higher for urgent calls, and transactions in flight release their part within a block or two.
        """
        if self.limited_at is not None and self.keys_for_reserve():
            retry_at = self.limited_at + self.progress.policy.initial_backoff_s
            self.progress.retry_no_later_than(retry_at)

    # ── Rules and views ───────────────────────────────────────────────────────────────────────────────

    def shares_target_with(self, other: TrackedFeed) -> bool:
        """Return True if both streams update the same contract."""
        if self.consumer is None or other.consumer is None:
            return False
        return self.consumer.account == other.consumer.account

    def is_running(self, now: float) -> bool:
        """Return True if the stream has a recent value."""
        return now <= self.certified_at + self.value.interval_s + MAX_VALUE_AGE_S

    @property
    def pending_until(self) -> float:
        """The time at which the job stops trying to send the latest value."""
        return self.certified_at + MAX_VALUE_AGE_S

    @property
    def stored(self) -> Mapping[bytes, TimedPrice] | None:
        """The feed's prices, or None if this node does not update this feed."""
        return None if self.on_chain is None else self.on_chain.stored

    @property
    def out_of_bounds(self) -> frozenset[bytes]:
        """The keys whose prices would have changed nothing when the feed was last read."""
        return frozenset() if self.on_chain is None else self.on_chain.out_of_bounds

    @property
    def prices(self) -> dict[bytes, TimedPrice]:
        """The newest price of each chosen key in the last two ticks, ordered by ID on every aggregator."""
        earlier = {} if self.previous is None else prices_in(chosen_proof(self.previous))
        return dict(sorted((earlier | prices_in(chosen_proof(self.value))).items()))

    def due_keys(self, known: Mapping[bytes, TimedPrice] | None) -> list[bytes]:
        """Return the IDs to update in a feed that holds `known`, the oldest first."""
        return [] if known is None else self._due_among(self.prices, known)

    def _due_among(
        self, prices: Mapping[bytes, TimedPrice], known: Mapping[bytes, TimedPrice]
    ) -> list[bytes]:
        """Return the due IDs. Those with an outlier come first, because readers may be getting a wrong price."""
        if (rule := self.value.rule) is None:
            return []
        urgent = (id for id, new in prices.items() if self._is_urgent(id, new, known))
        return list(dict.fromkeys((*urgent, *rule.due_keys(prices, known))))

    def _is_urgent(self, id: bytes, new: TimedPrice, known: Mapping[bytes, TimedPrice]) -> bool:
        return 0 < known.get(id, NO_PRICE).time < self.outliers.get(id, 0) <= new.time

    def can_halt_early(self, now: float) -> bool:
        """Return True if this node waits for the deposit, although its reserve or second call could pay now."""
        if self.reserve_from <= now < self.paid_from and self.offer.reserve.left and self.large_moves():
            return True
        is_waiting = self.offer.wait_s > 0 and now < self.paid_from
        return is_waiting and self.offer.has_second_call and self._has_urgent(self.sendable_keys())

    def large_moves(self) -> list[bytes]:
        """Return the due IDs whose move the whole reserve may pay for."""
        if not (ids := self._reserved_keys()):
            return []
        prices = self.prices
        stored = self.stored or {}
        return [id for id in ids if is_large_move(prices[id].price, stored.get(id, NO_PRICE).price)]

    def keys_for_reserve(self) -> list[bytes]:
        """Return the IDs of the reserve's next update: the large moves, or else the other halts and their ends."""
        changing = frozenset() if self.on_chain is None else self.on_chain.halting | self.on_chain.halted
        return self.large_moves() or [id for id in self._reserved_keys() if id in changing]

    def _reserved_keys(self) -> list[bytes]:
        rule = self.value.rule
        reserve = self.offer.reserve
        if rule is None or not reserve.size:
            return []
        due = self.sendable_keys()
        return replace(rule, keys=reserve.keys).select(due) if self.value.is_keyed else due

    @property
    def needs_reserve(self) -> bool:
        """True if this node updates the feed, and the feed has positive prices that a crash should halt."""
        return self.on_chain is not None and self.bound is not None and not self.bound.allows_non_positive

    @property
    def is_reserve_low(self) -> bool:
        """True if the creator has a gas deposit for this feed, whose reserve could not pay for a halt in a spike."""
        rule = self.value.rule
        account = self.offer.account
        if rule is None or account is None or not account.per_day or not self.needs_reserve:
            return False
        return self.offer.reserve.is_low(
            rule.keys, plausible_cap_wei(self.offer.chain_id, account.max_gas_price)
        )

    def _has_urgent(self, due: list[bytes]) -> bool:
        return bool(due and self.outliers) and self._is_urgent(due[0], self.prices[due[0]], self.stored or {})

    def sendable_keys(self) -> list[bytes]:
        """Return the due IDs whose update would change the feed, the oldest first."""
        return [id for id in self.due_keys(self.stored) if id not in self.out_of_bounds]

    def choose_tick(self, due: list[bytes]) -> tuple[ProvenStreamValue, list[bytes]]:
        """Return the newest tick that has the oldest due key, and the due keys that this tick can update."""
        tree = self.value.proof.tree
        rule = self.value.rule
        if tree is None or rule is None:
            return self.value, due
        value = self.value if self.previous is None or due[0] in tree.keys.positions else self.previous
        useful = set(self._due_among(prices_in(chosen_proof(value)), self.stored or {}))
        return value, [id for id in due if id in useful]

    def can_wait_for_deposit(self, now: float) -> bool:
        """Return True unless the latest value will be too old for the gas deposit when its interval ends."""
        return self.paid_from <= max(now, self.certified_at + VALUE_GRACE_S)

    @property
    def needs_update(self) -> bool:
        """True if the feed should be updated with the stream's latest value, according to the feed's update rule."""
        return bool(self.due_keys(self.stored))

    @property
    def key_problem(self) -> str:
        """A description of the values that are halted or cannot be updated, or ""."""
        tree = self.value.proof.tree
        rule = self.value.rule
        if rule is None or self.on_chain is None:
            return ""
        if self.on_chain.halted:
            return describe_halt(self._names(sorted(self.on_chain.halted)))
        beyond = [id for id in self.due_keys(self.stored) if id in self.out_of_bounds]
        if tree is None:
            return "The feed's bounds do not allow the latest value." if beyond else ""
        if skipped := self._names(beyond):
            return f"The feed's bounds do not allow the latest value of {abridge_keys(skipped)}."
        if (missing := len(rule.keys) - len(rule.select(tree.keys.ids))) > 0:
            return (
                f"The latest tick lacks {missing} of the {len(rule.keys)} keys in `deliver_when`. Compare them with "
                "the output of `hourglass stream`."
            )
        return ""

    def _names(self, ids: Iterable[bytes]) -> list[str]:
        """Return the names of those keys that the latest tick has."""
        if (tree := self.value.proof.tree) is None:
            return []
        return [tree.keys.names[tree.keys.positions[id]] for id in ids if id in tree.keys.positions]

    @property
    def is_unpaid(self) -> bool:
        """True if the creator has a gas deposit for this feed, but its balance or terms keep a due update out."""
        declined = self.declined if self.progress.state is WorkState.DECLINED else None
        return self.offer.is_covered and declined is not None and declined.is_unpaid

    @property
    def state(self) -> str:
        """The feed's state for status reports and metrics: one of `STATES`."""
        if self.progress.state is WorkState.DECLINED:
            return "declined"
        if self.on_chain is not None and self.on_chain.halted and not self.progress.error:
            return "halted"
        if self.progress.error or self.key_problem:
            return "failing"
        return "due" if self.needs_update else "up to date"


def lacks_tree(value: ProvenStreamValue) -> bool:
    """Return True for a keyed value whose tick's proposal never reached this node."""
    return value.proof.signed.format is StreamFormat.KEYED and not value.is_keyed


def chosen_proof(value: ProvenStreamValue) -> StreamProof:
    """Return a value's proof. For a keyed stream, it covers the chosen keys that the tick has."""
    proof = value.proof
    rule = value.rule
    return proof if proof.tree is None or rule is None else proof.with_keys(rule.select(proof.tree.keys.ids))
