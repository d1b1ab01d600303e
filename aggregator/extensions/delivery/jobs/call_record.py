"""The record of a `watch`'s calls: the needs that were missed, and the backoff of calls that change nothing. No I/O.

Every aggregator sees the ticks and the block of the latest action, so a backup waits as long as the leader.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.common.backoff import backoff_s
from hourglass.workflow.encoding.abi_signatures import SELECTOR_BYTES
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.actions import Action
from hourglass.workflow.streams.alarms import FIRST_BACKOFF_S, MAX_BACKLOG_ACTIONS

MAX_CYCLE = 4
"""The longest cycle of actions that counts as a repetition."""


class Check(NamedTuple):
    """A certified tick."""

    time: int = 0
    action: Action = Action()

    @property
    def work(self) -> list[object]:
        """The calls without arguments near the tick's time, because a deadline changes even if the need does not."""
        work: list[object] = []
        for call in self.action.calls:
            words = (
                call.data[at : at + WORD_BYTES] for at in range(SELECTOR_BYTES, len(call.data), WORD_BYTES)
            )
            kept = (word for word in words if abs(int.from_bytes(word) - self.time) > DAY_S)
            work.append((call.to, call.data[:SELECTOR_BYTES] + b"".join(kept)))
        return work


@dataclass(slots=True)
class CallRecord:
    """The outcomes of the calls of one version of a `watch`, in all its executions."""

    interval_s: int
    max_backoff_s: int
    latest: Check = field(default_factory=Check)
    missed: Check = field(default_factory=Check)
    """The latest tick whose calls expired, or whose need passed, without an action."""
    missed_error: bytes = b""
    missed_needs: int = 0
    """The number of such needs since the latest action. The first was due at `missed_since`."""
    missed_since: int = 0
    actions: int = 0
    """The number of actions since the latest idle tick."""
    is_held: bool = False
    """True if the latest tick's calls must wait."""
    held_s: int = 0
    """The backoff, from the first tick that had to wait until an idle tick or an action with other calls."""
    lacks_history: bool = True
    """True until the record has seen an idle tick, or has been restored from the chain."""
    _acted_in_block: int = 0
    _acted: list[Check] = field(default_factory=list)
    _repeats: int = 0
    _pending: Check | None = None
    """The first tick since the latest action or miss whose calls should act."""

    def add_check(self, check: Check, error: bytes) -> None:
        """Record the next tick, given the revert data of the previous calls. An idle tick ends the need."""
        if not check.action:
            self.add_miss(error)
            self.actions = 0
            self.held_s = 0
            self._acted = []
            self.lacks_history = False
        elif self.latest.action.block >= self._acted_in_block and all(
            tick.work != self.latest.work for tick in (check, *self._acted)
        ):
            # Other calls were due and never acted, as from `omit_failing`. The earlier needs had therefore ended.
            self.held_s = 0
            self._acted = []
            self._pending = self._pending and Check(self._pending.time, check.action)
        self.latest = check
        self._judge_latest()

    def add_miss(self, error: bytes) -> None:
        """Record that the pending calls, if there are any, will not act."""
        if self._pending is not None:
            self.missed_since = self.missed_since if self.missed_needs else self._pending.time
            self.missed_needs += 1
            self.missed = self.latest
            self.missed_error = error
            self._pending = None

    def set_acted_in_block(self, block: int) -> None:
        """Record the block of the forwarder's latest action, whoever sent it. A reorg can lower it."""
        if block == self._acted_in_block:
            return
        if self.missed.action.block < block:
            self.missed = Check()
            self.missed_error = b""
            self.missed_needs = 0
        # Without a pending tick, a relayer has ignored the backoff.
        acted = self._pending or self.latest
        if acted.action and self._acted_in_block <= acted.action.block < block:
            self._add_action(acted)
        self._acted_in_block = block
        self._judge_latest()

    def restore(self, latest: Sequence[Check], block: int, actions: int, has_backed_off: bool) -> None:
        """Adopt a streak of `actions` that ends in `block`, given its latest ticks, unless an idle tick has come."""
        if not self.lacks_history:
            return
        self._acted = []
        for acted in latest:
            self._add_action(acted)
        # The repetitions began before the ticks that were read if these show a backoff, or have only one call.
        if has_backed_off or self._repeats == len(latest):
            self._repeats = actions
        self.actions = actions
        self._acted_in_block = block
        self._judge_latest()

    def stop_restoring(self) -> None:
        """Do without the history from now on, whether or not it could be restored."""
        self.lacks_history = False

    def wait_s(self, repeats: int) -> int:
        """Return the seconds between the last of this many equal actions and the next, or 0 without a backoff."""
        # As for an alarm, the first few repetitions may be the batches of a backlog.
        if repeats < MAX_BACKLOG_ACTIONS:
            return 0
        wait_s = int(backoff_s(repeats - MAX_BACKLOG_ACTIONS + 1, 2 * FIRST_BACKOFF_S, self.max_backoff_s))
        return wait_s if wait_s > self.interval_s else 0

    def _add_action(self, acted: Check) -> None:
        others = [tick for tick in self._acted if tick.work != acted.work]
        if others == self._acted:
            self._repeats = 0
            self.held_s = 0
        self._acted = [*others, acted][-MAX_CYCLE:]
        self._pending = None
        self.actions = self.actions + 1
        self._repeats = self._repeats + 1

    def _judge_latest(self) -> None:
        latest = self.latest
        is_due = bool(latest.action) and latest.action.block >= self._acted_in_block
        wait_s = self.wait_s(self._repeats)
        is_stuck = is_due and wait_s > 0 and latest.work in (tick.work for tick in self._acted)
        self.is_held = is_stuck and latest.time < self._acted[-1].time + wait_s
        if self.is_held:
            self.held_s = wait_s
        elif is_due:
            self._pending = self._pending or latest
