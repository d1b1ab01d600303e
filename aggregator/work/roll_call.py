"""Finds out when a quorum of operators can work again, without starting anything on-chain.

The probe is a request for an attempt that no phase can have. An agent refuses it only after it has read the chain, so
that refusal shows that the operator, its endpoint and the bus all work. Agents of every release answer so, every time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from aggregator.attempt.collection import MAX_NAMED_RECIPIENTS
from aggregator.attempt.terms import AttemptContext
from hourglass.bus.port import Bus
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.slots import PROBE_ATTEMPT
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.table_rule import TableFacts, TableLimits, judge_table
from hourglass.chain.loop_time import loop_time
from hourglass.errors import BusError, ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.subjects import subject_of
from messages.types import Attestation, Observation, PhaseRequest, Refusal
from messages.wire import encode

PROBE_INTERVAL_S = 10.0
PRESENT_S = 60.0
"""Seconds for which an answer counts. It is also how often a present operator is asked, at one chain read each."""
TABLE_TTL_S = 300.0


class LatestTable(NamedTuple):
    """The table that a new attempt would pin."""

    table: AnyTable
    facts: TableFacts


ReadLatestTable = Callable[[OperatorSetId], Awaitable[LatestTable | None]]


@dataclass(slots=True)
class _Roll:
    table: AnyTable
    """The table that a new attempt would pin."""
    facts: TableFacts | None = None
    read_at: float = float("-inf")
    probed_at: float = float("-inf")
    answered_at: dict[Address, float] = field(default_factory=dict)

    def present(self, since: float) -> set[Address]:
        since = max(since, loop_time() - PRESENT_S)
        return {operator for operator, at in self.answered_at.items() if at >= since}

    def can_start(self, timeout_s: int) -> bool:
        """Return False if the state machine would reject the table, which fails a phase whatever its attempts."""
        if self.facts is None:
            return True
        # The facts are up to a period old, and the timeout has yet to be mined.
        limits = replace(self.facts.receiver or TableLimits(), needed_s=timeout_s + 2 * int(TABLE_TTL_S))
        return judge_table(self.facts, limits).is_accepted


@dataclass(slots=True)
class RollCall:
    """Probes the operator sets that have held attempts. One probe serves all attempts of a set."""

    bus: Bus
    read_latest_table: ReadLatestTable
    _rolls: dict[OperatorSetId, _Roll] = field(default_factory=dict)

    def record(self, response: Observation | Attestation | Refusal) -> None:
        """Record an answer to a probe of any aggregator."""
        roll = self._rolls.get(response.operator_set)
        has_read_chain = (
            isinstance(response, Refusal) and response.reason_code == Reason.UNKNOWN_EXECUTION.code
        )
        if roll is not None and has_read_chain and response.operator in roll.table.members:
            roll.answered_at[response.operator] = loop_time()

    def has_quorum(self, terms: AttemptContext, since: float) -> bool:
        """Return True if enough stake of a usable table has answered lately, and at or after the given time."""
        roll = self._rolls.get(terms.operator_set)
        if roll is None or not roll.can_start(terms.phase.timeout_s):
            return False
        present = roll.table.weight_of(roll.present(since))
        return quorum_reached(present, roll.table.total_weights, terms.phase.consensus_threshold)

    async def probe(self, held: Iterable[tuple[AttemptContext, float]]) -> None:
        """Send the probes that are due, given each held attempt and the time since which answers count for it."""
        latest = {
            terms.operator_set: (terms, since)
            for terms, since in sorted(held, key=lambda attempt: attempt[1])
        }
        self._rolls = {
            operator_set: self._rolls.get(operator_set) or _Roll(terms.table)
            for operator_set, (terms, _) in latest.items()
        }
        for terms, since in latest.values():
            await self._probe(self._rolls[terms.operator_set], terms, since)

    async def _probe(self, roll: _Roll, terms: AttemptContext, since: float) -> None:
        if loop_time() < roll.probed_at + PROBE_INTERVAL_S:
            return
        roll.probed_at = loop_time()
        with suppress(ChainError, TimeoutError):
            if roll.probed_at >= roll.read_at + TABLE_TTL_S:
                async with asyncio.timeout(PROBE_INTERVAL_S):
                    if (latest := await self.read_latest_table(terms.operator_set)) is not None:
                        roll.table, roll.facts = latest
                roll.read_at = roll.probed_at
        # An answer that is about to expire is renewed, so that a quorum's answers always overlap.
        present = roll.present(max(since, roll.probed_at - PRESENT_S + 2 * PROBE_INTERVAL_S))
        missing = tuple(sorted(roll.table.members - present))
        request = _build_probe(terms, missing if present and len(missing) <= MAX_NAMED_RECIPIENTS else ())
        with suppress(BusError, TimeoutError):
            async with asyncio.timeout(PROBE_INTERVAL_S):
                await self.bus.publish(str(subject_of(request)), encode(request))


def _build_probe(terms: AttemptContext, wanted: tuple[Address, ...]) -> PhaseRequest:
    request = terms.build_request(terms.slot._replace(attempt=PROBE_ATTEMPT), wanted)
    return replace(request, payload=b"", dependency_results=(), trigger_data=None)
