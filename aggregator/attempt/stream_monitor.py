"""Decides whether a stream is stalled, which of its keys are stale and which operators are absent. Performs no I/O.

`health`, `doctor`, `why`, the console and the alerts all display this module's result. Silence is measured in event
loop time, because the tick clock stops when the node cannot see the chain. The monitor's clock pauses while
admission control holds back the ticks, because operators are then asked for nothing.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from heapq import nsmallest

from aggregator.admission.control import NOTICE_S
from aggregator.attempt.events import (
    AttestationReceived,
    Decision,
    Effects,
    Event,
    ObservationReceived,
    PublishStreamValue,
    RecordProblem,
    RefusalReceived,
)
from aggregator.attempt.pacing import START_BLOCKS
from aggregator.attempt.session import WHOLE_PHASE, PhaseSession
from aggregator.attempt.terms import is_alarm_result
from aggregator.attempt.tick_gate import TickGate
from hourglass.certificate.keyed_reduction import Report, find_dispute
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason, reason_by_code
from hourglass.records.stream_health import AbsentOperator, StaleKey, StreamHealth, StreamState
from hourglass.workflow.identifiers import Address
from hourglass.workflow.limits import HEADER_BYTES, MAX_KEYS
from hourglass.workflow.streams.keyed.keys import KeyList, split_key_list
from hourglass.workflow.streams.keyed.observations import KeyedObservation
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from hourglass.workflow.streams.series import TickSchedule

GRACE_S = 10
"""Seconds for which a value, key or operator may be overdue. A stream with a longer interval gets one interval."""
MAX_SHED_S = 120
"""Further seconds without a value after which a stream is stalled, even if its ticks were shed."""
FORGET_KEY_S = 3_600
"""Seconds after which a key that operators no longer report counts as retired."""
VAGUE_REASONS = (
    Reason.NO_ANSWER,
    Reason.LATE,
    Reason.STILL_WORKING,
    Reason.TICK_MISSED,
    Reason.FULL_PROPOSAL_NEEDED,
)
"""Reasons that do not replace a recent, more specific reason."""
JOINING_REASONS = (*VAGUE_REASONS, Reason.UNKNOWN_EXECUTION, Reason.ENDPOINT_LAGS, Reason.TICK_NOT_DUE)
"""Reasons that a healthy operator gives before its endpoint shows the attempt as confirmed."""
CLOSING_S = 36
"""Seconds in which a stream with `until` should have ended on-chain after its last value: three blocks of Ethereum."""
LAG_BLOCKS = 4
"""Blocks by which this node may see a submitted result late: two confirmations, and two of endpoint lag."""
MAX_OUTSIDERS = 1_024
"""Maximum number of remembered non-members. On an unauthenticated bus, anyone can invent addresses."""
MAX_LISTED = 10
"""Maximum number of stale keys in a report, and of operators named for each key."""


@dataclass(slots=True)
class _MissingKey:
    name: str
    first_tick: int
    """The first tick of the current gap."""
    expected_tick: int
    """The latest tick in which the key had a value, or enough reporters to be expected."""


@dataclass(slots=True)
class _Attendance:
    observed_at: float
    observation: bytes = b""
    dropped: str | None = None
    """The explanation of the items that the latest observation lacks."""
    empty_at: float = float("-inf")
    """The time at which the operator last reported that its handler has no values."""
    unsigned: int = 0
    """The number of values since the operator's latest attestation."""
    has_signed: bool = False
    problem: Reason = Reason.NO_ANSWER
    problem_at: float = 0.0


