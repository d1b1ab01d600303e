"""The rules for a `watch`: what honest operators may sign, which calls may be made, and when a call must be made."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.oracle.history import ChainHistory, timetable_of
from hourglass.devtools.simulator.oracle.values import is_watch
from hourglass.devtools.simulator.watch_target import FORWARDER, SERVE, TARGET, queue_in
from hourglass.devtools.simulator.workflows import WATCH_DEPTH, WATCH_GAS_LIMIT, WATCH_MAX_AGE_S
from hourglass.testing.fakes.chain.ledger import MinedBlock
from hourglass.testing.fakes.chain.rules import AttemptStart, ContractState
from hourglass.workflow.identifiers import PhaseIndex
from messages.types import Attestation, Observation

PHASE = PhaseIndex(0)
HEADER_BYTES = 13
DEFINITION_BYTES = 32
MAX_BLOCK_S = 12
SERVE_WITHIN_S = 45
"""The time for the depth, for a tick that a Byzantine aggregator spoils, for a failover and for a brief fault."""
ACTIONS_LABEL = "actions of a watch"
BACKLOG_LABEL = "actions that left a backlog"
LONG_LABEL = "actions with more than 2,000 bytes"
TIMELY_LABEL = "actions whose delay was checked"
REJECTED_LABEL = "ticks that a forwarder rejected"


def expected_action(block: MinedBlock) -> bytes:
    """Return the value of a tick that reads this block."""
    if not (data := queue_in(block.state).due_call(block.header.timestamp)):
        return b""
    observed = block.header.number.to_bytes(8) + block.header.hash
    return (
        FORWARDER + observed + WATCH_GAS_LIMIT.to_bytes(4) + bytes(8) + TARGET + len(data).to_bytes(2) + data
    )


@dataclass(slots=True)
class ActionOracle:
    """Checks the signatures of a `watch`, and its forwarder's actions on every fork."""

    history: ChainHistory
    counts: Counter[str] = field(default_factory=Counter)
    _attested: dict[tuple[bytes, int], bytes] = field(default_factory=dict)
    """The values that honest operators have signed, by their hash and time."""

    # ── Signatures ──

    def record(self, signed: Attestation) -> None:
        """Record an honest operator's attestation, which matters only if it is for a tick of a `watch`."""
        if signed.slot.tick and signed.result.startswith(b"\3"):
            value = signed.result[HEADER_BYTES + DEFINITION_BYTES :]
            self._attested[keccak(value), int.from_bytes(signed.result[1:9])] = value

    def check_tick(
        self,
        signed: Observation | Attestation,
        state: ContractState,
        due: int,
        observed: Iterable[Observation],
    ) -> str | None:
        """Check an honest signature of a tick, given the honest observations in its slot."""
        execution_id = signed.slot.execution_id
        if isinstance(signed, Observation):
            value = signed.observation.value
            header = b"\2" + due.to_bytes(8)
            blocks = self._shared_blocks(state.attempt_starts[execution_id, PHASE], due)
            if not value.startswith(header) or value[HEADER_BYTES:] not in map(expected_action, blocks):
                return "that is not the action of the tick's shared block"
            return None
        definition = state.workflows[state.executions[execution_id].workflow_id].definition_hash
        if not signed.result.startswith(b"\3" + due.to_bytes(8)):
            return "the value has another format or timestamp"
        own = (
            observer.observation.value[HEADER_BYTES:]
            for observer in observed
            if observer.operator == signed.operator
        )
        if signed.result[HEADER_BYTES:] not in (definition + value for value in own):
            return "it has not computed that action itself"
        return None

    def _shared_blocks(self, start: AttemptStart, due: int) -> Iterator[MinedBlock]:
        """Yield the block that a tick reads, for each fork that an operator may have seen."""
        times = {start.at - 1}
        if due >= start.at + MAX_BLOCK_S:
            block_times = {child.header.timestamp - start.at for _, child in self.history.spanning(start.at)}
            times = {due - WATCH_DEPTH * min(block_s, MAX_BLOCK_S) for block_s in block_times}
        for time in times:
            if time >= start.at:
                yield from (block for block, _ in self.history.spanning(time))
            else:
                started = self.history.with_number(start.block)
                yield from (block for block in started if block.header.timestamp == start.at)

    # ── Actions ──

    def check_block(self, mined: MinedBlock) -> Iterator[str]:
        """Yield the violations in a block that is on the chain."""
        parent = self.history.ledger.get_block(mined.header.number - 1)
        if parent is None or TARGET not in parent.state.models:
            return
        self.counts[REJECTED_LABEL] += sum(
            getattr(sent.call, "to", None) == FORWARDER and not receipt.succeeded
            for sent, receipt in zip(mined.transactions, mined.receipts, strict=True)
        )
        queue = queue_in(mined.state)
        now = mined.header.timestamp
        made = queue.calls[len(queue_in(parent.state).calls) :]
        ticks = [(log.topics[1], int.from_bytes(log.data)) for log in mined.logs if log.emitter == FORWARDER]
        problems = [problem for tick in ticks for problem in self._check_action(*tick, now)]
        if made and len(set(queue.served)) < len(queue.served):
            problems.append("a need was served twice")
        if not all(data.startswith(SERVE) for data in made):
            problems.append("a call was made that the list does not allow")
        if list(made) != [self._attested.get(tick, b"")[94:] for tick in ticks]:
            problems.append("a call was made that no honest operator signed")
        yield from (f"In block {mined.header.number}, {problem}." for problem in problems)
        for data in made:
            self.counts.update([ACTIONS_LABEL] + [LONG_LABEL] * (len(data) > 2_000))
            self.counts.update([BACKLOG_LABEL] * bool(queue.due_call(now)))

    def _check_action(self, value_hash: bytes, time: int, now: int) -> Iterator[str]:
        if time + WATCH_MAX_AGE_S < now:
            yield "an expired call was made"
        if value := self._attested.get((value_hash, time)):
            observed = self.history.ledger.get_block(int.from_bytes(value[20:28]))
            if observed is None or observed.header.hash != value[28:60]:
                yield "a call was made that operators computed from an orphaned block"
            elif value != expected_action(observed):
                yield "a call was made that was not due in the observed block"

    # ── Liveness ──

    def check_liveness(self, calm_since: float) -> Iterator[str]:
        """Yield a violation if a call that would succeed waited too long, while an execution of the calm ticked."""
        ledger = self.history.ledger
        periods = list(_tick_periods(ledger.latest_block.state, calm_since))
        due_since = None
        calls = 0
        for block in ledger.stored_blocks(0, ledger.head.number) if periods else ():
            now = block.header.timestamp
            if not any(now in period for period in periods):
                due_since = None
                continue
            queue = queue_in(block.state)
            if len(queue.calls) > calls and due_since is not None:
                self.counts[TIMELY_LABEL] += 1
                due_since = None
            calls = len(queue.calls)
            if now in queue.reverts_during or not queue.due_call(now).startswith(SERVE):
                due_since = None
            elif now - (due_since := due_since or now) > SERVE_WITHIN_S:
                yield f"In block {block.header.number}, a need has waited for {now - due_since} s without a call."
                return


def _tick_periods(state: ContractState, calm_since: float) -> Iterator[range]:
    """Yield the times from the first to the last tick of each execution that started after the heavy faults."""
    for execution_id, execution in state.executions.items():
        if is_watch(state.phases_of(execution_id)[PHASE]) and execution.phase(PHASE).started is not None:
            began = state.attempt_starts[execution_id, PHASE].at
            ticks = timetable_of(state, execution_id, PHASE)
            if began >= calm_since:
                yield range(began, ticks.timestamp(ticks.total) + 1)