@dataclass(slots=True)
class StreamMonitor:
    """Watches the events and effects of one stream's session. It never influences the session."""

    session: PhaseSession
    schedule: TickSchedule
    opened_at: float
    _tick: int = 0
    _signers: tuple[Address, ...] = ()
    _value_at: float = field(init=False)
    _value_loop_time: float = field(init=False)
    _paused_at: float | None = None
    """The event loop time since which the clock is paused. Other times are on the monitor's clock."""
    _paused_s: float = 0.0
    _heard_at: float = field(init=False)
    """The time of the latest observation or refusal from any member."""
    _idle_at: float = float("-inf")
    """The latest time at which a quorum had no values to report."""
    _operators: dict[Address, _Attendance] = field(init=False)
    _keys: KeyList | None = None
    _missing: dict[bytes, _MissingKey] = field(default_factory=dict)
    _outsiders: BoundedCache[Address, float] = field(default_factory=lambda: BoundedCache(MAX_OUTSIDERS))

    def __post_init__(self) -> None:
        self._value_at = self.opened_at
        self._value_loop_time = self.opened_at
        self._heard_at = self.opened_at
        members = self.session.terms.table.operators
        self._operators = {member.address: _Attendance(self.opened_at) for member in members}

    @classmethod
    def for_session(cls, session: PhaseSession, now: float) -> StreamMonitor | None:
        """Return a monitor, or None unless the session runs a stream."""
        terms = session.terms
        ticks = session.tick_tracker
        if ticks is None or not terms.phase.is_stream or terms.is_declined or terms.started.waiting:
            return None
        return cls(session, ticks.schedule, now)

    def record(self, events: Iterable[Event], effects: Effects, loop_time: float) -> None:
        """Record a batch of events that the session has processed, and the effects that it returned."""
        now = self._read_clock(loop_time)
        self._pause_or_resume(loop_time)
        for event in events:
            match event:
                case ObservationReceived(message):
                    collector = self.session.collections.get(message.slot.tick)
                    if collector and collector.observations.get(message.operator) is message.observation:
                        known = self._operators[message.operator]
                        known.observed_at = now
                        self._heard_at = now
                        known.observation = message.observation.value
                        known.dropped = message.dropped
                case AttestationReceived(message) if message.operator in self._operators:
                    self._operators[message.operator].unsigned = 0
                    self._operators[message.operator].has_signed = True
                case RefusalReceived(message):
                    # A handler's timeout arrives after its tick, so the session records it only as late.
                    self._record_problem(message.operator, reason_by_code(message.reason_code), now)
                    if message.reason_code == Reason.NO_VALUES.code:
                        self._record_empty_tick(message.operator, now)
                    is_member = message.operator in self._operators
                    if not is_member or message.reason_code == Reason.KEY_UNREGISTERED.code:
                        self._outsiders.put_most_recent(message.operator, now)
        for effect in effects:
            match effect:
                case PublishStreamValue(decision, tree) if decision.slot.tick > self._tick:
                    self._record_value(decision, None if tree is None else tree.keys, now)
                    self._value_loop_time = loop_time
                case RecordProblem(operator, reason) if operator is not None:
                    self._record_problem(operator, reason, now)

    def health(self, loop_time: float) -> StreamHealth | None:
        """Return the stream's health, or None once nothing depends on further values."""
        if self._is_over():
            return None
        now = self._read_clock(loop_time)
        is_idle = self._is_idle(now)
        stale = [] if is_idle else self._list_stale_keys()
        health: StreamHealth = {
            "state": self._judge_state(now, loop_time),
            "silent_s": int(loop_time - self._value_loop_time),
            "tick": self._tick,
            "signers": [str(signer) for signer in self._signers],
            "threshold_bps": self.session.terms.phase.consensus_threshold,
            "observing_bps": self._stake_bps(self._observers(now)),
            "absent": self._list_absent(now),
            "stale_key_count": len(stale),
            "stale_keys": self._describe_oldest(stale),
        }
        if self._is_shed(loop_time):
            health["shed"] = self._gate.places.admission.describe_limit()
        if is_idle:
            health["idle"] = True
        elif dropped := self._explain_dropped_keys(now):
            health["dropped"] = dropped
        if (held := self._gate.ticks.held_alarm) is not None:
            health["alarm"] = {"backoff_s": held.wait_s, "ends_in_s": held.left_s}
        elif self._has_alarm:
            health["alarm"] = {"backoff_s": 0, "ends_in_s": 0}
        return health

    @property
    def _gate(self) -> TickGate:
        gate = self.session.gate
        assert gate is not None
        return gate

    @property
    def _has_alarm(self) -> bool:
        """True if an alarm should end the stream. A certified result stays an alarm although a later tick has none."""
        if self._gate.ticks.has_alarm:
            return True
        decision = self.session.decision
        return self.schedule.until and decision is not None and is_alarm_result(decision.result)

    def _is_over(self) -> bool:
        session = self.session
        if session.is_past_deadline:
            return True
        if self.schedule.until:
            # An alarm must reach the chain. If it expires first, the stream ticks again.
            return session.decision is not None and not self._has_alarm
        return WHOLE_PHASE in session.collections or self._tick >= self.schedule.tick_count

    def _is_idle(self, now: float) -> bool:
        """Return True if a quorum has lately had no values to report, and no value has followed."""
        return self._idle_at > self._value_at and now - self._idle_at <= self._limit_s

    def _is_shed(self, loop_time: float) -> bool:
        """Return True if admission control delays the ticks, or has lately dropped one."""
        gate = self._gate
        is_delayed = gate.is_waiting and loop_time > (self._paused_at or loop_time) + NOTICE_S
        return is_delayed or loop_time <= gate.shed_at + self._limit_s

    def _judge_state(self, now: float, loop_time: float) -> StreamState:
        is_overdue = self._is_overdue(now, loop_time)
        if self._tick:
            return "stalled" if is_overdue else "running"
        if is_overdue and not self._awaits_first_quorum(now):
            return "not_started"
        return "starting"

    def _is_overdue(self, now: float, loop_time: float) -> bool:
        """Return True if the next value is late, or the stream's end on-chain after its last value."""
        quiet_s = now - max(self._value_at, self._idle_at)
        if self._has_alarm or self._tick >= self.schedule.tick_count:
            lag_s = 0 if self.session.decision is None else LAG_BLOCKS * self.session.pace.block_s
            return quiet_s > CLOSING_S + lag_s
        if quiet_s > self._limit_s:
            return True
        if self._is_idle(now) or not self._is_shed(loop_time):
            return False
        # The monitor's clock stands still while ticks are shed, so the event loop's clock bounds that excuse.
        return loop_time - self._value_loop_time > self._limit_s + MAX_SHED_S

    def _list_absent(self, now: float) -> list[AbsentOperator]:
        # Once the result is certified, operators are asked for nothing more.
        asked_at = now if self.session.decision is None else self._value_at
        return [absent for name in self._operators if (absent := self._absence(name, asked_at))]

    def _list_stale_keys(self) -> list[tuple[bytes, _MissingKey]]:
        return [(id, key) for id, key in self._missing.items() if self._gap_s(key) >= self._grace_s]

    def _describe_oldest(self, stale: list[tuple[bytes, _MissingKey]]) -> list[StaleKey]:
        if not stale:
            return []
        listed = nsmallest(MAX_LISTED, stale, key=lambda item: (item[1].first_tick, item[1].name))
        lists = self._key_lists(self._value_at)
        reports = self._reports(self._value_at)
        return [self._describe_key(id, key, lists, reports) for id, key in listed]

    def live_outsiders(self) -> set[Address]:
        """Return the operators whose agents answer, although the stream's table lacks them or their current key."""
        return {name for name, at in self._outsiders.items() if at >= self._value_at - self._limit_s}

    def _read_clock(self, loop_time: float) -> float:
        return (loop_time if self._paused_at is None else self._paused_at) - self._paused_s

    def _pause_or_resume(self, loop_time: float) -> None:
        gate = self.session.gate
        collectors = self.session.collections.values()
        is_held = gate is not None and (gate.is_waiting or gate.is_paced(loop_time))
        if is_held and all(collector.decision is not None for collector in collectors):
            self._paused_at = self._paused_at or loop_time
        elif self._paused_at is not None:
            self._paused_s = self._paused_s + loop_time - self._paused_at
            self._paused_at = None

    @property
    def _grace_s(self) -> int:
        return max(GRACE_S, self.schedule.interval_s)

    @property
    def _limit_s(self) -> int:
        """The longest normal time between two values, or between two observations of one operator."""
        return self.schedule.interval_s + self._grace_s

    def _record_value(self, decision: Decision, keys: KeyList | None, now: float) -> None:
        previous = self._tick
        self._tick = decision.slot.tick
        self._signers = decision.signers
        self._value_at = now
        # After a restart, the bus replays values whose attestations this node cannot have received.
        if self.schedule.due_time(self._tick) >= self.session.chain_time - (now - self.opened_at):
            for known in self._operators.values():
                known.unsigned += 1
        if keys is not None:
            self._record_keys(keys, previous, now)

    # ── Operators ─────────────────────────────────────────────────────────────────────────────────────────

    def _record_problem(self, operator: Address, reason: Reason | None, now: float) -> None:
        known = self._operators.get(operator)
        if known is None or reason is None or reason in (Reason.NO_ANSWER, Reason.DUPLICATE):
            return
        self._heard_at = now
        is_explained = known.problem not in VAGUE_REASONS and now - known.problem_at <= self._limit_s
        if reason not in VAGUE_REASONS or not is_explained:
            known.problem = reason
            known.problem_at = now

    def _record_empty_tick(self, operator: Address, now: float) -> None:
        if self.schedule.format is not StreamFormat.KEYED or operator not in self._operators:
            return
        self._operators[operator].empty_at = now
        since = now - self._limit_s
        idle = [
            name for name, known in self._operators.items() if known.empty_at >= max(since, known.observed_at)
        ]
        if self._stake_bps(idle) >= self.session.terms.phase.consensus_threshold:
            self._idle_at = now

    def _observers(self, now: float) -> list[Address]:
        """Return the operators whose latest observation is recent.

        The window is half an interval shorter than the limit, so that it is accurate when a stall is first reported.
        """
        since = now - self._limit_s + self.schedule.interval_s / 2
        return [
            name
            for name, operator in self._operators.items()
            if operator.observation and operator.observed_at >= since
        ]

    def _may_be_joining(self, known: _Attendance, now: float) -> bool:
        """Return True if the operator may still be waiting for its endpoint to confirm the attempt's start."""
        session = self.session
        age_s = max(now - self.opened_at, session.chain_time - session.terms.started_at)
        is_new = age_s <= START_BLOCKS * session.pace.block_s
        return is_new and known.problem in JOINING_REASONS

    def _awaits_first_quorum(self, now: float) -> bool:
        joining = [name for name, known in self._operators.items() if self._may_be_joining(known, now)]
        return bool(joining) and self._stake_bps(joining) >= self.session.terms.phase.consensus_threshold

    def _absence(self, operator: Address, now: float) -> AbsentOperator | None:
        known = self._operators[operator]
        interval_s = self.schedule.interval_s
        if not known.has_signed and self._may_be_joining(known, now):
            return None
        # If all operators fall silent together, the cause is more likely this node's bus or chain connection.
        present_at = max(known.observed_at, min(known.empty_at, self._idle_at))
        is_left_behind = self._heard_at - present_at > interval_s / 2
        is_silent = is_left_behind and now - present_at > self._limit_s
        if not is_silent and known.unsigned * interval_s <= self._limit_s:
            return None
        return {
            "operator": str(operator),
            "missing": "observations" if is_silent else "signatures",
            "reason": (known.problem if now - known.problem_at <= self._limit_s else Reason.NO_ANSWER).code,
        }

    def _stake_bps(self, operators: Collection[Address]) -> int:
        """Return the operators' share of the stake, in the weight type where that share is smallest."""
        table = self.session.terms.table
        pairs = zip(table.weight_of(operators), table.total_weights, strict=True)
        return min((weight * FULL_BASIS_POINTS // total for weight, total in pairs if total), default=0)

    # ── Keys ──────────────────────────────────────────────────────────────────────────────────────────────

    def _explain_dropped_keys(self, now: float) -> str:
        """Return the explanation with the most stake, if half of the threshold drops items. Else return ""."""
        notes = {name: note for name in self._observers(now) if (note := self._operators[name].dropped)}
        if not notes or 2 * self._stake_bps(notes) < self.session.terms.phase.consensus_threshold:
            return ""
        stakes: Counter[str] = Counter()
        for operator, note in notes.items():
            stakes[note] += self._stake_bps([operator])
        return stakes.most_common(1)[0][0]

    def _record_keys(self, keys: KeyList, previous_tick: int, now: float) -> None:
        before = self._keys
        self._keys = keys
        oldest = self._tick - max(2, FORGET_KEY_S // self.schedule.interval_s)
        self._missing = {
            id: key
            for id, key in self._missing.items()
            if id not in keys.positions and key.expected_tick >= oldest
        }
        if before is not None and before is not keys:
            for id in sorted(before.positions.keys() - keys.positions.keys()):
                self._expect_key(id, before, previous_tick + 1)
        for id, named_by in self._keys_short_of_quorum(keys, now):
            self._expect_key(id, named_by, self._tick)

    def _expect_key(self, id: bytes, named_by: KeyList, tick: int) -> None:
        if id in self._missing:
            self._missing[id].expected_tick = tick
        elif len(self._missing) < MAX_KEYS:
            self._missing[id] = _MissingKey(named_by.names[named_by.positions[id]], tick, tick)

    def _keys_short_of_quorum(self, certified: KeyList, now: float) -> list[tuple[bytes, KeyList]]:
        """Return the uncertified keys whose reporters hold at least half of the threshold.

        Byzantine operators hold less than that, so they cannot raise an alert with invented keys.
        """
        lists = self._key_lists(now)
        threshold = self.session.terms.phase.consensus_threshold
        lists.pop(certified, None)

        @cache
        def is_credible(group: tuple[KeyList, ...]) -> bool:
            return 2 * self._stake_bps([operator for keys in group for operator in lists[keys]]) >= threshold

        if not lists or not is_credible(tuple(lists)):
            return []
        listed_in: dict[bytes, list[KeyList]] = defaultdict(list)
        for keys in lists:
            for id in sorted(keys.positions.keys() - certified.positions.keys()):
                listed_in[id].append(keys)
        return [(id, group[0]) for id, group in listed_in.items() if is_credible(tuple(group))]

    def _key_lists(self, now: float) -> dict[KeyList, list[Address]]:
        """Group the recent observers by the keys in their latest observation."""
        lists: dict[KeyList, list[Address]] = defaultdict(list)
        for operator in self._observers(now):
            observation = self._operators[operator].observation
            if self._keys is not None and observation.startswith(self._keys.encoded, HEADER_BYTES):
                lists[self._keys].append(operator)
                continue
            with suppress(ValueError):
                lists[split_key_list(observation[HEADER_BYTES:])[0]].append(operator)
        return lists

    def _reports(self, now: float) -> list[Report]:
        """Decode the latest observation of each recent observer."""
        reports = []
        for operator in self._observers(now):
            with suppress(ValueError):
                observed = KeyedObservation.decode(self._operators[operator].observation)
                reports.append(
                    Report(operator, self.session.terms.table.operator(operator).weights[0], observed)
                )
        return reports

    def _gap_s(self, key: _MissingKey) -> int:
        return (self._tick - key.first_tick + 1) * self.schedule.interval_s

    def _describe_key(
        self, id: bytes, key: _MissingKey, lists: dict[KeyList, list[Address]], reports: list[Report]
    ) -> StaleKey:
        reporters = {operator for keys, group in lists.items() if id in keys.positions for operator in group}
        others = [str(operator) for operator in self._operators if operator not in reporters]
        described: StaleKey = {
            "key": key.name,
            "missing_s": self._gap_s(key),
            "reported_bps": self._stake_bps(reporters),
            "not_reported_by": others[:MAX_LISTED],
            "not_reported_count": len(others),
        }
        table = self.session.terms.table
        phase = self.session.terms.phase
        tolerance = key_tolerance_of(phase)
        if tolerance and (dispute := find_dispute(reports, table, phase.consensus_threshold, tolerance, id)):
            described["dispute"] = {
                "tolerance": tolerance.describe(),
                "lowest": str(dispute.lowest),
                "median": str(dispute.median),
                "highest": str(dispute.highest),
                "agreeing_bps": self._stake_bps(reporters.difference(dispute.distant)),
                "distant": [str(operator) for operator in dispute.distant[:MAX_LISTED]],
                "distant_count": len(dispute.distant),
            }
        return described
